//! Writes groups of entries, and retires generations.
//!
//! A group is written with one sync. A generation is retired by syncing the segments that it has
//! bytes of. The file exists only while syncs are frequent.
//!
//! A snapshot or reflink copy shares the file's blocks, so a write to it can fail on a full disk.
//! The logs then sync their segments, and the file is removed.
//!
//! Order of locks: `retiring` → `journal`.

use std::collections::HashMap;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use milena_protocol::partition::TopicPartition;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use super::file::{self, JournalFile};
use super::progress;
use crate::disk::descriptors::FileId;
use crate::disk::verified_writes::is_full;
use crate::disk::{Disk, OpenMode, is_unsupported};
use crate::environment::health::DirectoryHealth;
use crate::environment::marks::{MarkSlot, MarkStore};
use crate::environment::segment_address::SegmentAddress;
use crate::environment::write_options::WriteOptions;
use crate::error::StorageError;

/// The largest entry, in bytes. Writing more twice would cost more than syncing the segment.
const MAX_ENTRY_BYTES: u64 = 128 << 10;
/// The size from which a group takes no more entries, in bytes.
const MAX_GROUP_BYTES: usize = 2 << 20;
/// The number of ticks with few syncs after which the file is removed.
const IDLE_TICKS: u32 = 30;
/// The journal is created only if the disk has this many times its size free.
const SHARE_OF_SPACE: u64 = 8;
const OPERATION: &str = "write the sync journal";

/// A segment that has bytes in the journal.
#[derive(Debug)]
pub(crate) struct JournaledSegment {
    pub(crate) partition: TopicPartition,
    pub(crate) file_id: FileId,
    pub(crate) path: PathBuf,
}

type JournaledSegments = HashMap<FileId, Arc<JournaledSegment>>;

#[derive(Debug)]
pub(crate) struct SyncJournal {
    disk: Arc<dyn Disk>,
    health: Arc<DirectoryHealth>,
    root: PathBuf,
    options: WriteOptions,
    is_allowed: AtomicBool,
    is_supported: AtomicBool,
    is_open: AtomicBool,
    /// Whether a group has not fitted since the last tick.
    is_full: AtomicBool,
    /// The number of entries offered since the last tick.
    demand: AtomicU32,
    idle_ticks: AtomicU32,
    used_bytes: AtomicU64,
    journal: Mutex<Option<OpenJournal>>,
    retiring: Mutex<()>,
}

#[derive(Debug)]
struct OpenJournal {
    file: JournalFile,
    progress: Option<Arc<MarkSlot>>,
    current: JournaledSegments,
    previous: JournaledSegments,
    /// Whether a write has failed for lack of space, so that no other may follow.
    is_out_of_space: bool,
}

impl OpenJournal {
    /// Begins a generation if the other half is free.
    fn advance(&mut self) {
        if !self.file.has_previous() && !self.current.is_empty() {
            assert!(self.previous.is_empty(), "segments would be retired without a sync");
            self.file.begin_generation();
            self.previous = std::mem::take(&mut self.current);
        }
    }
}

