//! The chunks of a data directory: who gets one, and when they are written and reused.
//!
//! An append never waits here. If no slot is free it uses the page cache, and before that
//! [`WriteBuffer::take_turn`] lets the broker slow the producers down. The files exist only
//! while a log is busy.

use std::collections::{HashSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use milena_protocol::partition::TopicPartition;
use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};

use super::chunk::{BufferedSegment, CLOSED, Chunk, OPEN, WRITTEN};
use super::files::{self, BufferFiles};
use super::pacing::Pacer;
use crate::disk::descriptors::FileId;
use crate::disk::map::SegmentMap;
use crate::disk::map::buffer::FreeSlot;
use crate::disk::{Disk, is_unsupported};
use crate::error::StorageError;
use crate::fast_writes::segment_address::SegmentAddress;
use crate::fast_writes::write_options::WriteOptions;
use crate::health::DirectoryHealth;
use crate::space::{Purpose, SpaceMonitor};

/// The smallest useful buffer.
const MIN_CHUNKS: usize = 16;
/// The size of the free slots that are kept ready, besides one for each open chunk.
const SPARE_BYTES: usize = 8 << 20;
/// There are also slots for the appends of this many ticks, because the buffer cannot grow while
/// the disk pauses.
const RUNWAY_TICKS: usize = 6;
/// The most bytes of those. They take memory, and the kernel writes them back twice a minute.
const MAX_RUNWAY_BYTES: usize = 32 << 20;
/// A chunk is released at this multiple of [`WriteOptions::chunk_time`]. The kernel writes the
/// buffer's own file back too, so a slow load should use little of it.
const LIFETIME_FACTOR: u32 = 3;
/// The time without a chunk after which the files are removed.
const IDLE_TIME: Duration = Duration::from_secs(30);
/// The interval at which old chunks are released.
const TICK: Duration = Duration::from_secs(1);
/// The buffer grows only while the disk has this many times its maximum size free.
const SHARE_OF_SPACE: usize = 4;

#[derive(Debug)]
pub(crate) struct WriteBuffer {
    disk: Arc<dyn Disk>,
    health: Arc<DirectoryHealth>,
    space: Arc<SpaceMonitor>,
    root: PathBuf,
    pub(crate) options: WriteOptions,
    is_allowed: AtomicBool,
    is_supported: AtomicBool,
    is_paused: AtomicBool,
    has_files: AtomicBool,
    has_backlog: AtomicBool,
    is_congested: AtomicBool,
    is_paced: AtomicBool,
    /// Comes after `pool`.
    pacer: Mutex<Pacer>,
    pool: Mutex<Pool>,
    changed: Condvar,
    /// Held while the files are created, grown or removed. Comes before `pool`.
    resizing: Mutex<()>,
    /// Held for reading while a slot is neither free nor a chunk yet. Comes before `resizing`.
    attaching: RwLock<()>,
}

#[derive(Debug, Default)]
struct Pool {
    files: Option<Arc<BufferFiles>>,
    /// Slots without blocks, the next one last.
    unallocated: Vec<FreeSlot>,
    /// The most recently used one last.
    free: Vec<FreeSlot>,
    /// The oldest first.
    chunks: VecDeque<Arc<Chunk>>,
    /// The logs that the table on the medium may have entries of.
    partitions: HashSet<TopicPartition>,
    /// When a log last asked for a chunk, unless the files were removed since.
    wanted_at: Option<Instant>,
    /// Whether a log asked for a chunk since the buffer last had enough free slots.
    should_grow: bool,
    /// The number of chunks that were opened since the last tick.
    opened_count: usize,
    /// The number of slots that last for [`RUNWAY_TICKS`] at the rate before the last tick.
    runway_slots: usize,
    /// Whether the files are about to be removed, so that no chunk may be opened.
    is_draining: bool,
    is_stopping: bool,
}

impl Pool {
    fn count(&self, status: u8) -> usize {
        self.chunks.iter().filter(|chunk| chunk.status() == status).count()
    }

    fn oldest(&self, status: u8) -> Option<Arc<Chunk>> {
        self.chunks.iter().find(|chunk| chunk.status() == status).cloned()
    }

    /// A written chunk of a log without readers, such as a follower's.
    fn unread(&self) -> Option<Arc<Chunk>> {
        let is_unread =
            |it: &&Arc<Chunk>| it.status() == WRITTEN && !it.segment.reads.has_readers();
        self.chunks.iter().find(is_unread).cloned()
    }

