//! The state of one log, shared by its writer, its readers and the directory's threads.
//!
//! * The writer (`Log`) holds `tail` while it appends, rolls or truncates.
//! * Readers take no lock that a writer holds while it works: they load the end offset, then the
//!   segment list, then a map's published length, each published after the data it covers.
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
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};
use parking_lot::{Mutex, RwLock};

use crate::config::LogConfig;
use crate::disk::OpenMode;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::disk::map::MapWriter;
use crate::environment::checkpoint_store::LogCheckpoints;
use crate::environment::{DirectoryEnvironment, LogNumber, SYNC_INTERVAL};
use crate::error::{ReadError, StorageError};
use crate::fast_writes::sync_journal::JournaledSegment;
use crate::fast_writes::write_buffer::ReadActivity;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::index::producers::ProducerStateManager;
use crate::log::buffering::Buffering;
use crate::log::damage::LogDamage;
use crate::log::derived::epochs_check;
use crate::log::evidence::{ReachedOffset, RecoveryEvidence};
use crate::log::growth_rate::{GrowthPace, NextSegment};
use crate::log::remote_bounds::RemoteBounds;
use crate::marks::{LogMark, MarkSlot};
use crate::segment::manifest::SegmentManifest;
use crate::segment::{Segment, TimestampOffset};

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

