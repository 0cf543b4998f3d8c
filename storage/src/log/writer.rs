//! The writer's side of one log: append, roll, move its offsets, remove its oldest segments.
//!
//! The caller holds the partition's one lock and so has `&mut Log`. Everything that a reader
//! needs is published through [`LogState`](crate::log::state::LogState), in the order its head
//! gives.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use milena_protocol::ids::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp, Uuid,
};
use milena_protocol::record::batch::{Batch, HEADER_BYTES, patch};
use milena_protocol::record::expected_offset::OffsetConflict;

use crate::config::{LogConfig, LogTimestamps};
use crate::error::{AppendError, StorageError};
use crate::index::producers::{ActiveProducer, ProducerChange, ProducerWrite};
use crate::log::admission::{self, AdmittedBatch, AppendOrigin, StoredForm};
use crate::log::append::IncomingBatch;
use crate::log::current_location::LogPlace;
use crate::log::damage::LogDamage;
use crate::log::evidence::IncompleteLog;
use crate::log::flush::FlushHandle;
use crate::log::published::PublishedLog;
use crate::log::reader::LogReader;
use crate::log::retention::RemovedSegment;
use crate::log::start_offset::StartHandle;
use crate::log::state::{LogState, LogTail};
use crate::planted::SpaceBug;
use crate::space::Purpose;

/// The parameters of a leader append.
#[derive(Clone, Copy, Debug)]
pub struct AppendContext {
    /// The leader's epoch, written into the batch.
    pub leader_epoch: LeaderEpoch,
    pub now: Timestamp,
    pub origin: AppendOrigin,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    /// Offset of its first record.
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// The assigned timestamp, on topics that use log append time.
    pub log_append_time: Option<Timestamp>,
    /// First readable offset of the log.
    pub log_start_offset: Offset,
    /// Whether the batch is a retry. If so, nothing was appended and the offsets are the original
    /// ones.
    pub duplicate: bool,
}

/// Who has assigned the offsets of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlacedBy {
    Replica,
    /// Another cluster. Its checksum has been verified.
    Source,
}

/// The writer of one log.
#[derive(Debug)]
#[repr(C)]
pub struct Log {
    /// That of `state`, one load closer.
    published: Arc<PublishedLog>,
    pub(crate) state: Arc<LogState>,
    /// See [`Log::reserve_offsets`].
    pub(crate) reserved_end: Option<Offset>,
    /// The share of the reserve that its batches may use.
    pub(crate) purpose: Purpose,
    /// See [`Log::mark_acknowledged`].
    pub(crate) acknowledged_end: Offset,
    pub(crate) acknowledged_epoch: LeaderEpoch,
    // Appends use only the fields above.
    /// The same state, for handles that follow the log when it moves to another directory.
    pub(crate) place: Arc<LogPlace>,
    pub(crate) incomplete: Option<IncompleteLog>,
    /// The log start offset when the log was opened.
    pub(crate) opened_start: Offset,
    /// Records below this offset are from before the log was opened. They may be committed although
    /// they are above the high watermark, which came from a checkpoint.
    pub(crate) recovered_end: Offset,
    /// The offsets that are quarantined and not truncated yet, and whether their copy is permanent.
    pub(crate) quarantined: Option<(Range<Offset>, bool)>,
    /// A high watermark and an end offset that the log had before the machine restarted.
    pub(crate) before_reboot: Option<Range<Offset>>,
    /// The files with records from the write buffer or sync journal that do not continue the log.
    pub(crate) rejected_files: Vec<PathBuf>,
}

impl Log {
    pub(crate) fn new(state: LogState) -> Self {
        let state = Arc::new(state);
        let (place, recovered_end) = (LogPlace::new(Arc::clone(&state)), state.log_end());
        let opened_start = state.log_start();
        Self {
            purpose: Purpose::of_log(&state.topic, state.topic_id),
            published: Arc::clone(&state.published),
            state,
            place,
            incomplete: None,
            reserved_end: None,
            acknowledged_end: Offset::NONE,
            acknowledged_epoch: LeaderEpoch::NONE,
            opened_start,
            recovered_end,
            quarantined: None,
            before_reboot: None,
            rejected_files: Vec::new(),
        }
    }

