//! OffsetForLeaderEpoch (23), versions 2–4: the end offset of a leader epoch, with which clients
//! detect that a log was truncated.

use milena_protocol::api::offset_for_leader_epoch::{
    OffsetForLeaderEpochPartitionResponse, OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse, OffsetForLeaderEpochTopicResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::request_steps::resolve::{self, TopicKey};

/// Responds with the largest epoch up to the requested one, and its end offset: the start of the
/// next epoch, or the end of the log. Both are −1 if there is none.
pub fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let requester = &context.peer.requester;
    // Clients are authorized per topic, so lacking this permission is not a denial.
    let is_node = broker.security.authorizer.sees(
        requester,
        AclOperation::ClusterAction,
        AclResource::Cluster,
    );
    let topics = request
        .topics
        .into_iter()
        .map(|topic| {
            let key = TopicKey::Name(&topic.topic);
            let found = if is_node {
                resolve::existing_topic(broker, key)
            } else {
                resolve::topic(broker, context, AclOperation::Describe, key)
            };
            let partitions = topic
                .partitions
                .into_iter()
                .map(|requested| {
                    let looked = found.as_ref().map_err(|code| *code).and_then(|topic| {
                        let partition = broker.replicas.leading_in_epoch(
                            &topic.id,
                            requested.partition,
                            requested.current_leader_epoch,
                        )?;
                        let unknown = (LeaderEpoch::NONE, Offset::NONE);
                        if requested.leader_epoch == LeaderEpoch::NONE {
                            return Ok(unknown);
                        }
                        let known = partition.end_offset_for_epoch(requested.leader_epoch);
                        Ok(known.unwrap_or(unknown))
                    });
                    let (error_code, leader_epoch, end_offset) = match looked {
                        Ok((epoch, end)) => (ErrorCode::NONE, epoch, end),
                        Err(code) => (code, LeaderEpoch::NONE, Offset::NONE),
                    };
                    OffsetForLeaderEpochPartitionResponse {
                        error_code,
                        partition: requested.partition,
                        leader_epoch,
                        end_offset,
                    }
                })
                .collect();
            OffsetForLeaderEpochTopicResponse { topic: topic.topic, partitions }
        })
        .collect();
    OffsetForLeaderEpochResponse { topics, ..Default::default() }
}
