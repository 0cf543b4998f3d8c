//! The state of one log, shared by its writer, its readers and the directory's threads.
//!
//! * The writer (`Log`) holds `tail` while it appends, rolls or truncates.
//! * Readers take no lock that a writer holds while it works: they load the end offset, then the
//!   segment list, then a map's published length, each published after the data it covers.
//!   Those of the newest batches find the writer's map directly (`published`).
//! * Background threads take `tail` briefly, to capture what to save or to release the resources of
//!   an idle log.
//! * A thread that removes segments, replaces them or moves the whole log holds `replacing`.
//!   Threads that waited for it reload the segment list.
//!
//! Order of publication in an append: bytes in the map → published length → index entry → size of
//! the segment → written mark → log end offset. Order of locks: `replacing` → `sync` →
//! `journaling` → `saving` → `tail` → everything else; `log_start_lock` comes before `tail`, and
//! never together with the others.

use std::io;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};
use parking_lot::{Mutex, MutexGuard, RwLock};

use crate::config::LogConfig;
use crate::disk::OpenMode;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::environment::checkpoint_store::LogCheckpoints;
use crate::environment::{DirectoryEnvironment, LogNumber, SYNC_INTERVAL};
use crate::error::{ReadError, StorageError};
use crate::fast_writes::sync_journal::JournaledSegment;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::index::producers::ProducerStateManager;
use crate::log::buffering::Buffering;
use crate::log::damage::LogDamage;
use crate::log::derived::epochs_check;
use crate::log::epochs::SharedEpochs;
use crate::log::evidence::{ReachedOffset, RecoveryEvidence};
use crate::log::growth_rate::{GrowthPace, NextSegment};
use crate::log::published::{PublishedLog, PublishedWriter};
use crate::log::remote_bounds::RemoteBounds;
use crate::marks::{LogMark, MarkSlot};
use crate::segment::manifest::SegmentManifest;
use crate::segment::{Segment, TimestampOffset};
use crate::use_time::UseTime;

/// The file that holds a log's topic id.
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";
/// The number of unsaved bytes at which the log requests a save, to shorten recovery.
pub(crate) const URGENT_BYTES: u64 = 32 << 20;

/// The urgency of a log's sync request: none, scheduled or immediate.
const SYNC_NOT_REQUESTED: u8 = 0;
const SYNC_SCHEDULED: u8 = 1;
const SYNC_REQUESTED_NOW: u8 = 2;

/// Segments in the order of their offsets; the last one is active. Never empty.
pub(crate) type SegmentList = Vec<Arc<Segment>>;

/// Dereferences to the part that readers hold directly.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct LogState {
    pub(crate) tail: TailLock,
    pub(crate) published: Arc<PublishedLog>,
    pub(crate) environment: Arc<DirectoryEnvironment>,
    /// Where its marks are stored; `None` if the disk had no space for them.
    pub(crate) mark_slot: Option<Arc<MarkSlot>>,
    pub(crate) topic_id: Uuid,
    pub(crate) number: LogNumber,
    /// The bytes that recovery has scanned and that were appended since. Changes under `tail`.
    appended_bytes: AtomicU64,
    /// How many of them a save has covered.
    saved_bytes: AtomicU64,
    appended_at: UseTime,
    pub(crate) partition: PartitionIndex,
    // Most appends use only the fields above.
    pub(crate) topic: Arc<str>,
    pub(crate) directory: Arc<Path>,
    pub(crate) segments: ArcSwap<SegmentList>,
    pub(crate) manifest: SegmentManifest,
    pub(crate) epochs: SharedEpochs,
    epochs_file: Mutex<()>,
    /// Held by a background thread that extends or trims the active segment's file. It takes this
    /// under `tail`, and then releases `tail`.
    pub(crate) resizing: Mutex<()>,
    pub(crate) replacing: Mutex<()>,
    /// Held while the log is compacted.
    pub(crate) compacting: Mutex<()>,
    pub(crate) saving: Mutex<SavedSnapshots>,
    /// Held while the log start offset is raised.
    pub(crate) log_start_lock: Mutex<()>,
    /// Held while the segments are synced.
    pub(crate) sync: Mutex<SegmentSync>,
    /// Held for reading while bytes are on their way to the sync journal.
    pub(crate) journaling: RwLock<()>,
    /// A segment before which all is durable, and its durable bytes; `None` until the first sync.
    pub(crate) durable_bytes: Mutex<Option<(Arc<JournaledSegment>, u64)>>,
    pub(crate) durable_mark: Mutex<Option<LogMark>>,
    recovery_point: AtomicI64,
    sealed_bytes: AtomicU64,
    names_dirty: AtomicBool,
    identity_synced: AtomicBool,
    truncation_count: AtomicU64,
    /// Whether the log is being copied to another directory.
    is_copied: AtomicBool,
    /// The number of copies started.
    copy_count: AtomicU64,
    sync_request: AtomicU8,
    /// Records that could not be read when the log was opened.
    pub(crate) damage: Option<LogDamage>,
    /// Recovery's observations about the log's files.
    pub(crate) evidence: RecoveryEvidence,
    /// What was repaired when it was opened.
    pub(crate) repairs: Vec<String>,
}

