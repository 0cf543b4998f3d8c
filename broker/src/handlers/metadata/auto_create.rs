//! Creates missing topics that a client names (`auto.create.topics.enable`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::metadata::image::INTERNAL_TOPICS;
use milena_protocol::api::create_topics::CreateTopicsTopic;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};
use tokio::time::timeout;

use crate::broker::Broker;
use crate::handlers::create_topics;
use crate::request_steps::client_change;

/// How long a Metadata request waits for the topics that it creates. The connection's other
/// responses wait behind it. After that the client gets Kafka's response, and asks again.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// The timeout of the creation, which goes on after the response.
const TIMEOUT_MS: i32 = 30_000;

/// Creates the named topics that are missing, with the cluster's defaults. Returns those that the
/// client may not create, with the reason. Topics that it may not describe are skipped, so as not
/// to reveal whether they exist.
pub async fn create_missing(
    broker: &Arc<Broker>,
    context: &RequestContext,
    names: impl Iterator<Item = &Text>,
) -> BTreeMap<Text, ErrorCode> {
    let image = broker.metadata.image_owned();
    let allows = |operation, resource| broker.allows(context, operation, resource);
    let missing: BTreeSet<&Text> = names
        .filter(|name| image.topic(name).is_none())
        .filter(|name| allows(AclOperation::Describe, AclResource::Topic(name)))
        .collect();
    if missing.is_empty() {
        return BTreeMap::new();
    }
    let requester = &context.peer.requester;
    let may_create_all =
        broker.security.authorizer.sees(requester, AclOperation::Create, AclResource::Cluster);
    let (missing, denied): (BTreeSet<&Text>, BTreeSet<&Text>) = missing
        .into_iter()
        .partition(|name| may_create_all || allows(AclOperation::Create, AclResource::Topic(name)));
    let deny = |name: &Text| (name.clone(), ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    let mut rejected: BTreeMap<Text, ErrorCode> = denied.into_iter().map(deny).collect();
    if !missing.is_empty() {
        let (broker, context) = (Arc::clone(broker), context.clone());
        let missing: BTreeSet<Text> = missing.into_iter().map(Text::detach).collect();
        let creation = async move { create(&broker, &context, missing).await };
        if let Ok(Some(names)) = timeout(MAX_WAIT, client_change::to_its_end(creation)).await {
            rejected.extend(names.into_iter().map(|name| (name, ErrorCode::POLICY_VIOLATION)));
        }
    }
    rejected
}

/// Returns the topics that exceed a limit.
async fn create(
    broker: &Arc<Broker>,
    context: &RequestContext,
    missing: BTreeSet<Text>,
) -> Vec<Text> {
    // The coordinators create their topics with settings of their own.
    let is_missing = |name: &'static str| missing.contains(&Text::from_static(name));
    let (groups, transactions) = (&broker.coordinators.groups, &broker.coordinators.transactions);
    let mut made = Vec::new();
    if is_missing(groups.topic()) {
        made.push((groups.topic(), groups.ensure_topic().await));
    }
    if is_missing(transactions.topic()) {
        made.push((transactions.topic(), transactions.ensure_topic().await));
    }
    let share_states = &broker.share.coordinators;
    if is_missing(share_states.topic()) {
        made.push((share_states.topic(), share_states.ensure_topic().await));
    }
    for (topic, made) in made {
        if let Err(code) = made {
            debug!(topic, %code, "topic not auto-created");
        }
    }
    let topics: Vec<CreateTopicsTopic> = missing
        .into_iter()
        .filter(|name| !INTERNAL_TOPICS.contains(&name.as_str()))
        .map(|name| CreateTopicsTopic {
            name,
            num_partitions: -1,
            replication_factor: -1,
            ..Default::default()
        })
        .collect();
    if topics.is_empty() {
        return Vec::new();
    }
    let response = create_topics::create_implicitly(broker, context, topics, TIMEOUT_MS).await;
    for topic in &response.topics {
        if topic.error_code.is_none() {
            info!(topic = %topic.name, client = %context.client_id, "topic auto-created");
        } else {
            let code = topic.error_code;
            debug!(topic = %topic.name, %code, "topic not auto-created");
        }
    }
    let results = response.topics.into_iter();
    results.filter(|it| it.error_code == ErrorCode::POLICY_VIOLATION).map(|it| it.name).collect()
}
