//! Requests, responses and effects of the transaction coordinator.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_cluster::coordinator::ProducerIdentity;
use milena_protocol::api::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use milena_protocol::api::add_partitions_to_txn::{
    AddPartitionsToTxnResult, AddPartitionsToTxnTransaction,
};
use milena_protocol::api::describe_transactions::DescribeTransactionsTransaction;
use milena_protocol::api::end_txn::{EndTxnRequest, EndTxnResponse};
use milena_protocol::api::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use milena_protocol::api::list_transactions::{ListTransactionsRequest, ListTransactionsResponse};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, ProducerId};
use milena_protocol::partition::TopicPartition;

use super::attempt::MarkerAttempt;
use super::fate::{OpenTransaction, TransactionFate};

#[derive(Clone, Debug)]
pub enum TransactionRequest {
    Producer(DeferrableRequest),
    /// DescribeTransactions for one transactional id.
    Describe(Text),
    /// ListTransactions for this coordinator's partition.
    List(ListTransactionsRequest),
    Report(MarkerReport),
    /// What has become of these transactions.
    Resolve(Vec<OpenTransaction>),
}

#[derive(Clone, Debug)]
pub struct DeferrableRequest {
    pub version: i16,
    /// How long the request may wait for the markers of the previous transaction before it is
    /// rejected with CONCURRENT_TRANSACTIONS.
    pub max_wait: Duration,
    /// An unused producer id. Few requests need one and allocation takes time, so a request first
    /// comes without it, and again with one after [`TransactionResponse::NeedsProducerId`].
    pub fresh_producer_id: Option<ProducerId>,
    pub ask: ProducerRequest,
}

#[derive(Clone, Debug)]
pub enum ProducerRequest {
    InitProducerId(InitProducerIdRequest),
    /// One transaction of AddPartitionsToTxn. Up to version 3 a client sends it; from version 4 on
    /// the broker that received a record does, before it appends that record.
    AddPartitions(AddPartitionsToTxnTransaction),
    AddOffsets {
        request: AddOffsetsToTxnRequest,
        /// The partition of `__consumer_offsets` that holds the group's offsets.
        offsets_partition: PartitionIndex,
    },
    EndTransaction(EndTxnRequest),
}

#[derive(Clone, Debug, PartialEq)]
pub enum TransactionResponse {
    InitProducerId(InitProducerIdResponse),
    AddPartitions(AddPartitionsToTxnResult),
    AddOffsets(AddOffsetsToTxnResponse),
    EndTransaction(EndTxnResponse),
    Describe(DescribeTransactionsTransaction),
    List(ListTransactionsResponse),
    /// In the order of the request.
    Resolved(Vec<TransactionFate>),
    /// Nothing has changed: repeat the request with an unused producer id.
    NeedsProducerId,
    Noted,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionEffect {
    /// Write the markers, each to the leader of its partition, and report all results, together or
    /// one by one. A result must be final: a marker that was reported as failed is never written
    /// later. If [`TransactionMarkers::transaction_version`] is below 2, no other attempt starts
    /// before that.
    WriteMarkers(TransactionMarkers),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionMarkers {
    pub transactional_id: Text,
    /// The attempt, which the report repeats. Its coordinator epoch goes into the markers.
    pub attempt: MarkerAttempt,
    /// The producer id and epoch in the markers.
    pub producer: ProducerIdentity,
    pub is_commit: bool,
    /// The transaction version under which it ended. From 2 on the marker's epoch is higher than
    /// that of the records.
    pub transaction_version: i16,
    pub partitions: BTreeSet<TopicPartition>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkerReport {
    pub transactional_id: Text,
    pub attempt: MarkerAttempt,
    pub outcomes: Vec<(TopicPartition, MarkerOutcome)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkerOutcome {
    /// The marker is committed in the partition's log.
    Written,
    /// The partition has been deleted, according to the metadata.
    Gone,
    /// The marker was rejected, or its leader could not be reached.
    Failed(ErrorCode),
}
