//! The queue of one partition: its batches in order, their sequence numbers, and batches in flight.
//!
//! Ordering within a partition works as follows. Batches are sent from the front. A failed batch
//! returns to its position, and nothing more is sent until every batch in flight has returned too;
//! then all are sent again in order with their old sequences, so that the broker recognises
//! duplicates. The first batch of a producer identity is sent alone: a broker that does not know
//! the producer accepts any first sequence, so the second batch could be accepted after the first
//! was rejected.
//!
//! When the producer gives up on a batch that has a sequence, later sequences may have a permanent
//! gap. The partition then continues under a new producer id, where sequences start at 0. A batch
//! that may already be written must not change its id, or it would be written twice. So the queue
//! first resolves uncertain batches: no new batch is sent, and those sent before are repeated in
//! order with their old sequences until the broker has responded for each. The broker either has
//! the batch, accepts it, or lacks the preceding sequence, which proves that the batch is not in
//! the log.
//!
//! A batch that is larger than the topic allows is split in half, down to single records. The
//! halves replace it and share its sequences, so that later batches keep theirs.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use milena_base::backoff::Backoff;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp};
use milena_protocol::record::builder::NewHeader;
use milena_protocol::record::compression::CompressionError;
use milena_protocol::record::{BatchBuilder, BatchOptions};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::delivery::{BatchOutcome, Delivered, Delivery};
use super::failures::{Caller, CallerFailures};
use super::options::ProducerOptions;
use super::record::NewRecord;
use super::statistics::ProducerStatistics;
use super::topic_map::TopicMap;
use crate::consumer::Key;
use crate::error::{ClientError, Refused};
use crate::metadata::Topic;

/// The producer id and epoch under which sequences are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdentity {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
}

/// The queues of all partitions that were written to.
#[derive(Debug, Default)]
pub struct RecordAccumulator {
    lanes: TopicMap<Key, PartitionQueue>,
    /// Partitions with something to send, each once; the one that has waited longest comes first.
    active: VecDeque<Key>,
    flushing: usize,
    closed: bool,
    /// The number of failures that flushes have reported, and the last of them.
    reports: u64,
    last_report: Option<ClientError>,
}

/// The queue of one partition.
#[derive(Debug, Default)]
pub struct PartitionQueue {
    /// The partition, for log lines; `None` in tests.
    key: Option<Key>,
    queue: VecDeque<ProducerBatch>,
    is_active: bool,
    /// The outcomes of all batches that are queued or in flight, by order.
    unsettled: BTreeMap<u64, Arc<BatchOutcome>>,
    under_way: usize,
    /// The number of records so far. The order of a batch is the number of its first record.
    next_order: u64,
    identity: Option<ProducerIdentity>,
    /// The last identity that was abandoned here because its sequences have a gap.
    retired: Option<ProducerIdentity>,
    next_sequence: i32,
    /// The broker has acknowledged a batch of this identity.
    is_known: bool,
    /// A batch has failed: nothing is sent until the others in flight have returned.
    is_recovering: bool,
    /// A sequence is lost: a new identity is needed once nothing is in flight.
    needs_renewal: bool,
    retry_at: Option<Instant>,
    backoff: Backoff,
    /// Why nothing could be sent at the last attempt.
    trouble: Option<ClientError>,
    /// The error of the first batch that was given up since the last transaction.
    lost: Option<ClientError>,
    /// The same since the last transaction or checked flush.
    unreported: Option<ClientError>,
    caller_failures: CallerFailures,
    counters: ProducerStatistics,
}

/// Records that are sent together.
#[derive(Debug)]
pub struct ProducerBatch {
    order: u64,
    builder: BatchBuilder,
    sequenced: Option<(ProducerIdentity, Sequence)>,
    /// The batch may have been written: an attempt ended without a response that rules this out.
    is_uncertain: bool,
    encoded: Option<Bytes>,
    is_full: bool,
    /// Its records must be stored together, so it cannot be split.
    is_atomic: bool,
    attempts: u32,
    began: Instant,
    last: Option<ClientError>,
    outcome: Arc<BatchOutcome>,
    /// Who has sent its records.
    callers: Vec<Caller>,
    memory: Option<OwnedSemaphorePermit>,
}

