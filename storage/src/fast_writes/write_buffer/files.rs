//! The files of the write buffer. `docs/internals/storage-format.md` has their layout.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{Offset, Uuid};

use crate::disk::aligned::{BLOCK_BYTES, Block};
use crate::disk::map::buffer::{self, ENTRY_BYTES, FREE_WORD, FreeSlot, MappedBuffer, WORD_BYTES};
use crate::disk::{Disk, OpenMode};
use crate::fast_writes::file_witness::FileWitness;
use crate::fast_writes::segment_address::SegmentAddress;
use crate::fast_writes::write_options::WriteOptions;
use crate::state_files;

const CHUNKS: &str = state_files::WRITE_BUFFER.name;
const TABLE: &str = state_files::WRITE_BUFFER_TABLE.name;
/// The version of an entry's layout.
const VERSION: u8 = 1;
/// The largest table that is read, in bytes.
const MAX_TABLE_BYTES: u64 = 16 << 20;

/// The open files of a buffer.
#[derive(Debug)]
pub(super) struct BufferFiles {
    pub(super) chunks: Arc<File>,
    pub(super) table: File,
    pub(super) mapped: MappedBuffer,
}

impl BufferFiles {
    /// Creates the files, and returns them with their slots, which have no blocks yet.
    pub(super) fn create(
        disk: &dyn Disk,
        root: &Path,
        options: &WriteOptions,
    ) -> io::Result<(Self, Vec<FreeSlot>)> {
        let count = options.buffer_bytes / options.chunk_bytes;
        let chunks = Arc::new(disk.open(&root.join(CHUNKS), OpenMode::Replace)?);
        // Fails as unsupported on a device with larger sectors, as a chunk's write would.
        let direct = disk.open_direct(&root.join(CHUNKS))?;
        disk.write_at(&direct, &Block([0; BLOCK_BYTES]).0, BLOCK_BYTES as u64)?;
        let table = disk.open(&root.join(TABLE), OpenMode::Replace)?;
        let id = FileWitness::new_id();
        let mut entries = Vec::new();
        for start in (0..=count).map(|index| index * ENTRY_BYTES) {
            entries.resize(start, 0);
            entries.extend_from_slice(&FREE_WORD.to_le_bytes());
        }
        entries.extend_from_slice(&id.to_be_bytes());
        disk.write_at(&table, &entries, 0)?;
        let (mapped, slots) = buffer::map_slots(&chunks, &table, options.chunk_bytes, count)?;
        disk.sync_data(&table)?;
        FileWitness::BUFFER.write(disk, root, id)?;
        Ok((Self { chunks, table, mapped }, slots))
    }

    /// Whether another program has removed one of the files, so that a crash would lose them.
    pub(super) fn is_unlinked(&self) -> bool {
        [&*self.chunks, &self.table].iter().any(|it| it.metadata().is_ok_and(|it| it.nlink() == 0))
    }
}

/// Whether a directory has the files of a buffer, or should have them.
pub(crate) fn exists(root: &Path) -> bool {
    FileWitness::BUFFER.exists(root) || [TABLE, CHUNKS].iter().any(|name| root.join(name).exists())
}

/// Removes the files durably.
pub(super) fn remove(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    FileWitness::BUFFER.remove(disk, root)?;
    disk.remove_if_present(&root.join(TABLE))?;
    disk.remove_if_present(&root.join(CHUNKS))?;
    disk.sync_directory(root)
}

/// As [`remove`], but returns the large file still open. Freeing its pages takes a while, and
/// happens when it is closed.
pub(crate) fn unlink(disk: &dyn Disk, root: &Path) -> io::Result<Option<File>> {
    let chunks = open_if_present(&root.join(CHUNKS))?;
    remove(disk, root).map(|()| chunks)
}

/// Describes a slot that begins at `start` of the buffer and holds the bytes at `address`.
pub(super) fn describe(start: usize, address: &SegmentAddress<'_>) -> Vec<u8> {
    let mut description = vec![VERSION];
    description.extend_from_slice(&(start as u64).to_be_bytes());
    address.encode(&mut description);
    description
}

/// What is wrong with the buffer of a previous process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BufferDamage {
    /// A chunk does not match its entry, which is normal after a power loss.
    Chunk,
    /// A file is missing, truncated or not that of the previous process.
    File,
}

/// A chunk that does not match its entry. Any of its fields may be the damage.
#[derive(Debug)]
pub(crate) struct DamagedChunk {
    pub(crate) directory: String,
    pub(crate) topic_id: Uuid,
    pub(crate) base_offset: Offset,
    pub(crate) position: u64,
    /// The length in its entry.
    pub(crate) claimed_bytes: usize,
    /// The checksum in its entry, XOR that of its bytes.
    pub(crate) checksum_difference: u32,
    /// The whole slot, with what an earlier use left after the chunk.
    pub(crate) slot: Vec<u8>,
}

/// Reads the chunks that [`read_unwritten`] leaves out, in the order of their addresses.
pub(crate) fn read_damaged(root: &Path, chunk_bytes: usize) -> io::Result<Vec<DamagedChunk>> {
    let chunks = File::open(root.join(CHUNKS))?;
    let entries = read_table(&File::open(root.join(TABLE))?)?;
    let mut used: Vec<_> = used_entries(&entries)
        .filter_map(|(index, it)| Some((index, it, Entry::decode(it)?)))
        .collect();
    used.sort_by_key(|(.., entry)| entry.address);
    let mut damaged = Vec::new();
    for (index, raw, entry) in used {
        let start = (index * chunk_bytes) as u64;
        let slot = read_slot(&chunks, start, chunk_bytes)?;
        let is_intact = slot.get(..entry.len).is_some_and(|bytes| entry.matches(bytes))
            || correct_entry(raw, start, &slot).is_some();
        if !slot.is_empty() && !is_intact {
            let SegmentAddress { directory, topic_id, base_offset, position } = entry.address;
            let (directory, claimed_bytes) = (directory.to_owned(), entry.len);
            damaged.push(DamagedChunk {
                directory,
                topic_id,
                base_offset,
                position,
                claimed_bytes,
                checksum_difference: entry
                    .checksum_difference(slot.get(..entry.len).unwrap_or(&slot)),
                slot,
            });
        }
    }
    Ok(damaged)
}

