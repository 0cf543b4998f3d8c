//! Cuts the power and fills disks at every step of an operation.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};

use milena_brokers::steps::{BUGS, StepBug};
use milena_seeds::quick_or_long;

/// Patterns of cases, each with the share of them that runs.
const SAMPLE: &[(&str, u64)] = &[
    ("transactions-v2-continues-1-node-journaled", 100),
    ("transactions-v2-restarts-1-node-synced/commit-3.*/cut/1/keeps-milena-written-marks", 1),
    ("transactions-v2-restarts-1-node-unsynced/offsets-2.0/cut/1/keeps-milena-written-marks", 1),
    // One of the two leaders needs a coordinator on another node to restore its marker.
    ("transactions-v2-restarts-1-replica-unsynced/write-a-2.0/cut/2+3/keeps-nothing", 1),
    ("transactions-v1-restarts-3-replicas-mixed/*/cut/1+2+3", 500),
    ("move-3-replicas-buffered", 1_500),
    ("deletion-1-node-unsynced", 15),
];

/// Returns what the simulation prints, and whether it has passed.
fn simulate(arguments: &[&str], log: Option<&str>) -> (String, bool) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate-brokers"));
    command.args(arguments).envs(log.map(|filter| ("BROKERS_LOG", filter)));
    let output = command.stderr(Stdio::null()).output().unwrap();
    (String::from_utf8(output.stdout).unwrap(), output.status.success())
}

#[test]
fn no_fault_at_any_step_loses_a_synced_record_or_exposes_an_uncommitted_one() {
    for (pattern, one_in) in quick_or_long(SAMPLE, &[("*", 50)]) {
        let (printed, has_passed) = simulate(&["steps", pattern, &one_in.to_string()], None);
        assert!(has_passed, "{pattern}:\n{printed}");
    }
}

/// The replay runs with logging, which must not change the run.
#[test]
fn a_name_replays_its_case_exactly() {
    let arguments = ["step", "move-1-replica-unsynced/move.3/cut/1+3/torn"];
    let first = simulate(&arguments, None);
    assert!(first.0.contains("at step move.3"), "{}", first.0);
    assert_eq!(first, simulate(&arguments, Some("info,turmoil=off")));
}

/// Returns the first case of a bug's example that fails with the bug, and the violation.
fn reveal(bug: &StepBug) -> Option<(String, String)> {
    if !bug.example.contains('*') {
        let (transcript, _) = simulate(&["step", bug.example, bug.name], None);
        let (_, violation) = transcript.lines().last()?.split_once(" ms: ")?;
        return Some((bug.example.to_owned(), violation.to_owned()));
    }
    let (printed, _) = simulate(&["steps", bug.example, "1", bug.name], None);
    let (case, violation) =
        printed.lines().find_map(|line| line.strip_prefix("FAILED ")?.split_once(": "))?;
    Some((case.to_owned(), violation.to_owned()))
}

/// The same case must pass without the bug, so that the violation is the bug's.
#[test]
fn each_planted_bug_violates_its_rule() {
    let mut cases = BTreeSet::new();
    for bug in BUGS {
        let (case, violation) = reveal(bug).unwrap_or_else(|| panic!("{} is not found", bug.name));
        assert!(violation.starts_with(bug.violates), "{} in {case}: {violation}", bug.name);
        cases.insert(case);
    }
    for case in cases {
        let (transcript, has_passed) = simulate(&["step", &case], None);
        assert!(has_passed, "{case} without a bug:\n{transcript}");
    }
}
