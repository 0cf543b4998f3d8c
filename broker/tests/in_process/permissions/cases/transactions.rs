//! Transactions.

use milena_broker::access::AclOperation::{
    Alter, ClusterAction, Describe, IdempotentWrite, Read, Write,
};
use milena_broker::access::AclResourceType::{Cluster, Group, Topic, TransactionalId};
use milena_protocol::api::ApiKey;
use milena_protocol::api::add_offsets_to_txn::AddOffsetsToTxnRequest;
use milena_protocol::api::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use milena_protocol::api::describe_transactions::DescribeTransactionsRequest;
use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::list_transactions::ListTransactionsRequest;
use milena_protocol::api::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use milena_protocol::api::write_txn_markers::{
    WriteTxnMarkersMarker, WriteTxnMarkersRequest, WriteTxnMarkersTopic,
};

use super::{CLUSTER, Case, GROUP, Names, OFFSET_TOPIC, PARTITION, Rejection, TOPIC, TRANSACTION};

pub fn cases(api: ApiKey) -> Vec<Case> {
    match api {
        ApiKey::InitProducerId => {
            let transactional = |names: &Names| InitProducerIdRequest {
                transactional_id: Some(names.name.clone()),
                transaction_timeout_ms: 1_000,
                ..Default::default()
            };
            let idempotent = [(IdempotentWrite, Cluster), (Write, Topic)];
            vec![
                Case::new(5, |_| InitProducerIdRequest::default())
                    .when("without a transactional id")
                    .needs(&idempotent, "error_code", CLUSTER),
                Case::new(5, transactional)
                    .when("with a transactional id")
                    .needs(&[(Write, TransactionalId)], "error_code", TRANSACTION)
                    .destroys(),
            ]
        }
        ApiKey::AddPartitionsToTxn => {
            let client = |names: &Names| AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: names.name.clone(),
                v3_and_below_topics: vec![topic_partitions(names)],
                ..Default::default()
            };
            let place = "results_by_topic_v3_and_below.results_by_partition.partition_error_code";
            vec![
                Case::new(3, client)
                    .when("of a client (versions 0–3)")
                    .needs(&[(Write, TransactionalId)], place, TRANSACTION)
                    .needs(&[(Write, Topic)], place, TOPIC),
                Case::new(5, |_| AddPartitionsToTxnRequest::default())
                    .when("of a broker (versions 4–5)")
                    .needs(&[(ClusterAction, Cluster)], "error_code", CLUSTER),
            ]
        }
        ApiKey::AddOffsetsToTxn => {
            let request = |names: &Names| AddOffsetsToTxnRequest {
                transactional_id: names.name.clone(),
                group_id: names.name.clone(),
                ..Default::default()
            };
            vec![
                Case::new(4, request)
                    .needs(&[(Write, TransactionalId)], "error_code", TRANSACTION)
                    .needs(&[(Read, Group)], "error_code", GROUP),
            ]
        }
        ApiKey::EndTxn => {
            let request = |names: &Names| EndTxnRequest {
                transactional_id: names.name.clone(),
                ..Default::default()
            };
            let write = [(Write, TransactionalId)];
            vec![Case::new(5, request).needs(&write, "error_code", TRANSACTION).destroys()]
        }
        ApiKey::WriteTxnMarkers => {
            let request = |names: &Names| WriteTxnMarkersRequest {
                markers: vec![WriteTxnMarkersMarker {
                    topics: vec![WriteTxnMarkersTopic {
                        name: names.name.clone(),
                        partition_indexes: vec![PARTITION],
                    }],
                    ..Default::default()
                }],
            };
            let needs = [(ClusterAction, Cluster), (Alter, Cluster)];
            let place = "markers.topics.partitions.error_code";
            vec![Case::new(1, request).needs(&needs, place, CLUSTER).destroys()]
        }
        ApiKey::TxnOffsetCommit => {
            let request = |names: &Names| TxnOffsetCommitRequest {
                transactional_id: names.name.clone(),
                group_id: names.name.clone(),
                topics: vec![TxnOffsetCommitRequestTopic {
                    name: names.name.clone(),
                    topic_id: names.topic_id,
                    partitions: vec![TxnOffsetCommitRequestPartition::default()],
                }],
                ..Default::default()
            };
            let place = "topics.partitions.error_code";
            let case = |version| {
                Case::new(version, request)
                    .needs(&[(Write, TransactionalId)], place, TRANSACTION)
                    .needs(&[(Read, Group)], place, GROUP)
                    .needs(&[(Read, Topic)], place, TOPIC)
            };
            vec![case(5), case(6)]
        }
        ApiKey::DescribeTransactions => {
            let request = |names: &Names| DescribeTransactionsRequest {
                transactional_ids: vec![names.name.clone()],
            };
            let place = "transaction_states.error_code";
            vec![
                Case::new(0, request)
                    .needs(&[(Describe, TransactionalId)], place, TRANSACTION)
                    .or(&[(Describe, Topic)], Rejection::Hidden(|_| OFFSET_TOPIC)),
            ]
        }
        ApiKey::ListTransactions => {
            let hidden = Rejection::Hidden(|names| &names.name);
            let case = Case::new(2, |_| ListTransactionsRequest::default());
            vec![case.or(&[(Describe, TransactionalId)], hidden)]
        }
        _ => Vec::new(),
    }
}

fn topic_partitions(names: &Names) -> AddPartitionsToTxnTopic {
    AddPartitionsToTxnTopic { name: names.name.clone(), partitions: vec![PARTITION] }
}
