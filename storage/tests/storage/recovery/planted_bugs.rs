//! The tests of recovery fail when any one of its rules is broken.

use std::path::Path;

use milena_storage::{Log, LogConfig, LogDirectory, RecoveryRules};

use super::enumeration::{check, damages};
use super::marks::{check_torn_power_cuts, check_unsynced_tail_mark};
use super::stopped_log::{Stop, StoppedLog};
use crate::support::{PARTITION, TOPIC, TOPIC_ID, fails, is_segment};

fn open_with<R: RecoveryRules>(directory: &LogDirectory, config: LogConfig) -> Log {
    directory.open_log_with_rules::<R>(TOPIC, TOPIC_ID, PARTITION, config).unwrap()
}

/// Returns a function that opens a log with one rule switched off.
macro_rules! without {
    ($rule:ident) => {{
        enum Bug {}
        impl RecoveryRules for Bug {
            const $rule: bool = false;
        }
        open_with::<Bug>
    }};
}

/// Whether a case of the enumeration fails whose name contains `kind`.
fn is_found(mut stopped: StoppedLog, kind: &str) -> bool {
    let segments = stopped.files.iter().rev().filter(|(path, _)| is_segment(path));
    let cases = segments.flat_map(|(path, bytes)| {
        damages(path, bytes, None).into_iter().rev().map(move |damage| (path.clone(), damage))
    });
    let cases: Vec<_> = cases.filter(|(_, damage)| damage.name.contains(kind)).collect();
    cases.into_iter().any(|(path, damage)| fails(|| check(&mut stopped, &path, damage)))
}

/// A stop that finds a file as if the newest records had not changed it.
fn with_stale_file(stop: Stop, is_compacted: bool, name: &str) -> StoppedLog {
    let mut stopped = StoppedLog::new(stop, is_compacted, true);
    let older = stopped.older_files[Path::new(name)].clone();
    stopped.files.insert(name.into(), older);
    stopped
}

#[test]
fn a_log_that_ends_at_its_damage_is_found() {
    let mut stopped = StoppedLog::new(Stop::Kill, false, false);
    stopped.open_log = without!(KEEPS_DAMAGE);
    assert!(is_found(stopped, "byte 64"));
}

#[test]
fn a_last_header_that_no_mark_confirms_is_found() {
    let mut stopped = StoppedLog::new(Stop::Kill, false, false);
    stopped.open_log = without!(CHECKS_BATCHES_AGAINST_MARKS);
    assert!(is_found(stopped, "byte 15"));
}

#[test]
fn producer_state_that_ignores_damage_is_found() {
    let mut stopped = StoppedLog::new(Stop::Kill, false, false);
    stopped.open_log = without!(DOUBTS_PRODUCERS);
    assert!(is_found(stopped, "byte 64"));
}

#[test]
fn a_torn_write_that_counts_as_a_loss_is_found() {
    assert!(fails(|| check_torn_power_cuts(without!(EXPECTS_TORN_WRITES))));
}

#[test]
fn an_unproven_tail_mark_is_found() {
    assert!(fails(|| check_unsynced_tail_mark(without!(PROVES_FOREIGN_TAILS))));
}

#[test]
fn a_written_mark_that_lags_is_found() {
    assert!(is_found(with_stale_file(Stop::Kill, false, "milena-written-marks"), "zeros from"));
}

#[test]
fn a_durable_mark_that_is_not_synced_with_its_records_is_found() {
    assert!(is_found(with_stale_file(Stop::PowerCut, false, "milena-durable-marks"), "zeros from"));
}

#[test]
fn a_segment_list_that_is_not_synced_with_its_records_is_found() {
    let stopped = with_stale_file(Stop::PowerCut, true, "orders-0/milena-segments");
    assert!(is_found(stopped, "cut before"));
}

#[test]
fn an_epoch_that_only_an_earlier_mark_recorded_is_found() {
    let stopped = with_stale_file(Stop::Kill, false, "orders-0/leader-epoch-checkpoint");
    assert!(is_found(stopped, "cut before"));
}
