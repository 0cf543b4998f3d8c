//! The state of a log's idempotent and transactional producers.
//!
//! Per producer id: the epoch, the last five batches (so that a retry is recognised and gets the
//! original offset), and the open transaction. The state is derived by replaying the log; a
//! snapshot bounds how much must be replayed.
//!
//! Snapshot file, Kafka's format, all big-endian:
//!
//! | offset | size | field |
//! |---|---|---|
//! | 0 | 2 | version 1 |
//! | 2 | 4 | CRC-32C of bytes 6… |
//! | 6 | 4 | number of entries |
//! | 10 | 46 each | producer id i64, epoch i16, last sequence i32, last offset i64, offset delta i32, timestamp i64, coordinator epoch i32, first offset of the open transaction i64 (−1 none) |
//!
//! The snapshot holds only a producer's last batch. All five are in the [`window`] file, which is
//! used after a restart under the same kernel.

mod entry;
mod spent_sequences;
pub(crate) mod window;

use std::collections::{BTreeMap, HashMap};

use milena_protocol::ids::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use milena_protocol::record::batch::{Batch, crc32c};

use self::entry::{NO_BATCH, ProducerStateEntry};
pub use self::entry::{PRODUCER_ENTRY_BYTES, ProducerBatch};
use self::spent_sequences::SpentSequences;
use crate::error::AppendError;
use crate::index::AbortedTransaction;
use crate::producer_budget::ProducerAccount;

const SNAPSHOT_VERSION: i16 = 1;
const SNAPSHOT_HEADER_BYTES: usize = 10;
const SNAPSHOT_ENTRY_BYTES: usize = 46;

/// A producer as reported by DescribeProducers (KIP-664).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    pub producer_id: ProducerId,
    /// Its newest epoch.
    pub producer_epoch: ProducerEpoch,
    /// Sequence of its last record, −1 for none.
    pub last_sequence: Sequence,
    /// When it last wrote.
    pub last_timestamp: Timestamp,
    /// The epoch of the coordinator that last ended one of its transactions, or −1.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub transaction_start_offset: Option<Offset>,
}

/// The producer fields of a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProducerWrite {
    pub(crate) producer_id: ProducerId,
    pub(crate) producer_epoch: ProducerEpoch,
    pub(crate) base_sequence: Sequence,
    pub(crate) base_offset: Offset,
    pub(crate) last_offset_delta: i32,
    pub(crate) timestamp: Timestamp,
    pub(crate) is_transactional: bool,
    /// When this replica took the batch from its client; 0 if it did not.
    pub(crate) received_at: Timestamp,
}

impl ProducerWrite {
    /// Extracts the producer fields of a data batch that is assigned `base_offset`.
    pub(crate) fn of(batch: &Batch<'_>, base_offset: Offset) -> Self {
        Self {
            producer_id: batch.producer_id(),
            producer_epoch: batch.producer_epoch(),
            base_sequence: batch.base_sequence(),
            base_offset,
            last_offset_delta: batch.last_offset_delta(),
            timestamp: batch.max_timestamp(),
            is_transactional: batch.attributes().is_transactional(),
            received_at: Timestamp(0),
        }
    }

    fn last_sequence(&self) -> Sequence {
        self.base_sequence.plus(self.last_offset_delta)
    }
}

/// A marker that ends a transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TransactionMarker {
    pub(crate) producer_id: ProducerId,
    pub(crate) producer_epoch: ProducerEpoch,
    pub(crate) coordinator_epoch: i32,
    pub(crate) offset: Offset,
    pub(crate) timestamp: Timestamp,
}

/// The effect of a batch on the producer state.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ProducerChange {
    /// No change: no producer id, or a control batch that is not a transaction marker.
    Nothing,
    /// A producer wrote records.
    Write(ProducerWrite),
    /// A producer's transaction ended.
    Marker {
        marker: TransactionMarker,
        /// Whether the transaction was aborted.
        aborts: bool,
    },
}

/// The last batch of a producer that is in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastTrace {
    /// A data batch, which carries the producer's last sequence.
    Data {
        /// The last offset of the batch.
        last_offset: Offset,
    },
    /// A marker, which carries the producer's epoch.
    Marker { epoch: ProducerEpoch },
}

