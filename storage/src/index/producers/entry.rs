//! What a log keeps of one producer.
//!
//! Many producers write a single batch to a partition. All that only the others need is in a
//! separate allocation, which is made once and then stays.

use milena_protocol::ids::{Offset, ProducerEpoch, Sequence, Timestamp};

pub(super) const RETAINED_BATCHES: usize = 5;
/// The memory of a producer with one batch: its id and entry, in a B-tree that is half full, as
/// ascending ids leave it.
pub const PRODUCER_ENTRY_BYTES: usize = 96;
/// The size of a [`History`], with the allocator's header.
const HISTORY_BYTES: usize = 128;
/// The time of a client's write is kept in units of about a second.
const RECEIVED_SHIFT: u32 = 10;

const _: () = assert!(size_of::<ProducerStateEntry>() <= 40 && size_of::<History>() <= 120);

/// The retained metadata of one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerBatch {
    pub last_sequence: Sequence,
    pub last_offset: Offset,
    /// Its record count minus one.
    pub offset_delta: i32,
    /// Its largest timestamp.
    pub timestamp: Timestamp,
}

impl ProducerBatch {
    pub fn first_sequence(&self) -> Sequence {
        let first = i64::from(self.last_sequence.0) - i64::from(self.offset_delta);
        Sequence((first & 0x7fff_ffff) as i32)
    }

    pub fn first_offset(&self) -> Offset {
        self.last_offset.plus(-i64::from(self.offset_delta))
    }
}

pub(super) const NO_BATCH: ProducerBatch = ProducerBatch {
    last_sequence: Sequence::NONE,
    last_offset: Offset::NONE,
    offset_delta: 0,
    timestamp: Timestamp::NONE,
};

#[derive(Clone, Debug)]
pub(super) struct ProducerStateEntry {
    pub(super) epoch: ProducerEpoch,
    /// Without a history, its timestamp is the producer's last one, even if it is not in use.
    newest: ProducerBatch,
    /// Including `newest`.
    batch_count: u8,
    /// When this replica took the newest batch from its client; 0 if it did not.
    received_at: u32,
    history: Option<Box<History>>,
}

#[derive(Clone, Debug)]
struct History {
    /// The batches before the newest one, newest first.
    older: [ProducerBatch; RETAINED_BATCHES - 1],
    coordinator_epoch: i32,
    last_timestamp: Timestamp,
    /// Negative if no transaction is open.
    transaction_start: Offset,
}

impl History {
    #[cold]
    fn boxed(last_timestamp: Timestamp) -> Box<Self> {
        Box::new(Self {
            older: [NO_BATCH; RETAINED_BATCHES - 1],
            coordinator_epoch: -1,
            last_timestamp,
            transaction_start: Offset::NONE,
        })
    }
}

impl ProducerStateEntry {
    pub(super) fn new(epoch: ProducerEpoch) -> Self {
        Self { epoch, newest: NO_BATCH, batch_count: 0, received_at: 0, history: None }
    }

    /// Never falls.
    pub(super) fn memory_bytes(&self) -> usize {
        PRODUCER_ENTRY_BYTES + if self.history.is_some() { HISTORY_BYTES } else { 0 }
    }

    fn history_mut(&mut self) -> &mut History {
        let last_timestamp = self.newest.timestamp;
        self.history.get_or_insert_with(|| History::boxed(last_timestamp))
    }

    pub(super) fn batch_count(&self) -> u8 {
        self.batch_count
    }

    pub(super) fn newest_batch(&self) -> Option<&ProducerBatch> {
        (self.batch_count > 0).then_some(&self.newest)
    }

    /// Oldest first.
    pub(super) fn batches(&self) -> impl Iterator<Item = &ProducerBatch> {
        self.older_batches().iter().rev().chain(self.newest_batch())
    }

    pub(super) fn find_batch(
        &self,
        matches: impl Fn(&ProducerBatch) -> bool,
    ) -> Option<&ProducerBatch> {
        let older = self.older_batches().iter().rfind(|batch| matches(batch));
        older.or_else(|| self.newest_batch().filter(|batch| matches(batch)))
    }

    fn older_batches(&self) -> &[ProducerBatch] {
        let count = usize::from(self.batch_count.saturating_sub(1));
        self.history.as_ref().and_then(|it| it.older.get(..count)).unwrap_or_default()
    }

    pub(super) fn last_sequence(&self) -> Sequence {
        self.newest_batch().map_or(Sequence::NONE, |batch| batch.last_sequence)
    }

    #[inline]
    pub(super) fn remember(&mut self, batch: ProducerBatch) {
        if self.batch_count > 0 {
            let previous = self.newest;
            let older = &mut self.history_mut().older;
            *older = [previous, older[0], older[1], older[2]];
        }
        if usize::from(self.batch_count) < RETAINED_BATCHES {
            self.batch_count += 1;
        }
        self.newest = batch;
        if let Some(history) = &mut self.history {
            history.last_timestamp = batch.timestamp;
        }
    }

    pub(super) fn forget_batches(&mut self) {
        self.batch_count = 0;
    }

    pub(super) fn bump(&mut self, epoch: ProducerEpoch) {
        if epoch != self.epoch {
            self.epoch = epoch;
            self.forget_batches();
        }
    }

    /// The timestamp of its last batch or marker.
    pub(super) fn last_timestamp(&self) -> Timestamp {
        self.history.as_ref().map_or(self.newest.timestamp, |it| it.last_timestamp)
    }

    pub(super) fn set_last_timestamp(&mut self, timestamp: Timestamp) {
        if self.history.is_none() && self.batch_count == 0 {
            self.newest.timestamp = timestamp;
        } else if timestamp != self.last_timestamp() {
            self.history_mut().last_timestamp = timestamp;
        }
    }

    pub(super) fn set_received_at(&mut self, time: Timestamp) {
        self.received_at = (time.0 >> RECEIVED_SHIFT) as u32;
    }

    /// Timestamps alone would make an active producer of old records look idle.
    pub(super) fn idle_since(&self) -> Timestamp {
        match i64::from(self.received_at) << RECEIVED_SHIFT {
            0 => self.last_timestamp(),
            received_at => Timestamp(received_at.max(self.last_timestamp().0)),
        }
    }

    pub(super) fn coordinator_epoch(&self) -> i32 {
        self.history.as_ref().map_or(-1, |it| it.coordinator_epoch)
    }

    pub(super) fn set_coordinator_epoch(&mut self, epoch: i32) {
        if epoch != self.coordinator_epoch() {
            self.history_mut().coordinator_epoch = epoch;
        }
    }

    pub(super) fn transaction_start(&self) -> Option<Offset> {
        self.history.as_ref().map(|it| it.transaction_start).filter(|start| start.0 >= 0)
    }

    /// A negative offset means that no transaction is open.
    pub(super) fn set_transaction_start(&mut self, start: Offset) {
        if start.0 >= 0 || self.history.is_some() {
            self.history_mut().transaction_start = start;
        }
    }
}
