//! The checks of a soak, each with a planted violation.

use milena_nemesis::history::growth::{Sample, check};

/// Checks one process, given its memory in MiB and its uploads as functions of the time.
fn violations(seconds: u32, memory: fn(f64) -> f64, uploads: fn(u64) -> u64) -> Vec<String> {
    let sample = |at: u32| Sample {
        periods: f64::from(at) / 600.0,
        usage: [("node".into(), [("anonymous MiB", memory(at.into()))].into())].into(),
        events: [("uploads".into(), uploads(at.into()))].into(),
    };
    check(&(0..seconds).step_by(15).map(sample).collect::<Vec<_>>()).1
}

#[test]
fn growth_during_the_warm_up_passes() {
    assert_eq!(violations(7_200, |at| at.min(900.0) / 30.0, |at| at), [""; 0]);
}

#[test]
fn a_leak_of_4_kib_per_second_fails() {
    assert!(violations(7_200, |at| 30.0 + at / 256.0, |at| at)[0].contains("anonymous MiB grew"));
}

#[test]
fn a_backlog_that_is_always_cleared_passes() {
    // The pauses between two cleanings become longer.
    let memory = |at: f64| 30.0 + at % if at < 3_600.0 { 60.0 } else { 300.0 };
    assert_eq!(violations(7_200, memory, |at| at), [""; 0]);
}

#[test]
fn a_run_that_is_too_short_fails() {
    assert!(violations(1_500, |_| 30.0, |at| at)[0].contains("cannot be judged"));
}

#[test]
fn a_feature_that_is_unused_or_stops_fails() {
    for uploads in [|_| 0, |at: u64| at.min(900)] {
        assert_eq!(violations(7_200, |_| 30.0, uploads), ["no uploads in the second half"]);
    }
}
