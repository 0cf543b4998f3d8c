//! Finds all damaged ranges of one file of batches, a step at a time.
//!
//! After a damaged batch the scan searches for the next intact one, so that a range covers no more
//! than it must.

use std::io;
use std::path::{Path, PathBuf};

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::{Batch, HEADER_BYTES, LOG_OVERHEAD_BYTES, MAGIC_POSITION};

use crate::disk::file_window::{FileWindow, ReadSource, WINDOW_BYTES};
use crate::segment::batch_check::{
    BatchCursor, BatchPrefix, BatchRules, DamageKind, DamagedRange, PREFIX_BYTES,
};

/// The maximum number of ranges per file. The last one then extends to the end of the file.
const MAX_RANGES: usize = 1024;
/// A longer batch is only read if a header follows it: its length may be damaged.
const LARGE_BATCH_BYTES: usize = 16 << 20;
/// Bytes that the search for an intact batch examines at a time.
const SEARCH_BYTES: usize = 64 << 10;

/// A scan in progress.
#[derive(Debug)]
pub(crate) struct FileScan {
    path: PathBuf,
    window: FileWindow,
    size: u64,
    rules: BatchRules,
    position: u64,
    cursor: BatchCursor,
    /// The start of the damaged range whose end is being searched for.
    open: Option<(u64, DamageKind)>,
    found: Vec<DamagedRange>,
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
    /// Starts scanning the first `size` bytes of a file.
    pub(crate) fn open(
        path: &Path,
        size: u64,
        rules: BatchRules,
        source: ReadSource,
    ) -> io::Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            window: FileWindow::open(path, size, source)?,
            size,
            position: 0,
            cursor: rules.start(),
            rules,
            open: None,
            found: Vec::new(),
        })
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

    /// Returns the result, once [`step`](Self::step) has returned 0.
    pub(crate) fn finish(mut self) -> ScanResult {
        let end = self.rules.offsets.end;
        let has_gap = self.open.is_none() && self.cursor.next_offset < end;
        let end_gap = has_gap.then(|| self.range((self.size, DamageKind::Missing), end));
        self.end_damage(end);
        ScanResult { damage: self.found, end_gap }
    }

    /// Moves past the batch at the position, if it is intact.
    fn advance(
        &mut self,
        visit: &mut dyn FnMut(u64, &Batch<'_>),
    ) -> io::Result<Result<(), DamageKind>> {
        let Some(len) = self.length_at(self.position)? else { return Ok(Err(DamageKind::Header)) };
        if len > LARGE_BATCH_BYTES && !self.is_boundary(self.position + len as u64)? {
            return Ok(Err(DamageKind::Header));
        }
        let bytes = self.window.bytes(self.position, len + PREFIX_BYTES)?;
        let Ok((batch, following)) = Batch::parse(bytes) else {
            return Ok(Err(DamageKind::Header));
        };
        Ok(self.rules.check(self.cursor, &batch, following).map(|cursor| {
            visit(self.position, &batch);
            self.cursor = cursor;
            self.position += len as u64;
        }))
    }

    /// The size of the batch at a position, if it has a header and ends within the file.
    fn length_at(&mut self, position: u64) -> io::Result<Option<usize>> {
        let prefix = BatchPrefix::decode(self.window.bytes(position, PREFIX_BYTES)?);
        let length = prefix.and_then(|prefix| usize::try_from(prefix.length).ok());
        let len = length.map(|length| length + LOG_OVERHEAD_BYTES);
        Ok(len.filter(|len| *len >= HEADER_BYTES && position + *len as u64 <= self.size))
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
        self.open = Some((start, if is_cut { DamageKind::Missing } else { kind }));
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
                self.position += self.length_at(self.position)?.unwrap_or(0) as u64;
            }
        }
        Ok(())
    }

    fn overlaps_next(&mut self, position: u64, len: usize) -> io::Result<bool> {
        let bytes = self.window.bytes(position, len + PREFIX_BYTES)?;
        let Ok((batch, following)) = Batch::parse(bytes) else { return Ok(false) };
        let last = batch.base_offset().0.saturating_add(i64::from(batch.last_offset_delta()));
        let offsets = self.cursor.next_offset..self.rules.offsets.end;
        Ok(offsets.contains(&Offset(last))
            && BatchPrefix::decode(following).is_some_and(|next| next.base_offset.0 <= last))
    }

    /// Moves to the next possible header, and past its batch if that is intact.
    fn search(&mut self) -> io::Result<()> {
        let bytes = self.window.bytes(self.position, SEARCH_BYTES + MAGIC_POSITION)?;
        let offsets = self.cursor.next_offset..self.rules.offsets.end;
        let candidate = bytes.windows(PREFIX_BYTES).enumerate().find_map(|(index, prefix)| {
            let prefix = BatchPrefix::decode(prefix)?;
            offsets.contains(&prefix.base_offset).then_some((index, prefix.base_offset))
        });
        let Some((index, base_offset)) = candidate else {
            self.position = self.size.min(self.position + SEARCH_BYTES as u64);
            return Ok(());
        };
        let (start, cursor) = (self.position + index as u64, self.cursor);
        self.position = start;
        let is_intact = self.advance(&mut |_, _| ())?.is_ok();
        (self.position, self.cursor) = (start, cursor);
        if is_intact {
            self.end_damage(base_offset);
        } else {
            self.position += 1;
        }
        Ok(())
    }

    fn end_damage(&mut self, end: Offset) {
        if let Some(open) = self.open.take() {
            self.found.push(self.range(open, end));
        }
    }

    fn range(&self, (start, kind): (u64, DamageKind), end: Offset) -> DamagedRange {
        DamagedRange {
            path: self.path.clone(),
            segment: self.rules.offsets.start,
            bytes: start..self.position,
            offsets: self.cursor.next_offset..end,
            kind,
        }
    }
}
