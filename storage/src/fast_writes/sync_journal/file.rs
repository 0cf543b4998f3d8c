//! The file of the sync journal. `docs/internals/storage-format.md` has its layout.
//!
//! Between two copies of a header block it has two halves, which successive generations use in
//! turn. A group of entries begins at a new block, so a torn write never damages an earlier one.
//! Each group is written twice, so that one damaged block loses nothing.
//! A background journal has one copy, because the durable marks show exactly what its damage has
//! taken. A file that does not end with the header's copy is read in the same way.

use std::borrow::Cow;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::Offset;

use super::copies::combine_copies;
use super::old_sectors::{
    self, ENTRY_HEAD_BYTES, ENTRY_NAME, FILLER, Fingerprint, SECTOR_BYTES, SectorChecksums,
};
use super::progress::JournalProgress;
use crate::disk::aligned::{BLOCK_BYTES, copy_aligned};
use crate::disk::file_window::{FileWindow, ReadSource};
use crate::disk::paths::unused_name;
use crate::disk::{Disk, OpenMode};
use crate::fast_writes::file_witness::FileWitness;
use crate::fast_writes::segment_address::SegmentAddress;
use crate::health::as_data_loss;
use crate::state_files;

const NAME: &str = state_files::SYNC_JOURNAL.name;
const MAGIC: &[u8; 4] = b"MSJ1";
/// A group's checksum and length.
const GROUP_HEAD_BYTES: usize = 8;
/// Where a header block has the fingerprints of the first sectors of the two halves.
const HEADER_FINGERPRINTS_POSITION: u64 = 32;
/// Where a header block of a background journal has its tag.
const HEADER_TAG_POSITION: u64 = 40;
const BACKGROUND_TAG: &[u8] = b"background";
/// Where a group has the fingerprints: of the next group's first sector, then of its own others.
const GROUP_FINGERPRINTS_POSITION: usize = GROUP_HEAD_BYTES + ENTRY_HEAD_BYTES;
const FINGERPRINT_BYTES: usize = size_of::<Fingerprint>();
/// The size of the writes that fill the file: small enough for other syncs to pass between them.
const FILL_BYTES: usize = 256 << 10;
/// A half is filled at least this far ahead of its groups, and for this many ticks at their rate.
const FILLED_AHEAD_BYTES: u64 = 8 << 20;
const FILLED_AHEAD_TICKS: u64 = 3;
/// The size from which a generation is retired, unless a sweep does that. A start replays it.
const MAX_UNSWEPT_BYTES: u64 = 16 << 20;
/// The size that no group reaches, in bytes. The next valid one is searched for as far.
const GROUP_LIMIT_BYTES: u64 = 2560 << 10;

/// The kind of a sync, and of the journal that is created for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JournalUse {
    /// One on which acknowledgements rely, such as that of a log with `flush.messages=1`.
    Awaited,
    /// The periodic sync of slow logs, which the sync of their durable marks follows.
    Background,
}

impl JournalUse {
    /// Whether a journal of this kind takes an entry.
    pub(super) fn takes(self, entry: Self) -> bool {
        self == Self::Awaited || entry == Self::Background
    }

