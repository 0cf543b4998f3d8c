//! AlterReplicaLogDirs (34), versions 1–2: moves replicas between this broker's data directories.
//! The response does not wait for the moves to finish.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_protocol::api::alter_replica_log_dirs::{
    AlterReplicaLogDirsPartitionResult, AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
    AlterReplicaLogDirsTopicResult,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};
use milena_runtime::system::blocking;

use crate::broker::Broker;

/// Starts moving each replica, or returns an error for it.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let is_allowed = broker.allows(&context, AclOperation::Alter, AclResource::Cluster);
    let responded = blocking::spawn(move || {
        respond(&request, |topic, index, path| {
            if !is_allowed {
                return ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
            }
            broker.replicas.move_replica(topic, index, path).err().unwrap_or(ErrorCode::NONE)
        })
    });
    responded.await.unwrap_or_default()
}

/// Builds a response with one result per replica, grouped by topic.
fn respond(
    request: &AlterReplicaLogDirsRequest,
    begin: impl Fn(&Text, PartitionIndex, &Text) -> ErrorCode,
) -> AlterReplicaLogDirsResponse {
    let mut results: Vec<AlterReplicaLogDirsTopicResult> = Vec::new();
    let mut positions = BTreeMap::new();
    for directory in &request.dirs {
        for topic in &directory.topics {
            let partitions = topic.partitions.iter().map(|index| {
                let error_code = begin(&topic.name, *index, &directory.path);
                AlterReplicaLogDirsPartitionResult { partition_index: *index, error_code }
            });
            let position = *positions.entry(&topic.name).or_insert(results.len());
            match results.get_mut(position) {
                Some(known) => known.partitions.extend(partitions),
                None => results.push(AlterReplicaLogDirsTopicResult {
                    topic_name: topic.name.clone(),
                    partitions: partitions.collect(),
                }),
            }
        }
    }
    AlterReplicaLogDirsResponse { results, ..Default::default() }
}
