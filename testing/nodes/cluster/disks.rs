//! `milena cluster disks`: the disks of a broker, and replicas that move between them.

use std::path::Path;

use milena_harness::command::CommandLine;
use milena_harness::process::Process;
use milena_harness::process::broker::until;

/// Returns the number of replicas in a directory.
fn replicas(broker: &Process, path: &Path) -> u64 {
    let output = broker.json("cluster disks");
    let directories = output["brokers"][0]["directories"].as_array().unwrap();
    let found = directories.iter().find(|one| one["path"].as_str() == path.to_str()).unwrap();
    assert_eq!(found["state"], "in service");
    found["replicas"].as_u64().unwrap()
}

/// An operator can empty a disk, and learns why a move is rejected.
#[test]
fn replicas_move_to_the_disk_that_is_named() {
    let root = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| root.path().join(name));
    let directories = format!("log.dirs={},{}", first.display(), second.display());
    let broker = Process::start(root.path(), &[&directories]);
    broker.run("topic create orders --partitions 3");
    for path in [&first, &second] {
        let line = format!("cluster disks move orders --broker 1 --to {}", path.display());
        broker.assert_prints(&line, &["3 replicas of orders"]);
    }
    until("all are on the second disk", || {
        [&first, &second].map(|it| replicas(&broker, it)) == [0, 3]
    });
    assert_eq!(broker.json("cluster disks")["moves"], serde_json::json!([]));
    // Both directories are on one file system, so they are equally full.
    let planned = broker.json("cluster disks balance --dry-run");
    assert_eq!(planned, serde_json::json!({ "begun": false, "moves": [] }));
    for (line, expected) in [
        ("cluster disks move orders --to /x", "--broker ID"),
        ("cluster disks move orders --broker 1 --to /x", "has no such directory"),
        ("cluster disks move missing --broker 1 --to /x", "there is no topic missing"),
    ] {
        broker.assert_fails(line, &[expected]);
    }
}
