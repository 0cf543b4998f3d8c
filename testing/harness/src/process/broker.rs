//! A broker with its own directory, and the requests that most tests need.

use std::process::Command;

use bytes::Bytes;
use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::api::create_topics::{
    CreateTopicsConfig, CreateTopicsRequest, CreateTopicsTopic,
};
use milena_protocol::api::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsTopic,
};
use milena_protocol::api::delete_topics::DeleteTopicsRequest;
use milena_protocol::api::describe_configs::{
    DescribeConfigsConfig, DescribeConfigsRequest, DescribeConfigsResource,
};
use milena_protocol::api::fetch::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchTopic,
};
use milena_protocol::api::incremental_alter_configs::{
    IncrementalAlterConfigsConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource,
};
use milena_protocol::api::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsTopic,
};
use milena_protocol::api::produce::{
    ProducePartitionData, ProducePartitionResponse, ProduceRequest, ProduceTopicData,
};
use milena_protocol::api::write_txn_markers::{
    WriteTxnMarkersMarker, WriteTxnMarkersRequest, WriteTxnMarkersTopic,
};
use milena_protocol::codec::Records;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{
    LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp,
    Uuid,
};
use milena_protocol::record::{BatchBuilder, BatchOptions, Compression};

use super::{Connection, Process, with_small_topics};
use crate::command::CommandLine;

pub use crate::poll::{POLL_PAUSE, in_parallel, until, until_ok, until_some, work_until};

/// The resource type of a topic.
pub const TOPIC: i8 = 2;
/// The resource type of a broker.
pub const BROKER: i8 = 4;
/// The resource type of a broker's loggers.
pub const BROKER_LOGGER: i8 = 8;
/// The resource type of a subscription to client metrics.
pub const CLIENT_METRICS: i8 = 16;
/// The resource type of a group.
pub const GROUP: i8 = 32;

/// A broker with its own directory, and a connection to it.
pub struct Broker {
    pub directory: tempfile::TempDir,
    pub process: Process,
    pub connection: Connection,
}

impl Broker {
    pub fn start(settings: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let process = Process::start(directory.path(), &with_small_topics(settings));
        let connection = process.connect();
        Self { directory, process, connection }
    }

    /// Starts a broker with the topic `t` of one partition.
    pub fn with_topic(configs: &[(&str, &str)]) -> Self {
        let mut broker = Self::start(&[]);
        assert_eq!(broker.create("t", configs), ErrorCode::NONE);
        broker
    }

    /// Kills the process and starts a new one on the same directory.
    pub fn restart(self, settings: &[&str]) -> Self {
        let Self { directory, process, .. } = self;
        process.kill();
        let process = Process::start(directory.path(), &with_small_topics(settings));
        let connection = process.connect();
        Self { directory, process, connection }
    }

    pub fn create(&mut self, name: &str, configs: &[(&str, &str)]) -> ErrorCode {
        create(&mut self.connection, name, 1, configs)
    }

    pub fn produce(&mut self, topic: &str, batch: Bytes) -> ProducePartitionResponse {
        produce(&mut self.connection, topic, batch, -1)
    }

    pub fn fetch(&mut self, topic: &str, offset: i64) -> FetchPartitionResponse {
        fetch(&mut self.connection, &fetch_request(topic, offset, 0))
    }

    pub fn list(&mut self, topic: &str, timestamp: i64) -> ListOffsetsPartitionResponse {
        list(&mut self.connection, topic, timestamp, 11)
    }

    pub fn delete_records(&mut self, topic: &str, offset: i64) -> DeleteRecordsPartitionResult {
        delete_records(&mut self.connection, topic, offset)
    }

    pub fn delete_topic(&mut self, topic: &str) -> ErrorCode {
        delete_topic(&mut self.connection, topic)
    }

    /// Sets configs of a topic, of a broker or, with an empty name, of all brokers.
    pub fn alter(&mut self, kind: i8, name: &str, configs: &[(&str, &str)]) -> ErrorCode {
        alter(&mut self.connection, kind, name, configs)
    }
}

impl CommandLine for Broker {
    fn command(&self, line: &str) -> Command {
        self.process.command(line)
    }
}

/// Sets configs of a topic, of a broker or, with an empty name, of all brokers.
pub fn alter(
    connection: &mut Connection,
    kind: i8,
    name: &str,
    configs: &[(&str, &str)],
) -> ErrorCode {
    connection.ask(&alter_request(kind, name, configs), 1).responses[0].error_code
}

pub fn alter_request(
    kind: i8,
    name: &str,
    configs: &[(&str, &str)],
) -> IncrementalAlterConfigsRequest {
    let config = |(name, value): &(&str, &str)| IncrementalAlterConfigsConfig {
        name: (*name).into(),
        config_operation: 0,
        value: Some((*value).into()),
    };
    let resource = IncrementalAlterConfigsResource {
        resource_type: kind,
        resource_name: name.into(),
        configs: configs.iter().map(config).collect(),
    };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
}