impl ActiveProducer {
    fn of(producer_id: ProducerId, entry: &ProducerStateEntry) -> Self {
        Self {
            producer_id,
            producer_epoch: entry.epoch,
            last_sequence: entry.last_sequence(),
            last_timestamp: entry.last_timestamp(),
            coordinator_epoch: entry.coordinator_epoch(),
            transaction_start_offset: entry.transaction_start(),
        }
    }
}

/// The producers of one log.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProducerStateManager {
    /// Not a hash table, which would double at once in all logs that the same producers write to.
    by_id: BTreeMap<ProducerId, ProducerStateEntry>,
    /// Open transactions by first offset: the first of them bounds the last stable offset.
    open: BTreeMap<Offset, ProducerId>,
    doubt: Option<ProducerDoubt>,
    spent: SpentSequences,
    account: ProducerAccount,
}

/// The state was derived without some damaged batches: see `log/producer_doubt.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerDoubt {
    /// The first damaged offset.
    pub(crate) from: Offset,
    /// Every transaction below this offset ended before the damage.
    stable_end: Offset,
    /// Whether no replica has a copy of the batches.
    is_accepted: bool,
}

impl ProducerStateManager {
    pub(crate) fn new(account: ProducerAccount) -> Self {
        Self { account, ..Self::default() }
    }

    /// Changes a producer, which is created in `epoch` if it is not known.
    #[inline]
    fn update<T>(
        &mut self,
        id: ProducerId,
        epoch: ProducerEpoch,
        change: impl FnOnce(&mut ProducerStateEntry) -> T,
    ) -> T {
        let mut created = None;
        let producer = match self.by_id.get_mut(&id) {
            Some(known) => known,
            None => created.insert(ProducerStateEntry::new(epoch)),
        };
        let before = producer.memory_bytes();
        producer.bump(epoch);
        let result = change(producer);
        let growth = producer.memory_bytes() - before;
        match created {
            Some(producer) => self.insert(id, producer),
            None if growth > 0 => self.account.add(growth),
            None => {}
        }
        result
    }

    #[cold]
    fn insert(&mut self, id: ProducerId, producer: ProducerStateEntry) {
        if self.account.is_sweep_due() {
            self.sweep();
        }
        self.account.add(producer.memory_bytes());
        if let Some(start) = producer.transaction_start() {
            self.open.insert(start, id);
        }
        if let Some(repeated) = self.by_id.insert(id, producer) {
            self.account.release(repeated.memory_bytes());
        }
    }

    /// How many producers are known.
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether a known producer has used transactions.
    pub(crate) fn has_transactional_producers(&self) -> bool {
        !self.open.is_empty() || self.by_id.values().any(|it| it.coordinator_epoch() >= 0)
    }

    /// Where the oldest open transaction begins.
    pub(crate) fn first_open_offset(&self) -> Option<Offset> {
        self.open.first_key_value().map(|(offset, _)| *offset)
    }

    /// Checks a client's batch before it gets an offset. `Some` if it is a retry of a batch that is
    /// in the log already.
    pub(crate) fn check(
        &self,
        write: &ProducerWrite,
    ) -> Result<Option<ProducerBatch>, AppendError> {
        let producer_id = write.producer_id;
        // An unknown producer may begin with any sequence: its state may have expired (KIP-360).
        let Some(known) = self.by_id.get(&producer_id) else { return Ok(None) };
        if write.producer_epoch == known.epoch {
            let retried = known.find_batch(|batch| {
                batch.last_sequence == write.last_sequence()
                    && batch.first_sequence() == write.base_sequence
            });
            // librdkafka reuses the sequence numbers of records that it has aborted. Taking new
            // records for a retry of those would let their transaction commit without them.
            let is_current = |batch: &&ProducerBatch| {
                !write.is_transactional
                    || known.transaction_start().is_some_and(|start| start <= batch.last_offset)
            };
            if let Some(batch) = retried.filter(is_current) {
                return Ok(Some(*batch));
            }
        }
        if write.producer_epoch < known.epoch {
            return Err(AppendError::InvalidProducerEpoch {
                producer_id,
                current: known.epoch,
                found: write.producer_epoch,
            });
        }
        let expected = if write.producer_epoch == known.epoch {
            known.last_sequence().plus(1)
        } else {
            Sequence(0)
        };
        let is_next = write.base_sequence == expected
            || self.spent.ends_at(producer_id, write.producer_epoch, write.base_sequence);
        if !is_next && known.epoch != ProducerEpoch::NONE {
            return Err(AppendError::OutOfOrderSequence {
                producer_id,
                last: known.last_sequence(),
                found: write.base_sequence,
            });
        }
        if known.transaction_start().is_some() && !write.is_transactional {
            return Err(AppendError::InvalidTransactionState { producer_id });
        }
        Ok(None)
    }

