//! `milena cluster disks`: the disks of a broker, and replicas that move between them.

use std::path::{Path, PathBuf};
use std::process::Command;

use milena_harness::milena;
use milena_harness::process::Process;
use milena_harness::process::broker::until;
use serde_json::Value;

/// A broker with two directories.
struct Fixture {
    _root: tempfile::TempDir,
    broker: Process,
    paths: [PathBuf; 2],
}

impl Fixture {
    fn start() -> Self {
        let root = tempfile::tempdir().unwrap();
        let paths = ["first", "second"].map(|name| root.path().join(name));
        let directories = format!("log.dirs={},{}", paths[0].display(), paths[1].display());
        let broker = Process::start(root.path(), &[&directories]);
        Self { _root: root, broker, paths }
    }

    /// Runs a command, and returns whether it succeeded and its stdout and stderr.
    fn run(&self, line: &str) -> (bool, String) {
        let mut command = Command::new(milena());
        let command = command.args(line.split(' ')).args(["--bootstrap", &self.broker.address]);
        let output = command.output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8(text).unwrap())
    }

    fn json(&self, line: &str) -> Value {
        let (is_done, reported) = self.run(&format!("{line} --json"));
        assert!(is_done, "{line}: {reported}");
        serde_json::from_str(&reported).unwrap()
    }

    /// Returns the number of replicas in a directory.
    fn replicas(&self, path: &Path) -> u64 {
        let output = self.json("cluster disks");
        let directories = output["brokers"][0]["directories"].as_array().unwrap();
        let path = path.to_str();
        let found = directories.iter().find(|one| one["path"].as_str() == path).unwrap();
        assert_eq!(found["state"], "in service");
        found["replicas"].as_u64().unwrap()
    }
}

/// An operator can empty a disk, and learns why a move is rejected.
#[test]
fn replicas_move_to_the_disk_that_is_named() {
    let fixture = Fixture::start();
    let (is_done, reported) = fixture.run("topic create orders --partitions 3");
    assert!(is_done, "{reported}");
    for path in &fixture.paths {
        let path = path.display();
        let line = format!("cluster disks move orders --broker 1 --to {path}");
        let (is_done, reported) = fixture.run(&line);
        assert!(is_done && reported.contains("3 replicas of orders"), "{reported}");
    }
    let [first, second] = &fixture.paths;
    until("all are on the second disk", || {
        (fixture.replicas(first), fixture.replicas(second)) == (0, 3)
    });
    assert_eq!(fixture.json("cluster disks")["moves"], serde_json::json!([]));
    // Both directories are on one file system, so they are equally full.
    let planned = fixture.json("cluster disks balance --dry-run");
    assert_eq!(planned, serde_json::json!({ "begun": false, "moves": [] }));
    for (line, expected) in [
        ("cluster disks move orders --to /x", "--broker ID"),
        ("cluster disks move orders --broker 1 --to /x", "has no such directory"),
        ("cluster disks move missing --broker 1 --to /x", "has no such replicas"),
    ] {
        let (is_done, reported) = fixture.run(line);
        assert!(!is_done && reported.contains(expected), "{line}: {reported}");
    }
}
