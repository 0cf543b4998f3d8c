//! Builds the requests that bypass the client library's producer and consumer.

use bytes::Bytes;
use milena_client::consumer::Isolation;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milena_protocol::api::produce::{ProducePartitionData, ProduceRequest, ProduceTopicData};
use milena_protocol::codec::Records;
use milena_protocol::ids::{PartitionIndex, Uuid};

/// A consumer's fetch, which waits for the first record.
pub fn fetch_request(
    (name, topic_id): (&str, Uuid),
    partitions: Vec<FetchPartition>,
    isolation: Isolation,
    max_wait_ms: i32,
) -> FetchRequest {
    let topics = vec![FetchTopic { topic: name.into(), topic_id, partitions }];
    let isolation_level = isolation.number();
    FetchRequest { isolation_level, max_wait_ms, min_bytes: 1, topics, ..Default::default() }
}

/// A write of one batch with `acks=all`.
pub fn produce_request(
    (name, topic_id): (&str, Uuid),
    index: PartitionIndex,
    batch: Bytes,
    transactional_id: Option<&str>,
    timeout_ms: i32,
) -> ProduceRequest {
    let partition_data = vec![ProducePartitionData { index, records: Some(Records(batch)) }];
    let topic_data = vec![ProduceTopicData { name: name.into(), topic_id, partition_data }];
    let transactional_id = transactional_id.map(Into::into);
    ProduceRequest { transactional_id, acks: -1, timeout_ms, topic_data }
}