#[derive(Debug)]
pub(crate) struct LogState {
    pub(crate) topic: Arc<str>,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: PartitionIndex,
    pub(crate) number: LogNumber,
    pub(crate) directory: Arc<Path>,
    pub(crate) environment: Arc<DirectoryEnvironment>,
    /// The current configuration. Batches are validated against it without the writer's lock.
    pub(crate) config: ArcSwap<LogConfig>,
    pub(crate) segments: ArcSwap<SegmentList>,
    pub(crate) manifest: SegmentManifest,
    pub(crate) epochs: RwLock<LeaderEpochHistory>,
    epochs_file: Mutex<()>,
    pub(crate) tail: Mutex<LogTail>,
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
    /// Where its marks are stored; `None` if the disk had no space for them.
    pub(crate) mark_slot: Option<Arc<MarkSlot>>,
    pub(crate) durable_mark: Mutex<Option<LogMark>>,
    pub(crate) remote: RemoteBounds,
    pub(crate) reads: Arc<ReadActivity>,
    /// The first offset on the disk.
    log_start: AtomicI64,
    log_end: AtomicI64,
    high_watermark: AtomicI64,
    recovery_point: AtomicI64,
    journaled_end: AtomicI64,
    sealed_bytes: AtomicU64,
    unsaved_bytes: AtomicU64,
    appended_at: AtomicU32,
    names_dirty: AtomicBool,
    identity_synced: AtomicBool,
    deleted: AtomicBool,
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

/// State that only the writer changes and that background threads read briefly.
#[derive(Debug)]
pub(crate) struct LogTail {
    pub(crate) writer: Option<MapWriter>,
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
    pub(crate) config: LogConfig,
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
        let state = Self {
            topic: beginning.topic,
            topic_id: beginning.topic_id,
            partition: beginning.partition,
            number: beginning.number,
            directory: beginning.directory,
            damage: beginning.damage,
            evidence: beginning.evidence,
            repairs: beginning.repairs,
            config: ArcSwap::from_pointee(beginning.config),
            segments: ArcSwap::from_pointee(beginning.segments),
            epochs: RwLock::new(beginning.epochs),
            manifest: beginning.manifest,
            epochs_file: Mutex::new(()),
            tail: Mutex::new(beginning.tail),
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
            remote: beginning.remote,
            reads: Arc::default(),
            log_start: AtomicI64::new(beginning.log_start.0),
            log_end: AtomicI64::new(beginning.log_end.0),
            high_watermark: AtomicI64::new(beginning.high_watermark.0),
            recovery_point: AtomicI64::new(beginning.recovery_point.0),
            journaled_end: AtomicI64::new(beginning.recovery_point.0),
            sealed_bytes: AtomicU64::new(sealed),
            unsaved_bytes: AtomicU64::new(beginning.unsaved_bytes),
            appended_at: AtomicU32::new(environment.seconds()),
            // The process that created the files may have been killed before it synced the
            // directory.
            names_dirty: AtomicBool::new(true),
            identity_synced: AtomicBool::new(false),
            deleted: AtomicBool::new(false),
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

    pub(crate) fn log_start(&self) -> Offset {
        Offset(self.log_start.load(Ordering::Acquire))
    }

    /// The first offset of either tier.
    pub(crate) fn earliest_offset(&self) -> Offset {
        self.remote.earliest(self.log_start())
    }

    pub(crate) fn log_end(&self) -> Offset {
        Offset(self.log_end.load(Ordering::Acquire))
    }

    pub(crate) fn high_watermark(&self) -> Offset {
        Offset(self.high_watermark.load(Ordering::Acquire))
    }

    /// Returns the offset below which everything is durable, in its segment or in the sync journal.
    pub(crate) fn durable_end(&self) -> Offset {
        Offset(self.journaled_end.load(Ordering::Acquire)).max(self.recovery_point())
    }

    /// Whether appends are acknowledged only once they are durable.
    pub(crate) fn is_awaited(&self) -> bool {
        self.config.load().flush_messages == 1 || self.topic_id.is_reserved()
    }

    pub(crate) fn raise_journaled_end(&self, offset: Offset) {
        self.journaled_end.fetch_max(offset.0, Ordering::AcqRel);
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

    pub(crate) fn raise_log_start(&self, offset: Offset) {
        self.log_start.fetch_max(offset.0, Ordering::AcqRel);
    }

    pub(crate) fn raise_high_watermark(&self, offset: Offset) {
        self.high_watermark.fetch_max(offset.0, Ordering::AcqRel);
    }

    pub(crate) fn raise_recovery_point(&self, offset: Offset) {
        assert!(offset <= self.log_end(), "records up to {offset} cannot be synced");
        self.recovery_point.fetch_max(offset.0, Ordering::AcqRel);
    }

    /// Sets start and end after a truncation, which alone lowers them.
    pub(crate) fn reset_offsets(&self, start: Offset, end: Offset) {
        assert!(start <= end, "a log cannot start at {start} and end at {end}");
        self.truncation_count.fetch_add(1, Ordering::AcqRel);
        self.log_end.store(end.0, Ordering::Release);
        self.log_start.store(start.0, Ordering::Release);
        self.remote.truncate(start, end);
        for mark in [&self.high_watermark, &self.recovery_point, &self.journaled_end] {
            mark.fetch_min(end.0, Ordering::AcqRel);
            mark.fetch_max(start.0.min(end.0), Ordering::AcqRel);
        }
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
        self.unsaved_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn saved(&self, bytes: u64) {
        let unsaved = self.unsaved_bytes.fetch_sub(bytes, Ordering::Relaxed);
        assert!(bytes <= unsaved, "more bytes are saved than were appended");
    }

    /// Seconds of the environment's clock at the last append.
    pub(crate) fn appended_at(&self) -> u32 {
        self.appended_at.load(Ordering::Relaxed)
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
        self.identity_synced.store(true, Ordering::Release);
        Ok(())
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

    pub(crate) fn is_deleted(&self) -> bool {
        self.deleted.load(Ordering::Acquire)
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
        self.deleted.store(true, Ordering::Release);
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
    pub(crate) fn ensure_available(&self) -> Result<(), StorageError> {
        if self.is_deleted() {
            return Err(StorageError::Deleted);
        }
        self.environment.health.ensure_online()?;
        self.environment.health.ensure_log_online(self.number.0)
    }

    /// Makes an appended batch visible to readers, and schedules its sync and save.
    pub(crate) fn publish_append(&self, last_offset: Offset, bytes: u64) {
        assert!(last_offset.0 + 1 >= self.log_end().0, "an append lowers the log end");
        self.log_end.store(last_offset.0 + 1, Ordering::Release);
        self.appended_at.store(self.environment.seconds(), Ordering::Relaxed);
        let unsaved = self.unsaved_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.request_sync(&self.config.load());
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
        let unsynced = self.log_end().0.saturating_sub(self.recovery_point().0).unsigned_abs();
        let flush_after = Duration::from_millis(config.flush_ms);
        let (urgency, after) = if config.flush_messages > 1 && unsynced >= config.flush_messages {
            (SYNC_REQUESTED_NOW, Duration::ZERO)
        } else if flush_after < SYNC_INTERVAL {
            (SYNC_SCHEDULED, flush_after)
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