/// Describes these configs of a resource, or all if `keys` is empty.
pub fn describe_configs(
    connection: &mut Connection,
    kind: i8,
    name: &str,
    keys: &[&str],
) -> Vec<DescribeConfigsConfig> {
    let configuration_keys = Some(keys.iter().map(|key| (*key).into()).collect());
    let resource = DescribeConfigsResource {
        resource_type: kind,
        resource_name: name.into(),
        configuration_keys,
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    connection.ask(&request, 4).results.remove(0).configs
}

/// Builds the ApiVersions request of a client library.
pub fn software(name: &str, version: &str) -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: name.into(),
        client_software_version: version.into(),
        ..Default::default()
    }
}

pub fn create(
    connection: &mut Connection,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> ErrorCode {
    create_replicated(connection, name, partitions, 1, configs)
}

/// Creates a topic with the given replication factor.
pub fn create_replicated(
    connection: &mut Connection,
    name: &str,
    partitions: i32,
    replication_factor: i16,
    configs: &[(&str, &str)],
) -> ErrorCode {
    let request = create_request([new_topic(name, partitions, replication_factor, configs)]);
    connection.ask(&request, 7).topics[0].error_code
}

pub fn new_topic(
    name: &str,
    num_partitions: i32,
    replication_factor: i16,
    configs: &[(&str, &str)],
) -> CreateTopicsTopic {
    let config = |(name, value): &(&str, &str)| CreateTopicsConfig {
        name: (*name).into(),
        value: Some((*value).into()),
    };
    let (name, configs) = (name.into(), configs.iter().map(config).collect());
    CreateTopicsTopic { name, num_partitions, replication_factor, configs, ..Default::default() }
}

pub fn create_request(topics: impl IntoIterator<Item = CreateTopicsTopic>) -> CreateTopicsRequest {
    let topics = topics.into_iter().collect();
    CreateTopicsRequest { topics, timeout_ms: 20_000, validate_only: false }
}

pub fn delete_topics_request(names: &[&str]) -> DeleteTopicsRequest {
    let topic_names = names.iter().map(|name| (*name).into()).collect();
    DeleteTopicsRequest { topic_names, timeout_ms: 10_000, ..Default::default() }
}

pub fn delete_topic(connection: &mut Connection, topic: &str) -> ErrorCode {
    connection.ask(&delete_topics_request(&[topic]), 4).responses[0].error_code
}

pub fn delete_records(
    connection: &mut Connection,
    topic: &str,
    offset: i64,
) -> DeleteRecordsPartitionResult {
    let partition =
        DeleteRecordsPartition { partition_index: PartitionIndex(0), offset: Offset(offset) };
    let (name, partitions) = (topic.into(), vec![partition]);
    let topics = vec![DeleteRecordsTopic { name, partitions, ..Default::default() }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 10_000 };
    connection.ask(&request, 2).topics.remove(0).partitions.remove(0)
}

pub fn produce_request(topic: &str, batch: Bytes, acks: i16) -> ProduceRequest {
    ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms: 10_000,
        topic_data: vec![ProduceTopicData {
            name: topic.into(),
            topic_id: Uuid::ZERO,
            partition_data: vec![ProducePartitionData {
                index: PartitionIndex(0),
                records: Some(Records(batch)),
            }],
        }],
    }
}

pub fn produce(
    connection: &mut Connection,
    topic: &str,
    batch: Bytes,
    acks: i16,
) -> ProducePartitionResponse {
    let response = connection.ask(&produce_request(topic, batch, acks), 12);
    response.responses[0].partition_responses[0].clone()
}

/// Produces with `acks=all` until the batch is acknowledged, and returns its offset.
#[track_caller]
pub fn until_produced(connection: &mut Connection, topic: &str, batch: Bytes) -> Offset {
    until_some("an acknowledgement", || {
        let response = produce(connection, topic, batch.clone(), -1);
        response.error_code.is_none().then_some(response.base_offset)
    })
}

/// Produces a transactional batch. From version 12 on, this adds the partition to the transaction.
pub fn produce_in_transaction(
    connection: &mut Connection,
    (id, topic): (&str, &str),
    batch: Bytes,
    version: i16,
) -> ErrorCode {
    let request =
        ProduceRequest { transactional_id: Some(id.into()), ..produce_request(topic, batch, -1) };
    connection.ask(&request, version).responses[0].partition_responses[0].error_code
}

/// Writes an abort marker to partition 0, as a coordinator does.
pub fn write_abort_marker(
    connection: &mut Connection,
    topic: &str,
    id: i64,
    epoch: i16,
) -> ErrorCode {
    let partition_indexes = vec![PartitionIndex(0)];
    let marker = WriteTxnMarkersMarker {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(epoch),
        topics: vec![WriteTxnMarkersTopic { name: topic.into(), partition_indexes }],
        ..Default::default()
    };
    let response = connection.ask(&WriteTxnMarkersRequest { markers: vec![marker] }, 1);
    response.markers[0].topics[0].partitions[0].error_code
}

