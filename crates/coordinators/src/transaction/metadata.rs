//! The state of one transactional id, and its changes. Each change returns a new value.

use std::collections::BTreeSet;

use milena_cluster::coordinator::ProducerIdentity;
use milena_protocol::ids::{ProducerEpoch, ProducerId, Timestamp};
use milena_protocol::partition::TopicPartition;

use super::rules::TransactionRules;
use super::state::TransactionState;

/// The last epoch. Clients never receive it, so that every producer can be fenced.
pub(super) const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX);
/// The level of `transaction.version` from which every end of a transaction increases the epoch.
pub(super) const RAISES_EPOCH: i16 = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionMetadata {
    /// The producer id and epoch that hold it.
    pub producer: ProducerIdentity,
    /// The previous epoch, while its holder may retry the request that ended it. It is not
    /// persisted, so a retry after a coordinator change is rejected, as in Kafka.
    pub last_epoch: ProducerEpoch,
    /// The producer id in the previous record.
    pub previous_producer_id: ProducerId,
    /// The next producer id, which takes over after the markers if the epochs are exhausted.
    pub next_producer_id: ProducerId,
    /// The timeout in milliseconds after which an open transaction is aborted.
    pub timeout_ms: i32,
    pub state: TransactionState,
    pub partitions: BTreeSet<TopicPartition>,
    /// When the transaction started; −1 if there is none.
    pub started_at: Timestamp,
    pub updated_at: Timestamp,
    /// The transaction version of the client that made the last change.
    pub client_version: i16,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct TransactionEnd {
    pub(super) is_commit: bool,
    /// The transaction version, which determines whether the epoch increases.
    pub(super) version: i16,
    /// The next producer id if the epochs are exhausted.
    pub(super) next_producer_id: ProducerId,
}

impl TransactionMetadata {
    pub(super) fn first(producer_id: ProducerId, timeout_ms: i32, now: Timestamp) -> Self {
        Self {
            producer: ProducerIdentity { id: producer_id, epoch: ProducerEpoch(0) },
            last_epoch: ProducerEpoch::NONE,
            previous_producer_id: producer_id,
            next_producer_id: ProducerId::NONE,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: BTreeSet::new(),
            started_at: Timestamp::NONE,
            updated_at: now,
            client_version: 0,
        }
    }

    /// The producer that may continue with this id. While the markers are written, this can be the
    /// next producer id, which the client knows already.
    pub fn holder(&self) -> ProducerIdentity {
        if self.next_producer_id == ProducerId::NONE {
            return self.producer;
        }
        ProducerIdentity { id: self.next_producer_id, epoch: ProducerEpoch(0) }
    }

    /// Whether all epochs are used; the last one is reserved for fencing.
    pub fn is_exhausted(&self) -> bool {
        is_exhausted(self.producer.epoch)
    }

    fn to(&self, state: TransactionState, now: Timestamp) -> Self {
        Self {
            previous_producer_id: self.producer.id,
            next_producer_id: ProducerId::NONE,
            state,
            updated_at: now,
            ..self.clone()
        }
    }

    pub(super) fn with_new_producer(
        &self,
        producer: ProducerIdentity,
        last_epoch: ProducerEpoch,
        timeout_ms: i32,
        now: Timestamp,
    ) -> Self {
        assert!(self.state.is_idle(), "a producer is replaced during its transaction");
        assert_ne!(producer.epoch, LAST_EPOCH, "the epoch that fences is given to a producer");
        Self {
            producer,
            last_epoch,
            timeout_ms,
            partitions: BTreeSet::new(),
            started_at: Timestamp::NONE,
            ..self.to(TransactionState::Empty, now)
        }
    }

    /// Fences all epochs of an idle producer id, so that the next producer gets another id.
    pub(super) fn retired(&self) -> Self {
        assert!(self.state.is_idle(), "a producer id is retired during its transaction");
        Self {
            producer: ProducerIdentity { epoch: LAST_EPOCH, ..self.producer },
            last_epoch: ProducerEpoch::NONE,
            started_at: Timestamp::NONE,
            ..self.to(TransactionState::Empty, self.updated_at)
        }
    }

    /// Adds partitions to the transaction, and starts it if necessary.
    pub(super) fn with_partitions(
        &self,
        added: BTreeSet<TopicPartition>,
        client_version: i16,
        now: Timestamp,
    ) -> Self {
        let mut next = self.to(TransactionState::Ongoing, now);
        if self.state.is_idle() {
            next.started_at = now;
        }
        next.partitions.extend(added);
        next.client_version = client_version;
        next
    }

    /// Commits or aborts the transaction on request of its producer.
    pub(super) fn ended<R: TransactionRules>(&self, end: TransactionEnd, now: Timestamp) -> Self {
        let mut next = self.to(TransactionState::prepare(end.is_commit), now);
        if end.version >= RAISES_EPOCH {
            next.producer.epoch = R::ended(self.producer.epoch);
            next.last_epoch = self.producer.epoch;
        }
        // An empty transaction starts with its end.
        if self.state.is_idle() {
            next.started_at = now;
        }
        next.next_producer_id = end.next_producer_id;
        next.client_version = end.version;
        next
    }

    /// Aborts the transaction and fences its producer.
    pub(super) fn fenced<R: TransactionRules>(&self, version: i16, now: Timestamp) -> Self {
        assert_eq!(self.state, TransactionState::Ongoing, "no open transaction to abort");
        let mut next = self.to(TransactionState::PrepareAbort, now);
        next.producer.epoch = R::fenced(self.producer.epoch);
        next.last_epoch = self.producer.epoch;
        next.client_version = if version >= RAISES_EPOCH { version } else { 0 };
        next
    }

    /// Completes the transaction once all markers are written; none if nothing was decided.
    pub(super) fn completed(&self, now: Timestamp) -> Option<Self> {
        let is_commit = self.state.decision()?;
        Some(Self {
            producer: self.holder(),
            partitions: BTreeSet::new(),
            ..self.to(TransactionState::complete(is_commit), now)
        })
    }
}

/// Whether an epoch is the last that a client may have, or a later one.
pub(super) fn is_exhausted(epoch: ProducerEpoch) -> bool {
    epoch.0 >= LAST_EPOCH.0 - 1
}
