//! Decides, before the scan, which of a log's bytes may be torn.

use milena_protocol::ids::Offset;

use super::recorded::RecordedOffsets;
use crate::marks::{PageCache, StoredMarks};
use crate::recovery::rules::RecoveryRules;

/// What has happened to the writes that were not synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnsyncedWrites {
    /// This kernel has seen all writes to the log.
    Intact,
    /// The page cache has survived, but no mark shows that the log was written through it.
    Unmarked,
    /// The page cache may have been lost since the log was last written.
    MayBeLost,
    /// The page cache is lost, and nothing above the durable mark was promised.
    Lost,
}

/// What the scan may assume.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScanPolicy {
    /// The log had every record below this offset.
    pub(crate) proven_end: Offset,
    pub(crate) unsynced: UnsyncedWrites,
}

impl ScanPolicy {
    pub(crate) fn decide<R: RecoveryRules>(
        recorded: &RecordedOffsets,
        page_cache: PageCache,
        scan_start: Offset,
    ) -> Self {
        let StoredMarks { written, durable } = recorded.marks;
        let unsynced = match (page_cache, written, durable) {
            (PageCache::Intact, Some(_), _) => UnsyncedWrites::Intact,
            (PageCache::Intact, None, None) => UnsyncedWrites::Unmarked,
            // Written marks do not outlive a page cache that an earlier process knew to be lost.
            (PageCache::Intact, None, Some(_)) => UnsyncedWrites::MayBeLost,
            (PageCache::Lost, None, Some(_)) if R::EXPECTS_TORN_WRITES => UnsyncedWrites::Lost,
            (PageCache::Lost | PageCache::Unknown, ..) => UnsyncedWrites::MayBeLost,
        };
        Self { proven_end: recorded.proven_end().unwrap_or(Offset::ZERO).max(scan_start), unsynced }
    }

    pub(crate) fn may_lack_writes(self) -> bool {
        matches!(self.unsynced, UnsyncedWrites::MayBeLost | UnsyncedWrites::Lost)
    }
}
