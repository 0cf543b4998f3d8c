//! Batches from another cluster, and the cut of those that it has lost.

use std::path::PathBuf;

use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::record::batch::patch;
use milena_protocol::record::run::Batches;

use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::error::{AppendError, StorageError};
use crate::log::quarantine;
use crate::log::writer::{Log, PlacedBy};
use crate::repair::fill::empty_batch;

/// A segment spans at most 2³¹ offsets, so a longer gap gets an empty batch after each of these.
const LONGEST_GAP: i64 = 1 << 30;

impl Log {
    /// Appends whole batches with their offsets and leader epochs. The caller has verified their
    /// checksums. An epoch that falls is stored as the one before it, which no checksum covers.
    ///
    /// # Errors
    /// On failure, the batches before the rejected one have been appended.
    pub fn append_mirrored(&mut self, records: &[u8], now: Timestamp) -> Result<(), AppendError> {
        for batch in Batches::new(records) {
            let (base, latest) =
                (batch.base_offset(), self.latest_epoch().unwrap_or(LeaderEpoch(0)));
            let epoch = batch.leader_epoch().max(latest);
            while base.0.saturating_sub(self.log_end_offset().0) > LONGEST_GAP {
                let mut empty = empty_batch(0).expect("an empty batch is not compressed");
                patch::place(&mut empty, self.log_end_offset().plus(LONGEST_GAP - 1), epoch);
                self.append_placed(&empty, now, PlacedBy::Source)?;
            }
            if epoch == batch.leader_epoch() {
                self.append_placed(batch.bytes(), now, PlacedBy::Source)?;
            } else {
                let mut lifted = batch.bytes().to_vec();
                patch::place(&mut lifted, base, epoch);
                self.append_placed(&lifted, now, PlacedBy::Source)?;
            }
        }
        Ok(())
    }

    /// Whether it has unreadable records that are neither repaired nor skipped yet.
    pub fn is_damaged(&self) -> bool {
        self.state.segments.is_damaged()
    }

    /// Whether the records below `offset` would be incomplete without the later ones. Compaction
    /// may have used those records, or the outcome of their markers. Or the disk starts after
    /// that offset. Blocks.
    pub fn depends_on_tail(&self, offset: Offset) -> bool {
        match (self.state.remote.is_tiered(), self.config().cleanup.compact) {
            (true, true) => true,
            (true, false) => offset < self.local_start_offset(),
            (false, true) => self.first_affected_by_cut(offset) < self.state.active().base_offset,
            (false, false) => false,
        }
    }

    /// The first offset that a cut at `offset` must keep: a transaction that is open there loses
    /// its marker, and with it its earlier records. Zero if the producers cannot be read. Blocks.
    pub fn first_affected_by_cut(&self, offset: Offset) -> Offset {
        let producers = self.reader().producers_at(offset.max(self.local_start_offset()));
        producers.map_or(Offset::ZERO, |it| it.first_open_offset().unwrap_or(offset).min(offset))
    }

    /// Removes the records from `offset` on, and keeps them in quarantined files, with their
    /// [whole transactions](Self::first_affected_by_cut). If the rest
    /// [depends on them](Self::depends_on_tail), it is quarantined too, and the log is left empty
    /// and incomplete. Blocks.
    ///
    /// # Errors
    /// When the disk fails or is full. No record is removed before it is kept.
    pub fn cut_tail(&mut self, offset: Offset, now: Timestamp) -> Result<(), StorageError> {
        if !self.depends_on_tail(offset) {
            self.quarantine(self.first_affected_by_cut(offset), self.log_end_offset(), now)?;
            return self.truncate_to(offset, now);
        }
        self.quarantine(Offset::ZERO, self.log_end_offset(), now)?;
        self.mark_incomplete()?;
        self.truncate_fully_and_start_at(Offset::ZERO, now)
    }

    /// Keeps batches that are not on the disk in a quarantined file, durably. Blocks.
    ///
    /// # Errors
    /// When the disk fails or is full.
    pub fn quarantine_batches(&self, records: &[u8], now: Timestamp) -> Result<(), StorageError> {
        let Some(first) = Batches::new(records).next() else { return Ok(()) };
        let (environment, base) = (&self.state.environment, first.base_offset());
        let name = format!("{:020}.log.{}{}", base.0, now.0, quarantine::COMMITTED_SUFFIX);
        let (path, durability) = (self.path().join(name), DurabilityLevel::PowerLoss);
        let written =
            checkpoint::replace_atomically(&*environment.disk, &path, records, durability);
        environment.check_io("quarantine records", written)
    }

    /// Lists the quarantined files that only an operator may delete. Blocks.
    pub fn quarantined_files(&self) -> Vec<PathBuf> {
        let entries = self.state.environment.disk.list(self.path()).unwrap_or_default();
        let kept = entries.into_iter().filter(|entry| quarantine::is_permanent(&entry.name));
        let mut files: Vec<PathBuf> = kept.map(|entry| self.path().join(entry.name)).collect();
        files.sort();
        files
    }
}
