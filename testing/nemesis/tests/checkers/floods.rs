//! The checks of a flood, each with a planted violation.

use std::time::Duration;

use milena_cluster::client_state::ClientState;
use milena_nemesis::history::flood::{FloodHistory, StateReports, StateUsage, Tally};

/// Checks a correct flood after a change to it.
fn violations(change: impl FnOnce(&mut FloodHistory, &mut StateReports)) -> Vec<String> {
    let before = StateUsage { limit_bytes: 1_000.0, ..StateUsage::default() };
    let after = StateUsage { used_bytes: 750.0, rejections: 925.0, ..before };
    let mut state = StateReports { before: vec![before; 3], after: vec![after; 3], is_named: true };
    let mut history = FloodHistory {
        tally: Tally { admitted: 75, rejected: [("POLICY_VIOLATION".into(), 925)].into() },
        state: None,
        baseline: vec![Duration::from_millis(3); 1_000],
        flooded: vec![Duration::from_millis(6); 1_000],
    };
    change(&mut history, &mut state);
    FloodHistory { state: Some(state), ..history }.check(Duration::ZERO).1
}

#[test]
fn a_flood_that_is_rejected_near_its_limit_passes() {
    assert_eq!(violations(|_, _| {}), [""; 0]);
}

#[test]
fn a_flood_that_ends_early_fails() {
    let found = violations(|history, _| history.tally.admitted = 100);
    assert_eq!(found, ["the flood did not reach ten times its limit"]);
}

#[test]
fn a_limit_is_checked_from_both_sides() {
    let found = violations(|_, state| state.after[0].used_bytes = 1_001.0);
    assert_eq!(found, ["a node holds more than its limit"]);
    let found = violations(|history, state| {
        history.tally.admitted = 30;
        state.after.iter_mut().for_each(|it| it.used_bytes = 400.0);
    });
    assert_eq!(found, ["the flood got less than half of its limit"]);
}

#[test]
fn a_flood_that_is_not_reported_fails() {
    let found = violations(|_, state| state.is_named = false);
    assert_eq!(found, ["health does not name the flooding client"]);
    let found = violations(|_, state| state.after.iter_mut().for_each(|it| it.rejections = 0.0));
    assert_eq!(found, ["the metrics count no rejection"]);
}

#[test]
fn only_one_ordinary_record_in_a_hundred_may_be_slow() {
    let slow =
        |count: usize| violations(|it, _| it.flooded[..count].fill(Duration::from_millis(7)));
    assert_eq!(slow(10), [""; 0]);
    assert_eq!(slow(11), ["the others' p99 rose from 3.0ms to 7.0ms"]);
    assert_eq!(violations(|it, _| it.baseline.clear()), ["the others' latency was not measured"]);
}

#[test]
fn the_gate_floods_every_kind_of_client_state() {
    let rows = include_str!("../../campaigns.toml").split("\n\n");
    let gate = String::from_iter(rows.filter(|row| row.contains("stage = \"gate\"")));
    for label in ClientState::ALL.map(|state| state.row().label) {
        assert!(gate.contains(&format!("\"flood:of={label}")), "{label}");
    }
}