impl Deref for LogState {
    type Target = PublishedLog;

    #[inline]
    fn deref(&self) -> &PublishedLog {
        &self.published
    }
}

/// The lock of a [`LogTail`], which remembers that no transaction is open until it is taken again.
#[derive(Debug)]
pub(crate) struct TailLock {
    tail: Mutex<LogTail>,
    /// Changes only under the lock.
    is_decided: AtomicBool,
}

impl TailLock {
    pub(crate) fn lock(&self) -> MutexGuard<'_, LogTail> {
        let tail = self.tail.lock();
        self.is_decided.store(false, Ordering::Release);
        tail
    }

    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, LogTail>> {
        self.tail.try_lock().inspect(|_| self.is_decided.store(false, Ordering::Release))
    }

    #[cfg(test)]
    pub(crate) fn is_locked(&self) -> bool {
        self.tail.is_locked()
    }

    /// Releases the lock, and returns [`Self::first_undecided_offset`].
    pub(super) fn unlock(&self, tail: MutexGuard<'_, LogTail>) -> Option<Offset> {
        let undecided = tail.producers.first_undecided_offset();
        self.is_decided.store(undecided.is_none(), Ordering::Release);
        undecided
    }

    /// Returns the offset from which transactions are open, or may be.
    #[inline]
    pub(super) fn first_undecided_offset(&self) -> Option<Offset> {
        if self.is_decided.load(Ordering::Acquire) { None } else { self.unlock(self.lock()) }
    }
}

/// What an append keeps of the active segment for the next one.
#[derive(Debug)]
pub(crate) struct ActiveSegment {
    pub(super) segment: Arc<Segment>,
    /// The size of its larger index with one more entry.
    pub(super) next_index_bytes: usize,
}

/// State that only the writer changes and that background threads read briefly.
#[derive(Debug)]
pub(crate) struct LogTail {
    pub(crate) writer: Option<PublishedWriter>,
    /// `None` from a roll or a truncation until the next append.
    pub(crate) active: Option<ActiveSegment>,
    /// The same as the published configuration.
    pub(crate) config: Arc<LogConfig>,
    /// The written mark.
    pub(crate) mark: LogMark,
    pub(crate) buffering: Buffering,
    /// The active segment's file ends where its batches end.
    pub(crate) is_trimmed: bool,
    /// The log has kept its writer, but the directory's threads may no longer visit it.
    pub(crate) is_parked: bool,
    pub(crate) producers: ProducerStateManager,
    pub(crate) producers_changed: bool,
    pub(crate) epochs_changed: bool,
    pub(crate) bytes_since_index: usize,
    pub(crate) largest: TimestampOffset,
    /// Largest timestamp of the active segment's first batch, which its age counts from.
    pub(crate) first_timestamp: Option<Timestamp>,
    pub(crate) created_at: Timestamp,
    pub(crate) pace: GrowthPace,
    pub(crate) next: NextSegment,
    /// Producer snapshots of rolls that are not in their files yet.
    pub(crate) snapshots: Vec<(Offset, Vec<u8>)>,
}

