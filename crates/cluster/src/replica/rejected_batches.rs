//! The batches of idempotent producers that a connection has temporarily rejected, and that their
//! producers will retry.
//!
//! A producer has up to five batches per partition in flight. If one is rejected and the cause
//! clears before the next arrives, the log sees a sequence gap. Apache Kafka then returns
//! OUT_OF_ORDER_SEQUENCE_NUMBER. librdkafka reacts by bumping the epoch for all its partitions and
//! resending every unacknowledged batch under it, which duplicates those that were written. So a
//! batch that follows a rejected one gets the same error, and the producer resends both unchanged.
//!
//! A rejection covers the following batch only once. A producer that has abandoned the rejected
//! batch learns of the gap on its next attempt.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence, Uuid};
use milena_protocol::record::Batch;

/// The maximum number of rejections that a connection remembers. Beyond that, a gap is reported as
/// a gap.
const MAX_REJECTIONS: usize = 4096;

#[derive(Clone, Debug, Default)]
pub struct RejectedBatches {
    /// The errors, by a hash of the partition and sequence at which the following batch starts.
    /// Clients choose the names, so they are not stored; a collision costs a producer one more
    /// attempt.
    errors: BTreeMap<u64, ErrorCode>,
}

/// A partition as a produce request names it, whether it exists or not.
#[derive(Clone, Copy, Debug, Hash)]
pub struct NamedPartition<'a> {
    /// The topic's name; empty if the request has its id.
    pub topic: &'a str,
    /// The topic's id; zero if the request has its name.
    pub topic_id: Uuid,
    pub index: PartitionIndex,
}

#[derive(Clone, Copy, Debug)]
pub struct BatchSequences {
    producer: (ProducerId, ProducerEpoch),
    first: Sequence,
    /// The first sequence of the following batch.
    end: Sequence,
}

impl BatchSequences {
    /// The sequences of a batch; none if its producer is not idempotent.
    #[inline]
    pub fn of(batch: &Batch<'_>) -> Option<Self> {
        let (id, first) = (batch.producer_id(), batch.base_sequence());
        let end = first.plus(batch.last_offset_delta()).plus(1);
        (id.0 >= 0).then_some(Self { producer: (id, batch.producer_epoch()), first, end })
    }

    fn key(&self, partition: NamedPartition<'_>, sequence: Sequence) -> u64 {
        let mut hasher = DefaultHasher::new();
        (partition, self.producer, sequence).hash(&mut hasher);
        hasher.finish()
    }
}

impl RejectedBatches {
    pub fn is_retried(code: ErrorCode) -> bool {
        // The protocol counts a bad checksum as retriable, but librdkafka abandons such a batch.
        code.is_retriable() && code != ErrorCode::CORRUPT_MESSAGE
    }

    /// Records a batch's error, if it makes the producer retry the batch or bump its epoch.
    pub fn note(&mut self, partition: NamedPartition<'_>, batch: BatchSequences, code: ErrorCode) {
        if !Self::is_retried(code) && code != ErrorCode::UNKNOWN_PRODUCER_ID {
            return;
        }
        if self.errors.len() >= MAX_REJECTIONS {
            self.errors.pop_first();
        }
        self.errors.insert(batch.key(partition, batch.end), code);
    }

    /// Takes the error with which the previous batch was rejected. It is returned only once. If
    /// this batch is a retry, its own earlier error is forgotten.
    pub fn take_error_before(
        &mut self,
        partition: NamedPartition<'_>,
        batch: BatchSequences,
    ) -> Option<ErrorCode> {
        if self.errors.is_empty() {
            return None;
        }
        self.errors.remove(&batch.key(partition, batch.end));
        self.errors.remove(&batch.key(partition, batch.first))
    }
}

/// Whether a leader's rejection of a batch is due to the cluster, and not to the batch or its
/// producer.
pub fn is_cluster_fault(code: ErrorCode) -> bool {
    code == ErrorCode::UNKNOWN_SERVER_ERROR
        || RejectedBatches::is_retried(code) && code != ErrorCode::CONCURRENT_TRANSACTIONS
}

/// What a partition's log knows about a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredProducer {
    /// This broker has no open log of the partition.
    NoLog,
    Unknown,
    /// Its epoch and its last sequence.
    At(ProducerEpoch, Sequence),
}

/// Whether the log could accept a batch although its predecessor was rejected.
///
/// An unknown producer may begin with any sequence. And after an abort, librdkafka reuses the
/// sequence numbers of unacknowledged records, so its second batch can be the one that fits. It
/// would take that acknowledgement for one of both.
pub fn may_overtake(is_producer_known: bool, begins_transaction: impl FnOnce() -> bool) -> bool {
    !is_producer_known || begins_transaction()
}

