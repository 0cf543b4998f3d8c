//! Compares the base offsets of batches beside gaps with the other replicas.
//!
//! A batch that had no gap witness, as in a segment of Apache Kafka, may have moved before it got
//! one. Its log then has the empty file `unconfirmed-offsets`. Each replica that has the same batch
//! between its neighbours here votes for an offset, and a majority decides.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::run::Batches;

use super::error::RepairError;
use crate::disk::{Disk, OpenMode};
use crate::log::reader::LogReader;
use crate::log::state::LogState;
use crate::segment::Segment;
use crate::segment::gap_witness::GapWitness;
use crate::state_files;

const UNCONFIRMED_OFFSETS: &str = state_files::UNCONFIRMED_OFFSETS.name;

/// Asks for a comparison of the log in `directory`. The caller syncs the directory.
pub(crate) fn mark_unconfirmed(disk: &dyn Disk, directory: &Path) {
    // A disk that fails here takes no witnesses either, so the next scan asks again.
    let _ = disk.open(&directory.join(UNCONFIRMED_OFFSETS), OpenMode::Replace);
}

/// The comparison of one segment. Its methods block; none needs the partition's lock.
#[derive(Debug)]
pub struct OffsetComparison {
    state: Arc<LogState>,
    segment: Arc<Segment>,
    truncation_count: u64,
    batches: Vec<MovableBatch>,
    /// The end of what each replica has returned.
    compared: Vec<Offset>,
    /// For each batch, the base offset that it has on each replica.
    votes: Vec<Option<Offset>>,
}

#[derive(Debug)]
struct MovableBatch {
    witness: GapWitness,
    epoch: LeaderEpoch,
    /// The offsets between its neighbours.
    room: Range<Offset>,
}

/// A batch for whose base offset there is no majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisputedBatch {
    /// Its base offset in this log.
    pub here: Offset,
    /// Its base offset on another replica.
    pub elsewhere: Offset,
}

impl OffsetComparison {
    /// Whether a log has batches whose offsets are yet to be compared.
    pub fn is_due(log: &LogReader) -> bool {
        let state = log.state();
        state.may_be_compacted() && state.directory.join(UNCONFIRMED_OFFSETS).exists()
    }

    /// Whether a comparison may be due for a log in the data directory `root`, even for one that is
    /// not open yet. It may be if the directory cannot be listed.
    pub fn may_be_due_in(root: &Path) -> bool {
        let Ok(entries) = std::fs::read_dir(root) else { return true };
        entries.flatten().any(|entry| entry.path().join(UNCONFIRMED_OFFSETS).exists())
    }

    /// Records that all segments of a log are compared. After a failure they are compared again.
    pub fn mark_done(log: &LogReader) {
        let state = log.state();
        let _ = state.environment.disk.remove_file(&state.directory.join(UNCONFIRMED_OFFSETS));
    }

    /// Starts comparing the segment that holds `from` with a number of other replicas. Also returns
    /// the base offset of the next segment, if there is one.
    ///
    /// # Errors
    /// [`RepairError::Disturbed`] while the segment is damaged, or when it cannot be read.
    pub fn begin(
        log: &LogReader,
        from: Offset,
        replica_count: usize,
    ) -> Result<(Self, Option<Offset>), RepairError> {
        let state = log.state();
        let (truncation_count, segments) =
            (state.segments.truncation_count(), state.segments.load_full());
        let index = LogState::segment_index(&segments, from);
        let segment = segments.get(index).filter(|it| !it.integrity.is_doubted());
        let segment = Arc::clone(segment.ok_or(RepairError::Disturbed)?);
        let end = segments.get(index + 1).map(|next| next.base_offset);
        let batches = movable_batches(&state, &segment, end)?;
        let compared = vec![state.log_start(); replica_count];
        let votes = vec![None; batches.len() * replica_count];
        Ok((Self { state, segment, truncation_count, batches, compared, votes }, end))
    }

    /// The offset to fetch next from the replica with an index, unless it has returned enough.
    pub fn next_offset(&self, replica: usize) -> Option<Offset> {
        let compared = *self.compared.get(replica)?;
        let index = self.batches.partition_point(|it| it.room.end <= compared);
        Some(self.batches.get(index)?.room.start.max(compared))
    }