    /// How often a journal of this kind writes each group.
    pub(super) fn copies(self) -> u64 {
        match self {
            Self::Awaited => 2,
            Self::Background => 1,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Header {
    /// Random, so that no record can pass for a group.
    id: u64,
    half_bytes: u64,
    /// Earlier generations are in their segments.
    first_generation: u64,
}

impl Header {
    fn encode(self) -> Vec<u8> {
        let fields = [self.id, self.half_bytes, self.first_generation].map(u64::to_be_bytes);
        let mut bytes = [MAGIC, fields.as_flattened()].concat();
        bytes.extend_from_slice(&crc32fast::hash(&bytes).to_be_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (id, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (half_bytes, rest) = rest.split_first_chunk()?;
        let [id, half_bytes, first_generation] =
            [*id, *half_bytes, *rest.first_chunk()?].map(u64::from_be_bytes);
        let header = Self { id, half_bytes, first_generation };
        bytes.starts_with(&header.encode()).then_some(header)
    }

    fn start_of(self, generation: u64) -> u64 {
        BLOCK_BYTES as u64 + generation % 2 * self.half_bytes
    }

    /// The position of the header's second copy, which ends the file.
    fn copy_position(self) -> u64 {
        BLOCK_BYTES as u64 + 2 * self.half_bytes
    }

    fn checksum(self, generation: u64, position: u64, entries: &[u8]) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        let fields = [self.id, generation, position, entries.len() as u64];
        hasher.update(fields.map(u64::to_be_bytes).as_flattened());
        hasher.update(entries);
        hasher.finalize()
    }
}

/// The journal's file, open for appending.
#[derive(Debug)]
pub(super) struct JournalFile {
    file: File,
    /// The same file, opened again: the kernel reports a failed write once per open file, and a
    /// fill's sync must not take that report from a group's.
    fill_file: Arc<File>,
    pub(super) purpose: JournalUse,
    header: Header,
    generation: u64,
    /// The used bytes of the generation's half.
    position: u64,
    /// The bytes of each half that durably hold [`FILLER`] or groups.
    filled: [u64; 2],
    /// The bytes of the groups since the last [`Self::plan_fill`].
    recent_bytes: u64,
    sectors: SectorChecksums,
    /// One copy of the group that is being written.
    group: Vec<u8>,
    scratch: Vec<u8>,
}

impl JournalFile {
    /// Creates an empty journal durably. Blocks.
    pub(super) fn create(
        disk: &dyn Disk,
        root: &Path,
        bytes: usize,
        purpose: JournalUse,
    ) -> io::Result<Self> {
        let path = root.join(NAME);
        disk.open(&path, OpenMode::Replace)?;
        let file = disk.open_direct(&path)?;
        let id = FileWitness::new_id();
        let header = Header { id, half_bytes: bytes as u64 / 2, first_generation: 0 };
        disk.allocate(&file, 0, (2 * BLOCK_BYTES + bytes) as u64)?;
        // One sync per second can afford to change the file's metadata.
        let (filled_bytes, tracked_bytes) = match purpose {
            JournalUse::Awaited => (0, BLOCK_BYTES + bytes),
            JournalUse::Background => (header.half_bytes, BLOCK_BYTES),
        };
        let mut journal = Self {
            file,
            fill_file: Arc::new(disk.open_direct(&path)?),
            purpose,
            header,
            generation: 0,
            position: 0,
            filled: [filled_bytes; 2],
            recent_bytes: 0,
            sectors: SectorChecksums::unused(tracked_bytes),
            group: Vec::new(),
            scratch: Vec::new(),
        };
        if let Some(fill) = journal.plan_fill() {
            // The header's sync covers it.
            fill.write(disk)?;
            journal.note_filled(&fill);
        }
        journal.retire_previous(disk)?;
        FileWitness::JOURNAL.write(disk, root, id)?;
        Ok(journal)
    }

    /// Returns what to fill before the next tick, if anything. Filling the whole file at once would
    /// take seconds of a cloud volume's bandwidth.
    pub(super) fn plan_fill(&mut self) -> Option<JournalFill> {
        let recent_bytes = std::mem::take(&mut self.recent_bytes);
        let ahead = FILLED_AHEAD_BYTES.max(recent_bytes * FILLED_AHEAD_TICKS);
        let range_of = |half: u64, filled: u64| {
            let used = if half == self.generation % 2 { self.position } else { 0 };
            let end = (used + ahead).next_multiple_of(FILL_BYTES as u64);
            filled..end.clamp(filled, self.header.half_bytes)
        };
        let ranges = [range_of(0, self.filled[0]), range_of(1, self.filled[1])];
        let is_needed = ranges.iter().any(|range| !range.is_empty());
        is_needed.then(|| JournalFill {
            file: Arc::clone(&self.fill_file),
            header: self.header,
            ranges,
        })
    }

    /// Lets groups use what a fill has written. It must be durable before the next group.
    pub(super) fn note_filled(&mut self, fill: &JournalFill) {
        assert_eq!(fill.header.id, self.header.id, "another file was filled");
        self.filled = fill.ranges.each_ref().map(|range| range.end);
    }

    /// The space of a generation, in bytes.
    pub(super) fn generation_bytes(&self) -> u64 {
        self.header.half_bytes
    }

    /// Whether another program has removed the file.
    pub(super) fn is_unlinked(&self) -> bool {
        self.file.metadata().is_ok_and(|it| it.nlink() == 0)
    }

    /// The number of bytes that the current generation has used.
    pub(super) fn used_bytes(&self) -> u64 {
        self.position
    }

    /// Where the next group begins. `segment_count` is the number that the journal has bytes of.
    pub(super) fn next_group(&self, segment_count: usize) -> JournalProgress {
        let (id, generation, position) = (self.header.id, self.generation, self.position);
        JournalProgress { id, generation, position, segment_count }
    }

    /// Whether the current generation is large enough to be retired without a sweep.
    pub(super) fn is_filling(&self) -> bool {
        self.position >= MAX_UNSWEPT_BYTES.min(self.header.half_bytes / 4)
    }

    /// Whether the current generation has space for a group of these entries.
    pub(super) fn fits(&self, entries: &[u8]) -> bool {
        let bytes = match self.purpose {
            JournalUse::Awaited => group_bytes(with_fingerprints(entries).1),
            JournalUse::Background => group_bytes(entries.len()),
        };
        let filled =
            if self.generation.is_multiple_of(2) { self.filled[0] } else { self.filled[1] };
        // A group has the fingerprint of the sector after it, which must hold what that says.
        let end =
            if filled < self.header.half_bytes { filled - BLOCK_BYTES as u64 } else { filled };
        bytes < GROUP_LIMIT_BYTES && self.position + self.purpose.copies() * bytes <= end
    }

    /// Whether the other half holds a generation that is still needed.
    pub(super) fn has_previous(&self) -> bool {
        self.header.first_generation < self.generation
    }

    /// Continues in the other half, which must not be needed.
    pub(super) fn begin_generation(&mut self) {
        assert!(!self.has_previous(), "the other half is still needed");
        (self.generation, self.position) = (self.generation + 1, 0);
    }

    /// Records durably that only the current generation is needed. Blocks.
    pub(super) fn retire_previous(&mut self, disk: &dyn Disk) -> io::Result<()> {
        assert!(
            self.generation <= self.header.first_generation + 1,
            "two generations share a half"
        );
        let header = Header { first_generation: self.generation, ..self.header };
        let mut starts = [self.generation, self.generation + 1]
            .map(|generation| self.sectors.fingerprint(generation, header.start_of(generation)));
        if self.position > 0 {
            // It is not the old sector any more.
            starts[0] = starts[0].map(|byte| !byte);
        }
        starts.rotate_left((self.generation % 2) as usize);
        let tag = if self.purpose == JournalUse::Background { BACKGROUND_TAG } else { &[] };
        let block =
            copy_aligned(&mut self.scratch, &[&header.encode(), starts.as_flattened(), tag]);
        disk.write_at(&self.file, block, 0)?;
        disk.write_at(&self.file, block, header.copy_position())?;
        disk.sync_data(&self.file).map_err(as_data_loss)?;
        self.header = header;
        Ok(())
    }

    /// Appends a group that [fits](Self::fits), durably. Blocks.
    pub(super) fn append(&mut self, disk: &dyn Disk, entries: &[u8]) -> io::Result<()> {
        assert!(self.fits(entries), "a group would overwrite the other generation");
        assert!(self.position.is_multiple_of(BLOCK_BYTES as u64), "two groups share a block");
        match self.purpose {
            JournalUse::Awaited => self.write_twice(disk, entries)?,
            JournalUse::Background => self.write_once(disk, entries)?,
        }
        disk.sync_data(&self.file).map_err(as_data_loss)
    }

    fn write_once(&mut self, disk: &dyn Disk, entries: &[u8]) -> io::Result<()> {
        let checksum = self.header.checksum(self.generation, self.position, entries);
        let head = [checksum, entries.len() as u32].map(u32::to_be_bytes);
        let group = copy_aligned(&mut self.scratch, &[head.as_flattened(), entries]);
        disk.write_at(&self.file, group, self.header.start_of(self.generation) + self.position)?;
        self.position += group.len() as u64;
        Ok(())
    }

    fn write_twice(&mut self, disk: &dyn Disk, entries: &[u8]) -> io::Result<()> {
        let len = self.encode_group(entries);
        let (bytes, padded) = (self.group.len() as u64, self.group.split_at(GROUP_HEAD_BYTES).1);
        let [first, second] = [self.position, self.position + bytes].map(|position| {
            let checksum = self.header.checksum(self.generation, position, padded.split_at(len).0);
            [checksum, len as u32].map(u32::to_be_bytes)
        });
        let parts = [first.as_flattened(), padded, second.as_flattened(), padded];
        let copies = copy_aligned(&mut self.scratch, &parts);
        let start = self.header.start_of(self.generation) + self.position;
        disk.write_at(&self.file, copies, start)?;
        self.sectors.note_write(start, copies);
        self.position += 2 * bytes;
        self.recent_bytes += 2 * bytes;
        Ok(())
    }

    /// Fills `group` except for its head, and returns the length of its entries.
    fn encode_group(&mut self, entries: &[u8]) -> usize {
        let (count, len) = with_fingerprints(entries);
        let start = self.header.start_of(self.generation) + self.position;
        let (group, bytes) = (&mut self.group, group_bytes(len));
        let later_sectors =
            || (1..count).map(|index| (index, start + (index * SECTOR_BYTES) as u64));
        group.clear();
        group.extend([0; GROUP_HEAD_BYTES]);
        old_sectors::entry_address(self.position + 2 * bytes).encode(group);
        group.extend(((count * FINGERPRINT_BYTES) as u32).to_be_bytes());
        group.extend(self.sectors.fingerprint(self.generation, start + 2 * bytes));
        group.extend(
            later_sectors().flat_map(|(_, at)| self.sectors.fingerprint(self.generation, at)),
        );
        group.extend_from_slice(entries);
        group.resize(group.len().next_multiple_of(SECTOR_BYTES), 0);
        group.extend_from_slice([FILLER; BLOCK_BYTES].split_at(bytes as usize - group.len()).0);
        assert_eq!(group.len() as u64, bytes, "the next group would not follow this one");
        // A sector that the write does not change proves nothing. Backwards, because spoiling its
        // fingerprint changes an earlier sector.
        for (index, position) in later_sectors().rev() {
            if group
                .chunks(SECTOR_BYTES)
                .nth(index)
                .is_some_and(|it| self.sectors.holds(position, it))
                && let Some(byte) =
                    group.get_mut(GROUP_FINGERPRINTS_POSITION + index * FINGERPRINT_BYTES)
            {
                *byte = !*byte;
            }
        }
        len
    }
}

/// Unused parts of a journal that are about to get [`FILLER`]. Groups may be written meanwhile.
pub(super) struct JournalFill {
    file: Arc<File>,
    header: Header,
    /// Within each half.
    ranges: [Range<u64>; 2],
}

impl JournalFill {
    /// Fills the parts durably. Blocks.
    pub(super) fn run(&self, disk: &dyn Disk) -> io::Result<()> {
        self.write(disk)?;
        disk.sync_data(&self.file).map_err(as_data_loss)
    }

    fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        let mut scratch = Vec::new();
        let filler = copy_aligned(&mut scratch, &[&vec![FILLER; FILL_BYTES]]);
        for (half, range) in (0..).zip(&self.ranges) {
            for start in range.clone().step_by(FILL_BYTES) {
                let filler = filler.split_at(FILL_BYTES.min((range.end - start) as usize)).0;
                disk.write_at(&self.file, filler, self.header.start_of(half) + start)?;
            }
        }
        Ok(())
    }
}

/// Returns the number of sectors that a group uses, and the length of its entries with the one that
/// has as many fingerprints.
fn with_fingerprints(entries: &[u8]) -> (usize, usize) {
    let count =
        (GROUP_FINGERPRINTS_POSITION + entries.len()).div_ceil(SECTOR_BYTES - FINGERPRINT_BYTES);
    (count, ENTRY_HEAD_BYTES + count * FINGERPRINT_BYTES + entries.len())
}

/// The size of one copy of a group whose entries have `len` bytes.
fn group_bytes(len: usize) -> u64 {
    (GROUP_HEAD_BYTES + len).next_multiple_of(BLOCK_BYTES) as u64
}

/// Adds an entry to a group.
pub(super) fn encode_entry(entries: &mut Vec<u8>, address: &SegmentAddress<'_>, bytes: &[u8]) {
    address.encode(entries);
    entries.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    entries.extend_from_slice(bytes);
}

/// Splits [`JournalContent::entries`].
pub(crate) fn decode_entries(entries: &[u8]) -> impl Iterator<Item = (SegmentAddress<'_>, &[u8])> {
    split_entries(entries).filter(|(address, _)| address.directory != ENTRY_NAME)
}

fn split_entries(mut rest: &[u8]) -> impl Iterator<Item = (SegmentAddress<'_>, &[u8])> {
    std::iter::from_fn(move || {
        let (address, after) = SegmentAddress::decode(rest)?;
        let (len, after) = after.split_first_chunk()?;
        let (bytes, after) = after.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        rest = after;
        Some((address, bytes))
    })
}

/// Whether a directory has a journal, or should have one.
pub(crate) fn exists(root: &Path) -> bool {
    FileWitness::JOURNAL.exists(root) || root.join(NAME).exists()
}

/// Whether a directory's journal can be read, and was created for [`JournalUse::Background`].
pub(crate) fn is_background(root: &Path) -> bool {
    let path = root.join(NAME);
    let file = path.metadata().and_then(|it| FileWindow::open(&path, it.len(), ReadSource::Cache));
    file.and_then(|mut file| has_background_tag(&mut file)).unwrap_or(false)
}

fn has_background_tag(file: &mut FileWindow) -> io::Result<bool> {
    // The last block first, because a window there reads nothing else.
    for block in [file.size().saturating_sub(BLOCK_BYTES as u64), 0] {
        let is_header = Header::decode(file.bytes(block, BLOCK_BYTES)?).is_some();
        let tag = file.bytes(block + HEADER_TAG_POSITION, BACKGROUND_TAG.len())?;
        if is_header && tag == BACKGROUND_TAG {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the path of a segment within its data directory.
pub(super) fn segment_name(directory: &str, base_offset: Offset) -> String {
    format!("{directory}/{:020}.log", base_offset.0)
}

/// Removes the journal durably.
pub(crate) fn remove(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    FileWitness::JOURNAL.remove(disk, root)?;
    disk.remove_if_present(&root.join(NAME))?;
    disk.sync_directory(root)
}

/// The journal that a previous process left.
#[derive(Debug, Default)]
pub(crate) struct JournalContent {
    pub(crate) entries: Vec<u8>,
    /// Whether entries may be missing for another reason than a torn last write.
    pub(crate) is_damaged: bool,
    /// Whether its witness names it. Otherwise logs may have changed since it was written.
    pub(crate) is_current: bool,
    /// The bytes in the place of last writes that are neither valid nor provably interrupted.
    destroyed: Vec<u8>,
}

impl JournalContent {
    /// Keeps the remains of destroyed writes in a file, if there are any.
    pub(crate) fn quarantine(&self, disk: &dyn Disk, root: &Path) -> io::Result<()> {
        if self.destroyed.is_empty() {
            return Ok(());
        }
        let path = unused_name(&root.join(NAME), ".quarantined");
        let file = disk.open(&path, OpenMode::CreateNew)?;
        disk.write_at(&file, &self.destroyed, 0).inspect_err(|_| drop(disk.remove_file(&path)))
    }
}

/// Reads all intact entries. One block that the disk cannot read counts as damaged. More are an
/// error, because they may be both copies of a write, and may become readable again.
/// `progress` is a group that the journal is known to have had.
pub(crate) fn read(root: &Path, progress: Option<JournalProgress>) -> io::Result<JournalContent> {
    let (path, has_witness) = (root.join(NAME), FileWitness::JOURNAL.exists(root));
    let len = match path.metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        found => found?.len(),
    };
    let named = |it: io::Error| io::Error::new(it.kind(), format!("{}: {it}", path.display()));
    let mut file = FileWindow::open(&path, len, ReadSource::Cache).map_err(named)?;
    let content = read_content(root, &mut file, has_witness, progress)?;
    match file.unreadable_blocks() {
        0 | 1 => Ok(content),
        count => Err(io::Error::other(format!("cannot read {count} blocks of {}", path.display()))),
    }
}

fn read_content(
    root: &Path,
    file: &mut FileWindow,
    has_witness: bool,
    progress: Option<JournalProgress>,
) -> io::Result<JournalContent> {
    let len = file.size();
    let last_block = len.saturating_sub(BLOCK_BYTES as u64);
    let mut header_at = |position| -> io::Result<_> {
        Ok(Header::decode(file.bytes(position, BLOCK_BYTES)?).filter(|it| it.half_bytes <= len))
    };
    let copy = header_at(last_block)?.filter(|it| it.copy_position() == last_block);
    // They differ only if a crash has interrupted their update, when both are true.
    let Some(header) = header_at(0)?.or(copy) else {
        return Ok(JournalContent { is_damaged: has_witness, ..JournalContent::default() });
    };
    let has_copies = header.copy_position() == last_block && !has_background_tag(file)?;
    let (mut entries, mut destroyed) = (Vec::new(), Vec::new());
    let is_foreign = FileWitness::JOURNAL.contradicts(root, Some(header.id))?;
    let mut is_damaged = is_foreign;
    let mut missing =
        progress.filter(|it| it.id == header.id && it.generation >= header.first_generation);
    for number in [header.first_generation, header.first_generation.wrapping_add(1)] {
        let available = header.half_bytes.min(len.saturating_sub(header.start_of(number)));
        let mut generation = Generation { file: &mut *file, header, number, available };
        let groups = generation.read(&mut entries)?;
        // The witness is written once the start of each half is filled.
        if has_witness && has_copies {
            destroyed.extend_from_slice(generation.destroyed_write(groups.last())?);
        }
        let is_complete = match has_copies {
            true => has_a_copy_of_each(&groups),
            false => groups.iter().all(|group| group.gap_before == 0),
        };
        is_damaged |= !is_complete || available < header.half_bytes;
        let end: u64 =
            groups.iter().map(|it| it.gap_before + it.copy_bytes * it.copies as u64).sum();
        missing.take_if(|it| it.generation == number && it.position < end);
    }
    let is_current = has_witness && !is_foreign && missing.is_none();
    Ok(JournalContent {
        entries,
        is_damaged: is_damaged || has_witness && missing.is_some() || !destroyed.is_empty(),
        is_current,
        destroyed,
    })
}

/// Adjacent valid copies of a group.
struct FoundGroup {
    /// The invalid bytes between the previous group and this one.
    gap_before: u64,
    copy_bytes: u64,
    copies: usize,
    /// The position of the next group, and the fingerprint of the sector that was there.
    next: Option<(u64, Fingerprint)>,
}

/// Whether every gap is exactly the missing copy of a neighbour. Each group is synced before the
/// next is written, so only the last can be torn.
fn has_a_copy_of_each(groups: &[FoundGroup]) -> bool {
    let missing_at_end = groups.iter().try_fold(0, |missing, group| {
        let own = if group.copies % 2 == 1 { group.copy_bytes } else { 0 };
        let before = group.gap_before.checked_sub(missing).filter(|it| [0, own].contains(it))?;
        Some(own - before)
    });
    missing_at_end.is_some()
}

/// A half of a journal that is being read.
struct Generation<'a> {
    file: &'a mut FileWindow,
    header: Header,
    number: u64,
    /// The number of bytes of the half that the file has.
    available: u64,
}

impl Generation<'_> {
    /// Appends the entries of the valid groups, once each, and returns where they were found.
    fn read(&mut self, entries: &mut Vec<u8>) -> io::Result<Vec<FoundGroup>> {
        let mut groups: Vec<FoundGroup> = Vec::new();
        let (mut position, mut end, mut last_start) = (0, 0, entries.len());
        while position < self.available.min(end + GROUP_LIMIT_BYTES) {
            let found = match self.group_at(position)? {
                Some(found) => Some(Cow::Borrowed(found)),
                None => self.combine_at(position, end)?.map(Cow::Owned),
            };
            let Some(found) = found.as_deref() else {
                position += BLOCK_BYTES as u64;
                continue;
            };
            let (gap_before, copy_bytes) = (position - end, group_bytes(found.len()));
            match groups.last_mut() {
                Some(last) if gap_before == 0 && entries.get(last_start..) == Some(found) => {
                    last.copies += 1;
                }
                _ => {
                    last_start = entries.len();
                    entries.extend_from_slice(found);
                    let first =
                        split_entries(found).next().filter(|it| it.0.directory == ENTRY_NAME);
                    let next =
                        first.and_then(|(at, list)| Some((at.position, *list.first_chunk()?)));
                    groups.push(FoundGroup { gap_before, copy_bytes, copies: 1, next });
                }
            }
            position += copy_bytes;
            end = position;
        }
        Ok(groups)
    }

    /// Returns the bytes after the last valid group, or none if no write has completed there.
    fn destroyed_write(&mut self, last: Option<&FoundGroup>) -> io::Result<&[u8]> {
        let (position, old) = match last.and_then(|group| group.next) {
            Some((position, old)) => (position, [old; 2]),
            None => (0, [self.old_start(0)?, self.old_start(self.header.copy_position())?]),
        };
        let start = self.header.start_of(self.number) + position;
        let left = self.available.saturating_sub(position).min(2 * GROUP_LIMIT_BYTES) as usize;
        let is_unfinished = left == 0
            || old.contains(&old_sectors::read_fingerprint(self.file, self.number, start)?)
            || self.has_old_sector(position)?;
        self.file.bytes(start, if is_unfinished { 0 } else { left })
    }

    /// The fingerprint that a header block has for the first sector.
    fn old_start(&mut self, block: u64) -> io::Result<Fingerprint> {
        let field = HEADER_FINGERPRINTS_POSITION + self.number % 2 * FINGERPRINT_BYTES as u64;
        Ok(self.file.bytes(block + field, FINGERPRINT_BYTES)?.try_into().unwrap_or_default())
    }

    /// Whether the invalid group at `position` has a sector that it was to replace.
    fn has_old_sector(&mut self, position: u64) -> io::Result<bool> {
        let Some((_, len)) = self.head_at(position)? else { return Ok(false) };
        let first = split_entries(self.entries_at(position, len)?).next();
        let list: Vec<Fingerprint> = first.map_or(Vec::new(), |it| it.1.as_chunks().0.to_vec());
        let sectors = (self.header.start_of(self.number) + position..).step_by(SECTOR_BYTES);
        for (old, sector) in list.into_iter().zip(sectors).skip(1) {
            if old_sectors::read_fingerprint(self.file, self.number, sector)? == old {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the entries of the group at `position`, if it is valid.
    fn group_at(&mut self, position: u64) -> io::Result<Option<&[u8]>> {
        let Some((checksum, len)) = self.head_at(position)? else { return Ok(None) };
        let (header, number) = (self.header, self.number);
        let entries = self.entries_at(position, len)?;
        Ok((header.checksum(number, position, entries) == checksum).then_some(entries))
    }

    /// Restores the invalid copy at `position` from both copies of the group at `first`.
    fn combine_at(&mut self, position: u64, first: u64) -> io::Result<Option<Vec<u8>>> {
        let Some((checksum, len)) = self.head_at(position)? else { return Ok(None) };
        let (header, number) = (self.header, self.number);
        let second = first + group_bytes(len);
        let has_copies = header.copy_position() < self.file.size();
        if !has_copies || ![first, second].contains(&position) {
            return Ok(None);
        }
        let copy = self.entries_at(first, len)?.to_vec();
        let is_valid = |entries: &[u8]| header.checksum(number, position, entries) == checksum;
        Ok(combine_copies([&copy[..], self.entries_at(second, len)?], is_valid))
    }

    fn entries_at(&mut self, position: u64, len: usize) -> io::Result<&[u8]> {
        self.file.bytes(self.header.start_of(self.number) + position + GROUP_HEAD_BYTES as u64, len)
    }

    /// Returns the checksum and the length of the entries, if a group may begin at `position`.
    fn head_at(&mut self, position: u64) -> io::Result<Option<(u32, usize)>> {
        let start = self.header.start_of(self.number) + position;
        let block = self.file.bytes(start, BLOCK_BYTES)?;
        let Some(([a, b, c, d, len @ ..], rest)) = block.split_first_chunk::<GROUP_HEAD_BYTES>()
        else {
            return Ok(None);
        };
        let (checksum, len) = (u32::from_be_bytes([*a, *b, *c, *d]), u32::from_be_bytes(*len));
        let bytes = GROUP_HEAD_BYTES as u64 + u64::from(len);
        // Blocks in the middle of old groups are rejected without reading what they claim.
        if bytes > GROUP_LIMIT_BYTES.min(self.available - position)
            || SegmentAddress::decode(rest).is_none()
        {
            return Ok(None);
        }
        Ok(Some((checksum, len as usize)))
    }
}
