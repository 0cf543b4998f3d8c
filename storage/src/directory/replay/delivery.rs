//! Writes entries of the sync journal and the write buffer into the segments of one log.
//!
//! | the segment | a current entry | one that may be stale |
//! |---|---|---|
//! | has the same bytes, or zeros in place of some | is written | is written |
//! | has other bytes, which are no intact batch | is written; they are quarantined | is rejected |
//! | has another intact batch there, ends before it or is otherwise missing | is rejected | is rejected |
//! | is the newest and missing, and the entry begins it | is written | is rejected |
//! | is older than all others, so that retention has removed it | is dropped | is dropped |
//!
//! Entries are removed durably before their log changes in any other way than by an append. So they
//! are stale only if another program has replaced the log or their own file, which the third row
//! and the witnesses detect, or if a drive has lost its cache.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::CRC_POSITION;

use crate::disk::file_window::{FileWindow, ReadSource};
use crate::disk::paths::unused_name;
use crate::disk::verified_writes::{VerifiedWriter, pieces};
use crate::disk::{Disk, OpenMode, platform};
use crate::health::as_data_loss;
use crate::log::quarantine;
use crate::segment::SegmentFileKind;
use crate::segment::batch_walk::{batch_end, intact_batch};

/// Consecutive bytes of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) base_offset: Offset,
    pub(crate) position: u64,
    pub(crate) bytes: Vec<u8>,
    pub(crate) trust: Trust,
}

/// What is known about an entry. Files of undelivered records store the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    /// Its file may be that of an earlier process.
    MayBeStale = 0,
    /// The segment has had these bytes and all before them, so rejecting them is a loss.
    Current = 1,
    /// It is current, but the loss of the page cache may have taken unsynced bytes before it.
    CurrentAfterCacheLoss = 2,
}

impl Entry {
    pub(crate) fn end(&self) -> u64 {
        self.position.saturating_add(self.bytes.len() as u64)
    }

    /// Adds bytes that begin within the entry or at its end. Returns false for any others.
    pub(crate) fn extend(&mut self, base_offset: Offset, position: u64, bytes: &[u8]) -> bool {
        let is_adjacent =
            self.base_offset == base_offset && (self.position..=self.end()).contains(&position);
        if is_adjacent {
            let new = bytes.get((self.end() - position) as usize..);
            self.bytes.extend_from_slice(new.unwrap_or_default());
        }
        is_adjacent
    }

    /// Returns the entry's bytes in a range of the segment that it covers.
    fn slice(&self, range: &Range<u64>) -> &[u8] {
        let index = |position: u64| position.saturating_sub(self.position) as usize;
        self.bytes.get(index(range.start)..index(range.end)).unwrap_or_default()
    }
}

/// The outcome of [`deliver`].
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    pub(crate) has_rejected: bool,
    /// Whether a current entry is among the rejected ones.
    pub(crate) has_lost_records: bool,
    pub(crate) repairs: Vec<String>,
}

impl Delivery {
    fn reject(&mut self, entry: &Entry) {
        self.has_rejected = true;
        self.has_lost_records |= entry.trust == Trust::Current;
    }
}

/// Writes sorted entries into a log that is not open. They are written even if the page cache shows
/// them, verified on the disk, and synced.
pub(crate) fn deliver(disk: &dyn Disk, log: &Path, entries: &[Entry]) -> io::Result<Delivery> {
    let mut delivery = Delivery::default();
    for of_segment in entries.chunk_by(|a, b| a.base_offset == b.base_offset) {
        let Some(&Entry { base_offset, position, trust, .. }) = of_segment.first() else {
            continue;
        };
        let path = SegmentFileKind::Log.path(log, base_offset);
        match disk.open(&path, OpenMode::Write) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && !path.is_symlink() => {
                let segments = segment_offsets(disk, log)?;
                let is_next = segments.last().is_some_and(|last| *last < base_offset);
                if is_next && position == 0 && trust != Trust::MayBeStale {
                    let created = disk.open(&path, OpenMode::CreateNew)?;
                    write_segment(disk, (&created, &path), of_segment, &mut delivery)?;
                    disk.sync_directory(log)?;
                    let path = path.display();
                    delivery.repairs.push(format!(
                        "{path} was missing, and is restored from the write buffer or the sync \
                         journal"
                    ));
                } else if segments.first().is_none_or(|first| *first < base_offset) {
                    of_segment.iter().for_each(|entry| delivery.reject(entry));
                }
            }
            opened => write_segment(disk, (&opened?, &path), of_segment, &mut delivery)?,
        }
    }
    Ok(delivery)
}

