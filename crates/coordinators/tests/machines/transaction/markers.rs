//! Markers, which reach every partition of a transaction.

use std::time::Duration;

use milena_cluster::coordinator::ProducerIdentity;
use milena_coordinators::transaction::{MarkerOutcome, TransactionState};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;

use crate::transaction::node::{TransactionFixture, add, end, init, partition};

/// Builds a node that has just committed a transaction with three partitions.
fn committed() -> TransactionFixture {
    let (mut node, holder) = TransactionFixture::initialized();
    node.immediate_response(5, add(holder, &[0, 1, 2])).unwrap_err();
    node.immediate_response(5, end(holder, true)).unwrap();
    node
}

/// A partition without a leader must eventually get its marker.
#[test]
fn only_failed_markers_are_written_again() {
    let mut node = committed();
    let all = node.markers.remove(0);
    assert_eq!(all.partitions.len(), 3);
    let mut done = all.clone();
    done.partitions = [partition("t", 0)].into();
    node.report(&done, MarkerOutcome::Written);
    done.partitions = [partition("t", 1)].into();
    node.report(&done, MarkerOutcome::Failed(ErrorCode::NOT_LEADER_OR_FOLLOWER));
    for _ in 0..5 {
        assert!(node.markers.is_empty());
        node.pass(Duration::from_secs(1));
        let again = node.markers.remove(0);
        assert_eq!(again.partitions, [partition("t", 1)].into());
        node.report(&again, MarkerOutcome::Failed(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    }
    node.pass(Duration::from_secs(1));
    node.write_markers();
    assert_eq!(node.state(), TransactionState::PrepareCommit);
    done.partitions = [partition("t", 2)].into();
    node.report(&done, MarkerOutcome::Written);
    assert_eq!(node.state(), TransactionState::CompleteCommit);
}

/// A transaction completes even if a topic was deleted or a partition has a newer epoch.
#[test]
fn partitions_that_need_no_marker_are_skipped() {
    let mut node = committed();
    let mut one = node.markers.remove(0);
    one.partitions = [partition("t", 0)].into();
    node.report(&one, MarkerOutcome::Gone);
    one.partitions = [partition("t", 1)].into();
    node.report(&one, MarkerOutcome::Failed(ErrorCode::INVALID_PRODUCER_EPOCH));
    one.partitions = [partition("t", 2)].into();
    node.report(&one, MarkerOutcome::Written);
    assert_eq!(node.state(), TransactionState::CompleteCommit);
}

#[test]
fn a_new_coordinator_writes_the_markers_again() {
    let mut node = committed();
    let before = node.markers[0].clone();
    node.restart();
    let after = node.markers[0].clone();
    assert_eq!(after.partitions, before.partitions);
    assert_eq!((after.producer, after.is_commit), (before.producer, true));
    let epochs = [before, after].map(|markers| markers.attempt.coordinator_epoch.0);
    assert_eq!(epochs[1], epochs[0] + 1);
    node.write_markers();
    assert_eq!(node.state(), TransactionState::CompleteCommit);
    node.restart();
    assert!(node.markers.is_empty());
}

/// A lost report must not leave a transaction incomplete for ever.
#[test]
fn without_a_report_the_markers_are_written_again() {
    let mut node = committed();
    let lost = node.markers.remove(0);
    node.pass(Duration::from_secs(29));
    assert!(node.markers.is_empty());
    node.pass(Duration::from_secs(1));
    assert_eq!(node.markers[0].partitions, lost.partitions);
    // A late report about the first attempt does not count for the second.
    node.report(&lost, MarkerOutcome::Written);
    assert_eq!(node.state(), TransactionState::PrepareCommit);
    node.write_markers();
    assert_eq!(node.state(), TransactionState::CompleteCommit);
}

/// With version 1, a late marker could end the next transaction.
#[test]
fn with_version_1_attempts_do_not_overlap() {
    let (mut node, holder) = TransactionFixture::initialized();
    node.decide_with_version_1(holder, true);
    let first = node.markers.remove(0);
    node.pass(Duration::from_secs(300));
    assert!(node.markers.is_empty());
    let failed = MarkerOutcome::Failed(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    node.report(&first, failed);
    node.pass(Duration::from_millis(20));
    let second = node.markers.remove(0);
    // The report arrives twice, the second time during the second attempt.
    node.report(&first, failed);
    node.report(&first, MarkerOutcome::Written);
    node.pass(Duration::from_secs(300));
    assert!(node.markers.is_empty());
    assert_eq!(node.state(), TransactionState::PrepareCommit);
    node.report(&second, MarkerOutcome::Written);
    assert_eq!(node.state(), TransactionState::CompleteCommit);
}

/// With version 1 the epoch stays the same, so a late report could complete a transaction without
/// markers.
#[test]
fn a_report_counts_only_for_its_own_transaction() {
    let (mut node, holder) = TransactionFixture::initialized();
    node.decide_with_version_1(holder, true);
    let first = node.markers[0].clone();
    node.write_markers();
    node.decide_with_version_1(holder, false);
    let second = node.markers[0].clone();
    assert_eq!(first.producer, second.producer);
    node.report(&first, MarkerOutcome::Written);
    assert_eq!(node.state(), TransactionState::PrepareAbort);
    node.report(&second, MarkerOutcome::Written);
    assert_eq!(node.state(), TransactionState::CompleteAbort);
    node.report(&second, MarkerOutcome::Written);
    node.report(&second, MarkerOutcome::Failed(ErrorCode::NOT_LEADER_OR_FOLLOWER));
    assert_eq!(node.state(), TransactionState::CompleteAbort);
}

#[test]
fn a_report_from_before_a_restart_counts_only_for_its_own_transaction() {
    let (mut node, holder) = TransactionFixture::initialized();
    node.decide_with_version_1(holder, true);
    let before = node.markers[0].clone();
    node.restart();
    let after = node.markers[0].clone();
    node.write_markers();
    node.decide_with_version_1(holder, false);
    for late in [&before, &after] {
        node.report(late, MarkerOutcome::Written);
        assert_eq!(node.state(), TransactionState::PrepareAbort);
    }
    node.restart();
    for late in [&before, &after] {
        node.report(late, MarkerOutcome::Written);
        assert_eq!(node.state(), TransactionState::PrepareAbort);
    }
}

/// Otherwise, with version 1, the next transaction could start while a marker of the new
/// coordinator is in flight, which would then end it.
#[test]
fn reports_to_the_previous_coordinator_do_not_count() {
    let (mut node, holder) = TransactionFixture::initialized();
    node.decide_with_version_1(holder, true);
    let before = node.markers[0].clone();
    node.restart();
    node.report(&before, MarkerOutcome::Written);
    assert_eq!(node.state(), TransactionState::PrepareCommit);
    node.write_markers();
    assert_eq!(node.state(), TransactionState::CompleteCommit);
}

/// The lost records may have begun the next transaction, which has the same epoch.
#[test]
fn a_commit_of_version_1_is_not_resumed_if_later_records_are_lost() {
    for (lost, is_commit) in [(Offset(0), true), (Offset(100), false)] {
        let (mut node, holder) = TransactionFixture::initialized();
        node.decide_with_version_1(holder, true);
        node.restart_after_loss(Some(lost));
        node.pass(Duration::from_secs(1));
        let markers: Vec<_> = node.markers.iter().map(|markers| markers.is_commit).collect();
        assert_eq!(markers, [is_commit], "lost at {lost}");
    }
}

/// The producer may have an open transaction in partitions of which the coordinator knows nothing.
#[test]
fn a_producer_id_is_retired_if_records_after_its_last_one_are_lost() {
    type History = fn(&mut TransactionFixture, ProducerIdentity) -> ProducerIdentity;
    let histories: [(History, &[bool]); 3] = [
        (|_, holder| holder, &[]),
        (
            |node, holder| {
                node.open(holder, 0);
                holder
            },
            &[false],
        ),
        (
            |node, holder| {
                node.open(holder, 0);
                node.immediate_response(5, end(holder, true)).unwrap()
            },
            &[true],
        ),
    ];
    for (history, expected) in histories {
        let (mut node, first) = TransactionFixture::initialized();
        let holder = history(&mut node, first);
        node.restart_after_loss(Some(Offset(100)));
        node.pass(Duration::from_secs(1));
        let markers: Vec<_> = node.markers.iter().map(|markers| markers.is_commit).collect();
        assert_eq!(markers, expected);
        node.write_markers();
        // Compaction may have removed the evidence of the loss by then.
        node.restart();
        assert_eq!(node.immediate_response(5, add(holder, &[1])), Err(ErrorCode::PRODUCER_FENCED));
        assert_ne!(node.immediate_response(5, init(None)).unwrap().id, holder.id, "{expected:?}");
    }
}