    /// As [`Self::check`], for a batch that may be stored only at `expected`.
    ///
    /// librdkafka bumps its epoch after each offset conflict, and wraps from 32767 to 0. Sequence 0
    /// therefore starts anew in any epoch. That stores no batch twice, because the expected offset
    /// of a stored one is taken.
    pub(crate) fn check_conditional(
        &self,
        write: &ProducerWrite,
        expected: Offset,
    ) -> Result<Option<ProducerBatch>, AppendError> {
        let checked = self.check(write);
        // The epoch of a transactional producer fences its predecessors, so it must not fall.
        let uses_transactions = write.is_transactional
            || self.by_id.get(&write.producer_id).is_some_and(|known| {
                known.coordinator_epoch() >= 0 || known.transaction_start().is_some()
            });
        if uses_transactions || write.base_sequence != Sequence(0) {
            return checked;
        }
        // After a wrap, a new batch can have the epoch and the sequence of a stored one.
        Ok(checked.ok().flatten().filter(|stored| stored.first_offset() == expected))
    }

    /// Lets the producer's next transaction continue after a batch that has met an offset conflict.
    pub(crate) fn spend_sequences(&mut self, rejected: &ProducerWrite) {
        let next = rejected.last_sequence().plus(1);
        self.spent.spend(rejected.producer_id, rejected.producer_epoch, next);
    }

    /// Takes each producer's batches from `recent`, if they end with the same one.
    pub(crate) fn adopt_recent_batches(&mut self, recent: &Self) {
        let last = |it: &ProducerStateEntry| {
            (it.epoch, it.newest_batch().map(|it| (it.last_offset, it.last_sequence)))
        };
        for (id, found) in &recent.by_id {
            if self.by_id.get(id).is_some_and(|known| last(found) == last(known)) {
                self.update(*id, found.epoch, |known| {
                    let last_timestamp = known.last_timestamp();
                    known.forget_batches();
                    found.batches().for_each(|batch| known.remember(*batch));
                    known.set_last_timestamp(last_timestamp);
                });
            }
        }
    }

    pub(crate) fn knows(&self, id: ProducerId) -> bool {
        self.by_id.contains_key(&id)
    }

    /// The last offset of a producer's newest batch in its current epoch.
    pub(crate) fn last_offset_of(&self, id: ProducerId) -> Option<Offset> {
        Some(self.by_id.get(&id)?.newest_batch()?.last_offset)
    }

    pub(crate) fn has_open_transaction(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.open_transaction_epoch(id) == Some(epoch)
    }

    pub(crate) fn open_transaction_epoch(&self, id: ProducerId) -> Option<ProducerEpoch> {
        self.by_id.get(&id).filter(|known| known.transaction_start().is_some()).map(|it| it.epoch)
    }

    /// Checks a marker before it is appended. If ending a transaction bumps the epoch, a marker
    /// with the epoch of the open transaction is a late marker of the previous one.
    pub(crate) fn check_marker(
        &self,
        marker: &TransactionMarker,
        is_raised: bool,
    ) -> Result<(), AppendError> {
        let producer_id = marker.producer_id;
        let Some(known) = self.by_id.get(&producer_id) else { return Ok(()) };
        let is_of_before = is_raised
            && marker.producer_epoch == known.epoch
            && known.transaction_start().is_some();
        if marker.producer_epoch < known.epoch || is_of_before {
            return Err(AppendError::InvalidProducerEpoch {
                producer_id,
                current: known.epoch,
                found: marker.producer_epoch,
            });
        }
        if marker.coordinator_epoch < known.coordinator_epoch() {
            return Err(AppendError::TransactionCoordinatorFenced { producer_id });
        }
        Ok(())
    }