    /// The number of free slots that the runway needs. Appends reuse written chunks too.
    fn free_runway_slots(&self) -> usize {
        self.runway_slots.saturating_sub(self.count(WRITTEN))
    }

    fn has_faulted(&self) -> bool {
        self.files.as_ref().is_some_and(|files| !files.mapped.is_intact())
    }

    fn capacity(&self) -> usize {
        self.unallocated.len() + self.free.len() + self.chunks.len()
    }
}

impl WriteBuffer {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        health: Arc<DirectoryHealth>,
        space: Arc<SpaceMonitor>,
        root: PathBuf,
        options: WriteOptions,
    ) -> Self {
        Self {
            disk,
            health,
            space,
            root,
            options,
            is_allowed: AtomicBool::new(false),
            is_supported: AtomicBool::new(options.buffer_bytes >= MIN_CHUNKS * options.chunk_bytes),
            is_paused: AtomicBool::new(false),
            has_files: AtomicBool::new(false),
            has_backlog: AtomicBool::new(false),
            is_congested: AtomicBool::new(false),
            is_paced: AtomicBool::new(false),
            pacer: Mutex::default(),
            pool: Mutex::default(),
            changed: Condvar::new(),
            resizing: Mutex::default(),
            attaching: RwLock::default(),
        }
    }

    pub(crate) fn set_allowed(&self, is_allowed: bool) {
        self.is_allowed.store(is_allowed, Ordering::SeqCst);
    }

    /// Stops or resumes giving out chunks.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.is_paused.store(is_paused, Ordering::Relaxed);
    }

    /// Whether a busy log should ask for a chunk.
    #[inline]
    pub(crate) fn is_available(&self) -> bool {
        self.is_allowed.load(Ordering::SeqCst)
            && self.is_supported.load(Ordering::Relaxed)
            && !self.is_paused.load(Ordering::Relaxed)
    }

    /// Whether the disk has fallen so far behind that the slots are about to run out.
    #[inline]
    pub(crate) fn is_congested(&self) -> bool {
        self.is_congested.load(Ordering::Relaxed)
    }

    /// Whether the disk has fallen behind, so that producers should [take turns](Self::take_turn).
    #[inline]
    pub(crate) fn is_paced(&self) -> bool {
        self.is_paced.load(Ordering::Relaxed)
    }

    /// Returns how long a producer that has appended `bytes` should wait.
    pub(crate) fn take_turn(&self, bytes: usize, now: Instant) -> Duration {
        self.pacer.lock().take_turn(bytes, now)
    }

    /// Whether a full chunk waits for the disk.
    pub(crate) fn has_backlog(&self) -> bool {
        self.has_backlog.load(Ordering::Relaxed)
    }

    /// The number of bytes in chunks, written or not.
    pub(crate) fn used_bytes(&self) -> usize {
        self.pool.lock().chunks.len() * self.options.chunk_bytes
    }

    /// Opens a chunk for the window of `map` at `address`, if a slot is ready. Does not block.
    pub(crate) fn open_chunk(
        &self,
        segment: &Arc<BufferedSegment>,
        map: &Arc<SegmentMap>,
        address: &SegmentAddress<'_>,
    ) -> Option<Arc<Chunk>> {
        let _attaching = self.attaching.try_read()?;
        let mut pool = self.pool.lock();
        (pool.wanted_at, pool.should_grow) = (Some(Instant::now()), true);
        self.changed.notify_one();
        // The other slots are for what waits for the disk, and for readers.
        if pool.count(OPEN) >= pool.capacity() * 3 / 8 {
            return None;
        }
        if pool.free.is_empty() {
            let oldest = pool.oldest(WRITTEN)?;
            drop(pool);
            self.release(&oldest).ok()?;
            pool = self.pool.lock();
        }
        let is_usable = self.is_available() && !pool.is_draining && !pool.has_faulted();
        let slot = is_usable.then(|| pool.free.pop())??;
        drop(pool);
        let position = address.position as usize;
        let description = files::describe(slot.range().start, address);
        let attached = slot.attach(map, position, &description);
        let mut pool = self.pool.lock();
        match attached {
            Ok(halves) => {
                let chunk = Arc::new(Chunk::new(Arc::clone(segment), position, halves));
                pool.chunks.push_back(Arc::clone(&chunk));
                pool.opened_count += 1;
                pool.partitions.insert(segment.partition.clone());
                Some(chunk)
            }
            Err(slot) => {
                pool.free.push(slot);
                None
            }
        }
    }

    /// Ends the appends to a chunk, and has it written.
    pub(crate) fn close(&self, chunk: &Chunk) {
        chunk.close();
        self.update_congestion(&self.pool.lock());
        self.changed.notify_one();
    }

    fn update_congestion(&self, pool: &Pool) {
        let closed = pool.count(CLOSED);
        self.has_backlog.store(closed > 0, Ordering::Relaxed);
        self.is_congested.store(closed > pool.capacity() / 4, Ordering::Relaxed);
        let backlog = closed as f64 / (pool.capacity() - pool.count(OPEN)).max(1) as f64;
        self.is_paced.store(self.pacer.lock().set_backlog(backlog), Ordering::Relaxed);
    }

    fn select(&self, is_wanted: impl Fn(&Chunk) -> bool) -> Vec<Arc<Chunk>> {
        if !self.has_files.load(Ordering::Acquire) {
            return Vec::new();
        }
        self.pool.lock().chunks.iter().filter(|chunk| is_wanted(chunk)).cloned().collect()
    }

    /// Makes a segment's file hold every byte that was appended so far. Blocks.
    pub(crate) fn write_segment(&self, file_id: FileId) -> Result<(), StorageError> {
        self.write_out(&self.select(|chunk| chunk.segment.file_id == file_id))
    }

    /// As [`Self::write_segment`], for all segments.
    pub(crate) fn write_all(&self) -> Result<(), StorageError> {
        self.write_out(&self.select(|_| true))
    }

    fn write_out(&self, chunks: &[Arc<Chunk>]) -> Result<(), StorageError> {
        chunks.iter().try_for_each(|chunk| {
            let write = || chunk.write_out(&*self.disk, &self.health);
            let written = self.space.write_for(Purpose::Deletion, 0, write);
            self.update_congestion(&self.pool.lock());
            written
        })
    }

    fn release(&self, chunk: &Chunk) -> Result<(), StorageError> {
        let release = || chunk.release(&*self.disk, &self.health);
        let Some(slot) = self.space.write_for(Purpose::Deletion, 0, release)? else {
            return Ok(());
        };
        let mut pool = self.pool.lock();
        let count = pool.chunks.len();
        pool.chunks.retain(|other| !std::ptr::eq(&**other, chunk));
        assert_eq!(pool.chunks.len() + 1, count, "a slot is released by a chunk of no pool");
        assert!(pool.files.is_some(), "the files were removed under a chunk");
        pool.free.push(slot);
        self.update_congestion(&pool);
        Ok(())
    }

    fn release_each(&self, is_wanted: impl Fn(&Chunk) -> bool) -> Result<(), StorageError> {
        // One that finds no space must not hold back the others.
        let results: Vec<_> = self.select(is_wanted).iter().map(|it| self.release(it)).collect();
        results.into_iter().collect()
    }

    /// Returns a segment to the page cache: its maps show only its file afterwards. Blocks.
    pub(crate) fn release_segment(&self, file_id: FileId) -> Result<(), StorageError> {
        self.release_each(|chunk| chunk.segment.file_id == file_id)
    }

    /// Releases a log's chunks, and makes sure that no power loss brings one back. Blocks.
    pub(crate) fn forget(&self, partition: &TopicPartition) -> Result<(), StorageError> {
        self.release_each(|chunk| chunk.segment.partition == *partition)?;
        self.sync_table(partition)?;
        // A log that is being deleted may still take appends.
        let mut pool = self.pool.lock();
        if !pool.chunks.iter().any(|chunk| chunk.segment.partition == *partition) {
            pool.partitions.remove(partition);
        }
        Ok(())
    }

    /// Makes sure that no power loss brings back a chunk of the log that is written. Blocks.
    pub(crate) fn sync_table(&self, partition: &TopicPartition) -> Result<(), StorageError> {
        let (_resizing, files) = loop {
            let resizing = self.has_files.load(Ordering::Acquire).then(|| self.resizing.lock());
            let mut pool = self.pool.lock();
            let files = pool.files.clone().filter(|_| pool.partitions.contains(partition));
            if files.is_none() || !pool.has_faulted() {
                break (resizing, files);
            }
            // Cleared entries may not have reached the table, so only its removal ends them.
            pool.is_draining = true;
            drop((pool, resizing, files));
            self.shut_down()?;
        };
        let synced = files.map_or(Ok(()), |files| self.disk.sync_data(&files.table));
        synced.map_err(|error| self.health.take_offline("sync the write buffer", &error))
    }

    /// Writes everything, and removes the files. Blocks. The buffer is created again on demand
    /// while it is allowed.
    pub(crate) fn shut_down(&self) -> Result<(), StorageError> {
        let _no_new_chunks = self.attaching.write();
        self.release_each(|_| true)?;
        let _resizing = self.resizing.lock();
        let mut pool = self.pool.lock();
        if !pool.chunks.is_empty() {
            return Ok(());
        }
        let old = std::mem::take(&mut *pool);
        pool.is_stopping = old.is_stopping;
        drop(pool);
        if old.files.is_some() {
            let removed = files::remove(&*self.disk, &self.root);
            removed.map_err(|error| match old.has_faulted() {
                true => self.health.take_offline("remove a file", &error),
                false => self.health.classify_failure("remove a file", &error),
            })?;
        }
        self.has_files.store(false, Ordering::Release);
        Ok(())
    }

    /// Prepares one more slot if that is needed, and returns whether it did. A failure only keeps
    /// the buffer small.
    fn grow(&self) -> bool {
        let _resizing = self.resizing.lock();
        let mut pool = self.pool.lock();
        let is_complete = pool.files.is_some() && pool.unallocated.is_empty();
        let spare_slots =
            SPARE_BYTES.div_ceil(self.options.chunk_bytes).max(pool.free_runway_slots());
        pool.should_grow &=
            !is_complete && !pool.has_faulted() && pool.free.len() < pool.count(OPEN) + spare_slots;
        if !std::mem::take(&mut pool.should_grow) || !self.is_available() {
            return false;
        }
        let next = pool.files.clone().zip(pool.unallocated.pop());
        drop(pool);
        let has_room = self.has_space(self.options.buffer_bytes.saturating_mul(SHARE_OF_SPACE));
        let has_grown = match next {
            None => has_room && self.create(),
            Some((files, mut slot)) => {
                let (start, end) = (slot.range().start as u64, slot.range().end as u64);
                let is_allocated =
                    has_room && self.disk.allocate(&files.chunks, start, end).is_ok();
                if is_allocated {
                    slot.populate();
                    self.pool.lock().free.insert(0, slot);
                } else {
                    self.pool.lock().unallocated.clear();
                }
                is_allocated
            }
        };
        self.pool.lock().should_grow |= has_grown;
        has_grown
    }

    fn has_space(&self, bytes: usize) -> bool {
        let space = self.disk.space(&self.root);
        !self.space.is_full()
            && space.is_ok_and(|space| space.is_none_or(|it| it.usable_bytes >= bytes as u64))
    }

    fn create(&self) -> bool {
        match BufferFiles::create(&*self.disk, &self.root, &self.options) {
            Ok((files, mut slots)) => {
                slots.reverse();
                self.has_files.store(true, Ordering::Release);
                let mut pool = self.pool.lock();
                assert!(pool.files.is_none() && pool.capacity() == 0, "the files exist twice");
                (pool.files, pool.unallocated) = (Some(Arc::new(files)), slots);
                true
            }
            Err(error) => {
                self.is_supported.store(!is_unsupported(&error), Ordering::Relaxed);
                let _ = files::remove(&*self.disk, &self.root);
                false
            }
        }
    }

    /// Does one piece of the thread's work, and returns whether there was any. `on_write` gets the
    /// time that the write of a chunk took.
    fn step(&self, on_write: impl FnOnce(Duration)) -> Result<bool, StorageError> {
        self.health.ensure_online()?;
        let has_grown = self.grow();
        let closed = self.pool.lock().oldest(CLOSED);
        if closed.is_some() {
            let started_at = Instant::now();
            self.write_out(closed.as_slice())?;
            on_write(started_at.elapsed());
        }
        // Its slot is used next, while the pages are still in the CPU's cache. That also leaves the
        // rest of the buffer to readers, and the kernel little of it to write back.
        let unread = self.pool.lock().unread();
        unread.iter().try_for_each(|chunk| self.release(chunk))?;
        Ok(has_grown || closed.is_some() || unread.is_some())
    }

    /// Releases old chunks, and removes the files if they are not needed.
    fn tick(&self) -> Result<(), StorageError> {
        let (files, wanted_at, is_draining) = {
            let pool = self.pool.lock();
            (pool.files.clone(), pool.wanted_at, pool.is_draining)
        };
        // A snapshot or reflink copy shares the buffer's blocks, and an append then needs new ones.
        let is_at_risk = files.is_some_and(|it| {
            it.is_unlinked() || !it.mapped.is_intact() || !self.has_space(self.options.buffer_bytes)
        });
        let is_idle = wanted_at.is_some_and(|at| at.elapsed() >= IDLE_TIME);
        if is_draining || is_at_risk || is_idle || !self.is_allowed.load(Ordering::SeqCst) {
            self.pool.lock().is_draining = true;
            return self.shut_down();
        }
        let lifetime = self.options.chunk_time.saturating_mul(LIFETIME_FACTOR);
        self.release_each(|chunk| chunk.opened_at.elapsed() >= lifetime)?;
        self.prepare_runway();
        Ok(())
    }

    /// Measures the rate of appends, and makes the next free slots writable. The first store after
    /// a write-back faults, and may then wait for the file system's journal.
    fn prepare_runway(&self) {
        let _resizing = self.resizing.lock();
        let mut pool = self.pool.lock();
        let wanted = std::mem::take(&mut pool.opened_count) * RUNWAY_TICKS;
        pool.runway_slots = wanted.min(MAX_RUNWAY_BYTES / self.options.chunk_bytes);
        for depth in 0..pool.free_runway_slots() {
            let Some(index) = pool.free.len().checked_sub(depth + 1) else { return };
            let mut slot = pool.free.remove(index);
            MutexGuard::unlocked(&mut pool, || slot.make_writable());
            let index = index.min(pool.free.len());
            pool.free.insert(index, slot);
        }
    }

    /// Does all that the thread would do now, except measuring the disk.
    pub(crate) fn maintain(&self) -> Result<(), StorageError> {
        while self.step(|_| {})? {}
        self.tick()
    }

    /// Runs the thread until [`Self::stop`]. Failures take the directory offline.
    pub(crate) fn run(&self) {
        let mut tick_at = Instant::now() + TICK;
        loop {
            let stepped =
                self.step(|time| self.pacer.lock().record_write(self.options.chunk_bytes, time));
            if Instant::now() >= tick_at {
                let _ = self.tick();
                tick_at = Instant::now() + TICK;
            }
            let mut pool = self.pool.lock();
            if pool.is_stopping {
                return;
            }
            let has_work = stepped.is_ok()
                && (pool.should_grow || pool.count(CLOSED) > 0 || pool.unread().is_some());
            match pool.wanted_at {
                _ if has_work => {}
                Some(_) => _ = self.changed.wait_until(&mut pool, tick_at),
                None => self.changed.wait(&mut pool),
            }
        }
    }

    /// Asserts what must hold while no other thread uses the buffer.
    pub(crate) fn check_invariants(&self) {
        let pool = self.pool.lock();
        assert!(pool.files.is_some() || pool.capacity() == 0, "there are slots without files");
        assert!(pool.files.is_none() || self.has_files.load(Ordering::Acquire));
        assert!(pool.capacity() * self.options.chunk_bytes <= self.options.buffer_bytes);
        let (mut slots, mut open_files) = (HashSet::new(), HashSet::new());
        for slot in pool.free.iter().chain(&pool.unallocated) {
            assert!(slot.has_free_entry(), "the next process would replay a free slot");
            assert!(slots.insert(slot.range().start), "a slot is free twice");
        }
        for chunk in &pool.chunks {
            let BufferedSegment { partition, file_id, .. } = &*chunk.segment;
            assert!(slots.insert(chunk.check_invariants()), "a slot has two owners");
            assert!(pool.partitions.contains(partition), "{partition} would not sync the table");
            let is_second = chunk.status() == OPEN && !open_files.insert(*file_id);
            assert!(!is_second, "a segment of {partition} has two open chunks");
        }
    }

    pub(crate) fn stop(&self) {
        self.pool.lock().is_stopping = true;
        self.changed.notify_all();
    }
}