/// Lists the base offsets of a log's segments, in order.
pub(crate) fn segment_offsets(disk: &dyn Disk, log: &Path) -> io::Result<Vec<Offset>> {
    let files = disk.list(log)?.into_iter().filter_map(|it| SegmentFileKind::parse(&it.name));
    let mut offsets: Vec<_> =
        files.filter(|(_, kind)| *kind == SegmentFileKind::Log).map(|(at, _)| at).collect();
    offsets.sort();
    Ok(offsets)
}

fn write_segment(
    disk: &dyn Disk,
    (file, path): (&File, &Path),
    entries: &[Entry],
    delivery: &mut Delivery,
) -> io::Result<()> {
    // Read-ahead would fill the page cache with the zeros that follow.
    platform::disable_read_ahead(file);
    let mut writer = VerifiedWriter::new(disk, file, path);
    for entry in entries {
        let len = file.metadata()?.len();
        if len < entry.position {
            delivery.reject(entry);
            continue;
        }
        if let Some(conflict) = find_conflict(file, len, entry)? {
            let mut segment = FileWindow::open(path, len, ReadSource::Cache)?;
            if entry.trust == Trust::MayBeStale || has_other_batch(&mut segment, entry)? {
                delivery.reject(entry);
                continue;
            }
            delivery.repairs.push(quarantine_replaced(disk, path, conflict)?);
        }
        pieces(entry.position..entry.end())
            .try_for_each(|piece| writer.write(entry.slice(&piece), piece.start))?;
    }
    disk.sync_data(file).map_err(as_data_loss)
}

/// Returns the range from the first to the last byte that is neither zero nor that of the entry.
fn find_conflict(file: &File, len: u64, entry: &Entry) -> io::Result<Option<Range<u64>>> {
    let mut present = vec![0; (len.min(entry.end()) - entry.position) as usize];
    match file.read_exact_at(&mut present, entry.position) {
        // A write may make a bad sector readable again.
        Err(error)
            if error.raw_os_error() == Some(libc::EIO) && entry.trust != Trust::MayBeStale => {}
        read => read?,
    }
    let pairs = || present.iter().zip(&entry.bytes);
    let differs = |(old, new): (&u8, &u8)| (*old != 0) & (old != new);
    // Without an early exit, so that the compiler vectorizes it.
    if !pairs().fold(false, |found, pair| found | differs(pair)) {
        return Ok(None);
    }
    let conflict = pairs().position(differs).zip(pairs().rposition(differs));
    Ok(conflict
        .map(|(first, last)| entry.position + first as u64..entry.position + last as u64 + 1))
}

/// Whether an intact batch of the segment contradicts the entry in what its checksum covers.
fn has_other_batch(segment: &mut FileWindow, entry: &Entry) -> io::Result<bool> {
    let mut position = 0;
    while position < entry.end()
        && let Some(end) = batch_end(segment, position)?
    {
        let shared = (position + CRC_POSITION as u64).max(entry.position)..end.min(entry.end());
        if !shared.is_empty()
            && let Some(batch) = intact_batch(segment, position..end)?
            && batch.get((shared.start - position) as usize..(shared.end - position) as usize)
                != Some(entry.slice(&shared))
        {
            return Ok(true);
        }
        position = end;
    }
    Ok(false)
}

/// Keeps bytes of a segment durably, and returns a description of the repair.
fn quarantine_replaced(disk: &dyn Disk, segment: &Path, range: Range<u64>) -> io::Result<String> {
    let Range { start, end } = range;
    let kept = unused_name(segment, &format!(".byte-{start}.quarantined"));
    quarantine::copy(disk, segment, range, &kept).inspect_err(|_| drop(disk.remove_file(&kept)))?;
    segment.parent().map_or(Ok(()), |log| disk.sync_directory(log))?;
    Ok(format!(
        "bytes {start} to {end} of {} were damaged, and are restored from the write buffer or the \
         sync journal; the damaged ones are in {}",
        segment.display(),
        kept.display()
    ))
}