    /// Records an appended batch.
    pub(crate) fn record_append(&mut self, write: &ProducerWrite) {
        let begins_transaction = self.update(write.producer_id, write.producer_epoch, |producer| {
            // Batches from before a restart of the sequence must not be taken for later ones.
            let first = Sequence(0);
            if write.base_sequence == first && producer.last_sequence().plus(1) != first {
                producer.forget_batches();
            }
            producer.remember(ProducerBatch {
                last_sequence: write.last_sequence(),
                last_offset: write.base_offset.plus(i64::from(write.last_offset_delta)),
                offset_delta: write.last_offset_delta,
                timestamp: write.timestamp,
            });
            producer.set_received_at(write.received_at);
            let begins = write.is_transactional && producer.transaction_start().is_none();
            if begins {
                producer.set_transaction_start(write.base_offset);
            }
            begins
        });
        if begins_transaction {
            self.open.insert(write.base_offset, write.producer_id);
        }
        self.spent.forget(write.producer_id);
    }

    /// Records an appended marker and returns the first offset of the transaction that it ended.
    pub(crate) fn record_marker(&mut self, marker: &TransactionMarker) -> Option<Offset> {
        self.spent.end_transaction(marker.producer_id);
        let start = self.update(marker.producer_id, marker.producer_epoch, |producer| {
            let start = producer.transaction_start();
            producer.set_transaction_start(Offset::NONE);
            producer.set_coordinator_epoch(marker.coordinator_epoch);
            producer.set_last_timestamp(marker.timestamp);
            start
        })?;
        self.open.remove(&start);
        Some(start)
    }

    /// Ends a producer's transaction and returns its index entry if it was aborted.
    pub(crate) fn end_transaction(
        &mut self,
        marker: &TransactionMarker,
        aborts: bool,
    ) -> Option<AbortedTransaction> {
        let first_offset = self.record_marker(marker)?;
        let next = marker.offset.plus(1);
        aborts.then(|| AbortedTransaction {
            producer_id: marker.producer_id,
            first_offset,
            last_offset: marker.offset,
            last_stable_offset: self.first_open_offset().unwrap_or(next),
        })
    }

    pub(crate) fn check_invariants(&self) {
        let starts = self.by_id.iter().filter_map(|(id, it)| Some((it.transaction_start()?, id)));
        assert_eq!(starts.clone().count(), self.open.len(), "the number of open transactions");
        for (start, id) in starts {
            assert_eq!(self.open.get(&start), Some(id), "the transaction at {start}");
        }
        let bytes: usize = self.by_id.values().map(ProducerStateEntry::memory_bytes).sum();
        assert_eq!(bytes, self.account.bytes(), "the memory of the producers");
    }

    pub(crate) fn forget_open_transactions(&mut self) {
        self.open.clear();
        self.by_id.values_mut().for_each(|producer| producer.set_transaction_start(Offset::NONE));
    }

    /// Restores the epoch of a producer that has nothing else left in the log.
    pub(crate) fn restore_epoch(
        &mut self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        timestamp: Timestamp,
    ) {
        self.update(producer_id, epoch, |producer| producer.set_last_timestamp(timestamp));
    }

    /// Returns the batch that compaction must retain for each producer, so that its state survives
    /// a restart.
    pub(crate) fn last_traces(&self) -> HashMap<ProducerId, LastTrace> {
        let trace = |producer: &ProducerStateEntry| match producer.newest_batch() {
            Some(batch) => LastTrace::Data { last_offset: batch.last_offset },
            None => LastTrace::Marker { epoch: producer.epoch },
        };
        self.by_id.iter().map(|(id, producer)| (*id, trace(producer))).collect()
    }