    /// Makes a copy in another directory the log, for this writer and for all readers and handles.
    pub(crate) fn move_to(&mut self, state: Arc<LogState>) {
        self.place.move_to(Arc::clone(&state));
        self.published.set_successor(Arc::clone(&state.published));
        self.published = Arc::clone(&state.published);
        self.state = state;
    }

    pub fn topic(&self) -> &str {
        &self.state.topic
    }

    pub fn topic_id(&self) -> Uuid {
        self.state.topic_id
    }

    pub fn partition(&self) -> PartitionIndex {
        self.state.partition
    }

    /// Creates a reader. Any number of readers may be used, on any thread.
    pub fn reader(&self) -> Arc<LogReader> {
        Arc::new(LogReader::new(Arc::clone(&self.place)))
    }

    /// Returns a handle for waiting for durability outside the partition's lock.
    pub fn flush_handle(&self) -> FlushHandle {
        FlushHandle::new(Arc::clone(&self.place))
    }

    /// Syncs everything that is in the log. Blocks.
    ///
    /// # Errors
    /// Fails if the sync fails, which takes the directory offline.
    pub fn flush(&self) -> Result<(), StorageError> {
        self.state.flush(self.state.log_end())
    }

    /// Returns the offset below which everything is durable.
    #[inline]
    pub fn flushed_offset(&self) -> Offset {
        self.published.durable_end()
    }

    /// Makes sure that the metadata log can take `bytes` more, and still leaves the space for
    /// changes that cannot be rejected. Allocates them if they fit into the active segment.
    ///
    /// # Errors
    /// [`StorageError::Full`], or when the directory is offline.
    pub fn ensure_capacity(&self, bytes: usize) -> Result<(), StorageError> {
        let state = &*self.state;
        state.ensure_available()?;
        state.ensure_capacity(&mut state.tail.lock(), bytes)
    }

    /// Returns the first readable offset, in the remote tier if the log has one.
    #[inline]
    pub fn log_start_offset(&self) -> Offset {
        self.published.earliest_offset()
    }

    /// Returns the first offset on the disk.
    #[inline]
    pub fn local_start_offset(&self) -> Offset {
        self.published.log_start()
    }

    /// Returns the offset after the last record.
    #[inline]
    pub fn log_end_offset(&self) -> Offset {
        self.published.log_end()
    }

    /// Returns the offset after the last committed record, as set by the caller.
    #[inline]
    pub fn high_watermark(&self) -> Offset {
        self.published.high_watermark()
    }