fn read_slot(chunks: &File, start: u64, chunk_bytes: usize) -> io::Result<Vec<u8>> {
    let len = chunks.metadata()?.len().saturating_sub(start).min(chunk_bytes as u64);
    let mut slot = vec![0; len as usize];
    chunks.read_exact_at(&mut slot, start).map(|()| slot)
}

/// Returns the entry that differs from `entry` in one bit and matches the slot at `start`. The
/// entry has the only record of where the chunk belongs.
fn correct_entry(entry: &[u8], start: u64, slot: &[u8]) -> Option<Vec<u8>> {
    let (len, _) = buffer::decode_word(*entry.first_chunk()?);
    let mut of_chunk = crc32fast::Hasher::new();
    of_chunk.update(slot.get(..len).unwrap_or_default());
    let mut flipped = (0..entry.len() * 8).filter_map(|bit| {
        let mut candidate = entry.to_vec();
        *candidate.get_mut(bit / 8)? ^= 1 << (bit % 8);
        Some(candidate)
    });
    flipped.find(|candidate| {
        Entry::decode(candidate).filter(|it| it.start == start).is_some_and(|it| {
            let Some(chunk) = slot.get(..it.len) else { return false };
            if it.len != len {
                return it.matches(chunk);
            }
            let mut hasher = crc32fast::Hasher::new();
            hasher.update(it.description);
            hasher.combine(&of_chunk);
            hasher.finalize() == it.checksum
        })
    })
}

/// Calls `visit` with every intact chunk that a previous process had not finished writing.
pub(crate) fn read_unwritten(
    root: &Path,
    chunk_bytes: usize,
    mut visit: impl FnMut(SegmentAddress<'_>, Vec<u8>),
) -> io::Result<Option<BufferDamage>> {
    let chunks = open_if_present(&root.join(CHUNKS))?;
    let Some((chunks, table)) = chunks.zip(open_if_present(&root.join(TABLE))?) else {
        return Ok(FileWitness::BUFFER.exists(root).then_some(BufferDamage::File));
    };
    let chunks_len = chunks.metadata()?.len();
    let entries = read_table(&table)?;
    let is_inside = |entry: &Entry<'_>| {
        entry.start.checked_add(entry.len as u64).is_some_and(|end| end <= chunks_len)
    };
    let mut has_damaged_chunk = false;
    for (index, raw) in used_entries(&entries) {
        if let Some(entry) = Entry::decode(raw).filter(is_inside) {
            let mut bytes = vec![0; entry.len];
            chunks.read_exact_at(&mut bytes, entry.start)?;
            if entry.matches(&bytes) {
                visit(entry.address, bytes);
                continue;
            }
        }
        let start = (index * chunk_bytes) as u64;
        let mut slot = read_slot(&chunks, start, chunk_bytes)?;
        let corrected = correct_entry(raw, start, &slot);
        match corrected.as_deref().and_then(Entry::decode) {
            Some(entry) => {
                slot.truncate(entry.len);
                visit(entry.address, slot);
            }
            None => has_damaged_chunk = true,
        }
    }
    let id = entries.last_chunk().copied().map(u64::from_be_bytes);
    if FileWitness::BUFFER.contradicts(root, id)? {
        return Ok(Some(BufferDamage::File));
    }
    Ok(has_damaged_chunk.then_some(BufferDamage::Chunk))
}

fn read_table(table: &File) -> io::Result<Vec<u8>> {
    let mut entries = vec![0; table.metadata()?.len().min(MAX_TABLE_BYTES) as usize];
    table.read_exact_at(&mut entries, 0).map(|()| entries)
}

/// Returns the entries that are not free, with the indexes of their slots.
fn used_entries(table: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    // The word of a free entry is repeated before the id.
    let free = table.chunks(ENTRY_BYTES).last().and_then(|last| last.get(..WORD_BYTES));
    table.chunks(ENTRY_BYTES).enumerate().filter(move |(_, entry)| entry.get(..WORD_BYTES) != free)
}

fn open_if_present(path: &Path) -> io::Result<Option<File>> {
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
        Ok(file) => Ok(Some(file)),
    }
}

struct Entry<'a> {
    len: usize,
    checksum: u32,
    start: u64,
    address: SegmentAddress<'a>,
    description: &'a [u8],
}

impl<'a> Entry<'a> {
    fn matches(&self, chunk: &[u8]) -> bool {
        self.checksum_difference(chunk) == 0
    }

    fn checksum_difference(&self, chunk: &[u8]) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(self.description);
        hasher.update(chunk);
        hasher.finalize() ^ self.checksum
    }

    fn decode(entry: &'a [u8]) -> Option<Self> {
        let (word, described) = entry.split_first_chunk()?;
        let (len, checksum) = buffer::decode_word(*word);
        let (start, rest) = described.strip_prefix(&[VERSION])?.split_first_chunk()?;
        let (address, rest) = SegmentAddress::decode(rest)?;
        let description = described.get(..described.len() - rest.len())?;
        Some(Self { len, checksum, start: u64::from_be_bytes(*start), address, description })
    }
}