/// State carried from one save to the next.
#[derive(Debug, Default)]
pub(crate) struct SavedSnapshots {
    /// The newest snapshot that is at no segment's base, to be removed after the next.
    pub(crate) loose_snapshot: Option<Offset>,
    /// The offsets of the producer window files, newest last. The others are removed once the tail
    /// mark that refers to the last is written.
    pub(crate) windows: Vec<Offset>,
}

impl SavedSnapshots {
    /// Forgets saves past the new end of a truncated log.
    pub(crate) fn cut(&mut self, end: Offset) {
        self.loose_snapshot = self.loose_snapshot.filter(|offset| *offset <= end);
        self.windows.retain(|offset| *offset <= end);
    }
}

/// State carried from one sync of the segments to the next.
#[derive(Debug, Default)]
pub(crate) struct SegmentSync {
    /// Until the first sync of a recovered log: the segments that may not be on the disk.
    pub(crate) inherited: Option<Vec<InheritedSegment>>,
}

/// A segment as recovery has found it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InheritedSegment {
    pub(crate) base_offset: Offset,
    pub(crate) size: u64,
    /// The position from which recovery has verified the batches.
    pub(crate) checked_from: u64,
}

/// The initial state of a recovered or new log.
pub(crate) struct InitialLogState {
    pub(crate) topic: Arc<str>,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: PartitionIndex,
    pub(crate) number: LogNumber,
    pub(crate) directory: Arc<Path>,
    pub(crate) segments: SegmentList,
    pub(crate) manifest: SegmentManifest,
    pub(crate) epochs: LeaderEpochHistory,
    pub(crate) tail: LogTail,
    pub(crate) mark_slot: Option<Arc<MarkSlot>>,
    pub(crate) saving: SavedSnapshots,
    pub(crate) log_start: Offset,
    pub(crate) remote: RemoteBounds,
    pub(crate) log_end: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) recovery_point: Offset,
    pub(crate) unsaved_bytes: u64,
    pub(crate) damage: Option<LogDamage>,
    pub(crate) evidence: RecoveryEvidence,
    pub(crate) repairs: Vec<String>,
}

impl LogState {
    pub(crate) fn new(environment: Arc<DirectoryEnvironment>, beginning: InitialLogState) -> Self {
        let sealed = beginning.segments.iter().rev().skip(1).map(|segment| segment.size()).sum();
        let config = Arc::clone(&beginning.tail.config);
        let published = PublishedLog::new(Arc::clone(&environment), config, beginning.remote);
        published.raise_log_start(beginning.log_start);
        published.set_log_end(beginning.log_end);
        published.set_high_watermark(beginning.high_watermark);
        published.raise_journaled_end(beginning.recovery_point);
        let state = Self {
            topic: beginning.topic,
            topic_id: beginning.topic_id,
            partition: beginning.partition,
            number: beginning.number,
            directory: beginning.directory,
            damage: beginning.damage,
            evidence: beginning.evidence,
            repairs: beginning.repairs,
            segments: ArcSwap::from_pointee(beginning.segments),
            epochs: SharedEpochs::new(&published, beginning.epochs),
            published: Arc::new(published),
            manifest: beginning.manifest,
            epochs_file: Mutex::new(()),
            tail: TailLock { tail: Mutex::new(beginning.tail), is_decided: AtomicBool::new(false) },
            resizing: Mutex::default(),
            replacing: Mutex::default(),
            compacting: Mutex::default(),
            saving: Mutex::new(beginning.saving),
            log_start_lock: Mutex::default(),
            sync: Mutex::default(),
            journaling: RwLock::default(),
            durable_bytes: Mutex::default(),
            mark_slot: beginning.mark_slot,
            durable_mark: Mutex::default(),
            recovery_point: AtomicI64::new(beginning.recovery_point.0),
            sealed_bytes: AtomicU64::new(sealed),
            appended_bytes: AtomicU64::new(beginning.unsaved_bytes),
            saved_bytes: AtomicU64::new(0),
            appended_at: UseTime::new(environment.seconds()),
            // The process that created the files may have been killed before it synced the
            // directory.
            names_dirty: AtomicBool::new(true),
            identity_synced: AtomicBool::new(false),
            truncation_count: AtomicU64::new(0),
            is_copied: AtomicBool::new(false),
            copy_count: AtomicU64::new(0),
            sync_request: AtomicU8::new(SYNC_NOT_REQUESTED),
            environment,
        };
        let is_trimmed = state.tail.lock().is_trimmed;
        let is_unsaved = beginning.unsaved_bytes > 0;
        if beginning.recovery_point < beginning.log_end || is_unsaved || !is_trimmed {
            state.environment.maintenance.mark_active(state.number);
        }
        state
    }

