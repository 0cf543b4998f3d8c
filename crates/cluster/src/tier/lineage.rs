//! Compares a local log with the manifest.
//!
//! Two logs that have the same leader epoch at an offset are equal up to that offset, unless a copy
//! of a node has written one of them. The broker therefore also compares the last shared batch.

use std::ops::Range;

use milena_protocol::ids::{LeaderEpoch, Offset};

use super::manifest::{EpochStart, Manifest};

#[derive(Clone, Copy, Debug)]
pub struct LocalLog<'a> {
    /// The start of the log, including the part that is only in the bucket.
    pub log_start: Offset,
    /// The first offset on the local disk.
    pub local_start: Offset,
    pub end_offset: Offset,
    /// From `log_start` on, in ascending order.
    pub epochs: &'a [EpochStart],
}

/// What a leader must do after it has claimed the manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reconciliation {
    /// The log continues the bucket. The leader raises its log start to the manifest's, if that is
    /// higher, and uploads from the manifest's end.
    Continue,
    /// The bucket has records that the log lacks or contradicts, from this offset on.
    ///
    /// A leader that has not accepted a record yet empties its log and restarts it at the
    /// manifest's end. Any other keeps what it has acknowledged, and uploads nothing until an
    /// operator lets it commit [`super::Change::Cut`] with this offset.
    Diverged(Offset),
    /// The manifest has no records, and starts above records on the disk. Nothing shows that those
    /// are the ones that it has expired: a topic that is restored without tiering uses its offsets
    /// again. The leader commits [`super::Change::Clear`] with its local start.
    StaleStart,
    /// These offsets are neither in the bucket nor on the disk.
    Missing { base_offset: Offset, end_offset: Offset },
}

/// Decides how a leader's log relates to the manifest. The result is final only for a manifest that
/// the leader has claimed: until then, an earlier leader can still commit.
pub fn reconcile(manifest: &Manifest, log: &LocalLog<'_>) -> Reconciliation {
    if manifest.objects.is_empty() && log.local_start < manifest.log_start.min(log.end_offset) {
        return Reconciliation::StaleStart;
    }
    if log.log_start < manifest.end_offset {
        let common = common_end(manifest, log.epochs, log.end_offset);
        if common < manifest.end_offset {
            return Reconciliation::Diverged(common);
        }
    }
    let base_offset = manifest.end_offset.max(log.log_start);
    match base_offset < log.local_start {
        true => Reconciliation::Missing { base_offset, end_offset: log.local_start },
        false => Reconciliation::Continue,
    }
}

/// The offset below which the bucket holds the records of this log, or has expired them. A replica
/// may delete local segments that end at or below it.
pub fn uploaded_end(manifest: &Manifest, log: &LocalLog<'_>) -> Offset {
    let common = common_end(manifest, log.epochs, log.end_offset);
    // Without a shared record, the manifest may describe another log.
    if common > manifest.log_start { common } else { common.min(log.local_start) }
}

/// Whether the log has records of a later leader than any in the bucket.
pub fn has_later_epoch(manifest: &Manifest, log: &LocalLog<'_>) -> bool {
    let own = epoch_ranges(log.epochs, log.end_offset).last();
    own.zip(manifest.epochs.last()).is_some_and(|((own, _), stored)| own > stored.epoch)
}

/// The end of the records that the manifest shares with a log.
pub(super) fn common_end(manifest: &Manifest, epochs: &[EpochStart], log_end: Offset) -> Offset {
    let limit = manifest.end_offset.min(log_end);
    // Records from before the first known epoch cannot be told apart.
    let unknown_end = manifest.epochs.first().map_or(limit, |first| first.start_offset);
    let shared = epoch_ranges(&manifest.epochs, manifest.end_offset).filter_map(|(epoch, ours)| {
        let (_, theirs) = epoch_ranges(epochs, log_end).find(|(other, _)| *other == epoch)?;
        Some(ours.end.min(theirs.end))
    });
    shared.max().unwrap_or(unknown_end).max(manifest.log_start).min(limit)
}

/// The epochs that have records below `end`, with their offsets.
pub(super) fn epoch_ranges(
    epochs: &[EpochStart],
    end: Offset,
) -> impl Iterator<Item = (LeaderEpoch, Range<Offset>)> {
    let ends = epochs.iter().skip(1).map(move |next| next.start_offset.min(end)).chain([end]);
    let ranges = epochs.iter().zip(ends).map(|(entry, end)| (entry.epoch, entry.start_offset..end));
    ranges.filter(|(_, range)| !range.is_empty())
}