/// Locks the queues. A panic in another task cannot leave them half modified, so poisoning is
/// ignored.
pub fn lock(lanes: &Mutex<RecordAccumulator>) -> MutexGuard<'_, RecordAccumulator> {
    lanes.lock().unwrap_or_else(PoisonError::into_inner)
}

impl RecordAccumulator {
    /// Appends a record to its partition's queue. Also returns whether to wake the sender.
    ///
    /// # Errors
    /// When the producer is closed.
    pub fn append(
        &mut self,
        topic: &Topic,
        partition: PartitionIndex,
        record: &NewRecord,
        memory: OwnedSemaphorePermit,
        options: &ProducerOptions,
    ) -> Result<(Delivery, bool), ClientError> {
        Ok(self.active_lane(topic, partition)?.append(record, memory, options))
    }

    /// Queues records as a batch of their own that is never split, and returns the delivery of the
    /// first. The caller must wake the sender.
    ///
    /// # Errors
    /// When the producer is closed.
    pub fn append_atomic(
        &mut self,
        topic: &Topic,
        partition: PartitionIndex,
        records: &[NewRecord],
        memory: OwnedSemaphorePermit,
        options: &ProducerOptions,
    ) -> Result<Delivery, ClientError> {
        let lane = self.active_lane(topic, partition)?;
        lane.begin_batch(options);
        let Some(batch) = lane.queue.back_mut() else { unreachable!("a batch was just begun") };
        for record in records {
            batch.append(record);
        }
        (batch.memory, batch.is_full, batch.is_atomic) = (Some(memory), true, true);
        lane.next_order += records.len() as u64;
        Ok(Delivery { outcome: Arc::clone(&batch.outcome), index: 0 })
    }

    fn active_lane(
        &mut self,
        topic: &Topic,
        partition: PartitionIndex,
    ) -> Result<&mut PartitionQueue, ClientError> {
        if self.closed {
            return Err(ClientError::Closed);
        }
        let key = (Arc::clone(&topic.name), partition);
        let lane = self.lanes.entry(key).or_default();
        if !lane.is_active {
            let key = (Arc::clone(&topic.name), partition);
            (lane.is_active, lane.key) = (true, Some(key.clone()));
            self.active.push_back(key);
        }
        Ok(lane)
    }

    /// Stops batches from lingering until [`Self::end_flush`]. Returns the outcomes to wait for.
    pub fn begin_flush(&mut self) -> Vec<Arc<BatchOutcome>> {
        self.flushing += 1;
        self.lanes.values().flat_map(|lane| lane.unsettled.values().cloned()).collect()
    }

    /// Ends a flush, because it is complete or its future was dropped.
    pub fn end_flush(&mut self) {
        self.flushing = self.flushing.saturating_sub(1);
    }

    /// Returns the number of failures that [`Self::report_failure`] has taken.
    pub fn reports(&self) -> u64 {
        self.reports
    }

    /// Takes the failures that no flush has reported, and returns one. A flush that began after
    /// `earlier_reports` also gets one that a concurrent flush has taken, and the caller gets a
    /// failure of its own records even if another task's flush has reported it.
    pub fn report_failure(&mut self, earlier_reports: u64) -> Option<ClientError> {
        for error in self.lanes.values_mut().filter_map(|lane| lane.unreported.take()) {
            self.reports += 1;
            self.last_report = Some(error);
        }
        let (caller, mut own) = (Caller::current(), None);
        for lane in self.lanes.values_mut() {
            own = own.or(lane.caller_failures.take(caller));
        }
        own.or_else(|| self.last_report.clone().filter(|_| self.reports > earlier_reports))
    }

    /// Sums the counters of all partitions.
    pub fn statistics(&self) -> ProducerStatistics {
        let mut total = ProducerStatistics::default();
        self.lanes.values().for_each(|lane| total.add(&lane.counters, lane.next_order));
        total
    }

    /// Returns whether a flush is in progress.
    pub fn is_flushing(&self) -> bool {
        self.flushing > 0
    }

    /// Records an error that keeps partitions from being sent. If it is final, their queued batches
    /// are given up.
    pub fn hinder(
        &mut self,
        error: &ClientError,
        is_meant: impl Fn(&Key, &PartitionQueue) -> bool,
    ) {
        for (key, lane) in &mut self.lanes {
            if is_meant(key, lane) {
                lane.hinder(error);
            }
        }
    }

