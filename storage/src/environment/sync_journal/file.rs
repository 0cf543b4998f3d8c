//! The file of the sync journal. `docs/storage-format.md` has its layout.
//!
//! After a header block it has two halves, which successive generations use in turn. A group of
//! entries begins at a new block, so a torn write never damages an earlier one.

use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use crate::disk::aligned::{BLOCK_BYTES, copy_aligned};
use crate::disk::{Disk, OpenMode};
use crate::environment::segment_address::SegmentAddress;

const NAME: &str = "sync-journal";
const MAGIC: &[u8; 4] = b"MSJ1";
/// A group's checksum and length.
const GROUP_HEAD_BYTES: usize = 8;
/// The size of the writes that create the file: small enough for other syncs to pass between them.
const FILL_BYTES: usize = 256 << 10;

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
        let id = RandomState::new().hash_one(0_u8);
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
        disk.sync_directory(root)?;
        Ok(journal)
    }

    /// Whether another program has removed the file.
    pub(super) fn is_unlinked(&self) -> bool {
        self.file.metadata().is_ok_and(|it| it.nlink() == 0)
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

/// Splits the entries of [`read_entries`].
pub(crate) fn decode_entries(mut rest: &[u8]) -> impl Iterator<Item = (SegmentAddress<'_>, &[u8])> {
    std::iter::from_fn(move || {
        let (address, after) = SegmentAddress::decode(rest)?;
        let (len, after) = after.split_first_chunk()?;
        let (bytes, after) = after.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        rest = after;
        Some((address, bytes))
    })
}

/// Whether a directory has a journal.
pub(crate) fn exists(root: &Path) -> bool {
    root.join(NAME).exists()
}

/// Removes the journal durably.
pub(crate) fn remove(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    disk.remove_if_present(&root.join(NAME))?;
    disk.sync_directory(root)
}

/// Reads the entries that a previous process left. A journal without a header has none.
pub(crate) fn read_entries(root: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(root.join(NAME))?;
    let (len, mut block, mut entries) = (file.metadata()?.len(), [0; BLOCK_BYTES], Vec::new());
    if len >= BLOCK_BYTES as u64 {
        file.read_exact_at(&mut block, 0)?;
    }
    let Some(header) = Header::decode(&block).filter(|it| it.half_bytes <= len) else {
        return Ok(entries);
    };
    for generation in [header.first_generation, header.first_generation.wrapping_add(1)] {
        let start = header.start_of(generation);
        let available = header.half_bytes.min(len.saturating_sub(start));
        let mut position = 0;
        while position + GROUP_HEAD_BYTES as u64 <= available {
            let mut head = [[0; 4]; 2];
            file.read_exact_at(head.as_flattened_mut(), start + position)?;
            let [checksum, group_len] = head.map(u32::from_be_bytes);
            let body = position + GROUP_HEAD_BYTES as u64;
            let (end, before) = (body + u64::from(group_len), entries.len());
            if group_len == 0 || end > available {
                break;
            }
            entries.resize(before + group_len as usize, 0);
            let group = entries.split_at_mut(before).1;
            file.read_exact_at(group, start + body)?;
            if header.checksum(generation, position, group) != checksum {
                entries.truncate(before);
                break;
            }
            position = end.next_multiple_of(BLOCK_BYTES as u64);
        }
    }
    Ok(entries)
}
