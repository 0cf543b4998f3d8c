//! Actions of the producers, and their reaction to responses.

use std::time::Duration;

use milena_cluster::coordinator::ProducerIdentity;
use milena_coordinators::transaction::{
    DeferrableRequest, ProducerRequest, TransactionResponse, TransactionRules,
};
use milena_protocol::api::add_offsets_to_txn::AddOffsetsToTxnRequest;
use milena_protocol::api::add_partitions_to_txn::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId};

use super::{RESPONSE_TIMEOUT, TransactionEvent, TransactionSimulation, name, reported};
use crate::transaction_sim::bugs::PartitionBug;
use crate::transaction_sim::checks::Violation;
use crate::transaction_sim::producer::{ProducerAction, SimulatedProducer};

impl<R: TransactionRules> TransactionSimulation<R> {
    pub(super) fn act(&mut self, client: usize) {
        let at = &mut self.clients[client];
        if let (PartitionBug::UnverifiedTransactions, ProducerAction::Add(partition)) =
            (self.bug, at.act.clone())
            && at.is_v2
        {
            at.act = ProducerAction::Write(partition);
        }
        at.attempt += 1;
        let (attempt, uid, is_v2) = (at.attempt, at.uid, at.is_v2);
        let producer = at.producer;
        let id = name(at.id);
        let known =
            producer.unwrap_or(ProducerIdentity { id: ProducerId(-1), epoch: ProducerEpoch(-1) });
        let (version, ask) = match at.act.clone() {
            ProducerAction::Rest => return,
            ProducerAction::Write(partition) => {
                let after = self.delay();
                let write =
                    TransactionEvent::Write { client, attempt, partition, producer: known, uid };
                return self.later(after, write);
            }
            ProducerAction::Init(own) => {
                let own = own
                    .unwrap_or(ProducerIdentity { id: ProducerId(-1), epoch: ProducerEpoch(-1) });
                let request = InitProducerIdRequest {
                    transactional_id: Some(id),
                    transaction_timeout_ms: self.plan.timeout as i32,
                    producer_id: own.id,
                    producer_epoch: own.epoch,
                };
                (5, ProducerRequest::InitProducerId(request))
            }
            ProducerAction::Add(0) if !is_v2 => {
                let request = AddOffsetsToTxnRequest {
                    transactional_id: id,
                    producer_id: known.id,
                    producer_epoch: known.epoch,
                    group_id: "group".into(),
                };
                (3, ProducerRequest::AddOffsets { request, offsets_partition: PartitionIndex(0) })
            }
            ProducerAction::Add(partition) => {
                let partitions = vec![PartitionIndex(partition)];
                let request = AddPartitionsToTxnTransaction {
                    transactional_id: id,
                    producer_id: known.id,
                    producer_epoch: known.epoch,
                    verify_only: false,
                    topics: vec![AddPartitionsToTxnTopic { name: "t".into(), partitions }],
                };
                (if is_v2 { 5 } else { 3 }, ProducerRequest::AddPartitions(request))
            }
            ProducerAction::End(committed) => {
                let request = EndTxnRequest {
                    transactional_id: id,
                    producer_id: known.id,
                    producer_epoch: known.epoch,
                    committed,
                };
                (if is_v2 { 5 } else { 4 }, ProducerRequest::EndTransaction(request))
            }
        };
        let timeout = Duration::from_millis(self.plan.patience);
        let requested =
            DeferrableRequest { version, max_wait: timeout, fresh_producer_id: None, ask };
        self.later(RESPONSE_TIMEOUT, TransactionEvent::Timeout { client, attempt });
        self.send(TransactionEvent::Ask { client, attempt, requested }, is_v2);
    }

    pub(super) fn waiting(
        &mut self,
        client: usize,
        attempt: u64,
    ) -> Option<&mut SimulatedProducer> {
        let at = self.clients.get_mut(client)?;
        (at.attempt == attempt && !at.is_dead && at.act != ProducerAction::Rest).then_some(at)
    }

    pub(super) fn on_response(
        &mut self,
        client: usize,
        attempt: u64,
        response: Result<TransactionResponse, ErrorCode>,
    ) -> Result<(), Violation> {
        let Some(at) = self.waiting(client, attempt) else { return Ok(()) };
        let (act, uid, is_v2) = (at.act.clone(), at.uid, at.is_v2);
        let reported = match response {
            Err(code) => Err(code),
            Ok(response) => reported(&response),
        };
        let producer = match reported {
            Ok(producer) => producer,
            Err(code) => {
                self.rejected(client, code);
                return Ok(());
            }
        };
        match act {
            ProducerAction::Init(_) => {
                self.clients[client].producer = producer;
                self.begin(client);
            }
            ProducerAction::Add(partition) => {
                self.clients[client].act = ProducerAction::Write(partition);
                self.act(client);
            }
            ProducerAction::End(is_commit) => {
                self.fates.reported(uid, is_commit)?;
                if is_v2 {
                    self.clients[client].producer = producer;
                }
                self.begin(client);
            }
            ProducerAction::Write(_) | ProducerAction::Rest => {}
        }
        Ok(())
    }

    pub(super) fn written(&mut self, client: usize, attempt: u64, result: Result<(), ErrorCode>) {
        if self.waiting(client, attempt).is_none() {
            return;
        }
        if let Err(code) = result {
            return self.rejected(client, code);
        }
        self.clients[client].proceed(&mut self.rng);
        self.act(client);
    }

    pub(super) fn begin(&mut self, client: usize) {
        self.uids += 1;
        let (uid, count) = (self.uids, self.plan.partitions);
        self.clients[client].begin(&mut self.rng, uid, count);
        let after = self.rng.within(1, 20);
        self.pause(client, after);
    }

    pub(super) fn rejected(&mut self, client: usize, code: ErrorCode) {
        if code == ErrorCode::CONCURRENT_TRANSACTIONS {
            self.met("waited too long");
        }
        if code == ErrorCode::PRODUCER_FENCED {
            self.met("fenced");
        }
        self.clients[client].rejected(code, &mut self.rng);
        let after = self.rng.within(1, 100);
        self.pause(client, after);
    }

    /// Schedules the producer's next action. The response has arrived, so duplicates for this
    /// attempt are ignored.
    pub(super) fn pause(&mut self, client: usize, after: u64) {
        self.clients[client].attempt += 1;
        self.later(after, TransactionEvent::Go { client });
    }
}