    #[inline]
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.published.latest_epoch()
    }

    /// Starts a leader epoch at the log end before anything is written in it, so that the previous
    /// epoch ends here (KIP-101). This does not survive a restart.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        let mut tail = self.state.tail.lock();
        tail.epochs_changed |=
            self.state.change_epochs(|it| it.assign(epoch, self.state.log_end()));
    }

    /// Forgets epochs that have no records. A former leader calls this when it becomes a follower:
    /// the new leader may send records of an older epoch for the same offsets.
    pub fn forget_unwritten_epochs(&mut self) {
        let mut tail = self.state.tail.lock();
        tail.epochs_changed |= self.state.change_epochs(|it| it.truncate_to(self.state.log_end()));
    }

    /// Returns the records lost when the log was opened, or `None` if all were readable.
    pub fn damage(&self) -> Option<&LogDamage> {
        self.state.damage.as_ref()
    }

    /// Damage that was repaired without a loss when the log was opened, one sentence each.
    pub fn repairs_at_open(&self) -> &[String] {
        &self.state.repairs
    }

    pub fn config(&self) -> Arc<LogConfig> {
        self.state.config.load_full()
    }

    /// Changes the settings, from the next append on. A shorter expiry of producers applies at
    /// once, if the directory has a budget for them.
    pub fn set_config(&mut self, config: LogConfig) {
        self.state.set_tiered(config.local_retention.is_some());
        let config = self.state.environment.configs.share(config);
        let mut tail = self.state.tail.lock();
        if tail.producers.set_expiration(config.producer_id_expiration_ms) {
            // Or they would return with the next start, if the setting is raised again.
            tail.are_saved_producers_outdated = true;
            self.state.environment.maintenance.mark_active(self.state.number);
            self.state.environment.maintenance.request_save(self.state.number);
        }
        self.state.set_config(&mut tail, config);
    }

    /// Returns the log's active producers, ordered by id.
    pub fn producers(&self) -> Vec<ActiveProducer> {
        self.state.tail.lock().producers.active()
    }

    /// Returns one of the [active producers](Self::producers), without copying the others.
    pub fn producer(&self, id: ProducerId) -> Option<ActiveProducer> {
        self.state.tail.lock().producers.describe(id)
    }

    pub fn has_open_transaction(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.state.tail.lock().producers.has_open_transaction(id, epoch)
    }

    /// Returns the epoch of a producer's open transaction, if it has one.
    pub fn open_transaction_epoch(&self, id: ProducerId) -> Option<ProducerEpoch> {
        self.state.tail.lock().producers.open_transaction_epoch(id)
    }

    /// Returns whether the log has state for a producer.
    pub fn knows_producer(&self, id: ProducerId) -> bool {
        self.state.tail.lock().producers.knows(id)
    }

    /// Lets a producer's next transaction skip the sequence numbers of a batch that was rejected
    /// with [`AppendError::OffsetConflict`]. The producer must be one that does not reuse them.
    pub fn spend_sequences(&mut self, rejected: &Batch<'_>) {
        let write = ProducerWrite::of(rejected, Offset::NONE);
        self.state.tail.lock().producers.spend_sequences(&write);
    }

    /// Returns the offset of a producer's newest record, if it has one in its current epoch.
    pub fn last_offset_of(&self, id: ProducerId) -> Option<Offset> {
        self.state.tail.lock().producers.last_offset_of(id)
    }

    /// Returns the first offset of the oldest transaction that is open, or whose marker may be
    /// among damaged batches. The last stable offset is the minimum of this and the high watermark.
    #[inline]
    pub fn first_open_transaction_offset(&self) -> Option<Offset> {
        self.state.tail.first_undecided_offset()
    }

    /// Appends one batch as the partition's leader: validates it, detects duplicates, assigns
    /// offsets and stores it.
    ///
    /// # Errors
    /// Nothing was appended; see [`AppendError`].
    pub fn append_as_leader(
        &mut self,
        batch: &[u8],
        context: AppendContext,
    ) -> Result<AppendInfo, AppendError> {
        let batch = admission::single_batch(batch)?;
        self.state.ensure_available()?;
        let admitted =
            admission::admit(batch, &self.state.config.load(), context.origin, context.now, None)?;
        self.append_admitted(admitted, context)
    }

    /// Appends a batch that [`LogReader::admit`] has checked.
    pub fn append_admitted(
        &mut self,
        admitted: AdmittedBatch<'_>,
        context: AppendContext,
    ) -> Result<AppendInfo, AppendError> {
        let AdmittedBatch { batch, form, expected_offset, rejection } = admitted;
        let state = &*self.state;
        state.ensure_available()?;
        let mut tail = state.tail.lock();
        let base_offset = state.log_end();
        let latest = state.latest_epoch().unwrap_or(LeaderEpoch::NONE);
        if context.leader_epoch < latest {
            return Err(AppendError::StaleLeaderEpoch { latest, found: context.leader_epoch });
        }
        let change = admission::producer_change(&batch, base_offset);
        let checked = check_producer(state, &tail, &change, context.origin, expected_offset);
        if let Some(retried) = checked? {
            return Ok(AppendInfo { log_start_offset: state.earliest_offset(), ..retried });
        }
        // After the producer check: the retry of a stored batch is neither invalid nor a conflict.
        if let Some(rejection) = rejection {
            return Err((*rejection).into());
        }
        if let Some(expected) = expected_offset.filter(|expected| *expected != base_offset) {
            return Err(OffsetConflict { expected, next: base_offset }.into());
        }
        let (mut bytes, mut head, log_append_time);
        let (head, body) = match form {
            StoredForm::AsSent { head: original } => {
                head = original;
                log_append_time = None;
                (&mut head[..], batch.records_bytes())
            }
            StoredForm::Rebuilt { batch, log_append_time: stamp } => {
                bytes = batch;
                log_append_time = stamp;
                let head_bytes = HEADER_BYTES.min(bytes.len());
                let (head, body) = bytes.split_at_mut(head_bytes);
                (head, &*body)
            }
        };
        patch::place(head, base_offset, context.leader_epoch);
        let last_offset = base_offset.plus(i64::from(batch.last_offset_delta()));
        let incoming = IncomingBatch {
            max_timestamp: admission::max_timestamp(head),
            head,
            body,
            base_offset,
            last_offset,
            record_count: batch.record_count(),
            leader_epoch: context.leader_epoch,
            purpose: self.purpose_of(&batch),
        };
        state.append(&mut tail, incoming, context.now)?;
        update_producer_state(state, &mut tail, change, log_append_time, context.now);
        state.tail.unlock(tail);
        let log_start_offset = state.earliest_offset();
        Ok(AppendInfo {
            base_offset,
            last_offset,
            log_append_time,
            log_start_offset,
            duplicate: false,
        })
    }

    /// Appends batches that already have offsets, byte for byte: those fetched from another
    /// replica, or the metadata quorum's own. A truncated last batch is skipped. Returns the new
    /// log end offset.
    ///
    /// # Errors
    /// On failure, the batches before the invalid one have been appended.
    #[inline]
    pub fn append_as_follower(
        &mut self,
        records: &[u8],
        now: Timestamp,
    ) -> Result<Offset, AppendError> {
        self.append_placed(records, now, PlacedBy::Replica)
    }

    pub(crate) fn append_placed(
        &mut self,
        records: &[u8],
        now: Timestamp,
        placed_by: PlacedBy,
    ) -> Result<Offset, AppendError> {
        let state = &*self.state;
        state.ensure_available()?;
        let mut tail = state.tail.lock();
        let mut rest = records;
        while let Some((batch, behind)) = admission::next_complete_batch(rest)? {
            rest = behind;
            let log_end_offset = state.log_end();
            // Offsets may have gaps: compaction leaves them, and an empty log accepts any start
            // offset.
            let (found, last_offset) = (batch.base_offset(), batch.last_offset());
            if found < log_end_offset || last_offset < found || last_offset.0 == i64::MAX {
                return Err(AppendError::UnexpectedOffset { log_end_offset, found });
            }
            let latest = state.latest_epoch().unwrap_or(LeaderEpoch::NONE);
            if batch.leader_epoch() < latest {
                return Err(AppendError::StaleLeaderEpoch { latest, found: batch.leader_epoch() });
            }
            if placed_by == PlacedBy::Replica {
                batch.verify_crc()?;
            }
            let incoming = IncomingBatch {
                head: batch.bytes(),
                body: &[],
                base_offset: batch.base_offset(),
                last_offset: batch.last_offset(),
                record_count: batch.record_count(),
                max_timestamp: batch.max_timestamp(),
                leader_epoch: batch.leader_epoch(),
                purpose: match SpaceBug::FollowersUseReserve.is_planted() {
                    true => Purpose::Metadata,
                    false => self.purpose_of(&batch),
                },
            };
            state.append(&mut tail, incoming, now)?;
            let change = admission::producer_change(&batch, batch.base_offset());
            update_producer_state(state, &mut tail, change, None, Timestamp(0));
        }
        state.tail.unlock(tail);
        Ok(state.log_end())
    }

    #[inline]
    fn purpose_of(&self, batch: &Batch<'_>) -> Purpose {
        if self.purpose == Purpose::Coordinators && SpaceBug::OffsetsUseReserve.is_planted() {
            return Purpose::Metadata;
        }
        let is_control = batch.attributes().is_control();
        self.purpose.of_batch(is_control && !SpaceBug::MarkersNeedSpace.is_planted())
    }

    /// Advances the high watermark. It never decreases and never exceeds the log end.
    #[inline]
    pub fn update_high_watermark(&mut self, offset: Offset) {
        let offset = offset.min(self.log_end_offset());
        if offset > self.high_watermark() {
            self.commit(offset);
        }
    }

    fn commit(&mut self, offset: Offset) {
        let mut tail = self.state.tail.lock();
        self.state.update_written_mark(&mut tail, |mark| mark.committed = offset);
        self.published.set_high_watermark(offset);
        self.state.tail.unlock(tail);
    }

    /// Returns the epoch that [`Self::set_followed_epoch`] stored, or −1.
    pub fn followed_epoch(&self) -> LeaderEpoch {
        self.state.tail.lock().mark.followed_epoch
    }

    /// Stores a leader epoch in the log's marks, for the replication protocol. It survives a kill
    /// at once, and a power loss together with the next record that is synced. It is forgotten if
    /// the log loses records that it was stored with.
    pub fn set_followed_epoch(&mut self, epoch: LeaderEpoch) {
        let mut tail = self.state.tail.lock();
        if tail.mark.followed_epoch != epoch {
            self.state.update_written_mark(&mut tail, |mark| mark.followed_epoch = epoch);
            self.state.environment.maintenance.mark_active(self.state.number);
            drop(tail);
            // Before any log calls `flush_marks`, so that one sync serves many.
            self.state.refresh_durable_mark();
        }
    }

    /// Advances the log start offset, as [`StartHandle::advance`] does.
    ///
    /// # Errors
    /// Fails if the offset cannot be persisted; the log start is then unchanged.
    pub fn advance_log_start_offset(&mut self, offset: Offset) -> Result<(), StorageError> {
        self.start_handle().advance(offset)
    }

    /// Returns a handle for advancing the log start outside the partition's lock.
    pub fn start_handle(&self) -> StartHandle {
        StartHandle::new(Arc::clone(&self.place))
    }

    /// Rolls a new segment, unless the active one is empty.
    ///
    /// # Errors
    /// Fails on a disk error; the log keeps its old active segment.
    pub fn roll(&mut self, now: Timestamp) -> Result<(), StorageError> {
        let mut tail = self.state.tail.lock();
        self.state.roll(&mut tail, self.state.log_end(), now)
    }

    /// Removes segments, as [`StartHandle::apply_retention`] does.
    pub fn apply_retention(&mut self, now: Timestamp) -> Result<Vec<RemovedSegment>, StorageError> {
        self.start_handle().apply_retention(now)
    }
}

