//! The file of the sync journal. `docs/storage-format.md` has its layout.
//!
//! After a header block it has two halves, which successive generations use in turn. A group of
//! entries begins at a new block, so a torn write never damages an earlier one.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use crate::disk::aligned::{BLOCK_BYTES, copy_aligned};
use crate::disk::{Disk, OpenMode};
use crate::environment::file_witness::FileWitness;
use crate::environment::segment_address::SegmentAddress;

const NAME: &str = "sync-journal";
const MAGIC: &[u8; 4] = b"MSJ1";
/// A group's checksum and length.
const GROUP_HEAD_BYTES: usize = 8;
/// The size of the writes that create the file: small enough for other syncs to pass between them.
const FILL_BYTES: usize = 256 << 10;
/// How far after an invalid group a valid one is searched for, in bytes.
const SEARCH_BYTES: u64 = 256 << 10;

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
    header: Header,
    generation: u64,
    /// The used bytes of the generation's half.
    position: u64,
    scratch: Vec<u8>,
}

impl JournalFile {
    /// Creates an empty journal durably. Blocks.
    pub(super) fn create(disk: &dyn Disk, root: &Path, bytes: usize) -> io::Result<Self> {
        let path = root.join(NAME);
        disk.open(&path, OpenMode::Replace)?;
        let file = disk.open_direct(&path)?;
        let id = FileWitness::new_id();
        let header = Header { id, half_bytes: bytes as u64 / 2, first_generation: 0 };
        disk.allocate(&file, 0, (BLOCK_BYTES + bytes) as u64)?;
        let mut scratch = Vec::new();
        let zeros = copy_aligned(&mut scratch, &[&vec![0; FILL_BYTES]]);
        for start in (0..bytes).step_by(FILL_BYTES) {
            let zeros = zeros.split_at(FILL_BYTES.min(bytes - start)).0;
            disk.write_at(&file, zeros, (BLOCK_BYTES + start) as u64)?;
        }
        let mut journal = Self { file, header, generation: 0, position: 0, scratch };
        journal.retire_previous(disk)?;
        FileWitness::JOURNAL.write(disk, root, id)?;
        Ok(journal)
    }

    /// Whether another program has removed the file.
    pub(super) fn is_unlinked(&self) -> bool {
        self.file.metadata().is_ok_and(|it| it.nlink() == 0)
    }

    /// The number of bytes that the current generation has used.
    pub(super) fn used_bytes(&self) -> u64 {
        self.position
    }

    /// Whether the current generation has used a quarter of its space.
    pub(super) fn is_filling(&self) -> bool {
        self.position >= self.header.half_bytes / 4
    }

    /// Whether the current generation has room for a group of these entries.
    pub(super) fn fits(&self, entries: &[u8]) -> bool {
        self.position + (GROUP_HEAD_BYTES + entries.len()) as u64 <= self.header.half_bytes
    }

    /// Whether the other half holds a generation that is still needed.
    pub(super) fn has_previous(&self) -> bool {
        self.header.first_generation < self.generation
    }

    /// Continues in the other half, which must not be needed.
    pub(super) fn begin_generation(&mut self) {
        debug_assert!(!self.has_previous(), "the other half is still needed");
        (self.generation, self.position) = (self.generation + 1, 0);
    }

    /// Records durably that only the current generation is needed. Blocks.
    pub(super) fn retire_previous(&mut self, disk: &dyn Disk) -> io::Result<()> {
        let header = Header { first_generation: self.generation, ..self.header };
        disk.write_at(&self.file, copy_aligned(&mut self.scratch, &[&header.encode()]), 0)?;
        disk.sync_data(&self.file)?;
        self.header = header;
        Ok(())
    }