    /// Returns the error of a batch that was given up since the last transaction, if there was one.
    pub fn loss(&self) -> Option<ClientError> {
        self.lanes.values().find_map(|lane| lane.lost.clone())
    }

    /// Gives up all queued batches; those in flight return by themselves.
    pub fn give_up_queued(&mut self, error: &ClientError) {
        for lane in self.lanes.values_mut() {
            lane.give_up_queued(error);
        }
    }

    /// Ends a transaction, when nothing is queued or in flight any more. With a new identity,
    /// sequences begin at 0.
    pub fn reset_after_transaction(&mut self, is_renamed: bool) {
        for lane in self.lanes.values_mut() {
            (lane.lost, lane.unreported) = (None, None);
            lane.caller_failures = CallerFailures::default();
            if is_renamed {
                (lane.identity, lane.retired) = (None, None);
                lane.needs_renewal = false;
            }
        }
    }

    /// Fails all queued batches and drops the queues.
    pub fn abandon(&mut self) {
        self.closed = true;
        self.lanes.clear();
        self.active.clear();
    }

    /// Returns the queue of a partition that has a batch in flight.
    pub fn lane(&mut self, key: &Key) -> Option<&mut PartitionQueue> {
        self.lanes.get_mut(key)
    }

    /// Marks a partition as having something to send.
    pub fn activate(&mut self, key: Key) {
        if let Some(lane) = self.lanes.get_mut(&key)
            && !std::mem::replace(&mut lane.is_active, true)
        {
            self.active.push_back(key);
        }
    }

    /// Returns the topics that were written to.
    pub fn topics(&self) -> impl Iterator<Item = Arc<str>> {
        self.lanes.keys().map(|key| Arc::clone(&key.0))
    }

    /// Calls `visit` for every partition with something to send, the one that has waited longest
    /// first. `visit` may take one batch from each. Returns when to call again.
    pub fn visit(
        &mut self,
        now: Instant,
        options: &ProducerOptions,
        mut visit: impl FnMut(&Key, &mut PartitionQueue),
    ) -> Option<Instant> {
        let linger = !self.is_flushing();
        let mut again: Option<Instant> = None;
        for _ in 0..self.active.len() {
            let Some(key) = self.active.pop_front() else { break };
            let Some(lane) = self.lanes.get_mut(&key) else { continue };
            lane.expire(now, options);
            if lane.is_ready(now, linger, options) {
                visit(&key, lane);
            }
            lane.is_active = !lane.queue.is_empty();
            if lane.is_active {
                let next = lane.next_look(now, options);
                again = Some(again.map_or(next, |again| again.min(next)));
                self.active.push_back(key);
            }
        }
        again
    }
}

impl PartitionQueue {
    fn append(
        &mut self,
        record: &NewRecord,
        memory: OwnedSemaphorePermit,
        options: &ProducerOptions,
    ) -> (Delivery, bool) {
        let cost = record.cost();
        let open = self.queue.back().filter(|batch| !batch.is_full);
        let overflows = open
            .is_some_and(|batch| batch.builder.uncompressed_bytes() + cost > options.batch_bytes);
        let fits = open.is_some() && !overflows;
        if !fits {
            self.begin_batch(options);
        }
        let Some(batch) = self.queue.back_mut() else { unreachable!("a batch was just begun") };
        // A busy partition will fill this batch too. The batches of a slow one stay small.
        if overflows {
            batch.builder.reserve(options.batch_bytes);
        }
        let index = batch.append(record);
        match &mut batch.memory {
            Some(held) => held.merge(memory),
            held => *held = Some(memory),
        }
        self.next_order += 1;
        batch.is_full = batch.builder.uncompressed_bytes() >= options.batch_bytes;
        let wake = !fits || batch.is_full;
        (Delivery { outcome: Arc::clone(&batch.outcome), index }, wake)
    }