/// Returns the first partition of the response.
pub fn fetch(connection: &mut Connection, request: &FetchRequest) -> FetchPartitionResponse {
    connection.ask(request, 12).responses.remove(0).partitions.remove(0)
}

/// Fetches from partition 0 as a `read_committed` consumer.
pub fn fetch_committed(
    connection: &mut Connection,
    topic: &str,
    offset: i64,
) -> FetchPartitionResponse {
    fetch(connection, &FetchRequest { isolation_level: 1, ..fetch_request(topic, offset, 0) })
}

/// Builds a fetch of up to 1 MiB from an offset of a partition.
pub fn fetch_partition(partition: i32, offset: i64) -> FetchPartition {
    FetchPartition {
        partition: PartitionIndex(partition),
        fetch_offset: Offset(offset),
        partition_max_bytes: 1 << 20,
        ..Default::default()
    }
}

pub fn fetch_request(topic: &str, offset: i64, max_wait_ms: i32) -> FetchRequest {
    FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: topic.into(),
            topic_id: Uuid::ZERO,
            partitions: vec![fetch_partition(0, offset)],
        }],
        ..Default::default()
    }
}

/// Returns the record bytes in a partition's response.
pub fn records_of(response: &FetchPartitionResponse) -> Bytes {
    response.records.clone().map(|records| records.0).unwrap_or_default()
}

pub fn list(
    connection: &mut Connection,
    topic: &str,
    timestamp: i64,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let request = ListOffsetsRequest {
        replica_id: NodeId(-1),
        topics: vec![ListOffsetsTopic {
            name: topic.into(),
            partitions: vec![ListOffsetsPartition {
                partition_index: PartitionIndex(0),
                current_leader_epoch: LeaderEpoch::NONE,
                timestamp: Timestamp(timestamp),
            }],
        }],
        ..Default::default()
    };
    connection.ask(&request, version).topics[0].partitions[0].clone()
}

/// Returns the current time in milliseconds since the Unix epoch.
pub fn now_ms() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    since.as_millis() as i64
}

/// Builds a batch of records with these timestamps.
pub fn batch(timestamps: &[i64]) -> Bytes {
    batch_with(BatchOptions::default(), timestamps)
}

pub fn batch_with(options: BatchOptions, timestamps: &[i64]) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    for timestamp in timestamps {
        builder.append(Timestamp(*timestamp), Some(b"key"), Some(b"value"), &[]);
    }
    builder.build().unwrap()
}

/// Builds a batch of one record with a value of this size.
pub fn large(value_bytes: usize) -> Bytes {
    unkeyed(1, &vec![7; value_bytes])
}

/// Builds a batch of one record without a key.
pub fn unkeyed(timestamp: i64, value: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(Timestamp(timestamp), None, Some(value), &[]);
    builder.build().unwrap()
}

/// Builds a batch from `key=value`, or from `key` for a tombstone.
pub fn keyed(records: &[impl AsRef<str>]) -> Bytes {
    keyed_with(BatchOptions::default(), now_ms(), records)
}

pub fn keyed_with(options: BatchOptions, timestamp: i64, records: &[impl AsRef<str>]) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    for record in records {
        let mut parts = record.as_ref().splitn(2, '=').map(str::as_bytes);
        builder.append(Timestamp(timestamp), parts.next(), parts.next(), &[]);
    }
    builder.build().unwrap()
}

/// Builds a Zstandard batch of identical records.
pub fn compressed(records: usize, value: &[u8], headers: &[(&str, Option<&[u8]>)]) -> Bytes {
    let options = BatchOptions { compression: Compression::Zstd, ..Default::default() };
    let mut builder = BatchBuilder::new(options);
    for _ in 0..records {
        builder.append(Timestamp(1), None, Some(value), headers);
    }
    builder.build().unwrap()
}

pub fn idempotent_options(producer_id: i64, epoch: i16, sequence: i32) -> BatchOptions {
    BatchOptions {
        producer_id: ProducerId(producer_id),
        producer_epoch: ProducerEpoch(epoch),
        base_sequence: Sequence(sequence),
        ..Default::default()
    }
}

pub fn transactional_options(producer_id: i64, epoch: i16, sequence: i32) -> BatchOptions {
    BatchOptions { is_transactional: true, ..idempotent_options(producer_id, epoch, sequence) }
}

pub fn idempotent(producer_id: i64, epoch: i16, sequence: i32) -> Bytes {
    batch_with(idempotent_options(producer_id, epoch, sequence), &[1])
}

pub fn corrupted(batch: &Bytes) -> Bytes {
    let mut bytes = batch.to_vec();
    *bytes.last_mut().unwrap() ^= 0xff;
    Bytes::from(bytes)
}