    /// Appends a group that [fits](Self::fits), durably. Blocks.
    pub(super) fn append(&mut self, disk: &dyn Disk, entries: &[u8]) -> io::Result<()> {
        let checksum = self.header.checksum(self.generation, self.position, entries);
        let head = [checksum, entries.len() as u32].map(u32::to_be_bytes);
        let group = copy_aligned(&mut self.scratch, &[head.as_flattened(), entries]);
        disk.write_at(&self.file, group, self.header.start_of(self.generation) + self.position)?;
        self.position += group.len() as u64;
        disk.sync_data(&self.file)
    }
}

/// Adds an entry to a group.
pub(super) fn encode_entry(entries: &mut Vec<u8>, address: &SegmentAddress<'_>, bytes: &[u8]) {
    address.encode(entries);
    entries.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    entries.extend_from_slice(bytes);
}

/// Splits [`JournalContent::entries`].
pub(crate) fn decode_entries(mut rest: &[u8]) -> impl Iterator<Item = (SegmentAddress<'_>, &[u8])> {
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
}

pub(crate) fn read(root: &Path) -> io::Result<JournalContent> {
    let unusable =
        || JournalContent { entries: Vec::new(), is_damaged: FileWitness::JOURNAL.exists(root) };
    let file = match File::open(root.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(unusable()),
        opened => opened?,
    };
    let (len, mut block) = (file.metadata()?.len(), [0; BLOCK_BYTES]);
    if len >= BLOCK_BYTES as u64 {
        file.read_exact_at(&mut block, 0)?;
    }
    let Some(header) = Header::decode(&block).filter(|it| it.half_bytes <= len) else {
        return Ok(unusable());
    };
    let mut entries = Vec::new();
    let mut is_damaged = FileWitness::JOURNAL.contradicts(root, Some(header.id))?;
    for number in [header.first_generation, header.first_generation.wrapping_add(1)] {
        let available = header.half_bytes.min(len.saturating_sub(header.start_of(number)));
        let generation = Generation { file: &file, header, number, available };
        is_damaged |= generation.read(&mut entries)? | (available < header.half_bytes);
    }
    Ok(JournalContent { entries, is_damaged })
}

/// A half of a journal that is being read.
struct Generation<'a> {
    file: &'a File,
    header: Header,
    number: u64,
    /// The number of bytes of the half that the file has.
    available: u64,
}

impl Generation<'_> {
    /// Appends the entries up to the first invalid group, and returns whether a valid one follows
    /// that. Each group is synced before the next is written, so only the last can be torn.
    fn read(&self, entries: &mut Vec<u8>) -> io::Result<bool> {
        let mut position = 0;
        let claimed_end = loop {
            match self.read_group(position, entries)? {
                (true, next) => position = next,
                (false, next) => break next,
            }
        };
        let nearby = (position..position + SEARCH_BYTES).step_by(BLOCK_BYTES).skip(1);
        for later in nearby.chain([claimed_end]) {
            if self.read_group(later, &mut Vec::new())?.0 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Appends the entries of the group at `position` if it is valid. Returns whether it is, and
    /// where the next group begins according to its length.
    fn read_group(&self, position: u64, entries: &mut Vec<u8>) -> io::Result<(bool, u64)> {
        let (start, body) = (self.header.start_of(self.number), position + GROUP_HEAD_BYTES as u64);
        let mut head = [[0; 4]; 2];
        if body <= self.available {
            self.file.read_exact_at(head.as_flattened_mut(), start + position)?;
        }
        let [checksum, len] = head.map(u32::from_be_bytes);
        let (end, before) = (body + u64::from(len), entries.len());
        let next = end.next_multiple_of(BLOCK_BYTES as u64);
        if len == 0 || end > self.available {
            return Ok((false, next));
        }
        entries.resize(before + len as usize, 0);
        let group = entries.split_at_mut(before).1;
        self.file.read_exact_at(group, start + body)?;
        let is_valid = self.header.checksum(self.number, position, group) == checksum;
        if !is_valid {
            entries.truncate(before);
        }
        Ok((is_valid, next))
    }
}
