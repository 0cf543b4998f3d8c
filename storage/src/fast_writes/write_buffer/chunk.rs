//! A chunk: a slot of the write buffer while it holds one window of a segment.
//!
//! | status | meaning |
//! |---|---|
//! | open | the log appends to it |
//! | closed | it is full, or its segment is sealed |
//! | written | the segment's file has its bytes; it stays if the log has readers |
//! | released | the slot is free again |
//!
//! If its segment has no space for a write, a chunk keeps its bytes and its status until it has.

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Instant;

use milena_protocol::partition::TopicPartition;
use parking_lot::Mutex;

use super::read_activity::ReadActivity;
use crate::disk::Disk;
use crate::disk::aligned::{BLOCK_BYTES, Block, sector_aligned};
use crate::disk::descriptors::FileId;
use crate::disk::map::MapError;
use crate::disk::map::buffer::{FreeSlot, SlotReader, SlotWriter};
use crate::disk::verified_writes::is_full;
use crate::error::StorageError;
use crate::health::DirectoryHealth;

pub(super) const OPEN: u8 = 0;
pub(super) const CLOSED: u8 = 1;
pub(super) const WRITTEN: u8 = 2;
const RELEASED: u8 = 3;

const OPERATION: &str = "write buffered records";

/// The segment to which consecutive chunks belong.
#[derive(Debug)]
pub(crate) struct BufferedSegment {
    pub(crate) partition: TopicPartition,
    /// The log's number, for its health.
    pub(crate) log: u64,
    pub(crate) file_id: FileId,
    pub(crate) path: PathBuf,
    /// The file, for writes through the page cache.
    pub(crate) cached: Arc<File>,
    /// The same file, for direct writes.
    pub(crate) direct: File,
    pub(crate) reads: Arc<ReadActivity>,
}

/// Order of locks: `output` → `writer`.
#[derive(Debug)]
pub(crate) struct Chunk {
    pub(crate) segment: Arc<BufferedSegment>,
    position: usize,
    pub(super) opened_at: Instant,
    status: AtomicU8,
    /// Held while the file is written, so that an older last block never lands after a newer one.
    output: Mutex<Option<ChunkOutput>>,
    /// Contended only while the chunk is released.
    writer: Mutex<Option<SlotWriter>>,
}

#[derive(Debug)]
struct ChunkOutput {
    slot: SlotReader,
    /// The number of bytes that the file has.
    written: usize,
}

impl Chunk {
    pub(super) fn new(
        segment: Arc<BufferedSegment>,
        position: usize,
        (writer, slot): (SlotWriter, SlotReader),
    ) -> Self {
        Self {
            segment,
            position,
            opened_at: Instant::now(),
            status: AtomicU8::new(OPEN),
            output: Mutex::new(Some(ChunkOutput { slot, written: 0 })),
            writer: Mutex::new(Some(writer)),
        }
    }

    pub(super) fn status(&self) -> u8 {
        self.status.load(Ordering::Acquire)
    }

    /// Appends bytes that fit into the window. Returns false if the chunk was released: the
    /// segment's file then has all earlier bytes, and takes these too.
    pub(crate) fn append(&self, disk: &dyn Disk, parts: [&[u8]; 2]) -> Result<bool, MapError> {
        let mut writer = self.writer.lock();
        let Some(writer) = writer.as_mut() else { return Ok(false) };
        let len = parts[0].len() + parts[1].len();
        if disk.admit_mapped_write(writer.address(), len) < len {
            return Err(MapError::Io(io::Error::other("the copy is incomplete")));
        }
        writer.append(parts).map(|()| true)
    }

    /// Asserts that the table describes exactly the bytes that only this chunk has. Returns the
    /// slot's position in the buffer's file.
    pub(super) fn check_invariants(&self) -> usize {
        let output = self.output.lock();
        let ChunkOutput { slot, written } = output.as_ref().expect("a pool has no released chunk");
        let len = slot.bytes().len();
        assert!(*written <= len, "{written} of {len} bytes are written");
        if self.status() == WRITTEN {
            assert_eq!((*written, slot.entry_bytes()), (len, None), "a written chunk");
        } else {
            assert_eq!(slot.entry_bytes().unwrap_or(0), len, "the entry of an unwritten chunk");
        }
        slot.start()
    }

    /// Ends the appends.
    pub(super) fn close(&self) {
        let _ = self.status.compare_exchange(OPEN, CLOSED, Ordering::AcqRel, Ordering::Acquire);
    }

