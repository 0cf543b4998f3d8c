//! ElectLeaders (43) and AlterPartition (56).

use milena_protocol::api::alter_partition::{
    AlterPartitionBrokerState, AlterPartitionPartition, AlterPartitionPartitionResponse,
    AlterPartitionRequest, AlterPartitionResponse, AlterPartitionTopic,
    AlterPartitionTopicResponse,
};
use milena_protocol::api::elect_leaders::{
    ElectLeadersPartitionResult, ElectLeadersRequest, ElectLeadersResponse,
    ElectLeadersTopicPartitions, ElectLeadersTopicResult,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, NodeId, PartitionIndex, Uuid};

use super::controller_api::{ControllerApi, checked, outcome};
use crate::controller::elections::ElectionResult;
use crate::controller::isr::{AlterPartitionOutcome, IsrChange, LeaderAndIsr};
use crate::controller::{BrokerSessions, Controller, ControllerDecision, ControllerError};
use crate::request_limits::check_partitions;
use crate::time::ClockReading;

const NO_EPOCH: BrokerEpoch = BrokerEpoch(-1);
const RECOVERING: i8 = 1;
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

fn proposals(request: &AlterPartitionRequest) -> Vec<IsrChange> {
    let partitions = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, partition)));
    partitions
        .map(|(topic_id, it)| IsrChange {
            topic_id,
            partition: it.partition_index,
            leader_epoch: it.leader_epoch,
            partition_epoch: it.partition_epoch,
            isr: members(it),
            is_recovering: it.leader_recovery_state == RECOVERING,
            min_leader_epoch: it.min_leader_epoch,
        })
        .collect()
}

/// The proposed ISR. Version 2 has no broker epochs; requests that were never encoded may have both
/// fields.
fn members(partition: &AlterPartitionPartition) -> Vec<(NodeId, Option<BrokerEpoch>)> {
    if partition.new_isr_with_epochs.is_empty() {
        return partition.new_isr.iter().map(|id| (*id, None)).collect();
    }
    let epoch = |it: BrokerEpoch| (it != NO_EPOCH).then_some(it);
    let states = partition.new_isr_with_epochs.iter();
    states.map(|it| (it.broker_id, epoch(it.broker_epoch))).collect()
}

/// The request by which a broker proposes ISR changes, valid in every version.
pub fn alter_partition_request(
    broker_id: NodeId,
    broker_epoch: BrokerEpoch,
    changes: &[IsrChange],
) -> AlterPartitionRequest {
    let mut topics: Vec<AlterPartitionTopic> = Vec::new();
    for wanted in changes {
        let partition = AlterPartitionPartition {
            partition_index: wanted.partition,
            leader_epoch: wanted.leader_epoch,
            new_isr: wanted.isr.iter().map(|(id, _)| *id).collect(),
            new_isr_with_epochs: wanted
                .isr
                .iter()
                .map(|(broker_id, epoch)| AlterPartitionBrokerState {
                    broker_id: *broker_id,
                    broker_epoch: epoch.unwrap_or(NO_EPOCH),
                })
                .collect(),
            leader_recovery_state: i8::from(wanted.is_recovering),
            partition_epoch: wanted.partition_epoch,
            min_leader_epoch: wanted.min_leader_epoch,
        };
        match topics.last_mut().filter(|topic| topic.topic_id == wanted.topic_id) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(AlterPartitionTopic {
                topic_id: wanted.topic_id,
                partitions: vec![partition],
            }),
        }
    }
    AlterPartitionRequest { broker_id, broker_epoch, topics }
}

pub type AlteredPartition = (Uuid, PartitionIndex, Result<LeaderAndIsr, ErrorCode>);

/// The results of the proposals in a request.
///
/// # Errors
/// The controller's error for the request as a whole.
pub fn altered(response: &AlterPartitionResponse) -> Result<Vec<AlteredPartition>, ErrorCode> {
    let partitions = response
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, partition)));
    let read = |(topic_id, it): (Uuid, &AlterPartitionPartitionResponse)| {
        let altered = LeaderAndIsr {
            leader: it.leader_id,
            leader_epoch: it.leader_epoch,
            isr: it.isr.clone(),
            leader_recovery_state: it.leader_recovery_state,
            partition_epoch: it.partition_epoch,
        };
        (topic_id, it.partition_index, checked(it.error_code, altered))
    };
    checked(response.error_code, partitions.map(read).collect())
}

impl ControllerApi for AlterPartitionRequest {
    type Reply = AlterPartitionOutcome;