    fn begin_batch(&mut self, options: &ProducerOptions) {
        if let Some(last) = self.queue.back_mut() {
            last.is_full = true;
        }
        let order = self.next_order;
        // The commit reports the failures of a transaction.
        let logged_as = self.key.clone().filter(|_| options.transactional_id.is_none());
        let outcome = BatchOutcome::new(logged_as);
        self.unsettled.insert(order, Arc::clone(&outcome));
        self.queue.push_back(ProducerBatch {
            order,
            builder: BatchBuilder::new(BatchOptions {
                compression: options.compression,
                compression_level: options.compression_level,
                is_transactional: options.transactional_id.is_some(),
                ..BatchOptions::default()
            }),
            sequenced: None,
            is_uncertain: false,
            encoded: None,
            is_full: false,
            is_atomic: false,
            attempts: 0,
            began: Instant::now(),
            last: None,
            outcome,
            callers: Vec::new(),
            memory: None,
        });
    }

    /// Gives up batches whose delivery timeout has passed.
    fn expire(&mut self, now: Instant, options: &ProducerOptions) {
        let limit = options.delivery_timeout;
        while self.queue.front().is_some_and(|batch| now >= batch.began + limit) {
            let Some(batch) = self.queue.pop_front() else { break };
            let last = self.trouble.as_ref().or(batch.last.as_ref()).map(ToString::to_string);
            let what = "a record was not acknowledged".to_owned();
            self.give_up(batch, ClientError::GaveUp { what, after: limit, last });
        }
        self.renew_identity();
    }

    /// Records why nothing can be sent. A final error gives up all queued batches.
    pub fn hinder(&mut self, error: &ClientError) {
        if error.is_retriable() {
            self.trouble = Some(error.clone());
            return;
        }
        self.give_up_queued(error);
    }

    fn give_up_queued(&mut self, error: &ClientError) {
        while let Some(batch) = self.queue.pop_front() {
            self.give_up(batch, error.clone());
        }
        self.renew_identity();
    }

    /// Returns whether a recorded error is keeping the partition from being sent.
    pub fn is_hindered(&self) -> bool {
        self.trouble.is_some()
    }

    fn is_ready(&self, now: Instant, linger: bool, options: &ProducerOptions) -> bool {
        let Some(front) = self.queue.front() else {
            return false;
        };
        // Before a new identity begins, only batches with an uncertain outcome are sent.
        let must_wait = (self.needs_renewal && front.sequenced.is_none())
            || (self.is_recovering && self.under_way > 0)
            || self.under_way >= self.max_in_flight(options)
            || self.retry_at.is_some_and(|at| now < at);
        let is_due = front.attempts > 0
            || front.is_full
            || self.queue.len() > 1
            || !linger
            || now >= front.began + options.linger;
        !must_wait && is_due
    }

    /// Returns the number of batches that may be in flight at once.
    fn max_in_flight(&self, options: &ProducerOptions) -> usize {
        let is_first = self.identity.is_some() && !self.is_known;
        if is_first { 1 } else { options.lane_width() }
    }

    /// Returns when to check this queue again if nothing happens.
    fn next_look(&self, now: Instant, options: &ProducerOptions) -> Instant {
        let Some(front) = self.queue.front() else {
            return now + options.delivery_timeout;
        };
        let expires = front.began + options.delivery_timeout;
        let lingered = front.began + options.linger;
        let times = [Some(lingered), self.retry_at].into_iter().flatten();
        times.filter(|at| *at > now).fold(expires, Instant::min)
    }

    /// Returns the identity for the next batch: the queue's own, or else the offered one, unless it
    /// was abandoned here.
    pub fn identity(&self, offered: Option<ProducerIdentity>) -> Option<ProducerIdentity> {
        self.identity.or(offered.filter(|offered| self.retired != Some(*offered)))
    }

    /// Returns an upper bound on the size of the next batch, in bytes.
    pub fn next_bytes(&self) -> usize {
        self.queue.front().map_or(0, |batch| batch.builder.uncompressed_bytes())
    }

