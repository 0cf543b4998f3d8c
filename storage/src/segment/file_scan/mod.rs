//! Finds all damaged ranges of one file of batches, a step at a time.
//!
//! After a damaged batch the scan searches for the next intact one, so that a range covers no more
//! than it must.

pub(crate) mod boundaries;
mod search;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::{Batch, HEADER_BYTES, LENGTH_POSITION, LOG_OVERHEAD_BYTES};

use self::boundaries::Boundaries;
use crate::disk::file_window::{FileWindow, ReadSource, WINDOW_BYTES};
use crate::index::OffsetIndex;
use crate::segment::SegmentFileKind;
use crate::segment::batch_check::{
    BatchCursor, BatchPrefix, BatchRules, DamageKind, DamagedRange, PREFIX_BYTES,
};
use crate::segment::gap_witness::{GapFinder, GapWitness, GapWitnesses};

/// The maximum number of ranges per file. The last one then extends to the end of the file.
const MAX_RANGES: usize = 1024;
/// A longer batch is only read if a header follows it: its length may be damaged.
const LARGE_BATCH_BYTES: usize = 16 << 20;

/// A scan in progress.
#[derive(Debug)]
pub(crate) struct FileScan {
    path: PathBuf,
    window: FileWindow,
    size: u64,
    rules: BatchRules,
    position: u64,
    cursor: BatchCursor,
    open: Option<OpenRange>,
    /// The bytes of the last damaged batch, according to its length; empty if that is unusable.
    claimed: Range<u64>,
    boundaries: Boundaries,
    /// The offset index, until a search adds its entries and those of its file to `boundaries`.
    unread_index: Option<Arc<OffsetIndex>>,
    /// The end offset from which zeros after a batch are allocated space.
    allocated_from: Offset,
    found: Vec<DamagedRange>,
    witnesses: GapWitnesses,
    /// The last intact batch.
    previous: Option<GapWitness>,
    gaps: GapFinder,
    missing_witnesses: Vec<GapWitness>,
}

/// A damaged range whose end is being searched for.
#[derive(Clone, Copy, Debug)]
struct OpenRange {
    start: u64,
    kind: DamageKind,
    /// Whether the remains of its first batch match a witness.
    is_recognized: bool,
}

/// The result of a complete scan.
#[derive(Debug)]
pub(crate) struct ScanResult {
    pub(crate) damage: Vec<DamagedRange>,
    /// The offsets between the last batch and the end of the segment, if the file ends with an
    /// intact batch before that. Compaction may have removed them.
    pub(crate) end_gap: Option<DamagedRange>,
}

impl FileScan {
    /// Starts scanning the first `size` bytes of a file, with the gap witnesses beside it.
    pub(crate) fn open(
        path: &Path,
        size: u64,
        rules: BatchRules,
        source: ReadSource,
    ) -> io::Result<Self> {
        let witnesses = path.with_extension(SegmentFileKind::Gaps.extension());
        Ok(Self {
            path: path.to_owned(),
            window: FileWindow::open(path, size, source)?,
            size,
            position: 0,
            cursor: rules.start(),
            open: None,
            claimed: 0..0,
            boundaries: Boundaries::default(),
            unread_index: Some(Arc::default()),
            allocated_from: rules.offsets.end,
            found: Vec::new(),
            witnesses: GapWitnesses::read(&witnesses, rules.offsets.start)?,
            previous: None,
            gaps: GapFinder::new(rules.offsets.start),
            missing_witnesses: Vec::new(),
            rules,
        })
    }

    /// Uses other witnesses than those beside the file.
    pub(crate) fn with_witnesses(self, witnesses: GapWitnesses) -> Self {
        Self { witnesses, ..self }
    }

    /// Also uses the entries that the offset index of an open segment has only in memory.
    pub(crate) fn with_index(self, index: Arc<OffsetIndex>) -> Self {
        Self { unread_index: Some(index), ..self }
    }

    /// Uses boundaries in addition to those in the offset index and the witnesses.
    pub(crate) fn with_boundaries(self, boundaries: Boundaries) -> Self {
        Self { boundaries, ..self }
    }

    /// Lets the log end before any zeros. Only for a scan whose batches are not served.
    pub(crate) fn with_unknown_end(self) -> Self {
        Self { allocated_from: self.rules.offsets.start, ..self }
    }