    pub(crate) fn set_config(&self, tail: &mut LogTail, config: Arc<LogConfig>) {
        tail.config = Arc::clone(&config);
        self.config.store(config);
    }

    pub(crate) fn change_epochs<T>(&self, change: impl FnOnce(&mut LeaderEpochHistory) -> T) -> T {
        self.epochs.change(self, change)
    }

    /// Whether appends are acknowledged only once they are durable.
    pub(crate) fn is_awaited(&self) -> bool {
        self.config.load().flush_messages == 1 || self.topic_id.is_reserved()
    }

    pub(crate) fn id(&self) -> TopicIdPartition {
        TopicIdPartition::new(self.topic_id, self.partition)
    }

    /// Returns the log's topic and partition. Allocates.
    pub(crate) fn key(&self) -> TopicPartition {
        TopicPartition::new(&*self.topic, self.partition)
    }

    /// Returns the offset below which everything is durable in its segment.
    pub(crate) fn recovery_point(&self) -> Offset {
        Offset(self.recovery_point.load(Ordering::Acquire))
    }

    pub(crate) fn raise_recovery_point(&self, offset: Offset) {
        assert!(offset <= self.log_end(), "records up to {offset} cannot be synced");
        // First, so that the durable end is never seen below the recovery point.
        self.raise_journaled_end(offset);
        self.recovery_point.fetch_max(offset.0, Ordering::AcqRel);
    }

    /// Sets start and end after a truncation, which alone lowers them.
    pub(crate) fn reset_offsets(&self, start: Offset, end: Offset) {
        assert!(start <= end, "a log cannot start at {start} and end at {end}");
        self.truncation_count.fetch_add(1, Ordering::AcqRel);
        self.set_bounds(start, end);
        self.recovery_point.fetch_min(end.0, Ordering::AcqRel);
        self.recovery_point.fetch_max(start.0, Ordering::AcqRel);
    }

    /// How often the log was truncated since it was opened.
    pub(crate) fn truncation_count(&self) -> u64 {
        self.truncation_count.load(Ordering::Acquire)
    }

