//! ShareAcknowledge (79), versions 1–2: a share group member acknowledges records that it has
//! acquired (KIP-932).
//!
//! The response is sent once the acknowledgements are stored. Like ShareFetch, the request is part
//! of the member's share session.

use std::sync::Arc;

use milena_coordinators::share::partition::acknowledgements;
use milena_protocol::api::share_acknowledge::{
    ShareAcknowledgeCurrentLeader, ShareAcknowledgeNodeEndpoint, ShareAcknowledgePartition,
    ShareAcknowledgePartitionResponse, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
    ShareAcknowledgeTopicResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::request::RequestContext;

use crate::broker::Broker;
use crate::broker::advertised_endpoints::AdvertisedEndpoint;
use crate::handlers::share_member::{self, AcknowledgeResults, PendingAcknowledgements};
use crate::request_steps::leader_hint::LeaderHints;
use crate::request_steps::throttle;
use crate::services::share::sessions::{FIRST_EPOCH, ShareSessionRequest};

/// Applies the acknowledgements, and responds once they are stored.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    acknowledge(&broker, &context, request)
        .await
        .unwrap_or_else(|error_code| ShareAcknowledgeResponse { error_code, ..Default::default() })
}

async fn acknowledge(
    broker: &Broker,
    context: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, ErrorCode> {
    let named = (request.group_id.as_ref(), request.member_id.as_ref());
    let member = share_member::check(broker, context, named)?;
    if request.share_session_epoch == FIRST_EPOCH {
        return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH);
    }
    broker.share.sessions.resolve(ShareSessionRequest {
        member: &member,
        epoch: request.share_session_epoch,
        added: Vec::new(),
        forgotten: Vec::new(),
        connection: share_member::connection(broker, context),
    })?;
    let said = |partition: &ShareAcknowledgePartition| {
        let batches = partition.acknowledgement_batches.iter();
        let ranges =
            batches.map(|it| (it.first_offset, it.last_offset, it.acknowledge_types.as_slice()));
        acknowledgements(ranges, request.is_renew_ack)
    };
    let said = request.topics.iter().flat_map(|topic| {
        let of_topic = topic.partitions.iter();
        of_topic.map(|partition| {
            (TopicIdPartition::new(topic.topic_id, partition.partition_index), said(partition))
        })
    });
    let session = (&member, request.share_session_epoch);
    let pending = PendingAcknowledgements::begin(broker, context, session, said.collect());
    let results = pending.results().await;
    let settings = broker.share.partitions.context().settings(&member.group);
    Ok(ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: throttle::millis(settings.lock_duration),
        ..response(broker, context, results)
    })
}

fn response(
    broker: &Broker,
    context: &RequestContext,
    results: AcknowledgeResults,
) -> ShareAcknowledgeResponse {
    let mut hints = LeaderHints::new(broker, &context.peer);
    let mut responses: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
    for (key, result) in results {
        let TopicIdPartition { topic_id, partition: partition_index } = key;
        let error_code = result.err().unwrap_or(ErrorCode::NONE);
        let (leader_id, leader_epoch) = share_member::leader(&mut hints, key, error_code);
        let partition = ShareAcknowledgePartitionResponse {
            partition_index,
            error_code,
            current_leader: ShareAcknowledgeCurrentLeader { leader_id, leader_epoch },
            ..Default::default()
        };
        match responses.last_mut() {
            Some(last) if last.topic_id == topic_id => last.partitions.push(partition),
            _ => responses
                .push(ShareAcknowledgeTopicResponse { topic_id, partitions: vec![partition] }),
        }
    }
    let endpoint = |endpoint: AdvertisedEndpoint| {
        let AdvertisedEndpoint { node_id, host, port, rack } = endpoint;
        ShareAcknowledgeNodeEndpoint { node_id, host, port, rack }
    };
    ShareAcknowledgeResponse {
        responses,
        node_endpoints: hints.endpoints().map(endpoint).collect(),
        ..Default::default()
    }
}
