//! The progress of the markers of one decision.
//!
//! Up to transaction version 1 the next transaction can have the same epoch, so a late marker could
//! end it. Therefore only the result of the latest attempt counts, and the next attempt starts only
//! after that result is known. From version 2 on a late marker is harmless.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::partition::TopicPartition;

use super::attempt::MarkerAttempt;
use super::request::MarkerOutcome;
use super::rules::TransactionRules;

/// How long to wait for a report before the markers are written again, where that is safe.
pub(super) const MARKER_REPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay before the first failed marker is written again; it doubles each time.
const FIRST_RETRY: Duration = Duration::from_millis(20);
/// Upper bound on that delay.
const LAST_RETRY: Duration = Duration::from_secs(1);
const RETRIES_UNTIL_LAST: u32 = 6;

/// The number of the first attempt, which starts with the decision.
pub(super) const FIRST_ATTEMPT: u32 = 1;

/// The partitions that still need the marker of a decision. This is in no record: after a change of
/// the coordinator, the new one writes all markers again with its own epoch.
#[derive(Clone, Debug)]
pub(super) struct PendingMarkers {
    decision: Offset,
    attempts: u32,
    /// Partitions that are not known to have the marker.
    pub(super) remaining: BTreeSet<TopicPartition>,
    /// The partitions of [`Self::remaining`] with an attempt in flight, and its number.
    on_the_way: BTreeMap<TopicPartition, u32>,
    /// The partitions of [`Self::remaining`] whose last attempt failed.
    failed: BTreeSet<TopicPartition>,
}

impl PendingMarkers {
    /// The first attempt for a decision.
    pub(super) fn new(decision: Offset, partitions: BTreeSet<TopicPartition>) -> Self {
        let first = partitions.iter().cloned().map(|partition| (partition, FIRST_ATTEMPT));
        Self {
            decision,
            attempts: FIRST_ATTEMPT,
            on_the_way: first.collect(),
            remaining: partitions,
            failed: BTreeSet::new(),
        }
    }

    /// Records the result of a marker, unless it belongs to another attempt.
    pub(super) fn note<R: TransactionRules>(
        &mut self,
        coordinator_epoch: LeaderEpoch,
        attempt: MarkerAttempt,
        partition: TopicPartition,
        outcome: MarkerOutcome,
    ) {
        let Some(number) = self.on_the_way.get(&partition).copied() else { return };
        let awaited = MarkerAttempt { coordinator_epoch, decision: self.decision, number };
        if !R::is_report_of(awaited, attempt) {
            return;
        }
        self.on_the_way.remove(&partition);
        assert!(self.remaining.contains(&partition), "a marker is in flight after it was written");
        if is_final(outcome) {
            self.remaining.remove(&partition);
        } else {
            self.failed.insert(partition);
        }
    }

    pub(super) fn wait(&self) -> Duration {
        if self.failed.is_empty() {
            return MARKER_REPORT_TIMEOUT;
        }
        let doublings = (self.attempts - FIRST_ATTEMPT).min(RETRIES_UNTIL_LAST);
        FIRST_RETRY.saturating_mul(1 << doublings).min(LAST_RETRY)
    }

    /// Starts another attempt for the partitions where the last one failed.
    pub(super) fn retry_failed(
        &mut self,
        coordinator_epoch: LeaderEpoch,
    ) -> Option<(MarkerAttempt, BTreeSet<TopicPartition>)> {
        let partitions = std::mem::take(&mut self.failed);
        (!partitions.is_empty()).then(|| self.begin(coordinator_epoch, partitions))
    }

    pub(super) fn retry_all(
        &mut self,
        coordinator_epoch: LeaderEpoch,
    ) -> (MarkerAttempt, BTreeSet<TopicPartition>) {
        self.failed.clear();
        self.begin(coordinator_epoch, self.remaining.clone())
    }

    /// Each remaining partition either has an attempt in flight or waits for the next one.
    pub(super) fn check_invariants(&self) {
        for partition in &self.remaining {
            let is_in_flight = self.on_the_way.contains_key(partition);
            assert_ne!(is_in_flight, self.failed.contains(partition), "{partition:?}");
        }
        assert_eq!(self.on_the_way.len() + self.failed.len(), self.remaining.len());
    }

    fn begin(
        &mut self,
        coordinator_epoch: LeaderEpoch,
        partitions: BTreeSet<TopicPartition>,
    ) -> (MarkerAttempt, BTreeSet<TopicPartition>) {
        self.attempts = self.attempts.saturating_add(1);
        let number = self.attempts;
        self.on_the_way.extend(partitions.iter().cloned().map(|partition| (partition, number)));
        (MarkerAttempt { coordinator_epoch, decision: self.decision, number }, partitions)
    }
}

/// Whether a partition needs no further attempt.
fn is_final(outcome: MarkerOutcome) -> bool {
    match outcome {
        MarkerOutcome::Written | MarkerOutcome::Gone => true,
        // The partition knows a later epoch of the producer. No attempt could succeed, and no
        // transaction is left that this marker would end.
        MarkerOutcome::Failed(ErrorCode::INVALID_PRODUCER_EPOCH) => true,
        // The partition has become a mirror, which takes its markers from its source.
        MarkerOutcome::Failed(code) => code == ErrorCode::POLICY_VIOLATION,
    }
}