    /// Takes the next batch for sending. If the batch has no sequence yet, it gets one under
    /// `identity`.
    pub fn take(&mut self, identity: Option<ProducerIdentity>) -> Option<ProducerBatch> {
        let mut batch = self.queue.pop_front()?;
        batch.is_full = true;
        batch.attempts += 1;
        if let (Some(identity), None) = (identity, batch.sequenced) {
            if self.identity != Some(identity) {
                self.identity = Some(identity);
                self.is_known = false;
                self.next_sequence = 0;
            }
            let sequence = Sequence(self.next_sequence);
            self.next_sequence = sequence.plus(batch.builder.record_count()).0;
            batch.sequenced = Some((identity, sequence));
        }
        self.under_way += 1;
        self.trouble = None;
        self.is_recovering = false;
        self.retry_at = None;
        Some(batch)
    }

    /// Handles an acknowledged batch.
    pub fn acknowledged(&mut self, batch: ProducerBatch, delivered: Delivered) {
        self.came_back();
        self.backoff.reset();
        self.is_known |=
            batch.sequenced.is_some_and(|(identity, _)| self.identity == Some(identity));
        self.unsettled.remove(&batch.order);
        self.counters.acknowledged_records += batch.record_count();
        self.counters.acknowledged_batches += 1;
        self.counters.acknowledged_bytes += batch.encoded.as_ref().map_or(0, Bytes::len) as u64;
        self.counters.total_latency += batch.began.elapsed();
        batch.outcome.acknowledge(delivered);
        self.renew_identity();
    }

    /// Handles a failed batch: it returns to the queue or is given up. Returns whether it will be
    /// sent again.
    pub fn failed(&mut self, mut batch: ProducerBatch, error: ClientError, now: Instant) -> bool {
        self.came_back();
        batch.is_uncertain = leaves_uncertain(&error, batch.is_uncertain);
        // The broker lacks a sequence because an earlier batch has not arrived.
        let is_behind = error.code() == Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER)
            && (self.needs_renewal || self.unsettled.keys().any(|order| *order < batch.order));
        let is_too_large = error.code() == Some(ErrorCode::MESSAGE_TOO_LARGE);
        if is_too_large && !batch.is_atomic && self.split_batch(&mut batch, &error) {
            self.counters.retries += 1;
            return true;
        }
        let again = error.is_retriable() || is_behind;
        if again {
            self.is_recovering = true;
            self.counters.retries += 1;
            if !is_behind {
                if let Some((topic, partition)) = &self.key {
                    let attempts = batch.attempts;
                    tracing::warn!(%topic, %partition, attempts, %error, "retrying a batch");
                }
                self.retry_at = Some(now + self.backoff.next_delay_after(&error));
            }
            batch.last = Some(error);
            self.put_back(batch);
        } else {
            self.give_up(batch, error);
        }
        self.renew_identity();
        again
    }

    /// Returns a batch to its position in the queue.
    fn put_back(&mut self, batch: ProducerBatch) {
        let place = self.queue.partition_point(|queued| queued.order < batch.order);
        self.queue.insert(place, batch);
    }

    /// Replaces a batch that is too large by two halves. Returns false for a single record.
    fn split_batch(&mut self, batch: &mut ProducerBatch, error: &ClientError) -> bool {
        let Some([first, second]) = batch.builder.halves() else {
            return false;
        };
        let at = first.record_count();
        let share = batch.memory.as_ref().map_or(0, OwnedSemaphorePermit::num_permits) / 2;
        let memory = [batch.memory.as_mut().and_then(|all| all.split(share)), batch.memory.take()];
        self.unsettled.remove(&batch.order);
        let parts = [(0, first), (at, second)].into_iter().zip(batch.outcome.split(at)).zip(memory);
        for (((skipped, builder), outcome), memory) in parts {
            let order = batch.order + u64::from(skipped.unsigned_abs());
            self.unsettled.insert(order, Arc::clone(&outcome));
            self.put_back(ProducerBatch {
                order,
                builder,
                sequenced: batch.sequenced.map(|(identity, first)| (identity, first.plus(skipped))),
                is_uncertain: batch.is_uncertain,
                encoded: None,
                is_full: true,
                is_atomic: false,
                attempts: batch.attempts,
                began: batch.began,
                last: Some(error.clone()),
                outcome,
                callers: batch.callers.clone(),
                memory,
            });
        }
        // Later batches in flight will be rejected for a missing sequence.
        self.is_recovering = true;
        true
    }

    /// Returns whether the sender should visit this partition again.
    pub fn has_more(&self) -> bool {
        !self.queue.is_empty()
    }

    fn came_back(&mut self) {
        debug_assert!(self.under_way > 0, "only sent batches can return");
        self.under_way = self.under_way.saturating_sub(1);
    }

    fn give_up(&mut self, batch: ProducerBatch, error: ClientError) {
        self.needs_renewal |= batch.sequenced.is_some();
        // Later batches in flight must return before anything is sent.
        self.is_recovering |= self.needs_renewal;
        self.unsettled.remove(&batch.order);
        self.lost.get_or_insert_with(|| error.clone());
        self.unreported.get_or_insert_with(|| error.clone());
        self.caller_failures.add(&batch.callers, &error);
        self.counters.failed_records += batch.record_count();
        batch.outcome.fail(error, batch.builder.record_count());
    }

    /// Restarts sequences after a loss, once nothing is in flight and no queued batch may have been
    /// written under the old identity.
    fn renew_identity(&mut self) {
        let is_open = |batch: &ProducerBatch| batch.sequenced.is_some() && batch.is_uncertain;
        if !self.needs_renewal || self.under_way > 0 || self.queue.iter().any(is_open) {
            return;
        }
        self.needs_renewal = false;
        self.retired = self.identity.take().or(self.retired);
        for batch in &mut self.queue {
            batch.sequenced = None;
            batch.encoded = None;
        }
    }
}

