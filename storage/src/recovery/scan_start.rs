//! Chooses where recovery begins to read a log.

use std::fs::File;
use std::sync::Arc;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::{Batch, HEADER_BYTES, LOG_OVERHEAD_BYTES, MAGIC_POSITION};
use milena_protocol::record::run::Batches;

use super::headers::HeaderReader;
use super::rules::RecoveryRules;
use super::target::RecoveryTarget;
use crate::disk::map::SegmentMap;
use crate::environment::DirectoryEnvironment;
use crate::environment::checkpoint_store::TailMark;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::marks::{LogMark, PageCache, StoredMarks};
use crate::segment::{Segment, SegmentFileKind};

/// The length field of an empty batch.
const SMALLEST_LENGTH: usize = HEADER_BYTES - LOG_OVERHEAD_BYTES;

/// The position at which the recovery scan starts.
#[derive(Clone, Copy)]
pub(super) struct ScanStart {
    pub(super) segment: usize,
    pub(super) position: u64,
    pub(super) offset: Offset,
    pub(super) mark: Option<TailMark>,
}

impl ScanStart {
    pub(super) fn choose<R: RecoveryRules>(
        environment: &DirectoryEnvironment,
        segments: &[Arc<Segment>],
        target: &RecoveryTarget,
        stored_epochs: Option<&LeaderEpochHistory>,
        headers: &mut HeaderReader,
    ) -> Self {
        let foreign = || {
            let is_proven = |mark: &TailMark| {
                !R::PROVES_FOREIGN_TAILS || is_proven(environment, segments, target.marks, mark)
            };
            target.checkpoints.foreign_tail.filter(is_proven)
        };
        let mark = target.checkpoints.tail.or_else(foreign);
        let mark = mark.filter(|mark| has_epochs_of(mark, target.marks, stored_epochs));
        if let Some(mark) = mark.filter(|mark| mark.topic_id == target.topic_id) {
            let found = segments.iter().position(|segment| segment.base_offset == mark.segment);
            if let Some(segment) = found
                && segments
                    .get(segment)
                    .is_some_and(|segment| may_continue_at(headers, segment, &mark))
            {
                let TailMark { position, offset, .. } = mark;
                return Self { segment, position, offset, mark: Some(mark) };
            }
        }
        let point = target.checkpoints.recovery_point.unwrap_or(Offset::ZERO);
        // A segment that ends right at the point may have been sealed since, and not trimmed.
        let count = segments.partition_point(|segment| segment.base_offset < point);
        let segment = count.saturating_sub(1);
        let offset = segments.get(segment).map_or(Offset::ZERO, |segment| segment.base_offset);
        Self { segment, position: 0, offset, mark: None }
    }
}

/// Whether the epoch file reaches a tail mark. If not, the segment may be as outdated as that file.
/// A leader without its last epoch would make its followers truncate their intact records.
fn has_epochs_of(
    tail: &TailMark,
    stored: StoredMarks,
    epochs: Option<&LeaderEpochHistory>,
) -> bool {
    let (none, last) = (LeaderEpochHistory::default(), tail.offset.plus(-1));
    let epochs = epochs.unwrap_or(&none);
    let confirms = |mark: LogMark| {
        (mark.epoch_start..mark.end).contains(&last) && epochs.epoch_at(last) == mark.epoch
    };
    tail.epochs_checksum.is_none_or(|checksum| checksum == epochs.checksum_below(tail.offset))
        || [stored.written, stored.durable].into_iter().flatten().any(confirms)
}

/// Whether the log has everything below a tail mark of another kernel or mount. Reads what lies
/// between the durable mark and it, unless the page cache has survived.
fn is_proven(
    environment: &DirectoryEnvironment,
    segments: &[Arc<Segment>],
    stored: StoredMarks,
    tail: &TailMark,
) -> bool {
    let written = stored.written.filter(|_| environment.marks.page_cache == PageCache::Intact);
    if written.into_iter().chain(stored.durable).any(|mark| mark.end >= tail.offset) {
        return true;
    }
    let Some(durable) = stored.durable.filter(|mark| mark.segment == tail.segment) else {
        return false;
    };
    let segment = segments.iter().find(|segment| segment.base_offset == tail.segment);
    let file = segment.and_then(|segment| File::open(segment.path(SegmentFileKind::Log)).ok());
    let map = file.and_then(|file| SegmentMap::read_only(&file, tail.position as usize).ok());
    let unsynced = durable.position as usize..tail.position as usize;
    let Some(bytes) = map.as_ref().and_then(|map| map.bytes(unsynced)) else { return false };
    let follow = |next: Offset, batch: Batch<'_>| {
        let is_intact = batch.base_offset() == next && batch.verify_crc().is_ok();
        is_intact.then(|| batch.next_offset())
    };
    Batches::new(bytes).try_fold(durable.end, follow) == Some(tail.offset)
}

/// Returns whether a segment can continue at a tail mark: with a batch of later offsets, with part
/// of one that was being written when the process was killed, or with unwritten space. It cannot if
/// the log's files have since been replaced, for example from a backup, because the mark would
/// split a batch.
fn may_continue_at(headers: &mut HeaderReader, segment: &Segment, mark: &TailMark) -> bool {
    let Some(left) = segment.size().checked_sub(mark.position) else { return false };
    if left <= MAGIC_POSITION as u64 {
        return true;
    }
    // The scan hits the same error and reports it.
    let Ok(head) = headers.read(segment, mark.position) else { return true };
    let ([a, b, c, d, e, f, g, h, i, j, k, l, ..], magic) = (head, head[MAGIC_POSITION]);
    let base_offset = i64::from_be_bytes([a, b, c, d, e, f, g, h]);
    let length = i32::from_be_bytes([i, j, k, l]);
    (base_offset == 0 || base_offset >= mark.offset.0)
        && (length == 0 || usize::try_from(length).is_ok_and(|length| length >= SMALLEST_LENGTH))
        && matches!(magic, 0 | 2)
}
