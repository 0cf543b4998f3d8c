//! Cuts the power and fills disks at every step of an operation.

use std::process::{Command, Stdio};

use milena_brokers::steps::BUGS;
use milena_seeds::quick_or_long;

/// Patterns of cases, each with the share of them that runs.
const SAMPLE: &[(&str, u64)] = &[];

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

/// The same case must pass without the bug, so that the violation is the bug's.
#[test]
fn each_planted_bug_violates_its_rule() {
    for bug in BUGS {
        let (printed, _) = simulate(&["steps", bug.example, "1", bug.name], None);
        let failure = printed.lines().find_map(|it| it.strip_prefix("FAILED ")?.split_once(": "));
        let (case, violation) = failure.unwrap_or_else(|| panic!("{}: {printed}", bug.name));
        assert!(violation.starts_with(bug.violates), "{}: {printed}", bug.name);
        let (transcript, has_passed) = simulate(&["step", case], None);
        assert!(has_passed, "{case} without {}:\n{transcript}", bug.name);
    }
}
