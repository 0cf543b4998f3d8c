//! The last stable offset: below it every transaction has ended.
//!
//! A transaction is decided when the high watermark has passed its marker. Before that a new leader
//! may lack the marker, and the transaction would be open again. So the last stable offset moves
//! only then.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use milena_protocol::ids::Offset;
use milena_storage::Log;

/// The bound where no transaction is open.
const UNBOUNDED: Offset = Offset(i64::MAX);

/// The offset of the first undecided record, readable without the partition lock.
#[derive(Clone, Debug)]
pub(crate) struct UndecidedFrom(Arc<AtomicI64>);

impl UndecidedFrom {
    pub(crate) fn is_bounded(&self) -> bool {
        Offset(self.0.load(Ordering::Acquire)) != UNBOUNDED
    }

    #[inline]
    pub(crate) fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        Offset(self.0.load(Ordering::Acquire)).min(high_watermark)
    }
}

/// A last stable offset that is held although its transaction has a marker.
#[derive(Clone, Copy, Debug)]
struct HeldOffset {
    last_stable_offset: Offset,
    /// The high watermark that releases it.
    released_at: Offset,
}

/// Tracks a log's transactions and publishes the last stable offset.
#[derive(Debug)]
pub(crate) struct StableOffsetTracker {
    /// Where the oldest open transaction begins.
    open_from: Offset,
    /// Both offsets ascend.
    held: VecDeque<HeldOffset>,
    /// Whether no offset is held and `open_from` is published, as without transactions.
    is_settled: bool,
    published: UndecidedFrom,
}

impl StableOffsetTracker {
    /// Creates a tracker for a log whose oldest open transaction starts at `open_from`.
    pub(crate) fn new(open_from: Option<Offset>) -> Self {
        let open_from = open_from.unwrap_or(UNBOUNDED);
        let published = UndecidedFrom(Arc::new(AtomicI64::new(open_from.0)));
        Self { open_from, held: VecDeque::new(), is_settled: true, published }
    }

    /// Returns the handle for readers.
    pub(crate) fn published(&self) -> UndecidedFrom {
        self.published.clone()
    }

    /// Publishes the transactions that a log has now. Call it before the high watermark moves.
    #[inline]
    pub(crate) fn update(&mut self, log: &Log) {
        self.log_changed(log.first_open_transaction_offset(), log.log_end_offset());
        self.publish(log.high_watermark());
    }

    /// Records that the log now ends at `end` and its oldest open transaction starts at
    /// `open_from`. Must be called before the high watermark moves.
    #[inline]
    pub(crate) fn log_changed(&mut self, open_from: Option<Offset>, end: Offset) {
        let open_from = open_from.unwrap_or(UNBOUNDED);
        self.is_settled &= open_from == self.open_from;
        if !self.is_settled {
            self.hold(open_from, end);
        }
    }

    #[inline(never)]
    fn hold(&mut self, open_from: Offset, end: Offset) {
        // Truncated markers decide nothing, and the high watermark may never reach them.
        self.held.retain(|held| held.released_at <= end);
        if self.open_from < open_from {
            let held = HeldOffset { last_stable_offset: self.open_from, released_at: end };
            self.held.push_back(held);
        }
        self.open_from = open_from;
    }

    #[inline]
    pub(crate) fn publish(&mut self, high_watermark: Offset) {
        if !self.is_settled {
            self.release(high_watermark);
        }
    }

    #[inline(never)]
    fn release(&mut self, high_watermark: Offset) {
        while self.held.front().is_some_and(|held| held.released_at <= high_watermark) {
            self.held.pop_front();
        }
        let bound = self.held.front().map_or(self.open_from, |held| held.last_stable_offset);
        self.published.0.store(bound.0, Ordering::Release);
        self.is_settled = self.held.is_empty();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last stable offset once the high watermark is here.
    fn stable_at(tracker: &mut StableOffsetTracker, high_watermark: i64) -> Offset {
        tracker.publish(Offset(high_watermark));
        tracker.published().last_stable_offset(Offset(high_watermark))
    }

    /// `read_committed` consumers must not see records that another leader has yet to decide.
    #[test]
    fn a_transaction_is_decided_once_its_marker_is_replicated() {
        let mut tracker = StableOffsetTracker::new(None);
        tracker.log_changed(Some(Offset(5)), Offset(6));
        assert_eq!(stable_at(&mut tracker, 6), Offset(5));
        tracker.log_changed(None, Offset(9));
        assert_eq!(stable_at(&mut tracker, 8), Offset(5), "the marker is at 8");
        tracker.log_changed(Some(Offset(9)), Offset(10));
        assert_eq!(stable_at(&mut tracker, 9), Offset(9));
        tracker.log_changed(Some(Offset(12)), Offset(14));
        tracker.log_changed(None, Offset(15));
        assert_eq!(stable_at(&mut tracker, 14), Offset(12));
        assert_eq!(stable_at(&mut tracker, 15), Offset(15));
    }

    /// Otherwise `read_committed` consumers would stall until the log regains its old length.
    #[test]
    fn a_marker_that_was_cut_off_is_not_waited_for() {
        let mut tracker = StableOffsetTracker::new(None);
        tracker.log_changed(Some(Offset(5)), Offset(6));
        tracker.log_changed(None, Offset(100));
        tracker.log_changed(None, Offset(5));
        assert_eq!(stable_at(&mut tracker, 5), Offset(5));
        assert_eq!(stable_at(&mut tracker, 50), Offset(50));
    }
}