    fn decide_result(
        &self,
        _: ClockReading,
        controller: &Controller,
        _: &mut BrokerSessions,
    ) -> ControllerDecision<Result<AlterPartitionOutcome, ControllerError>> {
        controller.alter_partitions(self.broker_id, self.broker_epoch, &proposals(self))
    }

    fn to_response(&self, response: AlterPartitionOutcome) -> AlterPartitionResponse {
        let mut results = response.into_iter();
        let mut partition = |it: &AlterPartitionPartition| {
            let partition_index = it.partition_index;
            match results.next() {
                Some(Ok(altered)) => AlterPartitionPartitionResponse {
                    partition_index,
                    error_code: ErrorCode::NONE,
                    leader_id: altered.leader,
                    leader_epoch: altered.leader_epoch,
                    isr: altered.isr,
                    leader_recovery_state: altered.leader_recovery_state,
                    partition_epoch: altered.partition_epoch,
                },
                rejected => AlterPartitionPartitionResponse {
                    partition_index,
                    error_code: rejected
                        .and_then(Result::err)
                        .map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |rejected| rejected.code),
                    ..Default::default()
                },
            }
        };
        let topics = self.topics.iter().map(|topic| AlterPartitionTopicResponse {
            topic_id: topic.topic_id,
            partitions: topic.partitions.iter().map(&mut partition).collect(),
        });
        AlterPartitionResponse { topics: topics.collect(), ..Default::default() }
    }

    fn error_response(rejected: ControllerError) -> AlterPartitionResponse {
        AlterPartitionResponse { error_code: rejected.code, ..Default::default() }
    }
}

impl ControllerApi for ElectLeadersRequest {
    type Reply = Vec<ElectionResult>;

    fn decide_result(
        &self,
        _: ClockReading,
        controller: &Controller,
        _: &mut BrokerSessions,
    ) -> ControllerDecision<Result<Vec<ElectionResult>, ControllerError>> {
        let kind = self.election_type;
        if ![PREFERRED, UNCLEAN].contains(&kind) {
            let message = format!("Unknown election type {kind}");
            let rejected = ControllerError::new(ErrorCode::INVALID_REQUEST, message);
            return ControllerDecision { records: Vec::new(), response: Err(rejected) };
        }
        let topics = self.topic_partitions.iter().flatten();
        if let Err(message) =
            check_partitions("", topics.map(|it| (it.topic.len(), it.partitions.len())))
        {
            let response = Err(ControllerError::new(ErrorCode::POLICY_VIOLATION, message));
            return ControllerDecision { records: Vec::new(), response };
        }
        let named: Option<Vec<(Text, PartitionIndex)>> =
            self.topic_partitions.as_ref().map(|all| {
                let each = all.iter().flat_map(|topic| {
                    topic.partitions.iter().map(|index| (topic.topic.clone(), *index))
                });
                each.collect()
            });
        let ControllerDecision { records, response } =
            controller.elect_leaders(named.as_deref(), kind == UNCLEAN);
        ControllerDecision { records, response: Ok(response) }
    }

    fn to_response(&self, response: Vec<ElectionResult>) -> ElectLeadersResponse {
        let mut topics: Vec<ElectLeadersTopicResult> = Vec::new();
        for (name, partition_id, result) in response {
            let (error_code, error_message) = outcome(&result);
            let partition = ElectLeadersPartitionResult { partition_id, error_code, error_message };
            match topics.last_mut().filter(|topic| topic.topic == name) {
                Some(topic) => topic.partition_result.push(partition),
                None => topics.push(ElectLeadersTopicResult {
                    topic: name,
                    partition_result: vec![partition],
                }),
            }
        }
        ElectLeadersResponse { replica_election_results: topics, ..Default::default() }
    }

    fn error_response(rejected: ControllerError) -> ElectLeadersResponse {
        ElectLeadersResponse { error_code: rejected.code, ..Default::default() }
    }

    /// Repeats the error in each partition: version 0 has none for the whole request.
    fn reject(&self, error_code: ErrorCode) -> ElectLeadersResponse {
        let partition = |id: &PartitionIndex| ElectLeadersPartitionResult {
            partition_id: *id,
            error_code,
            error_message: error_code.text().map(Into::into),
        };
        let topic = |topic: &ElectLeadersTopicPartitions| ElectLeadersTopicResult {
            topic: topic.topic.clone(),
            partition_result: topic.partitions.iter().map(partition).collect(),
        };
        let topics = self.topic_partitions.iter().flatten().map(topic);
        ElectLeadersResponse {
            error_code,
            replica_election_results: topics.collect(),
            ..Default::default()
        }
    }
}