impl SyncJournal {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        health: Arc<DirectoryHealth>,
        root: PathBuf,
        options: WriteOptions,
    ) -> Self {
        Self {
            disk,
            health,
            root,
            options,
            is_allowed: AtomicBool::new(false),
            is_supported: AtomicBool::new(true),
            is_open: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
            demand: AtomicU32::new(0),
            idle_ticks: AtomicU32::new(0),
            used_bytes: AtomicU64::new(0),
            journal: Mutex::default(),
            retiring: Mutex::default(),
        }
    }

    pub(crate) fn set_allowed(&self, is_allowed: bool) {
        self.is_allowed.store(is_allowed, Ordering::SeqCst);
    }

    /// Whether the file exists and takes entries.
    pub(crate) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::SeqCst)
    }

    /// The size of the generation that was last written to, or 0 without a file.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Whether the next group is likely to be written.
    pub(crate) fn has_space(&self) -> bool {
        self.is_open() && !self.is_full.load(Ordering::Relaxed)
    }

    /// Whether an entry of this size is cheaper than a sync of its segment.
    pub(crate) fn is_small(entry_bytes: u64) -> bool {
        entry_bytes <= MAX_ENTRY_BYTES
    }

    /// Returns whether an entry is worth adding to a group. Frequent offers create the file.
    pub(crate) fn offer(&self, entry_bytes: u64) -> bool {
        if !Self::is_small(entry_bytes) {
            return false;
        }
        self.demand.fetch_add(1, Ordering::Relaxed);
        self.has_space()
    }

    /// Begins the next group, if the journal takes entries. Blocks.
    pub(crate) fn begin_group(&self) -> Option<JournalGroup<'_>> {
        let open = MutexGuard::try_map(self.journal.lock(), Option::as_mut).ok()?;
        let group = JournalGroup { journal: self, open, entries: Vec::new(), segments: Vec::new() };
        self.is_open().then_some(group)
    }

    fn note_out_of_space(&self, journal: &mut OpenJournal) {
        journal.is_out_of_space = true;
        self.is_open.store(false, Ordering::SeqCst);
    }

    /// Makes sure that the journal has no bytes of a log, except those committed from now on.
    /// Blocks.
    pub(crate) fn forget(&self, partition: &TopicPartition) -> Result<(), StorageError> {
        let _retiring = self.retiring.lock();
        let is_journaled = self.journal.lock().as_ref().is_some_and(|journal| {
            let mut segments = journal.current.values().chain(journal.previous.values());
            segments.any(|segment| segment.partition == *partition)
        });
        if is_journaled { self.retire_all() } else { Ok(()) }
    }

    /// Retires every entry that is in the file now. The caller holds `retiring`.
    fn retire_all(&self) -> Result<(), StorageError> {
        self.retire()?;
        self.retire()
    }

    /// Retires the older generation, or the current one if it is the only one. The caller holds
    /// `retiring`.
    fn retire(&self) -> Result<(), StorageError> {
        self.health.ensure_online()?;
        let segments = self.journal.lock().as_mut().map(|journal| {
            journal.advance();
            journal.previous.clone()
        });
        let Some(segments) = segments.filter(|it| !it.is_empty()) else { return Ok(()) };
        self.sync_segments(&segments)?;
        let mut guard = self.journal.lock();
        let Some(journal) = guard.as_mut() else { return Ok(()) };
        // A header describes sectors, whose content is unknown after a failed write.
        match (!journal.is_out_of_space).then(|| journal.file.retire_previous(&*self.disk)) {
            Some(Ok(())) => journal.previous.clear(),
            Some(Err(error)) if !is_full(&error) => {
                return Err(self.health.take_offline(OPERATION, &error));
            }
            // Removing the file retires its entries too, and needs no space.
            Some(Err(_)) | None => {
                self.note_out_of_space(journal);
                self.sync_segments(&journal.current)?;
                self.remove_file()?;
                *guard = None;
            }
        }
        Ok(())
    }

    fn sync_segments(&self, segments: &JournaledSegments) -> Result<(), StorageError> {
        for segment in segments.values() {
            let file = match self.disk.open(&segment.path, OpenMode::Write) {
                // Retention has removed it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                opened => {
                    opened.map_err(|error| self.health.classify_failure(OPERATION, &error))?
                }
            };
            let synced = self.disk.sync_data(&file);
            synced.map_err(|error| self.health.take_offline("fdatasync", &error))?;
        }
        Ok(())
    }

    /// Creates, empties or removes the file, as the last second's syncs require. Blocks. Call it
    /// after the segments were synced, when retiring is cheapest.
    pub(crate) fn tick(&self, marks: &MarkStore) -> Result<(), StorageError> {
        let is_busy = self.demand.swap(0, Ordering::Relaxed) >= self.options.journal_from_syncs;
        let idle_ticks = if is_busy { 0 } else { self.idle_ticks.load(Ordering::Relaxed) + 1 };
        self.idle_ticks.store(idle_ticks.min(IDLE_TICKS), Ordering::Relaxed);
        let retiring = self.retiring.lock();
        let is_allowed = self.is_allowed.load(Ordering::SeqCst);
        let observe = |it: &OpenJournal| {
            let is_unusable = it.is_out_of_space || it.file.is_unlinked();
            (is_unusable, it.file.has_previous() || it.file.is_filling())
        };
        let observed = self.journal.lock().as_ref().map(observe);
        match observed {
            None if is_allowed && is_busy => self.create(marks),
            None => {}
            Some((is_unusable, _)) if is_unusable || !is_allowed || idle_ticks >= IDLE_TICKS => {
                drop(retiring);
                return self.shut_down();
            }
            Some((_, true)) => self.retire_all()?,
            Some((_, false)) => {}
        }
        self.is_full.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// A failure only leaves the logs to sync their segments. The caller holds `retiring`.
    fn create(&self, marks: &MarkStore) {
        let needed = self.options.journal_bytes as u64 * SHARE_OF_SPACE;
        let space = self.disk.space(&self.root);
        let has_room = space.is_ok_and(|space| space.is_none_or(|it| it.usable_bytes >= needed));
        if !has_room || !self.is_supported.load(Ordering::Relaxed) || self.health.is_offline() {
            return;
        }
        match JournalFile::create(&*self.disk, &self.root, self.options.journal_bytes) {
            Ok(file) => {
                let (current, previous) = Default::default();
                let progress = marks.slot(&*self.disk, progress::SLOT).ok().flatten();
                let journal =
                    OpenJournal { file, progress, current, previous, is_out_of_space: false };
                let replaced = self.journal.lock().replace(journal);
                assert!(replaced.is_none(), "a journal was created over another");
                self.is_open.store(true, Ordering::SeqCst);
            }
            Err(error) => {
                self.is_supported.store(!is_unsupported(&error), Ordering::Relaxed);
                let _ = file::remove(&*self.disk, &self.root);
            }
        }
    }

    /// Syncs the journaled segments, and removes the file. Blocks.
    pub(crate) fn shut_down(&self) -> Result<(), StorageError> {
        let _retiring = self.retiring.lock();
        if self.journal.lock().is_none() {
            return Ok(());
        }
        self.is_open.store(false, Ordering::SeqCst);
        self.retire_all()?;
        if let Some(OpenJournal { current, previous, .. }) = self.journal.lock().take() {
            assert!(current.is_empty() && previous.is_empty(), "entries are removed unsynced");
        }
        self.remove_file()
    }

    fn remove_file(&self) -> Result<(), StorageError> {
        self.used_bytes.store(0, Ordering::Relaxed);
        let removed = file::remove(&*self.disk, &self.root);
        removed.map_err(|error| self.health.classify_failure("remove a file", &error))
    }

    /// Asserts what must hold while no other thread uses the journal or its logs. Reads the files.
    pub(crate) fn check_invariants(&self) {
        let journal = self.journal.lock();
        let Some(OpenJournal { file, current, previous, is_out_of_space, .. }) = &*journal else {
            return assert!(!self.is_open(), "entries are accepted without a file");
        };
        assert!(!(*is_out_of_space && self.is_open()), "entries are accepted without space");
        assert_eq!(file.has_previous(), !previous.is_empty(), "the older generation's segments");
        let content = file::read(&self.root, None).expect("the journal can be read");
        assert!(content.is_current && !content.is_damaged, "the next process would reject it");
        for (address, bytes) in file::decode_entries(&content.entries) {
            let name = format!("{}/{:020}.log", address.directory, address.base_offset.0);
            let mut segments = current.values().chain(previous.values());
            let segment = segments.find(|it| it.path.ends_with(&name));
            assert!(segment.is_some(), "{name} would not be synced before its entry is retired");
            // Retention may have removed it.
            if let Ok(segment) = self.disk.open(&self.root.join(&name), OpenMode::Read) {
                let mut found = vec![0; bytes.len()];
                let is_read = segment.read_exact_at(&mut found, address.position).is_ok();
                assert!(is_read && found == bytes, "an entry is stale: {address:?}");
            }
        }
    }
}

