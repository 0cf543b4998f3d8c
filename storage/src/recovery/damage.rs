//! Decides whether bytes that are no valid batch are damage, or the torn end of the log.
//!
//! | the bytes are | intact batches follow | the log |
//! |---|---|---|
//! | below the proven end | yes | keeps them in place, as a range to repair |
//! | below the proven end | no | does so if they were committed or only a header is wrong; else it ends before them, and is incomplete |
//! | above it | yes | keeps them, unless a write that was lost in a power cut explains them |
//! | above it | no | ends before them |

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::batch::{
    ATTRIBUTES_POSITION, Batch, CRC_POSITION, HEADER_BYTES, crc32c,
};
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::log::derived::epochs_check::ProvenEpochs;
use crate::log::intact_batches;
use crate::marks::{LogMark, StoredMarks};
use crate::segment::batch_check::{BatchPrefix, DamagedRange};
use crate::segment::file_scan::boundaries::Boundaries;
use crate::segment::gap_witness::GapWitnesses;
use crate::segment::{Segment, SegmentFileKind};

/// The unit in which a power cut loses writes.
const SECTOR_BYTES: usize = 512;
/// The number of zeros at the end of a sector from which it counts as not completely written.
const UNWRITTEN_BYTES: usize = 8;

/// What the marks and checkpoints of a log prove about its end.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProvenEnd<'r> {
    /// The log had every record below this offset.
    pub(super) offset: Offset,
    pub(super) marks: StoredMarks,
    pub(super) proven_epochs: Option<&'r ProvenEpochs>,
    /// The content of `leader-epoch-checkpoint`, which is complete below `synced_end`.
    pub(super) stored_epochs: Option<&'r LeaderEpochHistory>,
    pub(super) synced_end: Option<Offset>,
    /// Whether the page cache is lost, so that nothing above the durable mark was promised.
    pub(super) is_rest_unsynced: bool,
    /// Whether the page cache may have been lost since the log was last written.
    pub(super) may_lack_writes: bool,
    /// Whether damage may stay in the log. A copy of another log is cut and copied again instead.
    pub(super) keeps_damage: bool,
}

/// The place in a segment at which the scan expects the next batch.
#[derive(Clone, Copy)]
pub(super) struct ScanPoint<'a> {
    pub(super) segment: &'a Segment,
    /// The segment's whole file.
    pub(super) file: &'a [u8],
    pub(super) witnesses: &'a GapWitnesses,
    /// The offset index as the previous process has left it.
    pub(super) stored_index: &'a [u8],
    /// The base offset of the next segment.
    pub(super) next_segment: Option<Offset>,
    /// The first header of the next segment.
    pub(super) next_header: Option<BatchPrefix>,
    pub(super) position: usize,
    pub(super) offset: Offset,
    /// The newest epoch so far.
    pub(super) epoch: Option<LeaderEpoch>,
}

impl ScanPoint<'_> {
    /// The header at a position, or that of the next segment if this one's batches end there.
    #[inline]
    pub(super) fn header_at(&self, position: usize) -> Option<BatchPrefix> {
        let rest = self.file.get(position..).unwrap_or_default();
        let is_at_end = || is_zero(rest.get(..HEADER_BYTES).unwrap_or(rest));
        BatchPrefix::decode(rest).or_else(|| self.next_header.filter(|_| is_at_end()))
    }
}

/// What is known about the end of a batch.
#[derive(Clone, Copy)]
struct AfterBatch {
    header: Option<BatchPrefix>,
    /// The mark that was stored there.
    mark: Option<LogMark>,
    /// Its end offset according to its own header, unless that overflows.
    end: Option<Offset>,
    /// Its end offset if there is no gap before it.
    least_end: Offset,
}

/// Damaged bytes that stay in the log.
#[derive(Clone, Debug)]
pub(super) struct KeptDamage {
    /// Where the scan continues.
    pub(super) end_position: usize,
    /// The end of the unconfirmed batches that follow.
    pub(super) confirmed_position: usize,
    pub(super) offsets: Range<Offset>,
    /// Whether the records are intact, so that a repair needs no other replica.
    pub(super) is_header_only: bool,
}