    /// Starts or resumes a segment-by-segment copy of the log. Until it ends, compaction removes
    /// neither tombstones nor markers, because the copy may already have the older records, which
    /// would reappear. A running pass ends without further changes.
    pub(crate) fn begin_copy(&self) {
        let _alone = self.replacing.lock();
        self.is_copied.store(true, Ordering::Release);
        self.copy_count.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn end_copy(&self) {
        self.is_copied.store(false, Ordering::Release);
    }

    /// Returns whether a copy is in progress, and its sequence number.
    pub(crate) fn copies(&self) -> (bool, u64) {
        let count = self.copy_count.load(Ordering::Acquire);
        (self.is_copied.load(Ordering::Acquire), count)
    }

    pub(crate) fn set_sealed_bytes(&self, bytes: u64) {
        self.sealed_bytes.store(bytes, Ordering::Release);
    }

    /// Returns the total size of all batches, in bytes.
    pub(crate) fn size_bytes(&self) -> u64 {
        let active = self.active().size();
        self.sealed_bytes.load(Ordering::Acquire) + active
    }

    pub(crate) fn active(&self) -> Arc<Segment> {
        let segments = self.segments.load();
        Arc::clone(segments.last().expect("a log has at least its active segment"))
    }

    pub(crate) fn unsaved_bytes(&self) -> u64 {
        // In this order, because bytes are appended before they are saved.
        let saved = self.saved_bytes.load(Ordering::Acquire);
        self.appended_bytes.load(Ordering::Relaxed) - saved
    }

    pub(crate) fn saved(&self, bytes: u64) {
        assert!(bytes <= self.unsaved_bytes(), "more bytes are saved than were appended");
        self.saved_bytes.fetch_add(bytes, Ordering::Release);
    }

    /// Seconds of the environment's clock at the first call after the last append.
    pub(crate) fn appended_at(&self) -> u32 {
        self.appended_at.last(|| self.environment.seconds())
    }

    /// Returns whether the log's directory has unsynced entries, and clears the flag.
    pub(crate) fn take_names_dirty(&self) -> bool {
        self.names_dirty.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn are_names_dirty(&self) -> bool {
        self.names_dirty.load(Ordering::Acquire)
    }

    /// Syncs the file with the log's topic id, once.
    pub(crate) fn sync_identity(&self) -> Result<(), StorageError> {
        if self.identity_synced.load(Ordering::Acquire) {
            return Ok(());
        }
        self.sync_file(PARTITION_METADATA)?;
        self.note_identity_synced();
        Ok(())
    }

    pub(crate) fn note_identity_synced(&self) {
        self.identity_synced.store(true, Ordering::Release);
    }

    /// Syncs a small file of the log's directory, if it exists.
    pub(crate) fn sync_file(&self, name: &str) -> Result<(), StorageError> {
        let environment = &self.environment;
        match environment.disk.open(&self.directory.join(name), OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            opened => {
                let file = environment.check_io("open a file to sync", opened)?;
                let synced = environment.disk.sync_data(&file);
                synced.map_err(|error| environment.health.take_offline("fdatasync", &error))
            }
        }
    }

    pub(crate) fn mark_names_dirty(&self) {
        self.names_dirty.store(true, Ordering::Release);
    }

    /// Updates the log's checkpoints, unless it is deleted: they may then belong to a new log of
    /// the same name.
    pub(crate) fn update_checkpoints(&self, change: impl FnOnce(&mut LogCheckpoints)) {
        self.environment.checkpoints.update(&self.topic, self.partition, |marks| {
            // A log is marked as deleted first, and forgotten in the checkpoints after that.
            if !self.is_deleted() {
                change(marks);
            }
        });
    }

    /// Records an end offset that the log has reached. Without it, the next process could not
    /// distinguish an emptied or truncated file from one that ends here.
    pub(crate) fn note_reached_offset(&self, end: ReachedOffset) {
        // Without the file the next process only knows less, and the log itself is unaffected.
        let _ = end.write(&*self.environment.disk, &self.directory, self.topic_id);
    }

    /// Runs `work` while no other thread changes the log's files. Threads that waited check that
    /// the log still exists before they continue.
    pub(crate) fn with_segments_locked<T>(&self, work: impl FnOnce() -> T) -> T {
        let _alone = self.replacing.lock();
        self.without_sync(|| {
            let _saving = self.saving.lock();
            let _tail = self.tail.lock();
            // Work that began under `tail` may still be running.
            drop(self.durable_mark.lock());
            drop(self.resizing.lock());
            // A failure has taken the directory offline, or only leaves entries that the next
            // process rejects, because the files differ from them.
            let _ = self.environment.settle(&self.key());
            work()
        })
    }

    pub(crate) fn set_deleted(&self) {
        self.mark_deleted();
        self.environment.health.forget_log(self.number.0);
        for segment in self.segments.load().iter() {
            segment.close(&self.environment);
        }
    }

    /// Writes the current leader epochs to their file. Concurrent calls are serialised.
    pub(crate) fn write_epochs(&self, survives: DurabilityLevel) -> io::Result<()> {
        let _turn = self.epochs_file.lock();
        let (disk, epochs) = (&*self.environment.disk, self.epochs.read().clone());
        epochs_check::write(disk, &self.directory, &epochs, survives)?;
        let path = self.directory.join("leader-epoch-checkpoint");
        checkpoint::replace_atomically(disk, &path, epochs.render().as_bytes(), survives)
    }

    /// Returns whether this log is individually offline.
    pub(crate) fn has_failed(&self) -> bool {
        self.environment.health.ensure_log_online(self.number.0).is_err()
    }

    /// Rejects work on a log that is deleted or offline.
    #[inline]
    pub(crate) fn ensure_available(&self) -> Result<(), StorageError> {
        if self.is_deleted() {
            return Err(StorageError::Deleted);
        }
        self.environment.health.ensure_online()?;
        self.environment.health.ensure_log_online(self.number.0)
    }

    /// Makes an appended batch visible to readers, and schedules its sync and save.
    pub(crate) fn publish_append(&self, tail: &LogTail, last_offset: Offset, bytes: u64) {
        assert!(last_offset.0 + 1 >= self.log_end().0, "an append lowers the log end");
        self.set_log_end(last_offset.plus(1));
        self.appended_at.note_use();
        let (unsaved, appended) = (self.unsaved_bytes(), &self.appended_bytes);
        appended.store(appended.load(Ordering::Relaxed) + bytes, Ordering::Relaxed);
        self.request_sync(&tail.config);
        if unsaved / URGENT_BYTES < (unsaved + bytes) / URGENT_BYTES {
            self.environment.maintenance.request_save(self.number);
        }
    }

    /// Notes that a segment was sealed.
    pub(crate) fn add_sealed_bytes(&self, bytes: u64) {
        self.sealed_bytes.fetch_add(bytes, Ordering::AcqRel);
    }

    /// Requests a sync if `flush.messages` or `flush.ms` requires one before the next tick.
    /// `flush.messages=1` needs no request, because the append waits for its sync.
    fn request_sync(&self, config: &LogConfig) {
        let unsynced = || self.log_end().0.abs_diff(self.recovery_point().0);
        let is_counted = (2..i64::MAX as u64).contains(&config.flush_messages);
        let (urgency, after) = if is_counted && unsynced() >= config.flush_messages {
            (SYNC_REQUESTED_NOW, Duration::ZERO)
        } else if u128::from(config.flush_ms) < SYNC_INTERVAL.as_millis() {
            (SYNC_SCHEDULED, Duration::from_millis(config.flush_ms))
        } else {
            return;
        };
        if self.sync_request.fetch_max(urgency, Ordering::AcqRel) < urgency {
            self.environment.maintenance.schedule_sync(self.number, Instant::now() + after);
        }
    }

    /// Records that a requested sync has started, so that later appends request another.
    pub(crate) fn sync_started(&self) {
        self.sync_request.store(SYNC_NOT_REQUESTED, Ordering::Release);
    }

    /// The segment that holds `offset`, or the first one behind it.
    pub(crate) fn segment_index(segments: &SegmentList, offset: Offset) -> usize {
        segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1)
    }

    /// Estimates the bytes between two offsets from the positions of whole batches.
    pub(crate) fn bytes_between(&self, from: Offset, upper: Offset) -> Result<u64, ReadError> {
        if from >= upper {
            return Ok(0);
        }
        let segments = self.segments.load_full();
        let mut total = 0;
        for segment in segments.iter().skip(Self::segment_index(&segments, from)) {
            if segment.base_offset >= upper {
                break;
            }
            total += self.position_in(segment, upper)? - self.position_in(segment, from)?;
        }
        Ok(total)
    }

    fn position_in(&self, segment: &Segment, offset: Offset) -> Result<u64, ReadError> {
        if offset <= segment.base_offset {
            return Ok(0);
        }
        if offset >= self.log_end() {
            return Ok(segment.size());
        }
        match segment.map(&self.environment)? {
            None => Ok(0),
            Some(map) => Ok(segment.position_of_end(&self.environment, &map, offset)? as u64),
        }
    }
}