/// Entries that become durable together. Nothing is retired until the group is written or dropped.
pub(crate) struct JournalGroup<'a> {
    journal: &'a SyncJournal,
    open: MappedMutexGuard<'a, OpenJournal>,
    entries: Vec<u8>,
    segments: Vec<Arc<JournaledSegment>>,
}

impl JournalGroup<'_> {
    pub(crate) fn is_full(&self) -> bool {
        self.entries.len() >= MAX_GROUP_BYTES
    }

    /// Adds `bytes` as the content of a segment at `address`, unless `is_valid` denies it after the
    /// copy. Returns whether it did.
    pub(crate) fn add(
        &mut self,
        segment: &Arc<JournaledSegment>,
        address: &SegmentAddress<'_>,
        bytes: &[u8],
        is_valid: impl FnOnce() -> bool,
    ) -> bool {
        assert!(!self.is_full() && SyncJournal::is_small(bytes.len() as u64), "a group overflows");
        let before = self.entries.len();
        file::encode_entry(&mut self.entries, address, bytes);
        if !is_valid() {
            self.entries.truncate(before);
            return false;
        }
        self.segments.push(Arc::clone(segment));
        true
    }

    /// Writes and syncs the group, and returns whether it is durable.
    pub(crate) fn write(self) -> bool {
        let Self { journal, mut open, entries, segments } = self;
        assert!(!open.is_out_of_space, "a write follows one that has failed");
        if entries.is_empty() || journal.health.is_offline() {
            return false;
        }
        if !open.file.fits(&entries) {
            open.advance();
        }
        if !open.file.fits(&entries) {
            journal.is_full.store(true, Ordering::Relaxed);
            return false;
        }
        for segment in segments {
            open.current.entry(segment.file_id).or_insert(segment);
        }
        let written = open.file.next_group().as_mark();
        let appended = open.file.append(&*journal.disk, &entries);
        journal.used_bytes.store(open.file.used_bytes(), Ordering::Relaxed);
        match &appended {
            Ok(()) => open.progress.iter().for_each(|slot| slot.store_durable(&written)),
            Err(error) if is_full(error) => journal.note_out_of_space(&mut open),
            Err(error) => drop(journal.health.take_offline(OPERATION, error)),
        }
        appended.is_ok()
    }
}
