//! Records and their offsets.

use milena_broker::access::AclOperation::{ClusterAction, Delete, Describe, Read, Write};
use milena_broker::access::AclResourceType::{Cluster, Topic, TransactionalId};
use milena_cluster::wire::TOPIC_ID;
use milena_protocol::api::ApiKey;
use milena_protocol::api::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use milena_protocol::api::describe_producers::{
    DescribeProducersRequest, DescribeProducersTopicRequest,
};
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milena_protocol::api::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use milena_protocol::api::offset_for_leader_epoch::{
    OffsetForLeaderEpochPartition, OffsetForLeaderEpochRequest, OffsetForLeaderEpochTopic,
};
use milena_protocol::api::produce::{ProducePartitionData, ProduceRequest, ProduceTopicData};
use milena_protocol::codec::{Records, Text};
use milena_protocol::ids::{NodeId, Offset, Timestamp, Uuid};
use milena_protocol::record::{BatchBuilder, BatchOptions};

use super::{CLUSTER, Case, Names, PARTITION, TOPIC, TRANSACTION};

pub fn cases(api: ApiKey) -> Vec<Case> {
    match api {
        ApiKey::Produce => {
            let place = "responses.partition_responses.error_code";
            let transactional = |names: &Names| produce(names, Some(names.name.clone()));
            vec![
                Case::new(12, |names| produce(names, None)).needs(&[(Write, Topic)], place, TOPIC),
                Case::new(13, |names| produce(names, None)).needs(&[(Write, Topic)], place, TOPIC),
                Case::new(12, transactional)
                    .when("in a transaction")
                    .needs(&[(Write, TransactionalId)], place, TRANSACTION)
                    .needs(&[(Write, Topic)], place, TOPIC),
            ]
        }
        ApiKey::Fetch => {
            let place = "responses.partitions.error_code";
            let consumer = |names: &Names| fetch(names, names.topic_id, NodeId::NONE);
            let (read, follow) = ([(Read, Topic)], [(ClusterAction, Cluster)]);
            vec![
                Case::new(12, consumer).needs(&read, place, TOPIC),
                Case::new(13, consumer).needs(&read, place, TOPIC),
                Case::new(12, |names| fetch(names, names.topic_id, NodeId(7)))
                    .when("of a follower")
                    .needs(&follow, place, TOPIC),
                Case::new(17, |names| fetch(names, TOPIC_ID, NodeId::NONE))
                    .when("of the metadata log")
                    .needs(&follow, "error_code", CLUSTER),
            ]
        }
        ApiKey::ListOffsets => {
            let request = |names: &Names| ListOffsetsRequest {
                replica_id: NodeId::NONE,
                topics: vec![ListOffsetsTopic {
                    name: names.name.clone(),
                    partitions: vec![ListOffsetsPartition {
                        partition_index: PARTITION,
                        timestamp: Timestamp(-1),
                        ..Default::default()
                    }],
                }],
                ..Default::default()
            };
            let place = "topics.partitions.error_code";
            vec![Case::new(9, request).needs(&[(Describe, Topic)], place, TOPIC)]
        }
        ApiKey::DeleteRecords => {
            let request = |names: &Names| DeleteRecordsRequest {
                topics: vec![DeleteRecordsTopic {
                    name: names.name.clone(),
                    partitions: vec![DeleteRecordsPartition {
                        partition_index: PARTITION,
                        offset: Offset(-1),
                    }],
                    ..Default::default()
                }],
                timeout_ms: 30_000,
            };
            let place = "topics.partitions.error_code";
            vec![Case::new(2, request).needs(&[(Delete, Topic)], place, TOPIC).destroys()]
        }
        ApiKey::OffsetForLeaderEpoch => {
            let request = |names: &Names| OffsetForLeaderEpochRequest {
                topics: vec![OffsetForLeaderEpochTopic {
                    topic: names.name.clone(),
                    partitions: vec![OffsetForLeaderEpochPartition::default()],
                }],
                ..Default::default()
            };
            let needs = [(Describe, Topic), (ClusterAction, Cluster)];
            vec![Case::new(4, request).needs(&needs, "topics.partitions.error_code", TOPIC)]
        }
        ApiKey::DescribeProducers => {
            let request = |names: &Names| DescribeProducersRequest {
                topics: vec![DescribeProducersTopicRequest {
                    name: names.name.clone(),
                    partition_indexes: vec![PARTITION],
                }],
            };
            let place = "topics.partitions.error_code";
            vec![Case::new(0, request).needs(&[(Read, Topic)], place, TOPIC)]
        }
        _ => Vec::new(),
    }
}

fn records(is_transactional: bool) -> Option<Records> {
    let options = BatchOptions { is_transactional, ..BatchOptions::default() };
    let mut batch = BatchBuilder::new(options);
    batch.append(Timestamp(1), None, Some(b"value"), &[]);
    Some(Records(batch.build().unwrap()))
}

/// A produce of one batch, which belongs to a transaction if there is a transactional id.
pub fn produce(names: &Names, transactional_id: Option<Text>) -> ProduceRequest {
    let records = records(transactional_id.is_some());
    ProduceRequest {
        transactional_id,
        acks: 1,
        timeout_ms: 30_000,
        topic_data: vec![ProduceTopicData {
            name: names.name.clone(),
            topic_id: names.topic_id,
            partition_data: vec![ProducePartitionData { index: PARTITION, records }],
        }],
    }
}

pub fn fetch(names: &Names, topic_id: Uuid, replica_id: NodeId) -> FetchRequest {
    let partition =
        FetchPartition { partition: PARTITION, partition_max_bytes: 1_000, ..Default::default() };
    FetchRequest {
        replica_id,
        topics: vec![FetchTopic {
            topic: names.name.clone(),
            topic_id,
            partitions: vec![partition],
        }],
        ..Default::default()
    }
}