    /// Removes producers that wrote nothing for `expiration_ms`, unless they have an open
    /// transaction.
    pub(crate) fn expire(&mut self, now: Timestamp, expiration_ms: i64) {
        let mut freed_bytes = 0;
        self.by_id.retain(|_, producer| {
            let stays = producer.transaction_start().is_some()
                || now.0.saturating_sub(producer.idle_since().0) < expiration_ms;
            if !stays {
                freed_bytes += producer.memory_bytes();
            }
            stays
        });
        self.account.release(freed_bytes);
        self.account.note_sweep();
        self.spent.retain(|id| self.by_id.contains_key(&id));
    }

    /// Removes the producers that have expired by the budget's time.
    fn sweep(&mut self) {
        if let Some(now) = self.account.expiry_time() {
            self.expire(now, self.account.expiration_ms);
        }
    }

    pub(crate) fn sweep_if_scarce(&mut self) {
        if self.account.is_scarce() {
            self.sweep();
        }
    }

    /// Takes a new `producer.id.expiration.ms`, and applies a shorter one at once. Returns whether
    /// that has removed producers.
    #[must_use]
    pub(crate) fn set_expiration(&mut self, expiration_ms: i64) -> bool {
        let count = self.len();
        if expiration_ms < std::mem::replace(&mut self.account.expiration_ms, expiration_ms) {
            self.sweep();
        }
        self.len() < count
    }

    /// Notes that the next batches, from `from` on, cannot be applied because they are damaged.
    pub(crate) fn skip_damage(&mut self, from: Offset) {
        let stable_end = self.first_open_offset().map_or(from, |open| open.min(from));
        self.keep_doubt(ProducerDoubt { from, stable_end, is_accepted: false });
    }

    /// Adds a doubt, unless there is an earlier one.
    pub(crate) fn keep_doubt(&mut self, doubt: ProducerDoubt) {
        self.doubt = self.doubt.filter(|known| known.from < doubt.from).or(Some(doubt));
    }

    pub(crate) fn doubt(&self) -> Option<ProducerDoubt> {
        self.doubt
    }

    pub(crate) fn accept_doubt(&mut self) {
        self.doubt = self.doubt.map(|doubt| ProducerDoubt { is_accepted: true, ..doubt });
    }

    /// Returns the doubt while a repair may still restore the batches.
    pub(crate) fn unaccepted_doubt(&self) -> Option<ProducerDoubt> {
        self.doubt.filter(|doubt| !doubt.is_accepted)
    }

    /// Returns the offset from which transactions are open, or may be.
    pub(crate) fn first_undecided_offset(&self) -> Option<Offset> {
        if self.doubt.is_none() && self.open.is_empty() {
            return None;
        }
        let doubt = self.doubt.filter(|it| !it.is_accepted || self.has_transactional_producers());
        self.first_open_offset().into_iter().chain(doubt.map(|it| it.stable_end)).min()
    }

    pub(crate) fn describe(&self, id: ProducerId) -> Option<ActiveProducer> {
        self.by_id.get(&id).map(|producer| ActiveProducer::of(id, producer))
    }

    /// Returns the producers for DescribeProducers, ordered by id.
    pub(crate) fn active(&self) -> Vec<ActiveProducer> {
        self.by_id.iter().map(|(id, producer)| ActiveProducer::of(*id, producer)).collect()
    }