/// Returns the error of a rejected batch for [`RejectedBatches::note`]. `transactional_end` is the
/// batch's epoch and last sequence, if it is transactional. `stored` is called only if it matters.
///
/// After a final error, the sequence gap normally stops the next batch. Reused numbers leave no
/// gap, and the producer does not learn of the error if the response is lost.
pub fn successor_error(
    code: ErrorCode,
    transactional_end: Option<(ProducerEpoch, Sequence)>,
    stored: impl FnOnce() -> StoredProducer,
) -> ErrorCode {
    let Some(end) = transactional_end.filter(|_| !RejectedBatches::is_retried(code)) else {
        return code;
    };
    let leaves_gap = match stored() {
        StoredProducer::NoLog => false,
        StoredProducer::Unknown => true,
        StoredProducer::At(epoch, sequence) => (epoch, sequence) != end,
    };
    if leaves_gap { code } else { ErrorCode::UNKNOWN_PRODUCER_ID }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: NamedPartition<'_> =
        NamedPartition { topic: "t", topic_id: Uuid::ZERO, index: PartitionIndex(0) };

    fn batch(epoch: i16, first: i32) -> BatchSequences {
        let producer = (ProducerId(7), ProducerEpoch(epoch));
        BatchSequences { producer, first: Sequence(first), end: Sequence(first).plus(10) }
    }

    /// Only the following batch gets the error, and only once, so that a producer eventually learns
    /// of a real gap.
    #[test]
    fn a_rejection_covers_the_following_batch_once() {
        let (mut rejected, code) = (RejectedBatches::default(), ErrorCode::NOT_ENOUGH_REPLICAS);
        rejected.note(PARTITION, batch(0, 0), code);
        let other = NamedPartition { index: PartitionIndex(1), ..PARTITION };
        assert_eq!(rejected.take_error_before(other, batch(0, 10)), None);
        assert_eq!(rejected.take_error_before(PARTITION, batch(1, 10)), None);
        assert_eq!(rejected.take_error_before(PARTITION, batch(0, 20)), None);
        assert_eq!(rejected.take_error_before(PARTITION, batch(0, 10)), Some(code));
        assert_eq!(rejected.take_error_before(PARTITION, batch(0, 10)), None);
    }

    /// Otherwise every later transaction's first batch would be rejected once.
    #[test]
    fn a_retry_ends_its_rejection() {
        let mut rejected = RejectedBatches::default();
        rejected.note(PARTITION, batch(0, 0), ErrorCode::NOT_ENOUGH_REPLICAS);
        for first in [0, 10] {
            assert_eq!(rejected.take_error_before(PARTITION, batch(0, first)), None);
        }
    }

    /// A valid batch must not be abandoned for the fault of its predecessor.
    #[test]
    fn final_errors_are_not_passed_on() {
        let mut rejected = RejectedBatches::default();
        for code in [ErrorCode::MESSAGE_TOO_LARGE, ErrorCode::CORRUPT_MESSAGE, ErrorCode::NONE] {
            rejected.note(PARTITION, batch(0, 0), code);
            assert_eq!(rejected.take_error_before(PARTITION, batch(0, 10)), None, "{code}");
        }
    }

    /// A client must not be able to exhaust memory with batches for nonexistent topics.
    #[test]
    fn rejections_are_bounded() {
        let mut rejected = RejectedBatches::default();
        for first in 0..10_000 {
            rejected.note(PARTITION, batch(0, first), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        }
        assert_eq!(rejected.errors.len(), MAX_REJECTIONS);
    }

    #[test]
    fn only_the_first_batch_of_a_producer_or_a_transaction_may_overtake() {
        assert!(may_overtake(false, || false));
        assert!(may_overtake(true, || true));
        assert!(!may_overtake(true, || false));
    }

    #[test]
    fn a_final_error_stops_the_successor_in_a_transaction_unless_a_gap_does() {
        let end = Some((ProducerEpoch(1), Sequence(9)));
        let at = |sequence| StoredProducer::At(ProducerEpoch(1), Sequence(sequence));
        let (invalid, retried) = (ErrorCode::INVALID_RECORD, ErrorCode::NOT_ENOUGH_REPLICAS);
        for stored in [at(9), StoredProducer::NoLog] {
            assert_eq!(successor_error(invalid, end, || stored), ErrorCode::UNKNOWN_PRODUCER_ID);
            assert_eq!(successor_error(invalid, None, || stored), invalid);
            assert_eq!(successor_error(retried, end, || stored), retried);
        }
        assert_eq!(successor_error(invalid, end, || at(4)), invalid);
    }
}
