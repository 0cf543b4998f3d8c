//! Loading `leader-epoch-checkpoint`.
//!
//! The file is used if it has the checksum that the tail checkpoint names, or if the batches on
//! both sides of each entry agree with it. Otherwise the epochs are rebuilt from the batches.
//!
//! The last batch alone does not raise the file's epoch. No later batch would expose a flipped bit
//! in it, and a replica with an epoch above the partition's can neither follow nor lead.

use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::batch::Batch;

use crate::disk::small_file;
use crate::environment::DirectoryEnvironment;
use crate::error::{ReadError, StorageError};
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::segment::Segment;

/// Reads a log's `leader-epoch-checkpoint`; `None` if it is missing or malformed.
pub(crate) fn read_stored_epochs(directory: &Path) -> Option<LeaderEpochHistory> {
    let text = small_file::read_text(&directory.join("leader-epoch-checkpoint")).ok()?;
    LeaderEpochHistory::parse(&text)
}

/// The part of a log that recovery does not read.
#[derive(Clone, Copy)]
pub(crate) struct UnreadLog<'a> {
    pub(crate) environment: &'a DirectoryEnvironment,
    pub(crate) segments: &'a [Arc<Segment>],
    pub(crate) log_start: Offset,
    pub(crate) end: Offset,
}

impl UnreadLog<'_> {
    /// Returns the epochs that start below the end, and whether the file must be rewritten.
    pub(crate) fn load_epochs(
        &self,
        file: Option<&LeaderEpochHistory>,
        checksum: Option<u32>,
    ) -> Result<(LeaderEpochHistory, bool), StorageError> {
        let Some(mut stored) = file.cloned() else {
            let (mut rebuilt, is_plausible) = self.rebuild(None)?;
            rebuilt.is_unverified = !is_plausible;
            let is_changed = rebuilt.latest().is_some();
            return Ok((rebuilt, is_changed));
        };
        stored.truncate_to(self.end);
        let is_unchanged = checksum == Some(stored.checksum_below(self.end));
        if is_unchanged || self.agrees_with(&stored, checksum.is_some()) {
            stored.is_unverified = false;
            return Ok((stored, false));
        }
        // The epoch in a batch has no checksum either, so the damage may be in the batch.
        // A file that differs from its checksum is no evidence against a batch.
        let (rebuilt, is_plausible) = self.rebuild(file.filter(|_| checksum.is_none()))?;
        Ok(if is_plausible { (rebuilt, true) } else { (stored, false) })
    }

    /// With `is_changed`, the file differs from its checksum. Then an epoch must begin with a
    /// batch: within a gap of compaction, nothing would contradict a damaged offset.
    fn agrees_with(&self, epochs: &LeaderEpochHistory, is_changed: bool) -> bool {
        // An entry that damage has moved below the log's start has displaced those before it.
        let starts = epochs.entries().iter().map(|entry| entry.start_offset.max(self.log_start));
        let mut boundaries = starts.chain([self.end]);
        // Batches that cannot be read contradict nothing.
        boundaries.all(|boundary| self.agrees_around(epochs, boundary, is_changed) != Ok(false))
    }

    /// Compares the batches from the last one before an offset to the first one from it on.
    fn agrees_around(
        &self,
        epochs: &LeaderEpochHistory,
        boundary: Offset,
        must_begin_batch: bool,
    ) -> Result<bool, ReadError> {
        let mut agrees = true;
        let mut is_placed = !must_begin_batch || boundary <= self.log_start || boundary >= self.end;
        let mut compare = |batch: &Batch<'_>| {
            is_placed |= batch.base_offset() == boundary;
            let (first, last) = (batch.base_offset().max(self.log_start), batch.last_offset());
            if first <= last && last < self.end && batch.leader_epoch().0 >= 0 {
                agrees &= [first, last].map(|at| epochs.epoch_at(at)) == [batch.leader_epoch(); 2];
            }
        };
        let split = self.segments.partition_point(|segment| segment.base_offset < boundary);
        let (before, after) = self.segments.split_at(split);
        let mut has_next = boundary >= self.end;
        // Compaction leaves gaps and empty segments, so the neighbours may be further away.
        for segment in before.iter().rev() {
            let Some(map) = segment.map(self.environment)? else { continue };
            let mut has_previous = false;
            let next =
                segment.first_batch(self.environment, &map, boundary.plus(-1), |_, batch| {
                    compare(batch);
                    has_previous |= batch.base_offset() < boundary;
                    batch.base_offset() >= boundary || batch.next_offset() >= self.end
                })?;
            has_next |= next.is_some();
            if has_previous {
                break;
            }
        }
        for segment in after.iter().take_while(|segment| segment.base_offset < self.end) {
            if has_next {
                break;
            }
            let Some(map) = segment.map(self.environment)? else { continue };
            has_next =
                segment.batch_at(&map, 0, segment.limit(&map))?.inspect(&mut compare).is_some();
        }
        Ok(agrees && is_placed)
    }

    /// Rebuilds the epochs from the batches, up to the first batch at or after the end. Also
    /// returns whether all batches were readable, their epochs never decrease, and the last one is
    /// not alone in raising the epoch of `file`.
    fn rebuild(
        &self,
        file: Option<&LeaderEpochHistory>,
    ) -> Result<(LeaderEpochHistory, bool), StorageError> {
        let mut epochs = LeaderEpochHistory::default();
        let mut is_plausible = true;
        let first_base = self.segments.first().map_or(self.end, |segment| segment.base_offset);
        if self.end <= first_base {
            return Ok((epochs, true));
        }
        let (mut is_done, mut is_last_raised) = (false, false);
        for segment in self.segments {
            let Some(map) = segment.map(self.environment)? else { continue };
            let visited = segment.visit(&map, 0..segment.limit(&map), |_, batch| {
                let epoch = batch.leader_epoch();
                is_plausible &= epoch >= epochs.latest().unwrap_or(LeaderEpoch::NONE);
                is_last_raised = Some(epoch) > epochs.latest()
                    && batch.base_offset() < self.end
                    && file.is_some_and(|file| file.is_raised(batch.base_offset(), epoch));
                if batch.base_offset() < self.end {
                    // Compaction may have removed the first batches of the first epoch.
                    let is_first = epochs.latest().is_none();
                    epochs.assign(epoch, if is_first { first_base } else { batch.base_offset() });
                }
                is_done = batch.next_offset() >= self.end;
                batch.base_offset() < self.end
            });
            segment.ensure_intact(self.environment, &map)?;
            // What follows the end may be torn; recovery deals with that.
            is_plausible &= visited.is_ok() || is_done;
            if segment.base_offset >= self.end {
                break;
            }
        }
        Ok((epochs, is_plausible && !is_last_raised))
    }
}