/// The verdict on a batch whose checksum matches.
pub(super) enum HeaderVerdict {
    Intact,
    /// Its base offset or leader epoch, which the checksum does not cover, is wrong.
    Damaged(KeptDamage),
    /// The log ends before it.
    End,
}

impl ProvenEnd<'_> {
    /// The mark that was stored at `position`, which is known only in the active segment.
    fn mark_at(&self, point: ScanPoint<'_>, position: usize) -> Option<LogMark> {
        let is_there = |mark: &LogMark| {
            (mark.segment, mark.position) == (point.segment.base_offset, position as u64)
        };
        let mut marks = [self.marks.written, self.marks.durable].into_iter().flatten();
        marks.find(is_there).filter(|_| point.next_segment.is_none())
    }

    /// Checks the base offset and leader epoch of a batch against what precedes and follows it.
    #[inline]
    pub(super) fn check_header(&self, point: ScanPoint<'_>, batch: &Batch<'_>) -> HeaderVerdict {
        let count = i64::from(batch.last_offset_delta()) + 1;
        if count < 1 {
            return HeaderVerdict::End;
        }
        let end_position = point.position + batch.total_bytes();
        let least_end = point.offset.plus(count);
        let after = AfterBatch {
            header: point.header_at(end_position),
            mark: self.mark_at(point, end_position).filter(|mark| mark.end >= least_end),
            end: batch.base_offset().0.checked_add(count).filter(|it| *it < i64::MAX).map(Offset),
            least_end,
        };
        let is_proven = point.offset < self.offset;
        if batch.base_offset() < point.offset
            && self.is_rest_unsynced
            && !is_proven
            && is_base_offset_unwritten(point.file, point.position, point.offset)
        {
            return HeaderVerdict::End;
        }
        let witnessed = point.witnesses.base_offset_of(point.position as u64, batch);
        let end = if let Some(base) = witnessed.filter(|base| *base != batch.base_offset()) {
            Some(base.plus(count).max(least_end))
        } else if self.is_offset_wrong(point, batch, after) {
            let next = after.header.map(|next| next.base_offset).or(point.next_segment);
            let next = after.mark.map(|mark| mark.end).or(next).filter(|end| *end >= least_end);
            next.or(Some(least_end).filter(|end| *end <= self.offset))
        } else if self.is_epoch_wrong(point, batch, after) {
            after.end.filter(|_| is_proven || after.header.is_some())
        } else {
            // Nothing confirms the header of the last batch, and it was never promised.
            let (base, epoch) = (batch.base_offset(), Some(batch.leader_epoch()));
            let is_jump = base > point.offset
                || epoch > point.epoch && self.stored_epochs.map(|it| it.epoch_at(base)) != epoch;
            let is_last = after.header.is_none() && point.next_segment.is_none();
            let is_cut = is_jump && is_last && self.is_rest_unsynced && !is_proven;
            return if is_cut { HeaderVerdict::End } else { HeaderVerdict::Intact };
        };
        match end.filter(|_| self.keeps_damage) {
            Some(end) => {
                let offsets = point.offset..end;
                HeaderVerdict::Damaged(KeptDamage {
                    end_position,
                    confirmed_position: end_position,
                    offsets,
                    is_header_only: true,
                })
            }
            None => HeaderVerdict::End,
        }
    }

    /// A gap before a batch is valid unless something after the batch contradicts it.
    #[inline]
    fn is_offset_wrong(&self, point: ScanPoint<'_>, batch: &Batch<'_>, after: AfterBatch) -> bool {
        let (base, Some(end)) = (batch.base_offset(), after.end) else { return true };
        if base <= point.offset {
            return base < point.offset;
        }
        let overlaps = |next: Offset| (after.least_end..end).contains(&next);
        match (after.mark, after.header.map(|next| next.base_offset).or(point.next_segment)) {
            (Some(mark), _) => mark.end != end,
            (None, Some(next)) => overlaps(next) || point.next_segment.is_some_and(overlaps),
            (None, None) => self.offset == after.least_end,
        }
    }

    #[inline]
    fn is_epoch_wrong(&self, point: ScanPoint<'_>, batch: &Batch<'_>, after: AfterBatch) -> bool {
        let (base, epoch) = (batch.base_offset(), batch.leader_epoch());
        if point.epoch.is_some_and(|latest| epoch < latest) {
            return true;
        }
        let covers = |mark: &LogMark| {
            mark.epoch != LeaderEpoch::NONE && (mark.epoch_start..mark.end).contains(&base)
        };
        if let Some(mark) = self.marks.highest().filter(covers) {
            // One header must be the exception. A log that contradicts its mark throughout is
            // another replica's, which an operator has copied here.
            let is_exception = match after.header {
                Some(next) if next.base_offset < mark.end => next.epoch == mark.epoch,
                _ => after.end == Some(mark.end),
            };
            return epoch != mark.epoch && is_exception;
        }
        if let Some(ProvenEpochs { epochs, .. }) = self.proven_epochs.filter(|it| base < it.end)
            && ![LeaderEpoch::NONE, epoch].contains(&epochs.epoch_at(base))
            && point.epoch.is_none_or(|it| it <= epochs.epoch_at(base))
            && after.header.is_some_and(|next| epochs.epoch_at(next.base_offset) == next.epoch)
        {
            return true;
        }
        let next_base = after.header.map(|next| next.base_offset);
        let begins_later =
            |mark: LogMark| mark.epoch == epoch && Some(mark.epoch_start) == next_base;
        if point.epoch.is_some_and(|it| it < epoch)
            && self.marks.highest().is_some_and(begins_later)
        {
            return true;
        }
        let stored = self.stored_epochs;
        if Some(epoch) == point.epoch || stored.is_some_and(|it| it.epoch_at(base) == epoch) {
            return false;
        }
        match after.header {
            // A header that a power cut has torn does not continue the offsets.
            Some(next) => {
                (point.epoch..Some(epoch)).contains(&Some(next.epoch))
                    && Some(next.base_offset) == after.end
            }
            None => {
                after.end <= self.synced_end && stored.is_some_and(|it| it.is_raised(base, epoch))
            }
        }
    }

    /// Returns the damage that begins at a point, or `None` if the segment's batches end there.
    /// `scanned` caches the size up to which the segment was scanned, and its damage.
    pub(super) fn find_damage(
        &self,
        environment: &DirectoryEnvironment,
        point: ScanPoint<'_>,
        scanned: &mut Option<(usize, Vec<DamagedRange>)>,
    ) -> Result<Option<KeptDamage>, StorageError> {
        let ScanPoint { segment, file, position, offset, next_segment, .. } = point;
        let rest = file.get(position..).unwrap_or_default();
        let is_proven = offset < self.offset;
        let is_at_end = next_segment == Some(offset)
            || self.marks.written.is_some_and(|mark| mark.end == offset)
            || !is_proven && is_zero(rest.get(..HEADER_BYTES).unwrap_or(rest));
        if !self.keeps_damage || is_at_end || rest.is_empty() {
            return Ok(None);
        }
        let path = segment.path(SegmentFileKind::Log);
        let written =
            environment.check_io("read a segment", written_bytes(&path, file, position))?;
        // A batch may end in zeros.
        let size = file.len().min(position + written + SECTOR_BYTES);
        let size = self.marks.highest().map_or(size, |mark| {
            let is_here = mark.segment == segment.base_offset;
            if is_here { size.max(file.len().min(mark.position as usize)) } else { size }
        });
        // Only the size of the scan shows whether its last range has intact batches after it.
        let &mut (size, ref ranges) = match scanned {
            Some(scanned) => scanned,
            None => {
                let bounds = (size as u64, next_segment.unwrap_or(Offset(i64::MAX)));
                let scan = intact_batches::begin_scan(environment, segment, bounds)?;
                let result = scan.with_boundaries(self.boundaries(point)).run(&mut |_, _| ());
                scanned.insert((size, environment.check_io("scan a segment", result)?.damage))
            }
        };
        let range = ranges.iter().find(|range| range.bytes.end > position as u64);
        let resumed = range.filter(|it| it.bytes.end < size as u64 && it.offsets.end >= offset);
        let damage = match (resumed, next_segment) {
            (Some(range), _) => KeptDamage {
                confirmed_position: range.confirmed_position as usize,
                ..kept(point, range.bytes.end as usize, range.offsets.end)
            },
            (None, Some(next)) if next > offset && written > 0 => kept(point, size, next),
            (None, _) => return Ok(self.damaged_end(point)),
        };
        let bytes = position..damage.end_position;
        let is_torn = is_file_cut(file, bytes.clone())
            || self.may_lack_writes && has_unwritten_sector(file, bytes);
        let is_damage =
            is_proven && (resumed.is_some() || damage.offsets.end <= self.offset) || !is_torn;
        Ok(is_damage.then_some(damage))
    }

    /// The positions between batches that the previous process has recorded, and the point itself.
    fn boundaries(&self, point: ScanPoint<'_>) -> Boundaries {
        let (mut boundaries, segment) = (Boundaries::default(), point.segment.base_offset);
        boundaries.add(point.position as u64, point.offset);
        boundaries.add_index(segment, point.stored_index);
        let marks = [self.marks.written, self.marks.durable].into_iter().flatten();
        marks.filter(|it| it.segment == segment).for_each(|it| boundaries.add(it.position, it.end));
        boundaries
    }

    /// The damage from a point to the highest mark, if a repair can restore all of it.
    fn damaged_end(&self, point: ScanPoint<'_>) -> Option<KeptDamage> {
        let mark = self.marks.highest().filter(|mark| mark.end > point.offset)?;
        let mark = self.mark_at(point, mark.position as usize)?;
        let bytes = point.file.get(point.position..mark.position as usize)?;
        let damage = kept(point, mark.position as usize, mark.end);
        // What was never written to the file is fetched faster by following the leader.
        let was_written = !is_zero(bytes.last_chunk::<HEADER_BYTES>()?);
        (damage.is_header_only || was_written && mark.committed >= mark.end).then_some(damage)
    }

    /// Whether the log goes on in a segment at `next_segment`, although the one before it lacks the
    /// records from `offset` on.
    pub(super) fn spans(&self, offset: Offset, next_segment: Offset) -> bool {
        self.keeps_damage && offset < next_segment && next_segment <= self.offset
    }

    /// Adds the epochs that begin in damaged offsets. `epoch_after` is that of the next batch, and
    /// `own_epoch` the unverified one of the first damaged batch.
    pub(super) fn assign_epochs(
        &self,
        epochs: &mut LeaderEpochHistory,
        offsets: &Range<Offset>,
        (own_epoch, epoch_after): (Option<LeaderEpoch>, Option<LeaderEpoch>),
    ) {
        let marks = [self.marks.durable, self.marks.written].into_iter().flatten();
        let marked =
            marks.filter(|it| it.epoch_start < it.end).map(|it| (it.epoch_start, it.epoch));
        let stored = self.stored_epochs.into_iter().flat_map(LeaderEpochHistory::entries);
        let mut starts: Vec<_> = stored.map(|it| (it.start_offset, it.epoch)).collect();
        // The marks have a checksum, and the file has none.
        for (start, epoch) in marked {
            starts.retain(|known| known.0 < start && known.1 < epoch || known.1 > epoch);
            starts.push((start, epoch));
        }
        starts.sort();
        starts.retain(|(_, epoch)| epoch_after.is_none_or(|after| *epoch <= after));
        let is_known =
            |epoch| Some(epoch) == epochs.latest() || starts.iter().any(|it| it.1 == epoch);
        if let Some(own) = own_epoch.filter(|own| Some(*own) <= epoch_after)
            && !epoch_after.is_some_and(is_known)
        {
            epochs.assign(own, offsets.start);
        }
        for (start, epoch) in starts.into_iter().filter(|(start, _)| *start < offsets.end) {
            epochs.assign(epoch, start.max(offsets.start));
        }
    }
}

