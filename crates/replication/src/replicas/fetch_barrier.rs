//! What a follower must sync before its next fetch, which acknowledges its records and its epoch.

use milena_cluster::replica::sync_duty::FollowerSync;
use milena_protocol::ids::Offset;

/// The syncs that hold back a follower's next fetch. They outlast its leader and its fetcher.
#[derive(Debug)]
pub(super) struct FetchBarrier {
    /// The syncs of the followed epoch that fetchers have yet to end.
    pending_mark_syncs: u16,
    pub(super) records: FollowerSync,
}

impl FetchBarrier {
    /// Starts with a log that ends at `end`.
    pub(super) fn new(end: Offset) -> Self {
        Self { pending_mark_syncs: 0, records: FollowerSync::new(end) }
    }

    /// Whether the followed epoch may not be on stable storage yet.
    #[inline]
    pub(super) fn awaits_marks(&self) -> bool {
        self.pending_mark_syncs > 0
    }

    #[inline]
    pub(super) fn begin_mark_sync(&mut self) {
        self.pending_mark_syncs += 1;
    }

    /// Must be called once for each [`Self::begin_mark_sync`], even if the sync has failed.
    pub(super) fn end_mark_sync(&mut self) {
        assert!(self.awaits_marks(), "a sync of the marks ends twice");
        self.pending_mark_syncs -= 1;
    }
}
