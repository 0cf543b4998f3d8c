//! CreatePartitions (37), versions 0–3: adds partitions to topics. From version 3, partitions
//! beyond the client's quota are rejected (KIP-599). Unlike in Apache Kafka, internal topics cannot
//! grow: their coordinators would look for most groups and transactions in the wrong partition.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::controller::ControllerDecision;
use milena_cluster::controller::topics::MorePartitions;
use milena_protocol::api::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopicResult,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::request_steps::{client_change, resolve, throttle};

/// Adds partitions, or only checks whether that is possible.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let validate_only = request.validate_only;
    let may_alter =
        |name: &str| resolve::check(&broker, &context, AclOperation::Alter, name).is_ok();
    let (allowed, rejected): (Vec<_>, Vec<_>) =
        request.topics.into_iter().partition(|topic| may_alter(&topic.name));
    let is_internal =
        |name: &str| broker.metadata.image().topic(name).is_some_and(|it| it.is_internal());
    let (internal, allowed): (Vec<_>, Vec<_>) =
        allowed.into_iter().partition(|topic| is_internal(&topic.name));
    let names: Vec<Text> = allowed.iter().map(|topic| topic.name.clone()).collect();
    let wanted: Vec<MorePartitions> = allowed
        .into_iter()
        .map(|topic| MorePartitions {
            name: topic.name.detach(),
            count: topic.count,
            assignments: topic
                .assignments
                .map(|list| list.into_iter().map(|assignment| assignment.broker_ids).collect()),
        })
        .collect();
    let mutations = broker.limits.quotas().mutations(&context, context.version >= 3);
    let decided = client_change::decide(&broker, &context, move |controller, _| {
        let (ControllerDecision { records, response }, wait) = mutations
            .spend(|quota| controller.create_partitions_within(&wanted, validate_only, quota));
        ControllerDecision { records, response: (response, wait) }
    })
    .await;
    let wait = decided.as_ref().map_or(Duration::ZERO, |(_, wait)| *wait);
    let mut results: Vec<CreatePartitionsTopicResult> = match decided {
        Ok((responses, _)) => names
            .into_iter()
            .zip(responses)
            .map(|(name, response)| match response {
                Ok(()) => result(name, ErrorCode::NONE, None),
                Err(rejected) => result(name, rejected.code, Some(rejected.message)),
            })
            .collect(),
        Err(error) => {
            let fail = |name| result(name, error.code, client_change::message_of(&error));
            names.into_iter().map(fail).collect()
        }
    };
    let denied = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    results.extend(rejected.into_iter().map(|topic| result(topic.name, denied, None)));
    results.extend(internal.into_iter().map(|topic| {
        let message = "The partition count of an internal topic is fixed, because it decides where \
                       its state is stored.";
        result(topic.name, ErrorCode::INVALID_PARTITIONS, Some(message.to_owned()))
    }));
    // A topic that is named twice has one result.
    let mut responded = BTreeSet::new();
    results.retain(|result| responded.insert(result.name.clone()));
    CreatePartitionsResponse { throttle_time_ms: throttle::millis(wait), results }
}

fn result(
    name: Text,
    error_code: ErrorCode,
    message: Option<String>,
) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult { name, error_code, error_message: message.map(Text::from) }
}
