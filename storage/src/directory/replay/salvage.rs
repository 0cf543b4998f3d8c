//! Finds intact batches in the entries that a log has rejected, because it has lost the bytes
//! before them. If no other replica exists, they are the only copy of its newest records.

use std::ops::Range;

use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::record::run::Batches;

use super::delivery::{Entry, Trust};
use super::undelivered::LogEntries;
use crate::error::AppendError;
use crate::log::writer::Log;

/// Consecutive batches that lie beyond the end of their log.
#[derive(Clone, Debug)]
pub struct SalvagedBatches {
    pub offsets: Range<Offset>,
    first_epoch: LeaderEpoch,
    bytes: Vec<u8>,
}

impl Log {
    /// Returns the batches beyond the end of an [incomplete](Self::incomplete) log that its write
    /// buffer or sync journal had, in order. Only the first are sure to leave the offsets that
    /// [`Self::append_salvaged`] needs to abort the open transactions. Blocks.
    pub fn find_salvage(&self) -> Vec<SalvagedBatches> {
        let Some(incomplete) = self.incomplete else { return Vec::new() };
        let read = |path| LogEntries::decode(&std::fs::read(path).ok()?);
        let entries = self.rejected_files.iter().filter_map(read).flat_map(|it| it.entries);
        let mut end = self.log_end_offset();
        let open = self.producers().iter().filter_map(|it| it.transaction_start_offset).count();
        let find = |entry: Entry| {
            let batches_from = |from| batches_in(&entry.bytes, from, incomplete.expected_end);
            let adjacent = batches_from(end).filter(|it| it.offsets.start == end);
            let found = adjacent.or_else(|| batches_from(end.plus(open as i64)))?;
            end = found.offsets.end;
            Some(found)
        };
        join(entries.filter(|it| it.trust != Trust::MayBeStale).collect())
            .filter_map(find)
            .collect()
    }

    /// Appends salvaged batches at their offsets, after batches without records for the lost ones
    /// before them. Another replica could not follow that, so the log must be the only one.
    ///
    /// # Errors
    /// When the disk fails or is full, or the log has a later epoch.
    pub fn append_salvaged(
        &mut self,
        batches: &SalvagedBatches,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        self.skip_to(batches.offsets.start, batches.first_epoch, now)?;
        self.append_as_follower(&batches.bytes, now).map(drop)
    }
}

/// Sorts entries, and joins those that touch or overlap.
fn join(mut entries: Vec<Entry>) -> impl Iterator<Item = Entry> {
    entries.sort_by_key(|entry| (entry.base_offset, entry.position));
    entries.dedup_by(|next, last| last.extend(next.base_offset, next.position, &next.bytes));
    entries.into_iter()
}

/// Returns the intact batches from `from` on. A chunk usually begins within a batch, whose records
/// may contain other batches. So later ones count only if they end where the log did.
fn batches_in(bytes: &[u8], from: Offset, log_end: Option<Offset>) -> Option<SalvagedBatches> {
    let intact = |start| {
        let batches = Batches::new(bytes.get(start..).unwrap_or_default());
        batches.take_while(|batch| batch.verify_crc().is_ok())
    };
    let mut start = 0;
    loop {
        let len: usize = intact(start).map(|batch| batch.total_bytes()).sum();
        let end = intact(start).last().map(|batch| batch.next_offset());
        if len > 0 && (start == 0 || start + len == bytes.len() && end >= log_end) {
            let mut wanted = intact(start).skip_while(|it| it.base_offset() < from).peekable();
            let first = wanted.peek()?;
            let (offsets, first_epoch) = (first.base_offset()..end?, first.leader_epoch());
            let bytes = wanted.flat_map(|batch| batch.bytes()).copied().collect();
            return Some(SalvagedBatches { offsets, first_epoch, bytes });
        }
        start = Some(start + len.max(1)).filter(|start| *start < bytes.len())?;
    }
}