impl ProducerBatch {
    fn record_count(&self) -> u64 {
        u64::from(self.builder.record_count().unsigned_abs())
    }

    fn append(&mut self, record: &NewRecord) -> i32 {
        let caller = Caller::current();
        if self.callers.last() != Some(&caller) {
            self.callers.push(caller);
        }
        let index = self.builder.record_count();
        let headers: Vec<NewHeader<'_>> =
            record.headers.iter().map(|(name, value)| (name.as_str(), value.as_deref())).collect();
        let timestamp = record.timestamp.unwrap_or_else(now);
        self.builder.append(timestamp, record.key.as_deref(), record.value.as_deref(), &headers);
        index
    }

    /// Encodes the batch; the bytes are the same at every attempt under one identity.
    pub fn encode(&mut self) -> Result<Bytes, CompressionError> {
        if let Some(encoded) = &self.encoded {
            return Ok(encoded.clone());
        }
        let none =
            ProducerIdentity { producer_id: ProducerId::NONE, producer_epoch: ProducerEpoch::NONE };
        let (identity, sequence) = self.sequenced.unwrap_or((none, Sequence::NONE));
        self.builder.set_producer(identity.producer_id, identity.producer_epoch, sequence);
        let encoded = self.builder.build()?;
        self.encoded = Some(encoded.clone());
        Ok(encoded)
    }

    /// Interprets the broker's error code for this batch. Returns `Ok` if the broker has the
    /// records.
    pub fn judge(&self, code: ErrorCode, message: Option<&str>) -> Result<(), Refused> {
        // The batch is older than those that the broker remembers, so it was written.
        if code == ErrorCode::DUPLICATE_SEQUENCE_NUMBER && self.sequenced.is_some() {
            return Ok(());
        }
        Refused::check(code, message)
    }
}

impl Drop for ProducerBatch {
    fn drop(&mut self) {
        self.outcome.fail(ClientError::Closed, self.builder.record_count());
    }
}

/// Returns whether the batch may have been written, after an attempt that ended with this error.
fn leaves_uncertain(error: &ClientError, before: bool) -> bool {
    match error.code() {
        // The broker returns this only if the batch is not in the log, whatever earlier attempts
        // did.
        Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER) => false,
        // Rejected before anything was written, which says nothing about earlier attempts.
        Some(
            ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::LEADER_NOT_AVAILABLE
            | ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::UNKNOWN_LEADER_EPOCH
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::NOT_ENOUGH_REPLICAS
            | ErrorCode::MESSAGE_TOO_LARGE,
        ) => before,
        // After a lost connection, a timeout or slow replicas, the outcome is unknown.
        _ => true,
    }
}

fn now() -> Timestamp {
    if let Some(since) = crate::simulation::since_epoch() {
        return Timestamp(since.as_millis() as i64);
    }
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    Timestamp(since.map_or(0, |since| since.as_millis() as i64))
}

#[cfg(test)]
mod tests;
