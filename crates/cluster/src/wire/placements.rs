//! AlterPartitionReassignments (45), ListPartitionReassignments (46) and AssignReplicasToDirs (73).

use milena_protocol::api::alter_partition_reassignments::{
    AlterPartitionReassignmentsPartition, AlterPartitionReassignmentsPartitionResponse,
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    AlterPartitionReassignmentsTopicResponse,
};
use milena_protocol::api::assign_replicas_to_dirs::{
    AssignReplicasToDirsDirectory, AssignReplicasToDirsDirectoryResponse,
    AssignReplicasToDirsPartition, AssignReplicasToDirsPartitionResponse,
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, AssignReplicasToDirsTopic,
    AssignReplicasToDirsTopicResponse,
};
use milena_protocol::api::list_partition_reassignments::{
    ListPartitionReassignmentsPartitionResponse, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse, ListPartitionReassignmentsTopicResponse,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, NodeId, PartitionIndex};
use milena_protocol::partition::TopicIdPartition;

use super::controller_api::{ControllerApi, checked, outcome, sentence};
use crate::controller::directories::{DirectoryAssignment, DirectoryAssignmentResults};
use crate::controller::reassign::{self, PartitionReassignment};
use crate::controller::{BrokerSessions, Controller, ControllerDecision, ControllerError};
use crate::request_limits::check_partitions;
use crate::time::ClockReading;

impl ControllerApi for AlterPartitionReassignmentsRequest {
    type Reply = Vec<Result<(), ControllerError>>;

    fn decide_result(
        &self,
        _: ClockReading,
        controller: &Controller,
        _: &mut BrokerSessions,
    ) -> ControllerDecision<Result<Self::Reply, ControllerError>> {
        let topics = self.topics.iter().map(|it| (it.name.len(), it.partitions.len()));
        if let Err(message) = check_partitions("", topics) {
            let response = Err(ControllerError::new(ErrorCode::POLICY_VIOLATION, message));
            return ControllerDecision { records: Vec::new(), response };
        }
        let each = self.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| PartitionReassignment {
                topic: topic.name.clone(),
                partition: it.partition_index,
                replicas: it.replicas.clone(),
            })
        });
        let wanted: Vec<PartitionReassignment> = each.collect();
        let ControllerDecision { mut records, response } =
            controller.reassign(&wanted, self.allow_replication_factor_change);
        let accepted = wanted.iter().zip(&response).filter(|(_, result)| result.is_ok());
        records.extend(controller.pin_assigned_topics(accepted.map(|(wanted, _)| wanted)));
        ControllerDecision { records, response: Ok(response) }
    }

    fn to_response(&self, response: Self::Reply) -> AlterPartitionReassignmentsResponse {
        let mut results = response.iter();
        let mut partition = |it: &AlterPartitionReassignmentsPartition| {
            let (error_code, error_message) =
                results.next().map_or((ErrorCode::UNKNOWN_SERVER_ERROR, None), outcome);
            AlterPartitionReassignmentsPartitionResponse {
                partition_index: it.partition_index,
                error_code,
                error_message,
            }
        };
        let topics = self.topics.iter().map(|topic| AlterPartitionReassignmentsTopicResponse {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().map(&mut partition).collect(),
        });
        AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: self.allow_replication_factor_change,
            responses: topics.collect(),
            ..Default::default()
        }
    }

    fn error_response(rejected: ControllerError) -> AlterPartitionReassignmentsResponse {
        AlterPartitionReassignmentsResponse {
            error_code: rejected.code,
            error_message: sentence(&rejected),
            ..Default::default()
        }
    }
}

pub fn list_reassignments(
    controller: &Controller,
    sessions: &BrokerSessions,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let (view, image) = (controller.with_reports(sessions), controller.image());
    let named: Option<Vec<(Text, Vec<PartitionIndex>)>> = request.topics.as_ref().map(|all| {
        all.iter().map(|topic| (topic.name.clone(), topic.partition_indexes.clone())).collect()
    });
    let mut topics: Vec<ListPartitionReassignmentsTopicResponse> = Vec::new();
    for it in reassign::ongoing_reassignments(image, named.as_deref()) {
        let judged = image.topic(&it.topic).filter(|_| request.include_verdicts);
        let key = judged.map(|topic| TopicIdPartition::new(topic.id(), it.partition));
        let wait = key.and_then(|key| view.reassignment_wait(key, sessions));
        let partition = ListPartitionReassignmentsPartitionResponse {
            partition_index: it.partition,
            replicas: it.replicas,
            adding_replicas: it.adding,
            removing_replicas: it.removing,
            wait_reason: wait.map(|wait| Text::from(wait.to_string())).unwrap_or_default(),
            is_blocked: wait.is_some_and(|wait| wait.is_fault()),
        };
        match topics.last_mut().filter(|topic| topic.name == it.topic) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(ListPartitionReassignmentsTopicResponse {
                name: it.topic,
                partitions: vec![partition],
            }),
        }
    }
    let avoided_brokers =
        if request.include_verdicts { view.avoided_brokers() } else { Vec::new() };
    ListPartitionReassignmentsResponse { topics, avoided_brokers, ..Default::default() }
}