    /// Encodes a snapshot file.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let count = u32::try_from(self.by_id.len()).unwrap_or(u32::MAX);
        let mut bytes =
            Vec::with_capacity(SNAPSHOT_HEADER_BYTES + self.by_id.len() * SNAPSHOT_ENTRY_BYTES);
        bytes.extend_from_slice(&SNAPSHOT_VERSION.to_be_bytes());
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&count.to_be_bytes());
        for (producer_id, producer) in &self.by_id {
            let last = producer.newest_batch().copied().unwrap_or(NO_BATCH);
            let start = producer.transaction_start().unwrap_or(Offset::NONE);
            bytes.extend_from_slice(&producer_id.0.to_be_bytes());
            bytes.extend_from_slice(&producer.epoch.0.to_be_bytes());
            bytes.extend_from_slice(&last.last_sequence.0.to_be_bytes());
            bytes.extend_from_slice(&last.last_offset.0.to_be_bytes());
            bytes.extend_from_slice(&last.offset_delta.to_be_bytes());
            bytes.extend_from_slice(&producer.last_timestamp().0.to_be_bytes());
            bytes.extend_from_slice(&producer.coordinator_epoch().to_be_bytes());
            bytes.extend_from_slice(&start.0.to_be_bytes());
        }
        let checksum = crc32c(bytes.get(6..).unwrap_or_default());
        if let Some(field) = bytes.get_mut(2..6) {
            field.copy_from_slice(&checksum.to_be_bytes());
        }
        bytes
    }

    /// Decodes a snapshot file, or returns `None` if it is damaged.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        Self::decode_for(bytes, ProducerAccount::default())
    }

    /// As [`Self::decode`], and counts the result in `account`.
    pub(crate) fn decode_for(bytes: &[u8], account: ProducerAccount) -> Option<Self> {
        let (version, rest) = bytes.split_first_chunk::<2>()?;
        let (crc, body) = rest.split_first_chunk::<4>()?;
        if i16::from_be_bytes(*version) != SNAPSHOT_VERSION
            || u32::from_be_bytes(*crc) != crc32c(body)
        {
            return None;
        }
        let (count, entries) = body.split_first_chunk::<4>()?;
        let (entries, rest) = entries.as_chunks::<SNAPSHOT_ENTRY_BYTES>();
        if !rest.is_empty() || u32::from_be_bytes(*count) as usize != entries.len() {
            return None;
        }
        let mut producers = Self::new(account);
        for entry in entries {
            let mut fields = SnapshotFieldReader(entry);
            let producer_id = ProducerId(i64::from_be_bytes(fields.take()?));
            let mut producer =
                ProducerStateEntry::new(ProducerEpoch(i16::from_be_bytes(fields.take()?)));
            let batch = ProducerBatch {
                last_sequence: Sequence(i32::from_be_bytes(fields.take()?)),
                last_offset: Offset(i64::from_be_bytes(fields.take()?)),
                offset_delta: i32::from_be_bytes(fields.take()?),
                timestamp: Timestamp(i64::from_be_bytes(fields.take()?)),
            };
            if batch.last_sequence.0 >= 0 {
                producer.remember(batch);
            }
            producer.set_last_timestamp(batch.timestamp);
            producer.set_coordinator_epoch(i32::from_be_bytes(fields.take()?));
            producer.set_transaction_start(Offset(i64::from_be_bytes(fields.take()?)));
            producers.insert(producer_id, producer);
        }
        Some(producers)
    }
}

struct SnapshotFieldReader<'a>(&'a [u8]);