    /// Writes the bytes that the file lacks, past the page cache. Blocks.
    pub(super) fn write_out(
        &self,
        disk: &dyn Disk,
        health: &DirectoryHealth,
    ) -> Result<(), StorageError> {
        match self.output.lock().as_mut() {
            Some(output) => self.write_direct(output, disk, health),
            None => Ok(()),
        }
    }

    fn write_direct(
        &self,
        output: &mut ChunkOutput,
        disk: &dyn Disk,
        health: &DirectoryHealth,
    ) -> Result<(), StorageError> {
        // Read before the length, which is final only once the chunk is closed.
        let is_closed = self.status() == CLOSED;
        assert!(output.written <= output.slot.bytes().len(), "more is written than appended");
        if output.written < output.slot.bytes().len() {
            let from = output.written - output.written % BLOCK_BYTES;
            output.written = self.write(&output.slot, from, &self.segment.direct, disk, health)?;
        }
        if is_closed {
            output.slot.clear_entry();
            self.status.store(WRITTEN, Ordering::Release);
        }
        Ok(())
    }

    /// Writes the slot's bytes from a block boundary on, and returns their end.
    fn write(
        &self,
        slot: &SlotReader,
        from: usize,
        file: &File,
        disk: &dyn Disk,
        health: &DirectoryHealth,
    ) -> Result<usize, StorageError> {
        health.ensure_online()?;
        let failed = |error: io::Error| match is_full(&error) {
            true => StorageError::Full,
            false => health.take_offline(OPERATION, &error),
        };
        // A fault of a concurrent append would put zeros over bytes that the file has already.
        let is_mapped = self.status() != OPEN && slot.is_intact();
        let bytes = slot.bytes();
        let (end, len) = (self.position + bytes.len(), file.metadata().map_err(failed)?.len());
        if len < end as u64 {
            // A write would extend the file, and leave zeros in place of the lost records.
            let BufferedSegment { log, path, .. } = &*self.segment;
            let cause = format!("the file was truncated to {len} bytes by another program");
            slot.mark_lost();
            health.take_log_offline(*log, path.clone(), OPERATION, cause);
            return Ok(bytes.len());
        }
        let position = (self.position + from) as u64;
        if is_mapped {
            let (whole, rest) = bytes.split_at(bytes.len() - bytes.len() % BLOCK_BYTES);
            // The rest of the slot's last page has the bytes of its previous use.
            let mut last = Block([0; BLOCK_BYTES]);
            last.0.split_at_mut(rest.len()).0.copy_from_slice(rest);
            let last = last.0.split_at(rest.len().next_multiple_of(BLOCK_BYTES)).0;
            disk.write_parts_at(file, [whole.split_at(from).1, last], position).map_err(failed)?;
        }
        if !is_mapped || !slot.is_intact() {
            let (mut scratch, len) = (Vec::new(), bytes.len() - from);
            let copy = sector_aligned(&mut scratch, len);
            slot.read(from, copy.split_at_mut(len).0).map_err(failed)?;
            let blocks = copy.split_at(len.next_multiple_of(BLOCK_BYTES)).0;
            disk.write_at(file, blocks, position).map_err(failed)?;
        }
        Ok(bytes.len())
    }

    /// Writes the chunk and frees its slot; `None` if that was done before. Blocks unless the chunk
    /// is written.
    ///
    /// An open chunk goes through the page cache, where the next append and its readers need it.
    pub(super) fn release(
        &self,
        disk: &dyn Disk,
        health: &DirectoryHealth,
    ) -> Result<Option<FreeSlot>, StorageError> {
        let mut output = self.output.lock();
        let Some(attached) = output.as_mut() else { return Ok(None) };
        let mut writer = self.writer.lock();
        let write_cached = || self.write(&attached.slot, 0, &self.segment.cached, disk, health);
        let is_cached = match (self.status() == OPEN).then(write_cached) {
            // If a copy shares the blocks that the file has, writing them again needs space.
            None | Some(Err(StorageError::Full)) => false,
            Some(written) => written.map(|_| true)?,
        };
        if !is_cached {
            self.write_direct(attached, disk, health)?;
        }
        let Some((ChunkOutput { slot, written }, half)) = output.take().zip(writer.take()) else {
            return Ok(None);
        };
        match slot.detach(half, &self.segment.cached, is_cached) {
            Ok(free) => {
                self.status.store(RELEASED, Ordering::Release);
                Ok(Some(free))
            }
            Err((slot, half)) => {
                (*output, *writer) = (Some(ChunkOutput { slot, written }), Some(half));
                let reason = "the process has too many memory mappings".to_owned();
                Err(StorageError::Exhausted { operation: OPERATION, reason })
            }
        }
    }
}