/// Checks the idempotence and marker rules before a leader assigns offsets to a batch. Returns
/// `Some` with the original result for a duplicate.
fn check_producer(
    state: &LogState,
    tail: &LogTail,
    change: &ProducerChange,
    origin: AppendOrigin,
    expected_offset: Option<Offset>,
) -> Result<Option<AppendInfo>, AppendError> {
    match change {
        ProducerChange::Write(write) if origin == AppendOrigin::Client => {
            if let Some(doubt) = tail.producers.unaccepted_doubt() {
                return Err(state.doubt_error(doubt).into());
            }
            let retried = match expected_offset {
                Some(expected) => tail.producers.check_conditional(write, expected)?,
                None => tail.producers.check(write)?,
            };
            Ok(retried.map(|first| AppendInfo {
                base_offset: first.first_offset(),
                last_offset: first.last_offset,
                log_append_time: (tail.config.timestamp_type == LogTimestamps::LogAppendTime)
                    .then_some(first.timestamp),
                log_start_offset: Offset::NONE,
                duplicate: true,
            }))
        }
        ProducerChange::Marker { marker, .. } => {
            let is_raised = origin == AppendOrigin::BumpedEpochMarker;
            tail.producers.check_marker(marker, is_raised).map(|()| None)
        }
        ProducerChange::Write(_) | ProducerChange::Nothing => Ok(None),
    }
}

/// Applies a stored batch to the producer and transaction state.
fn update_producer_state(
    state: &LogState,
    tail: &mut LogTail,
    change: ProducerChange,
    log_append_time: Option<Timestamp>,
    received_at: Timestamp,
) {
    match change {
        ProducerChange::Nothing => return,
        ProducerChange::Write(mut write) => {
            write.timestamp = log_append_time.unwrap_or(write.timestamp);
            write.received_at = received_at;
            tail.producers.record_append(&write);
        }
        ProducerChange::Marker { marker, aborts } => {
            if let Some(aborted) = tail.producers.end_transaction(&marker, aborts) {
                state.active().with_transactions(|index| index.push(aborted));
            }
        }
    }
    tail.producers_changed = true;
}
