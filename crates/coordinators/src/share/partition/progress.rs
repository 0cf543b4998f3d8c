//! Tracks which changes of a share partition have been stored.

use std::collections::VecDeque;

use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::Offset;

use super::input::AcknowledgeId;
use super::offset_spans::OffsetSpans;
use crate::share::state::StateBatch;

#[derive(Clone, Debug)]
pub(super) struct StoredProgress {
    /// The start offset that is stored.
    pub(super) start: Offset,
    /// Offsets whose state has to be stored.
    pub(super) unsaved: OffsetSpans,
    pub(super) write: Option<StateWrite>,
    pub(super) writes: u64,
    /// No write starts before this time.
    pub(super) retry_at: Option<MonotonicTime>,
    /// Requests that are waiting for a write to complete.
    pub(super) waiting: VecDeque<(u64, AcknowledgeId)>,
}

#[derive(Clone, Debug)]
pub(super) struct StateWrite {
    /// The start offset that it stores.
    pub(super) start: Offset,
    /// The offsets whose state it stores.
    pub(super) spans: OffsetSpans,
    /// With key order, those that it stores as not deliverable.
    pub(super) ended: Vec<StateBatch>,
}

impl StoredProgress {
    pub(super) fn new(start: Offset) -> Self {
        Self {
            start,
            unsaved: OffsetSpans::default(),
            write: None,
            writes: 0,
            retry_at: None,
            waiting: VecDeque::new(),
        }
    }

    /// Whether there is nothing to write.
    pub(super) fn is_complete(&self) -> bool {
        self.write.is_none() && self.unsaved.is_empty() && self.waiting.is_empty()
    }

    /// The number of ranges that are not known to be stored.
    pub(super) fn spans(&self) -> usize {
        self.unsaved.len() + self.write.as_ref().map_or(0, |write| write.spans.len())
    }

    /// Returns when the next write may start, if it is backing off.
    pub(super) fn retry_at(&self) -> Option<MonotonicTime> {
        self.retry_at
    }
}