    /// Counts the batches that a replica returned for [`next_offset`](Self::next_offset).
    ///
    /// # Errors
    /// [`RepairError::Rejected`] if they bring no progress.
    pub fn accept(&mut self, replica: usize, records: &[u8]) -> Result<(), RepairError> {
        let (wanted, count) = (self.next_offset(replica), self.compared.len());
        let compared = self.compared.get_mut(replica).ok_or(RepairError::Disturbed)?;
        for batch in Batches::new(records).take_while(|it| it.verify_crc().is_ok()) {
            let (base, end) = (batch.base_offset(), GapWitness::of(0, &batch).next_offset());
            let first = self.batches.partition_point(|it| it.room.end < end);
            let own = self.batches.iter().zip(self.votes.chunks_mut(count)).skip(first);
            for (own, votes) in own.take_while(|(own, _)| own.room.start <= base) {
                // A producer may have sent equal batches, of which that replica still has several.
                if (own.witness.crc, own.epoch) == (batch.crc(), batch.leader_epoch())
                    && let Some(vote) = votes.get_mut(replica)
                    && *vote != Some(own.witness.base_offset)
                {
                    *vote = Some(base);
                }
            }
            *compared = end.max(*compared);
        }
        match self.next_offset(replica) == wanted {
            true => Err(RepairError::Rejected("it does not have these offsets")),
            false => Ok(()),
        }
    }

    /// Returns the batches without a majority, once every replica has returned enough.
    ///
    /// # Errors
    /// [`RepairError::Disturbed`] if a batch is outvoted. It is then damage, which a repair moves
    /// back, and the comparison has to be repeated.
    pub fn finish(self) -> Result<Vec<DisputedBatch>, RepairError> {
        let (mut disputed, mut is_outvoted) = (Vec::new(), false);
        for (own, others) in self.batches.iter().zip(self.votes.chunks(self.compared.len().max(1)))
        {
            let here = own.witness.base_offset;
            let votes = || others.iter().flatten().copied().chain([here]);
            let Some(elsewhere) = votes().find(|it| *it != here) else { continue };
            match votes().find(|it| 2 * votes().filter(|vote| vote == it).count() > votes().count())
            {
                None => disputed.push(DisputedBatch { here, elsewhere }),
                Some(majority) if majority == here => {}
                Some(base_offset) => {
                    self.correct(GapWitness { base_offset, ..own.witness })?;
                    is_outvoted = true;
                }
            }
        }
        if is_outvoted { Err(RepairError::Disturbed) } else { Ok(disputed) }
    }

    fn correct(&self, witness: GapWitness) -> Result<(), RepairError> {
        let Self { state, segment, .. } = self;
        let _alone = state.segments.lock();
        state.ensure_available()?;
        let is_current = state.segments.load().iter().any(|it| Arc::ptr_eq(it, segment));
        if !is_current || state.segments.truncation_count() != self.truncation_count {
            return Err(RepairError::Disturbed);
        }
        segment.correct_gap_witness(&state.environment, witness);
        segment.distrust();
        state.suspect(segment.base_offset, witness.position);
        Ok(())
    }
}

/// The batches with records that are beside a gap, in a segment whose offsets end at `end`.
fn movable_batches(
    state: &LogState,
    segment: &Segment,
    end: Option<Offset>,
) -> Result<Vec<MovableBatch>, RepairError> {
    let Some(map) = segment.map(&state.environment)? else { return Ok(Vec::new()) };
    let (mut batches, mut last, mut next) = (Vec::new(), None, segment.base_offset);
    let mut close = |last: Option<MovableBatch>, end: Offset| {
        let last = last.map(|it| MovableBatch { room: it.room.start..end, ..it });
        batches.extend(
            last.filter(|it| it.room != (it.witness.base_offset..it.witness.next_offset())),
        );
    };
    let visited = segment.visit(&map, 0..segment.limit(&map), |position, batch| {
        let (witness, epoch) = (GapWitness::of(position as u64, batch), batch.leader_epoch());
        close(last.take(), witness.base_offset);
        let room = next..witness.next_offset();
        next = room.end;
        last = (batch.record_count() > 0).then_some(MovableBatch { witness, epoch, room });
        true
    });
    close(last, end.unwrap_or(next));
    segment.ensure_intact(&state.environment, &map)?;
    state.suspect_after(visited).map_err(|_| RepairError::Disturbed)?;
    Ok(batches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_directory_with_a_marked_log_has_comparisons_due() {
        let root = tempfile::tempdir().unwrap();
        let log = root.path().join("orders-0");
        std::fs::create_dir(&log).unwrap();
        assert!(!OffsetComparison::may_be_due_in(root.path()));
        std::fs::write(log.join(UNCONFIRMED_OFFSETS), b"").unwrap();
        assert!(OffsetComparison::may_be_due_in(root.path()));
    }
}
