//! DescribeQuorum (55), versions 0–2: the leader, voters and observers of the metadata quorum, and
//! their replication progress.

use std::sync::Arc;

use milena_cluster::quorum;
use milena_protocol::api::describe_quorum::{
    DescribeQuorumListener, DescribeQuorumNode, DescribeQuorumPartitionResponse,
    DescribeQuorumReplicaState, DescribeQuorumRequest, DescribeQuorumResponse,
    DescribeQuorumTopicResponse,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_runtime::request::RequestContext;
use milena_runtime::request::duplicates::NamedPartitions;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::controller::metadata_log::TOPIC;
use crate::request_steps::quorum_members;

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    if !broker.allows(&context, AclOperation::Describe, AclResource::Cluster) {
        let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
        return DescribeQuorumResponse { error_code, ..Default::default() };
    }
    let Ok(response) = quorum_members::describe(&broker).await else {
        let error_code = ErrorCode::REQUEST_TIMED_OUT;
        return DescribeQuorumResponse { error_code, ..Default::default() };
    };
    let view = broker.controllers.local.quorum();
    let mut named = NamedPartitions::default();
    let topics = request.topics.iter().map(|topic| {
        let mut indexes: Vec<_> = topic.partitions.iter().map(|it| it.partition_index).collect();
        named.retain_new(&topic.topic_name, Uuid::ZERO, &mut indexes);
        let partitions = indexes.iter().map(|it| described(&topic.topic_name, *it, &response));
        DescribeQuorumTopicResponse {
            topic_name: topic.topic_name.clone(),
            partitions: partitions.collect(),
        }
    });
    let nodes = view.members.iter().map(node).collect();
    // On success, Kafka sends empty messages instead of null.
    let error_message = Some(Text::default());
    DescribeQuorumResponse {
        error_message,
        topics: topics.collect(),
        nodes,
        must_stay_alone: broker.config.quorum.must_stay_alone,
        ..Default::default()
    }
}

fn described(
    topic: &str,
    partition_index: PartitionIndex,
    response: &quorum::QuorumResponse,
) -> DescribeQuorumPartitionResponse {
    let fault = |error_code| DescribeQuorumPartitionResponse {
        partition_index,
        error_code,
        ..Default::default()
    };
    if topic != TOPIC || partition_index.0 != 0 {
        return fault(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    }
    let quorum::ResponseBody::DescribeQuorum(description) = &response.body else {
        return fault(response.error);
    };
    DescribeQuorumPartitionResponse {
        partition_index,
        error_code: response.error,
        error_message: response.error.is_none().then(Text::default),
        leader_id: response.leader,
        leader_epoch: response.epoch,
        high_watermark: description.high_watermark,
        current_voters: description.voters.iter().map(replica).collect(),
        observers: description.observers.iter().map(replica).collect(),
    }
}

fn replica(known: &quorum::ReplicaDescription) -> DescribeQuorumReplicaState {
    DescribeQuorumReplicaState {
        replica_id: known.key.id,
        replica_directory_id: known.key.directory_id,
        log_end_offset: known.log_end_offset,
        last_fetch_timestamp: known.last_fetch_at,
        last_caught_up_timestamp: known.last_caught_up_at,
    }
}

fn node(voter: &quorum::Voter) -> DescribeQuorumNode {
    let listener = |endpoint: &quorum::QuorumEndpoint| DescribeQuorumListener {
        name: endpoint.name.as_str().into(),
        host: endpoint.host.as_str().into(),
        port: endpoint.port,
    };
    DescribeQuorumNode {
        node_id: voter.key.id,
        listeners: voter.endpoints.iter().map(listener).collect(),
    }
}