impl SnapshotFieldReader<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*field)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(epoch: i16, sequence: i32, offset: i64, count: i32) -> ProducerWrite {
        ProducerWrite {
            producer_id: ProducerId(9),
            producer_epoch: ProducerEpoch(epoch),
            base_sequence: Sequence(sequence),
            base_offset: Offset(offset),
            last_offset_delta: count - 1,
            timestamp: Timestamp(1000),
            is_transactional: false,
            received_at: Timestamp(0),
        }
    }

    /// A retry must not be stored twice, and must get its original offset.
    #[test]
    fn the_last_five_batches_are_recognised() {
        let mut producers = ProducerStateManager::default();
        for number in 0..7 {
            let batch = write(0, number * 10, i64::from(number) * 10, 10);
            assert_eq!(producers.check(&batch), Ok(None));
            producers.record_append(&batch);
        }
        for number in 2..7 {
            let found = producers.check(&write(0, number * 10, 999, 10)).unwrap().unwrap();
            assert_eq!(found.first_offset(), Offset(i64::from(number) * 10));
        }
        assert!(matches!(
            producers.check(&write(0, 10, 999, 10)),
            Err(AppendError::OutOfOrderSequence { .. })
        ));
        assert!(producers.check(&write(0, 71, 999, 1)).is_err());
        assert_eq!(producers.check(&write(0, 70, 999, 1)), Ok(None));
    }

    /// An older epoch is fenced and a newer one is accepted.
    #[test]
    fn epochs_fence() {
        let mut producers = ProducerStateManager::default();
        assert_eq!(producers.check(&write(3, 77, 0, 1)), Ok(None));
        producers.record_append(&write(3, 77, 0, 1));
        assert!(matches!(
            producers.check(&write(2, 78, 1, 1)),
            Err(AppendError::InvalidProducerEpoch { .. })
        ));
        assert!(matches!(
            producers.check(&write(4, 78, 1, 1)),
            Err(AppendError::OutOfOrderSequence { .. })
        ));
        assert_eq!(producers.check(&write(4, 0, 1, 1)), Ok(None));
    }

    /// A wrapped sequence is not a gap.
    #[test]
    fn sequences_wrap() {
        let mut producers = ProducerStateManager::default();
        producers.record_append(&write(0, i32::MAX - 1, 0, 4));
        assert_eq!(producers.check(&write(0, 2, 4, 1)), Ok(None));
        let retry = producers.check(&write(0, i32::MAX - 1, 9, 4)).unwrap().unwrap();
        assert_eq!(retry.first_offset(), Offset(0));
    }

    #[test]
    fn an_open_transaction_does_not_expire_with_its_producer() {
        let mut producers = ProducerStateManager::default();
        producers.record_append(&ProducerWrite { is_transactional: true, ..write(3, 0, 100, 1) });
        producers.expire(Timestamp(i64::MAX), 1);
        assert!(producers.has_open_transaction(ProducerId(9), ProducerEpoch(3)));
        assert_eq!(producers.first_open_offset(), Some(Offset(100)));
    }

    /// A late marker must not end the following transaction (KIP-1228).
    #[test]
    fn a_raised_marker_ends_no_transaction_of_its_own_epoch() {
        let mut producers = ProducerStateManager::default();
        producers.record_append(&ProducerWrite { is_transactional: true, ..write(3, 0, 100, 1) });
        let open = |epoch| producers.has_open_transaction(ProducerId(9), ProducerEpoch(epoch));
        assert!(open(3) && !open(2) && !open(4));
        let marker = |epoch| TransactionMarker {
            producer_id: ProducerId(9),
            producer_epoch: ProducerEpoch(epoch),
            coordinator_epoch: 0,
            offset: Offset(101),
            timestamp: Timestamp(1),
        };
        assert_eq!(producers.check_marker(&marker(3), false), Ok(()));
        assert!(producers.check_marker(&marker(3), true).is_err());
        assert_eq!(producers.check_marker(&marker(4), true), Ok(()));
        producers.record_marker(&marker(4));
        // A retry of it.
        assert_eq!(producers.check_marker(&marker(4), true), Ok(()));
    }

    /// Producers and open transactions survive a snapshot round trip.
    #[test]
    fn snapshots_come_back() {
        let mut producers = ProducerStateManager::default();
        producers.record_append(&write(1, 5, 100, 2));
        producers.record_append(&ProducerWrite {
            producer_id: ProducerId(10),
            is_transactional: true,
            ..write(0, 0, 102, 3)
        });
        let bytes = producers.encode();
        assert_eq!(bytes.len(), 10 + 2 * 46);
        let mut back = ProducerStateManager::decode(&bytes).unwrap();
        assert_eq!(back.active(), producers.active());
        assert_eq!(back.first_open_offset(), Some(Offset(102)));
        let marker = TransactionMarker {
            producer_id: ProducerId(10),
            producer_epoch: ProducerEpoch(0),
            coordinator_epoch: 4,
            offset: Offset(105),
            timestamp: Timestamp(1),
        };
        assert_eq!(back.check_marker(&marker, false), Ok(()));
        assert_eq!(back.record_marker(&marker), Some(Offset(102)));
        assert_eq!(back.first_open_offset(), None);
        for bit in 0..bytes.len() * 8 {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(ProducerStateManager::decode(&bytes).is_none(), "bit {bit}");
        }
    }
}
