//! The offsets that bound the remote tier of a log. `remote_prefix` explains them.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use milena_protocol::ids::Offset;

/// The start of a log that is not tiered: above every local start, so it never counts.
const NOT_TIERED: i64 = i64::MAX;

#[derive(Debug)]
#[repr(C)]
pub(crate) struct RemoteBounds {
    start: AtomicI64,
    uploaded_end: AtomicI64,
    /// Whether the log has a `milena-tier-start`.
    pub(crate) has_file: AtomicBool,
    /// Whether the log was opened without a valid one, so that its true start may be lower.
    pub(crate) is_start_assumed: AtomicBool,
    /// The log end when it was opened.
    pub(crate) opened_end: Offset,
}

impl RemoteBounds {
    /// `start` is the start of both tiers, or `None` if the log is not tiered.
    pub(crate) fn new(start: Option<Offset>, opened_end: Offset, has_file: bool) -> Self {
        Self {
            opened_end,
            start: AtomicI64::new(start.map_or(NOT_TIERED, |start| start.0)),
            uploaded_end: AtomicI64::new(0),
            has_file: AtomicBool::new(has_file),
            is_start_assumed: AtomicBool::new(false),
        }
    }

    /// Sets the start of both tiers, or ends tiering, and forgets what was uploaded.
    pub(crate) fn reset(&self, start: Option<Offset>) {
        self.uploaded_end.store(0, Ordering::Release);
        self.is_start_assumed.store(false, Ordering::Release);
        self.start.store(start.map_or(NOT_TIERED, |start| start.0), Ordering::Release);
    }

    pub(crate) fn is_tiered(&self) -> bool {
        self.start.load(Ordering::Acquire) != NOT_TIERED
    }

    pub(crate) fn assume_start(&self) {
        self.is_start_assumed.store(true, Ordering::Release);
    }

    /// Whether the log is tiered, and its start is no evidence that earlier records are deleted.
    pub(crate) fn assumes_start(&self) -> bool {
        (1..NOT_TIERED).contains(&self.start.load(Ordering::Acquire))
            && self.is_start_assumed.load(Ordering::Acquire)
    }

    /// The start of both tiers, given the local start.
    #[inline]
    pub(crate) fn earliest(&self, local_start: Offset) -> Offset {
        Offset(self.start.load(Ordering::Acquire)).min(local_start)
    }

    pub(crate) fn raise_start(&self, start: Offset) {
        self.start.fetch_max(start.0, Ordering::AcqRel);
    }

    /// The offset below which all records are known to be in the remote tier.
    pub(crate) fn uploaded_end(&self) -> Offset {
        Offset(self.uploaded_end.load(Ordering::Acquire))
    }

    pub(crate) fn set_uploaded_end(&self, end: Offset) {
        self.uploaded_end.store(end.0, Ordering::Release);
    }

    /// Lowers the bounds to those of a truncated log.
    pub(crate) fn truncate(&self, local_start: Offset, end: Offset) {
        self.uploaded_end.fetch_min(end.0, Ordering::AcqRel);
        if self.is_tiered() {
            self.start.fetch_min(local_start.0, Ordering::AcqRel);
        }
    }
}