fn kept(point: ScanPoint<'_>, end_position: usize, end: Offset) -> KeptDamage {
    let bytes = point.file.get(point.position..end_position).unwrap_or_default();
    let checksum = bytes.get(ATTRIBUTES_POSITION..).map(|checked| crc32c(checked).to_be_bytes());
    let stored = bytes.get(CRC_POSITION..ATTRIBUTES_POSITION);
    let is_header_only =
        bytes.len() >= HEADER_BYTES && stored == checksum.as_ref().map(|it| &it[..]);
    KeptDamage {
        end_position,
        confirmed_position: end_position,
        offsets: point.offset..end,
        is_header_only,
    }
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// Whether the file ends in the batch with which `bytes` begin.
fn is_file_cut(file: &[u8], bytes: Range<usize>) -> bool {
    bytes.end == file.len() && Batch::parse(file.get(bytes).unwrap_or_default()).is_err()
}

/// Whether a lost write explains `bytes`: a sector in them ends in zeros.
fn has_unwritten_sector(file: &[u8], bytes: Range<usize>) -> bool {
    // The next batch survives the loss of the leading zeros of its base offset.
    let [first, last] = [bytes.start + 1, bytes.end].map(|at| at.next_multiple_of(SECTOR_BYTES));
    let ends = (first..=last).step_by(SECTOR_BYTES).map(|end| end.min(file.len()));
    let tail = |end: usize| {
        file.get(end.min(bytes.end).saturating_sub(UNWRITTEN_BYTES).max(bytes.start)..end)
    };
    ends.filter_map(tail).any(is_zero)
}

/// Whether a lost write explains why the batch at `position` lacks its `expected` base offset: its
/// bytes in the first sector are zeros, and should not be. The checksum does not cover them.
fn is_base_offset_unwritten(file: &[u8], position: usize, expected: Offset) -> bool {
    let len = SECTOR_BYTES - position % SECTOR_BYTES;
    file.get(position..position + len).is_some_and(is_zero)
        && expected.0.to_be_bytes().iter().take(len).any(|byte| *byte != 0)
}

/// Returns the number of bytes from `start` to the end of the last page that is not all zeros.
/// `file` has the bytes of `path`. Allocated space that was never written is not read.
pub(super) fn written_bytes(path: &Path, file: &[u8], start: usize) -> io::Result<usize> {
    const STEP: usize = 4096;
    let (opened, mut end) = (File::open(path)?, start as u64);
    let data_end = loop {
        match seek(&opened, SeekFrom::Data(end)).and_then(|at| seek(&opened, SeekFrom::Hole(at))) {
            Ok(hole) if hole > end => end = hole,
            Err(Errno::NXIO) => break file.len().min(end as usize),
            _ => break file.len(),
        }
    };
    let bytes = file.get(start..data_end).unwrap_or_default();
    let last = bytes.chunks(STEP).rposition(|chunk| !is_zero(chunk));
    Ok(last.map_or(0, |last| ((last + 1) * STEP).min(bytes.len())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_sector_may_end_in_the_base_offset_of_the_next_batch() {
        let (damaged, mut file) = (100..1017, vec![1; 2048]);
        // A batch usually ends in a zero, and a base offset begins with some.
        file[1016..1024].fill(0);
        assert!(!has_unwritten_sector(&file, damaged.clone()));
        file[512..1024].fill(0);
        assert!(has_unwritten_sector(&file, damaged));
    }

    #[test]
    fn a_lost_sector_explains_a_base_offset_only_if_it_had_more_than_leading_zeros() {
        let file = [0; 1024];
        assert!(is_base_offset_unwritten(&file, 504, Offset(5)));
        assert!(is_base_offset_unwritten(&file, 505, Offset(256)));
        assert!(!is_base_offset_unwritten(&file, 505, Offset(5)));
    }

    #[test]
    fn a_lost_sector_may_be_the_short_last_one_of_the_file() {
        let mut file = vec![1; 900];
        assert!(!has_unwritten_sector(&file, 0..900));
        file[512..].fill(0);
        assert!(has_unwritten_sector(&file, 0..900));
    }
}
