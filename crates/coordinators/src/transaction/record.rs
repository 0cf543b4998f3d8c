//! Records of `__transaction_state`, in Kafka's format.
//!
//! A record contains the whole state of one transactional id; a tombstone deletes it.

use bytes::Bytes;
use milena_cluster::coordinator::record::{self, read_key, read_value, split};
use milena_cluster::coordinator::{CoordinatorRecord, ProducerIdentity, ReplayedRecord};
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::transaction::{
    TransactionLogKey, TransactionLogPartitions, TransactionLogValue,
};
use milena_protocol::ids::{ProducerEpoch, ProducerId};
use milena_protocol::partition::TopicPartition;

use super::metadata::TransactionMetadata;
use super::state::TransactionState;

const WRITABLE: &str = "each field came from a request with the same limits";
const TRANSACTION_LOG: i16 = 0;
/// The version with tagged fields, which is written from level 1 of `transaction.version` on.
const TAGGED: i16 = 1;

/// A transactional id with its state; none if it was deleted.
pub type TransactionRecord = (Text, Option<TransactionMetadata>);

pub fn record(id: &Text, transaction: &TransactionMetadata, level: i16) -> CoordinatorRecord {
    let version = if level >= 1 { TAGGED } else { 0 };
    let mut value = TransactionLogValue {
        producer_id: transaction.producer.id,
        producer_epoch: transaction.producer.epoch,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.state.number(),
        transaction_partitions: partitions(transaction),
        transaction_last_update_timestamp_ms: transaction.updated_at,
        transaction_start_timestamp_ms: transaction.started_at,
        ..Default::default()
    };
    if version >= TAGGED {
        value.previous_producer_id = transaction.previous_producer_id;
        value.next_producer_id = transaction.next_producer_id;
        value.client_transaction_version = transaction.client_version;
    }
    let value = record::value(version, &value).expect(WRITABLE);
    CoordinatorRecord { key: key(id), value: Some(value) }
}

pub fn tombstone(id: &Text) -> CoordinatorRecord {
    CoordinatorRecord { key: key(id), value: None }
}

fn key(id: &Text) -> Bytes {
    let key = TransactionLogKey { transactional_id: id.clone() };
    record::key(TRANSACTION_LOG, &key).expect(WRITABLE)
}

/// The partitions by topic, as in Kafka; none if no transaction was started.
fn partitions(transaction: &TransactionMetadata) -> Option<Vec<TransactionLogPartitions>> {
    if transaction.state == TransactionState::Empty {
        return None;
    }
    let mut topics: Vec<TransactionLogPartitions> = Vec::new();
    for TopicPartition { topic, partition } in &transaction.partitions {
        match topics.last_mut() {
            Some(last) if last.topic == *topic => last.partition_ids.push(*partition),
            _ => topics.push(TransactionLogPartitions {
                topic: topic.clone(),
                partition_ids: vec![*partition],
            }),
        }
    }
    Some(topics)
}

/// Decodes a record; none if its type or version is unknown.
pub fn read(replayed: &ReplayedRecord<'_>) -> Option<TransactionRecord> {
    let (kind, key) = split(replayed.key)?;
    if kind != TRANSACTION_LOG {
        return None;
    }
    let key: TransactionLogKey = read_key(key)?;
    let Some(value) = replayed.value else { return Some((key.transactional_id, None)) };
    let transaction = transaction(read_value(value)?)?;
    Some((key.transactional_id, Some(transaction)))
}

fn transaction(value: TransactionLogValue) -> Option<TransactionMetadata> {
    let state = TransactionState::from_number(value.transaction_status)?;
    // A transaction that is not open has no partitions.
    let topics = value.transaction_partitions.filter(|_| !state.is_idle()).unwrap_or_default();
    let is_decided = state.decision().is_some();
    let partitions = topics.into_iter().flat_map(|topic| {
        let name = topic.topic.detach();
        let with = move |partition| TopicPartition { topic: name.clone(), partition };
        topic.partition_ids.into_iter().map(with)
    });
    Some(TransactionMetadata {
        producer: ProducerIdentity { id: value.producer_id, epoch: value.producer_epoch },
        last_epoch: ProducerEpoch::NONE,
        previous_producer_id: value.previous_producer_id,
        next_producer_id: if is_decided { value.next_producer_id } else { ProducerId::NONE },
        timeout_ms: value.transaction_timeout_ms,
        state,
        partitions: partitions.collect(),
        started_at: value.transaction_start_timestamp_ms,
        updated_at: value.transaction_last_update_timestamp_ms,
        client_version: value.client_transaction_version,
    })
}
