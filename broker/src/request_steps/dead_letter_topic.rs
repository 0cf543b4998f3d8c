//! Authorizes the dead-letter settings of a group, with which the brokers read and write for a
//! client.
//!
//! The node that receives the request decides, because a dedicated controller may be unable to
//! query the group's coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_cluster::copy_grants::{EnabledCopies, enabled_copies};
use milena_cluster::metadata::image::{ConfigResource, ZOOKEEPER_TOPIC};
use milena_cluster::request_limits::MAX_CHANGES;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_replication::peers::{BrokerConnector, PeerPurpose};
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation::{AlterConfigs, Read, Write};
use milena_runtime::security::AclResource::{Group, Topic};
use tokio::time::{Instant, timeout_at};

use crate::broker::Broker;

/// How long the queries of one request may take in all.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Authorizes the resources of one request, and bounds the work for them.
pub struct DeadLetterCheck {
    resource_count: usize,
    /// Set by the first query.
    deadline: Option<Instant>,
    may_read_all: Option<bool>,
    /// Whether the client may read a group's topics; `None` if the query failed.
    groups: BTreeMap<String, Option<bool>>,
}

impl DeadLetterCheck {
    pub fn new(resource_count: usize) -> Self {
        Self { resource_count, deadline: None, may_read_all: None, groups: BTreeMap::new() }
    }

    /// Returns an error code and message if these settings of a resource turn on a group's dead
    /// letters or their copies, and the client may not copy the records itself. A deleted setting
    /// has no value.
    pub async fn denial(
        &mut self,
        broker: &Broker,
        context: &RequestContext,
        (kind, group): (i8, &str),
        settings: Vec<(&str, Option<&str>)>,
    ) -> Option<(ErrorCode, Text)> {
        let authorizer = &broker.security.authorizer;
        if kind != ConfigResource::GROUP || context.peer.is_forwarded || !authorizer.is_enforced() {
            return None;
        }
        let image = broker.metadata.image_owned();
        let EnabledCopies { key, target, .. } =
            enabled_copies(&image, (kind, group), settings.into_iter())?;
        if !broker.allows(context, AlterConfigs, Group(group)) {
            let code = ErrorCode::GROUP_AUTHORIZATION_FAILED;
            return Some((code, code.text().unwrap_or_default().into()));
        }
        // The controller's limit comes too late, and counts only the resources that reach it.
        if self.resource_count > MAX_CHANGES {
            let why = format!(
                "A request may change at most {MAX_CHANGES} resources. Use several requests."
            );
            return Some((ErrorCode::POLICY_VIOLATION, why.into()));
        }
        if broker.allows(context, Read, Group(group))
            && (target.is_empty() || broker.allows(context, Write, Topic(&target)))
        {
            let Some(is_allowed) = self.may_read_topics(broker, context, group).await else {
                let why =
                    format!("Cannot find out which topics the group reads, to authorize {key}.");
                return Some((ErrorCode::COORDINATOR_NOT_AVAILABLE, why.into()));
            };
            if is_allowed {
                return None;
            }
        }
        let why = format!(
            "Setting {key} needs Read on the group and on its topics, and Write on the dead-letter \
             topic."
        );
        Some((ErrorCode::TOPIC_AUTHORIZATION_FAILED, why.into()))
    }

    /// Returns `None` if the group's coordinator does not respond in time.
    async fn may_read_topics(
        &mut self,
        broker: &Broker,
        context: &RequestContext,
        group: &str,
    ) -> Option<bool> {
        // An administrator does not depend on the group's coordinator.
        if *self.may_read_all.get_or_insert_with(|| may_read_all(broker, context)) {
            return Some(true);
        }
        if let Some(known) = self.groups.get(group) {
            return *known;
        }
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + QUERY_TIMEOUT);
        if Instant::now() >= deadline {
            return None;
        }
        let topics = timeout_at(deadline, topics_of(broker, group)).await.ok().and_then(Result::ok);
        let is_allowed =
            topics.map(|it| it.iter().all(|topic| broker.allows(context, Read, Topic(topic))));
        self.groups.insert(group.to_owned(), is_allowed);
        is_allowed
    }
}

fn may_read_all(broker: &Broker, context: &RequestContext) -> bool {
    let (authorizer, requester) = (&broker.security.authorizer, &context.peer.requester);
    let may_read =
        |name: &str| name == ZOOKEEPER_TOPIC || authorizer.sees(requester, Read, Topic(name));
    let image = broker.metadata.image_owned();
    image.topics().all(|topic| may_read(topic.name()))
}

async fn topics_of(broker: &Broker, group: &str) -> Result<BTreeSet<String>, ClientError> {
    let network =
        BrokerConnector::new(PeerPurpose::DeadLetters, &broker.config, broker.metadata.clone());
    match Admin::new(network.client().await?).share_group_partitions(group).await {
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => Ok(BTreeSet::new()),
        found => Ok(found?.into_keys().map(|(topic, _)| topic).collect()),
    }
}
