//! Logger names select the same log lines in every release, wherever the code has moved.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::{Child, Command, Stdio};

use milena_harness::milena;
use milena_harness::process::broker::until;
use serde_json::Value;

/// A node that is killed when the test ends.
struct RunningNode(Child);

impl Drop for RunningNode {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs a node with a log filter until it has logged a line for `awaited`. Returns the targets of
/// all its lines.
fn logged_targets(filter: &str, awaited: &str) -> BTreeSet<String> {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("log.json");
    let mut command = Command::new(milena());
    command
        .args(["serve", "--log-format", "json", "--log-level", filter])
        .args(["--set", &format!("log.dirs={}", directory.path().join("data").display())])
        .args(["--set", "listeners=PLAINTEXT://127.0.0.1:0", "--set", "http.listeners="])
        .stdout(Stdio::null())
        .stderr(File::create(&log).unwrap());
    let _node = RunningNode(command.spawn().unwrap());
    let targets = || -> BTreeSet<String> {
        let text = fs::read_to_string(&log).unwrap();
        let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        lines.filter_map(|line| Some(line["target"].as_str()?.to_owned())).collect()
    };
    until(&format!("{awaited} logs a line"), || targets().contains(awaited));
    targets()
}

/// The controller's driver is in the module `controller`, and its logger is `drivers`.
#[test]
fn a_released_logger_name_selects_its_lines_at_startup() {
    const ELECTION: &str = "milena_broker::drivers::controller::quorum_driver";
    const READY: &str = "milena_broker::node::startup_banner";
    let only = logged_targets("off,milena_broker::drivers=info", ELECTION);
    assert!(only.iter().all(|target| target.starts_with("milena_broker::drivers")), "{only:?}");
    let others = logged_targets("info,milena_broker::drivers=off", READY);
    assert!(!others.iter().any(|target| target.ends_with("quorum_driver")), "{others:?}");
}
