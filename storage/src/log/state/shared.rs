//! Joins the parts of a log's state, and takes their locks in order.

use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};
use parking_lot::{Mutex, MutexGuard};

use super::durability::{Durability, SyncExclusion};
use super::epochs::SharedEpochs;
use super::marks::LogMarks;
use super::saves::{SavedSnapshots, UnsavedBytes};
use super::segments::{LogSegments, SegmentList};
use super::tail::{LogTail, TailLock};
use crate::config::LogConfig;
use crate::environment::checkpoint_store::LogCheckpoints;
use crate::environment::{DirectoryEnvironment, LogNumber};
use crate::error::{ReadError, StorageError};
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::log::damage::LogDamage;
use crate::log::evidence::{ReachedOffset, RecoveryEvidence};
use crate::log::published::PublishedLog;
use crate::log::remote_bounds::RemoteBounds;
use crate::marks::MarkSlot;
use crate::segment::Segment;
use crate::segment::manifest::SegmentManifest;
use crate::use_time::UseTime;

/// The file that holds a log's topic id.
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";

/// Dereferences to the part that readers hold directly.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct LogState {
    pub(crate) tail: TailLock,
    pub(crate) published: Arc<PublishedLog>,
    pub(crate) environment: Arc<DirectoryEnvironment>,
    pub(crate) topic_id: Uuid,
    pub(crate) number: LogNumber,
    pub(crate) unsaved: UnsavedBytes,
    appended_at: UseTime,
    pub(crate) partition: PartitionIndex,
    pub(crate) marks: LogMarks,
    // Most appends use only the fields above.
    pub(crate) topic: Arc<str>,
    pub(crate) directory: Arc<Path>,
    pub(crate) segments: LogSegments,
    pub(crate) manifest: SegmentManifest,
    pub(crate) epochs: SharedEpochs,
    pub(crate) durability: Durability,
    /// Held while the log is saved.
    pub(crate) saving: Mutex<SavedSnapshots>,
    /// Held while the log start offset is raised.
    pub(crate) log_start_lock: Mutex<()>,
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

/// The locks that a change of a log's files needs, in the order in which they are released.
pub(crate) struct ExclusiveLocks<'a> {
    pub(crate) tail: MutexGuard<'a, LogTail>,
    pub(crate) saving: MutexGuard<'a, SavedSnapshots>,
    pub(crate) syncs: SyncExclusion<'a>,
    _replacing: MutexGuard<'a, ()>,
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
            segments: LogSegments::new(beginning.segments),
            epochs: SharedEpochs::new(&published, beginning.epochs),
            published: Arc::new(published),
            manifest: beginning.manifest,
            tail: TailLock::new(beginning.tail),
            saving: Mutex::new(beginning.saving),
            log_start_lock: Mutex::default(),
            durability: Durability::new(beginning.recovery_point),
            marks: LogMarks::new(beginning.mark_slot),
            unsaved: UnsavedBytes::new(beginning.unsaved_bytes),
            appended_at: UseTime::new(environment.seconds()),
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
        self.durability.recovery_point()
    }

    pub(crate) fn active(&self) -> Arc<Segment> {
        self.segments.active()
    }

    /// Seconds of the environment's clock at the first call after the last append.
    pub(crate) fn appended_at(&self) -> u32 {
        self.appended_at.last(|| self.environment.seconds())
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

    /// Waits for appends, syncs, saves and changes of the segment list, and holds back new ones.
    pub(crate) fn lock_exclusively(&self) -> ExclusiveLocks<'_> {
        let _replacing = self.segments.lock();
        let syncs = self.durability.exclude_syncs();
        let saving = self.saving.lock();
        ExclusiveLocks { tail: self.tail.lock(), saving, syncs, _replacing }
    }

    /// Runs `work` while no other thread changes the log's files. Threads that waited check that
    /// the log still exists before they continue.
    pub(crate) fn with_segments_locked<T>(&self, work: impl FnOnce() -> T) -> T {
        let _locks = self.lock_exclusively();
        // Work that began under `tail` may still be running.
        self.marks.wait_for_store();
        self.tail.wait_for_resize();
        // A failure has taken the directory offline, or only leaves entries that the next
        // process rejects, because the files differ from them.
        let _ = self.environment.settle(&self.key());
        work()
    }

    pub(crate) fn set_deleted(&self) {
        self.mark_deleted();
        self.environment.health.forget_log(self.number.0);
        for segment in self.segments.load().iter() {
            segment.close(&self.environment);
        }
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
        let is_save_due = self.unsaved.note_appended(bytes);
        self.durability.request_sync(self, self.number, &tail.config);
        if is_save_due {
            self.environment.maintenance.request_save(self.number);
        }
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
