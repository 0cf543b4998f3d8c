//! A log filter selects lines by their logger.

use std::collections::BTreeSet;

use milena_harness::background::Background;
use milena_harness::process::broker::until;
use milena_harness::process::serve;
use serde_json::Value;

/// Runs a node with a log filter until it has logged a line for `awaited`. Returns the targets of
/// all its lines.
fn logged_targets(filter: &str, awaited: &str) -> BTreeSet<String> {
    let directory = tempfile::tempdir().unwrap();
    let mut command = serve(directory.path(), &[]);
    let node = Background::spawn(command.args(["--log-format", "json", "--log-level", filter]));
    let targets = || -> BTreeSet<String> {
        let text = node.stderr();
        let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        lines.filter_map(|line| Some(line["target"].as_str()?.to_owned())).collect()
    };
    until(&format!("{awaited} logs a line"), || targets().contains(awaited));
    targets()
}

#[test]
fn a_logger_name_selects_its_lines_at_startup() {
    const ELECTION: &str = "milena_broker::controller::quorum_driver";
    const READY: &str = "milena_broker::node::startup_banner";
    let only = logged_targets("off,milena_broker::controller=info", ELECTION);
    assert!(only.iter().all(|target| target.starts_with("milena_broker::controller")), "{only:?}");
    let others = logged_targets("info,milena_broker::controller=off", READY);
    assert!(!others.iter().any(|target| target.ends_with("quorum_driver")), "{others:?}");
}
