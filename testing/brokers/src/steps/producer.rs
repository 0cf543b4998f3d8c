//! A transactional producer that speaks either transaction version, one request at a time. Like
//! Kafka's, it repeats a request after a retriable error, and gives up its transaction otherwise.

use milena_client::connection::Connection;
use milena_nemesis::operator::produce_request;
use milena_protocol::api::Request;
use milena_protocol::api::add_offsets_to_txn::AddOffsetsToTxnRequest;
use milena_protocol::api::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Uuid};
use milena_protocol::record::builder::BatchOptions;

use super::requests::{VALUE_BYTES, batch, eventually};
use crate::enumeration::{Partition, RunError, Session};

const TRANSACTIONAL_ID: &str = "producer";

/// Why a request has failed.
pub(super) enum Failure {
    /// The transaction cannot go on, and the producer needs a new epoch.
    Rejected(ErrorCode),
    /// Retries do not help.
    Stalled(RunError),
}

#[derive(Clone, Copy)]
enum Destination<'a> {
    TransactionCoordinator,
    GroupCoordinator(&'a str),
    Leader(Partition),
}

pub(super) struct TransactionalProducer<'a> {
    session: &'a Session,
    is_version_2: bool,
    id: ProducerId,
    epoch: ProducerEpoch,
    /// The same in all partitions, because each transaction writes one record to each.
    sequence: i32,
}

impl<'a> TransactionalProducer<'a> {
    pub(super) async fn init(
        session: &'a Session,
        version: u8,
        transaction_timeout_ms: i32,
    ) -> Result<Self, RunError> {
        let request = InitProducerIdRequest {
            transactional_id: Some(TRANSACTIONAL_ID.into()),
            transaction_timeout_ms,
            ..Default::default()
        };
        let to = Destination::TransactionCoordinator;
        let response = match send(session, to, &request, 4, |it| it.error_code).await {
            Ok(response) => response,
            Err(Failure::Stalled(error)) => return Err(error),
            Err(Failure::Rejected(code)) => return Err(format!("no producer id: {code}").into()),
        };
        let (id, epoch) = (response.producer_id, response.producer_epoch);
        Ok(Self { session, is_version_2: version == 2, id, epoch, sequence: 0 })
    }

    /// Returns a request's last version before transaction version 2, or the next one.
    fn version(&self, last_of_version_1: i16) -> i16 {
        last_of_version_1 + i16::from(self.is_version_2)
    }

    pub(super) async fn write(&self, partition: Partition, key: &str) -> Result<(), Failure> {
        let index = PartitionIndex(partition.index);
        if !self.is_version_2 {
            let topic =
                AddPartitionsToTxnTopic { name: partition.topic.into(), partitions: vec![index] };
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: TRANSACTIONAL_ID.into(),
                v3_and_below_producer_id: self.id,
                v3_and_below_producer_epoch: self.epoch,
                v3_and_below_topics: vec![topic],
                ..Default::default()
            };
            send(self.session, Destination::TransactionCoordinator, &request, 3, |it| {
                it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
            })
            .await?;
        }
        let options = BatchOptions {
            producer_id: self.id,
            producer_epoch: self.epoch,
            base_sequence: Sequence(self.sequence),
            is_transactional: true,
            ..BatchOptions::default()
        };
        let (topic, records) = ((partition.topic, Uuid::ZERO), batch(options, key, VALUE_BYTES, 0));
        let request = produce_request(topic, index, records, Some(TRANSACTIONAL_ID), 2_000);
        send(self.session, Destination::Leader(partition), &request, self.version(11), |it| {
            it.responses[0].partition_responses[0].error_code
        })
        .await
        .map(drop)
    }

    pub(super) async fn commit_offset(&self, group: &str, of: Partition) -> Result<(), Failure> {
        if !self.is_version_2 {
            let request = AddOffsetsToTxnRequest {
                transactional_id: TRANSACTIONAL_ID.into(),
                producer_id: self.id,
                producer_epoch: self.epoch,
                group_id: group.into(),
            };
            let to = Destination::TransactionCoordinator;
            send(self.session, to, &request, 3, |it| it.error_code).await?;
        }
        let partition = TxnOffsetCommitRequestPartition {
            partition_index: PartitionIndex(of.index),
            committed_offset: Offset(1),
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: TRANSACTIONAL_ID.into(),
            group_id: group.into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: of.topic.into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        send(self.session, Destination::GroupCoordinator(group), &request, self.version(4), |it| {
            it.topics[0].partitions[0].error_code
        })
        .await
        .map(drop)
    }

    pub(super) async fn end(&mut self, committed: bool) -> Result<(), Failure> {
        let request = EndTxnRequest {
            transactional_id: TRANSACTIONAL_ID.into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        };
        let to = Destination::TransactionCoordinator;
        let response =
            send(self.session, to, &request, self.version(4), |it| it.error_code).await?;
        if self.is_version_2 {
            (self.id, self.epoch) = (response.producer_id, response.producer_epoch);
        } else {
            self.sequence += 1;
        }
        Ok(())
    }
}

async fn send<R: Request>(
    session: &Session,
    to: Destination<'_>,
    request: &R,
    version: i16,
    error_of: fn(&R::Response) -> ErrorCode,
) -> Result<R::Response, Failure> {
    let response = eventually("stalled", async || {
        let attempt = async {
            let response = connect(session, to).await?.submit(request, version)?.wait().await?;
            let code = error_of(&response);
            if code.is_retriable() || code == ErrorCode::CONCURRENT_TRANSACTIONS {
                return Err(format!("{:?} returns {code}", R::KEY).into());
            }
            Ok::<_, RunError>(response)
        };
        let result = attempt.await;
        if result.is_err() {
            session.refresh().await;
        }
        result
    });
    let response = response.await.map_err(Failure::Stalled)?;
    let code = error_of(&response);
    if code.is_none() { Ok(response) } else { Err(Failure::Rejected(code)) }
}

async fn connect(
    session: &Session,
    to: Destination<'_>,
) -> Result<std::sync::Arc<Connection>, RunError> {
    let client = session.admin.client();
    Ok(match to {
        Destination::TransactionCoordinator => {
            client.transaction_coordinator(TRANSACTIONAL_ID).await?.1
        }
        Destination::GroupCoordinator(group) => client.coordinator(group).await?.1,
        Destination::Leader(partition) => {
            let leader = session.describe(partition).and_then(|it| it.leader);
            client.broker(leader.ok_or_else(|| format!("{partition} has no leader"))?).await?
        }
    })
}