    /// Scans about one window and passes the intact batches with their positions to `visit`.
    /// Returns the number of bytes scanned, which is 0 at the end.
    pub(crate) fn step(&mut self, visit: &mut dyn FnMut(u64, &Batch<'_>)) -> io::Result<u64> {
        let start = self.position;
        while self.position < self.size.min(start + WINDOW_BYTES as u64) {
            if self.open.is_some() {
                self.search()?;
            } else if let Err(kind) = self.advance(visit)? {
                self.begin_damage(kind)?;
            }
        }
        Ok(self.position - start)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.position >= self.size
    }

    /// Scans the rest of the file.
    pub(crate) fn run(mut self, visit: &mut dyn FnMut(u64, &Batch<'_>)) -> io::Result<ScanResult> {
        while self.step(visit)? > 0 {}
        Ok(self.finish())
    }

    /// Returns the witnesses that intact batches beside gaps lack, once the scan is done.
    pub(crate) fn take_missing_witnesses(&mut self) -> Vec<GapWitness> {
        let last = self.gaps.finish(self.rules.offsets.end).filter(|_| self.open.is_none());
        self.missing_witnesses.extend(last.filter(|last| !self.witnesses.contains(last)));
        // A witness would confirm its batch to the next scan.
        for range in &self.found {
            self.missing_witnesses.retain(|it| !range.is_unconfirmed(it.position));
        }
        std::mem::take(&mut self.missing_witnesses)
    }

    /// Returns the result, once [`step`](Self::step) has returned 0.
    pub(crate) fn finish(mut self) -> ScanResult {
        let offsets = self.cursor.next_offset..self.rules.offsets.end;
        let has_gap = self.open.is_none() && !offsets.is_empty();
        let end_gap = has_gap.then(|| self.range(self.size, DamageKind::Missing, offsets.clone()));
        self.end_damage(None);
        ScanResult { damage: self.found, end_gap }
    }

    /// Moves past the batch at the position, if it is intact.
    fn advance(
        &mut self,
        visit: &mut dyn FnMut(u64, &Batch<'_>),
    ) -> io::Result<Result<(), DamageKind>> {
        let (position, mut observed) = (self.position, None);
        let checked = self.check_at(position, self.cursor, &mut |batch| {
            visit(position, batch);
            observed = Some(GapWitness::of(position, batch));
        })?;
        self.previous = observed.or(self.previous);
        let needed = observed.into_iter().flat_map(|batch| self.gaps.observe(batch));
        self.missing_witnesses.extend(needed.filter(|it| !self.witnesses.contains(it)));
        Ok(checked.map(|(len, cursor)| (self.position, self.cursor) = (position + len, cursor)))
    }

    /// Visits the batch at a position if it is intact, and returns its size and the next cursor.
    fn check_at(
        &mut self,
        position: u64,
        cursor: BatchCursor,
        visit: &mut dyn FnMut(&Batch<'_>),
    ) -> io::Result<Result<(u64, BatchCursor), DamageKind>> {
        let Some(len) = self.readable_length_at(position)? else {
            return Ok(Err(DamageKind::Header));
        };
        let bytes = self.window.bytes(position, len + PREFIX_BYTES)?;
        let Ok((batch, following)) = Batch::parse(bytes) else {
            return Ok(Err(DamageKind::Header));
        };
        let checked = self.witnesses.check(&self.rules, cursor, (position, &batch), following);
        Ok(checked.inspect(|_| visit(&batch)).map(|cursor| (len as u64, cursor)))
    }

    /// The size that the header at a position states, if such a batch ends within the file.
    fn length_at(&mut self, position: u64) -> io::Result<Option<usize>> {
        let header = self.window.bytes(position, LOG_OVERHEAD_BYTES)?;
        let field = header.get(LENGTH_POSITION..).and_then(<[u8]>::first_chunk);
        let length = field.and_then(|field| usize::try_from(i32::from_be_bytes(*field)).ok());
        let len = length.map(|length| length + LOG_OVERHEAD_BYTES);
        Ok(len.filter(|len| *len >= HEADER_BYTES && position + *len as u64 <= self.size))
    }

    /// As [`length_at`](Self::length_at), unless the size is too doubtful to read that much.
    fn readable_length_at(&mut self, position: u64) -> io::Result<Option<usize>> {
        Ok(match self.length_at(position)? {
            Some(len) if len > LARGE_BATCH_BYTES => {
                self.is_boundary(position + len as u64)?.then_some(len)
            }
            len => len,
        })
    }

    /// Whether a batch can end here: at the end of the data, or before a plausible header.
    fn is_boundary(&mut self, position: u64) -> io::Result<bool> {
        let bytes = self.window.bytes(position, PREFIX_BYTES)?;
        let is_plausible = |prefix: BatchPrefix| self.rules.offsets.contains(&prefix.base_offset);
        Ok(bytes.iter().all(|byte| *byte == 0)
            || BatchPrefix::decode(bytes).is_some_and(is_plausible))
    }

    fn begin_damage(&mut self, kind: DamageKind) -> io::Result<()> {
        let start = self.position;
        let len = self.length_at(start)?;
        let is_cut = !self.window.reaches(start + HEADER_BYTES as u64 - 1);
        let is_recognized =
            self.witnesses.recognizes(start, self.window.bytes(start, HEADER_BYTES)?);
        let reported = if is_cut { DamageKind::Missing } else { kind };
        self.open = Some(OpenRange { start, kind: reported, is_recognized });
        self.position = start + 1;
        if self.found.len() + 1 >= MAX_RANGES {
            self.position = self.size;
        } else if let Some(len) = len
            && matches!(kind, DamageKind::BaseOffset | DamageKind::LeaderEpoch)
        {
            // The checksum matches, so the length is correct.
            self.position = start + len as u64;
            // After an overlap it is unknown which of the two batches has moved.
            if self.overlaps_next(start, len)? {
                self.position += self.readable_length_at(self.position)?.unwrap_or(0) as u64;
            }
            self.claimed = self.position..self.position;
        } else {
            self.claim(start)?;
        }
        Ok(())
    }

    fn overlaps_next(&mut self, position: u64, len: usize) -> io::Result<bool> {
        let bytes = self.window.bytes(position, len + PREFIX_BYTES)?;
        let Ok((batch, following)) = Batch::parse(bytes) else { return Ok(false) };
        let last = batch.base_offset().0.saturating_add(i64::from(batch.last_offset_delta()));
        let offsets = self.cursor.next_offset..self.rules.offsets.end;
        Ok(offsets.contains(&Offset(last))
            && !self.witnesses.has_moved(position, &batch)
            && BatchPrefix::decode(following).is_some_and(|next| next.base_offset.0 <= last))
    }

    /// Ends the open range at the position, before the intact batch `next` if there is one.
    fn end_damage(&mut self, next: Option<GapWitness>) {
        let Some(open) = self.open.take() else { return };
        let end = next.map_or(self.rules.offsets.end, |next| next.base_offset);
        let offsets = self.without_gaps(open, self.cursor.next_offset..end, next);
        self.found.push(self.range(open.start, open.kind, offsets));
        self.gaps = GapFinder::new(end);
    }

    /// Removes the gaps at both ends of a damaged range from its offsets, so that fewer are needed
    /// from other replicas. A witness counts only if a batch shows that it is up to date.
    fn without_gaps(
        &self,
        open: OpenRange,
        offsets: Range<Offset>,
        next: Option<GapWitness>,
    ) -> Range<Offset> {
        let witnesses = &self.witnesses;
        let is_witnessed = |it: Option<GapWitness>| it.is_some_and(|it| witnesses.contains(&it));
        let is_within =
            |it: &GapWitness| offsets.start <= it.base_offset && it.next_offset() <= offsets.end;
        let is_first_known =
            open.is_recognized || is_witnessed(self.previous) || is_witnessed(next);
        let first = witnesses.at(open.start).filter(|it| is_first_known && is_within(it));
        let last = witnesses.ending_at(self.position).filter(is_within).filter(|last| {
            last.position == open.start && open.is_recognized
                || last.position >= open.start && is_witnessed(next)
        });
        let start = first.map_or(offsets.start, |first| first.base_offset);
        start..last.map_or(offsets.end, |last| last.next_offset())
    }

    fn range(&self, start: u64, kind: DamageKind, offsets: Range<Offset>) -> DamagedRange {
        let (path, segment) = (self.path.clone(), self.rules.offsets.start);
        let (unconfirmed, confirmed_position) = (offsets.end..offsets.end, self.position);
        let bytes = start..self.position;
        DamagedRange { path, segment, bytes, offsets, kind, unconfirmed, confirmed_position }
    }
}
