//! Pauses a follower that is a [bulk copy](is_bulk_copy) while its data directory has no
//! [space for copies](space_for_copies).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use milena_cluster::metadata::image::PartitionImage;
use milena_cluster::replica::bulk_copy::is_bulk_copy;
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::NodeId;
use milena_storage::LogReader;

/// How often a paused copy looks at the space. The directory measures it as often.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often it fetches nevertheless, so that it deletes the records that its leader has deleted.
const FETCH_INTERVAL: Duration = Duration::from_secs(30);
/// More than a disk writes between two of its directory's own measurements.
const AMPLE_BYTES: u64 = 16 << 30;

/// Returns the bytes that bulk copies may add to a log's directory. It blocks to measure the disk
/// only if they could have run out since the last measurement.
pub fn space_for_copies(log: &LogReader) -> u64 {
    let bytes = log.directory_space().copy_bytes();
    // Measuring a full directory may write a probe file.
    if bytes >= AMPLE_BYTES || log.is_directory_full() {
        return bytes;
    }
    log.measure_directory_space().copy_bytes()
}

/// Whether one replica waits for disk space. It needs no lock.
#[derive(Debug, Default)]
pub(crate) struct CopyPause {
    /// Whether its log has been empty since it was last in the ISR.
    began_empty: AtomicBool,
    is_copy: AtomicBool,
    /// The [`MonotonicTime`] of its next fetch without space; 0 unless it is paused.
    fetch_at: AtomicU64,
}

impl CopyPause {
    /// Applies the partition's metadata to this node's replica.
    pub(crate) fn apply(
        &self,
        partition: &PartitionImage,
        node: NodeId,
        log: &LogReader,
        min_insync_replicas: usize,
    ) {
        let offsets = log.offsets();
        let is_empty = offsets.local_start_offset == offsets.log_end_offset;
        let began_empty = !partition.isr.contains(&node)
            && (is_empty || self.began_empty.load(Ordering::Acquire));
        self.began_empty.store(began_empty, Ordering::Release);
        let is_copy = is_bulk_copy(partition, node, began_empty, min_insync_replicas);
        self.is_copy.store(is_copy, Ordering::Release);
        if !is_copy {
            self.resume();
        }
    }

    #[inline]
    pub(crate) fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Acquire)
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_copy() && self.fetch_at.load(Ordering::Acquire) != 0
    }

    /// Returns whether the copy may append a part of its backlog, and pauses it if not.
    pub(crate) fn admit(&self, log: &LogReader, now: MonotonicTime) -> bool {
        let has_space = space_for_copies(log) > 0;
        let fetch_at = if has_space { 0 } else { now.plus(FETCH_INTERVAL).0 };
        self.fetch_at.store(fetch_at, Ordering::Release);
        has_space
    }

    pub(crate) fn resume(&self) {
        self.fetch_at.store(0, Ordering::Release);
    }

    /// Returns until when the replica must not fetch. Does not block.
    pub(crate) fn paused_until(
        &self,
        log: &LogReader,
        now: MonotonicTime,
    ) -> Option<MonotonicTime> {
        let waits = self.is_copy()
            && now.0 < self.fetch_at.load(Ordering::Acquire)
            && log.directory_space().copy_bytes() == 0;
        waits.then(|| now.plus(CHECK_INTERVAL))
    }
}