pub fn assign_replicas_request(
    broker_id: NodeId,
    broker_epoch: BrokerEpoch,
    placed: &[DirectoryAssignment],
) -> AssignReplicasToDirsRequest {
    let mut sorted = placed.to_vec();
    sorted.sort_by_key(|it| (it.directory, it.topic_id, it.partition));
    let mut directories: Vec<AssignReplicasToDirsDirectory> = Vec::new();
    for it in sorted {
        if directories.last().is_none_or(|last| last.id != it.directory) {
            directories
                .push(AssignReplicasToDirsDirectory { id: it.directory, topics: Vec::new() });
        }
        let Some(directory) = directories.last_mut() else { continue };
        let partition = AssignReplicasToDirsPartition { partition_index: it.partition };
        match directory.topics.last_mut().filter(|topic| topic.topic_id == it.topic_id) {
            Some(topic) => topic.partitions.push(partition),
            None => directory.topics.push(AssignReplicasToDirsTopic {
                topic_id: it.topic_id,
                partitions: vec![partition],
            }),
        }
    }
    AssignReplicasToDirsRequest { broker_id, broker_epoch, directories }
}

/// The result for each reported replica.
///
/// # Errors
/// The controller's error for the request as a whole.
pub fn directory_assignment_results(
    response: &AssignReplicasToDirsResponse,
) -> Result<Vec<(DirectoryAssignment, ErrorCode)>, ErrorCode> {
    let each = response.directories.iter().flat_map(|directory| {
        directory.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| {
                let placed = DirectoryAssignment {
                    directory: directory.id,
                    topic_id: topic.topic_id,
                    partition: it.partition_index,
                };
                (placed, it.error_code)
            })
        })
    });
    checked(response.error_code, each.collect())
}

fn placements(request: &AssignReplicasToDirsRequest) -> Vec<DirectoryAssignment> {
    let each = request.directories.iter().flat_map(|directory| {
        directory.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| DirectoryAssignment {
                directory: directory.id,
                topic_id: topic.topic_id,
                partition: it.partition_index,
            })
        })
    });
    each.collect()
}

impl ControllerApi for AssignReplicasToDirsRequest {
    type Reply = DirectoryAssignmentResults;

    fn decide_result(
        &self,
        _: ClockReading,
        controller: &Controller,
        _: &mut BrokerSessions,
    ) -> ControllerDecision<Result<DirectoryAssignmentResults, ControllerError>> {
        controller.assign_replicas_to_directories(
            self.broker_id,
            self.broker_epoch,
            &placements(self),
        )
    }

    fn to_response(&self, response: DirectoryAssignmentResults) -> AssignReplicasToDirsResponse {
        let mut results = response.iter();
        let mut partition = |it: &AssignReplicasToDirsPartition| {
            let (error_code, _) =
                results.next().map_or((ErrorCode::UNKNOWN_SERVER_ERROR, None), outcome);
            let partition_index = it.partition_index;
            AssignReplicasToDirsPartitionResponse { partition_index, error_code }
        };
        let mut topic = |it: &AssignReplicasToDirsTopic| AssignReplicasToDirsTopicResponse {
            topic_id: it.topic_id,
            partitions: it.partitions.iter().map(&mut partition).collect(),
        };
        let directories = self.directories.iter().map(|it| AssignReplicasToDirsDirectoryResponse {
            id: it.id,
            topics: it.topics.iter().map(&mut topic).collect(),
        });
        AssignReplicasToDirsResponse { directories: directories.collect(), ..Default::default() }
    }

    fn error_response(rejected: ControllerError) -> AssignReplicasToDirsResponse {
        AssignReplicasToDirsResponse { error_code: rejected.code, ..Default::default() }
    }
}
