//! StreamsGroupHeartbeat (88), versions 0–1: a member of a streams group joins, reports its tasks
//! and leaves (KIP-1071).
//!
//! The receiving broker creates the application's internal topics, with the client's permissions.
//! If one cannot be created, the response's status gives the reason, and the next heartbeat
//! retries.
//!
//! `milena_coordinators::group::streams` has the rules.

use std::sync::Arc;

use milena_coordinators::group::GroupRequest;
use milena_coordinators::group::streams::{InternalTopicSpec, StatusCode, StreamsHeartbeatResult};
use milena_protocol::api::create_topics::{
    CreateTopicsConfig, CreateTopicsTopic, CreateTopicsTopicResult,
};
use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, StreamsGroupHeartbeatTopology,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;

use super::create_topics;
use crate::broker::Broker;
use crate::request_steps::{groups, resolve};

/// How long a heartbeat waits for the topics that it creates, in milliseconds.
const TIMEOUT_MS: i32 = 5_000;
/// The maximum number of failures named in a response.
const NAMED_FAILURES: usize = 3;

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    let group = request.group_id.clone();
    let requested = async {
        groups::check_streams_protocol(&broker)?;
        groups::check(&broker, &context, AclOperation::Read, &group)?;
        for topic in request.topology.iter().flat_map(topics) {
            resolve::check(&broker, &context, AclOperation::Describe, topic)?;
        }
        let caller = groups::caller(&context);
        let request = GroupRequest::StreamsHeartbeat(caller, Box::new(request));
        groups::call_for_client(&broker, &context, &group, request).await
    };
    match requested.await {
        Ok(StreamsHeartbeatResult { response, missing_topics }) if missing_topics.is_empty() => {
            response
        }
        Ok(StreamsHeartbeatResult { mut response, missing_topics }) => {
            if let Some(failures) = create(&broker, &context, missing_topics).await {
                let missing = StatusCode::MissingInternalTopics as i8;
                let statuses = response.status.iter_mut().flatten();
                for status in statuses.filter(|status| status.status_code == missing) {
                    let detail = format!("{}; {failures}", status.status_detail);
                    status.status_detail = detail.into();
                }
            }
            response
        }
        Err(error_code) => StreamsGroupHeartbeatResponse {
            error_code,
            status: Some(Vec::new()),
            ..Default::default()
        },
    }
}

/// The topics that a member must be able to describe.
fn topics(topology: &StreamsGroupHeartbeatTopology) -> impl Iterator<Item = &Text> {
    topology.subtopologies.iter().flat_map(|subtopology| {
        let repartitioned = &subtopology.repartition_source_topics;
        let internal = repartitioned.iter().chain(&subtopology.state_changelog_topics);
        let names = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
        names.chain(internal.map(|topic| &topic.name))
    })
}

/// Creates the application's topics. Returns why some could not be created.
async fn create(
    broker: &Arc<Broker>,
    context: &RequestContext,
    missing: Vec<InternalTopicSpec>,
) -> Option<String> {
    let topic = |missing: InternalTopicSpec| CreateTopicsTopic {
        name: missing.name,
        num_partitions: missing.partitions,
        replication_factor: missing.replication_factor,
        configs: missing
            .configs
            .into_iter()
            .map(|(name, value)| CreateTopicsConfig { name, value: Some(value) })
            .collect(),
        ..Default::default()
    };
    let topics = missing.into_iter().map(topic).collect();
    let response = create_topics::create_implicitly(broker, context, topics, TIMEOUT_MS).await;
    describe_failures(&response.topics)
}

fn describe_failures(topics: &[CreateTopicsTopicResult]) -> Option<String> {
    let denied = topics.iter().filter(|it| it.error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    let denied: Vec<&str> = denied.take(NAMED_FAILURES).map(|it| it.name.as_str()).collect();
    if !denied.is_empty() {
        return Some(format!("Unauthorized to CREATE on topics {}.", denied.join(", ")));
    }
    // Another member may have been quicker.
    let has_failed = |topic: &&CreateTopicsTopicResult| {
        !topic.error_code.is_none() && topic.error_code != ErrorCode::TOPIC_ALREADY_EXISTS
    };
    let why = |topic: &CreateTopicsTopicResult| {
        let text = topic.error_message.as_deref().or(topic.error_code.text());
        format!("{} ({})", topic.name, text.unwrap_or("unknown error"))
    };
    let failures: Vec<String> =
        topics.iter().filter(has_failed).take(NAMED_FAILURES).map(why).collect();
    (!failures.is_empty()).then(|| format!("they cannot be created: {}", failures.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denied_creation_names_the_permission() {
        let denied = CreateTopicsTopicResult {
            name: "changelog".into(),
            error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            ..Default::default()
        };
        let detail = describe_failures(&[denied]);
        assert_eq!(detail.as_deref(), Some("Unauthorized to CREATE on topics changelog."));
    }
}
