//! The acknowledgement condition for acks=all, and the requests that wait for it.
//!
//! The queue is guarded by the partition lock, under which the high watermark advances and
//! leadership ends. So no request is missed, and only those whose records are committed are woken.

use std::collections::VecDeque;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_storage::{LogOffsets, NotSynced, StorageError};
use tokio::sync::oneshot;

/// The condition for acknowledging an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AckRequirement {
    /// The high watermark that has to be reached.
    pub end: Offset,
    /// Whether the records must also be on stable storage.
    pub must_flush: bool,
    /// The first epoch of this broker's leadership at the time of the append. Once another broker
    /// has led, other records may have these offsets.
    pub(crate) leading_since: LeaderEpoch,
}

impl AckRequirement {
    /// Whether the log has what the acknowledgement needs. The high watermark is not enough: if
    /// `flush.messages` became 1 after the first attempt, the high watermark may have passed
    /// records that are not synced.
    #[inline]
    pub(crate) fn is_reached(&self, offsets: LogOffsets) -> bool {
        offsets.high_watermark >= self.end
            && (!self.must_flush || offsets.flushed_offset >= self.end)
    }
}

/// Why an append is not acknowledged.
#[derive(Debug, thiserror::Error)]
pub enum NotAcknowledged {
    /// The disk failed.
    #[error("the sync failed: {0}")]
    Storage(StorageError),
    /// It is not known to be on enough replicas.
    #[error("it is not on enough replicas: {0}")]
    Rejected(ErrorCode),
}

impl From<NotSynced> for NotAcknowledged {
    fn from(error: NotSynced) -> Self {
        match error {
            NotSynced::Storage(error) => Self::Storage(error),
            // Another leader has replaced the records.
            NotSynced::Truncated { .. } => Self::Rejected(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        }
    }
}

/// The result for a waiting request: its records are committed, or an error.
pub type AckResult = Result<(), ErrorCode>;

/// From this length on, cancelled requests are removed before the queue grows.
const SWEEP_FROM: usize = 256;

/// The requests that wait for their acknowledgement.
#[derive(Debug, Default)]
pub(crate) struct PendingAcks {
    /// By the high watermark that each waits for, ascending.
    queue: VecDeque<(Offset, oneshot::Sender<AckResult>)>,
    sweep_at: usize,
}

impl PendingAcks {
    /// Waits until the high watermark is at `end`.
    pub(crate) fn join(&mut self, end: Offset) -> oneshot::Receiver<AckResult> {
        if self.queue.len() >= self.sweep_at.max(SWEEP_FROM) {
            self.queue.retain(|(_, waiter)| !waiter.is_closed());
            self.sweep_at = self.queue.len() * 2;
        }
        let (waiter, verdict) = oneshot::channel();
        // Nearly always the end of the queue.
        let behind = self.queue.iter().rev().take_while(|(other, _)| *other > end).count();
        self.queue.insert(self.queue.len() - behind, (end, waiter));
        verdict
    }

    /// Completes the requests that wait for this high watermark or a lower one.
    #[inline]
    pub(crate) fn reached(&mut self, high_watermark: Offset) {
        while self.queue.front().is_some_and(|(end, _)| *end <= high_watermark) {
            if let Some((_, waiter)) = self.queue.pop_front() {
                // The request may have been cancelled.
                let _ = waiter.send(Ok(()));
            }
        }
    }

    /// Fails all waiting requests.
    pub(crate) fn reject(&mut self, code: ErrorCode) {
        for (_, waiter) in std::mem::take(&mut self.queue) {
            // The request may have been cancelled.
            let _ = waiter.send(Err(code));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_waiter_is_notified_when_its_own_end_is_reached() {
        let mut waits = PendingAcks::default();
        let (mut late, mut early) = (waits.join(Offset(9)), waits.join(Offset(5)));
        waits.reached(Offset(8));
        assert_eq!(early.try_recv(), Ok(Ok(())));
        assert!(late.try_recv().is_err());
        waits.reject(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        assert_eq!(late.try_recv(), Ok(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)));
    }

    /// A retry must not be acknowledged while the first attempt still waits for its sync.
    #[test]
    fn a_retry_counts_when_its_records_do() {
        let counts = |must_flush, high_watermark, flushed_offset| {
            let leading_since = LeaderEpoch(0);
            let acknowledgement = AckRequirement { end: Offset(5), must_flush, leading_since };
            acknowledgement.is_reached(LogOffsets {
                local_start_offset: Offset(0),
                log_start_offset: Offset(0),
                log_end_offset: Offset(9),
                high_watermark: Offset(high_watermark),
                flushed_offset: Offset(flushed_offset),
            })
        };
        assert!(counts(false, 5, 0) && !counts(false, 4, 9));
        assert!(counts(true, 5, 5) && !counts(true, 9, 4) && !counts(true, 4, 9));
    }

    /// Clients that time out on a stalled partition must not exhaust memory.
    #[test]
    fn requests_that_were_given_up_are_removed() {
        let mut waits = PendingAcks::default();
        for end in 0..10 * SWEEP_FROM {
            drop(waits.join(Offset(end as i64)));
        }
        assert!(waits.queue.len() <= SWEEP_FROM, "{}", waits.queue.len());
    }
}
