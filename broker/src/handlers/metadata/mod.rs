//! Metadata (3), versions 0–13.
//!
//! Missing topics are created if the request and `auto.create.topics.enable` allow it. Kafka first
//! returns UNKNOWN_TOPIC_OR_PARTITION and lets the client retry. Here the response waits for the
//! new topic, as if another client had just created it.

pub mod auto_create;
mod fenced_brokers;
mod listed_response;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_cluster::configs::broker_keys;
use milena_cluster::metadata::image::{MetadataImage, TopicImage};
use milena_protocol::api::metadata::{
    MetadataBroker, MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Uuid};
use milena_replication::replicas::follower::unreachable_leaders::UnreachableLeaders;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;

pub use self::listed_response::ListedResponse;
use crate::broker::Broker;
use crate::broker::topic_listing::TopicFormat;
use crate::request_steps::resolve;

/// A broken connection is noticed within this time on a busy machine.
const CONNECTION_LOSS_DELAY: Duration = Duration::from_millis(3);
/// How long a response waits for new leaders.
const NEW_LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// As [`handle`], but takes a list of all topics from the broker's cache of their encoded form.
pub(crate) async fn handle_cached(
    broker: Arc<Broker>,
    context: RequestContext,
    request: MetadataRequest,
) -> ListedResponse {
    // The operations depend on the principal.
    if lists_all(&context, &request) && !request.include_topic_authorized_operations {
        wait_for_leader_changes(&broker).await;
        if let Some(response) = list(&broker, &context, &request) {
            return response;
        }
    }
    handle(broker, context, request).await.into()
}

/// Returns `None` if a topic cannot be encoded, which [`handle`]'s response then reports.
fn list(
    broker: &Broker,
    context: &RequestContext,
    request: &MetadataRequest,
) -> Option<ListedResponse> {
    let image = broker.metadata.image_owned();
    let is_available = |leader| broker.is_leader_available(&image, leader);
    let listing = broker.topic_listings.of_image(&image, context.version, &is_available).ok()?;
    let topics = listing.select(|name| resolve::is_visible(broker, context, name));
    Some(ListedResponse::new(without_topics(broker, context, request, &image), topics))
}

pub fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    mut request: MetadataRequest,
) -> BoxFuture<'static, MetadataResponse> {
    Box::pin(async move {
        let all = lists_all(&context, &request);
        let requested = request.topics.take().unwrap_or_default();
        if let Some(rejected) = reject(&context, &requested) {
            return rejected;
        }
        let creates = request.allow_auto_topic_creation
            && broker.config.get(broker_keys::AUTO_CREATE_TOPICS_ENABLE);
        let not_creatable = if creates {
            let names =
                requested.iter().filter(|topic| !is_by_id(topic)).filter_map(|t| t.name.as_ref());
            auto_create::create_missing(&broker, &context, names).await
        } else {
            BTreeMap::new()
        };
        // A response without topics names no leader.
        if all || !requested.is_empty() {
            wait_for_leader_changes(&broker).await;
        }
        let image = broker.metadata.image_owned();
        let look = TopicDescriber {
            broker: &broker,
            context: &context,
            image: &image,
            with_operations: request.include_topic_authorized_operations,
            not_creatable: &not_creatable,
        };
        let topics = if all {
            image
                .topics()
                .filter(|topic| resolve::is_visible(&broker, &context, topic.name()))
                .map(|t| look.topic(t))
                .collect()
        } else {
            distinct(&requested).map(|topic| look.requested(topic)).collect()
        };
        MetadataResponse { topics, ..without_topics(&broker, &context, &request, &image) }
    })
}

fn lists_all(context: &RequestContext, request: &MetadataRequest) -> bool {
    request.topics.as_ref().is_none_or(|topics| context.version == 0 && topics.is_empty())
}

fn without_topics(
    broker: &Broker,
    context: &RequestContext,
    request: &MetadataRequest,
    image: &MetadataImage,
) -> MetadataResponse {
    let brokers = broker.endpoints.live_brokers(image, &context.peer);
    let live = brokers.iter().map(|broker| broker.node_id);
    let controller_id = broker.controllers.local.admin_broker(live);
    MetadataResponse {
        brokers: brokers
            .into_iter()
            .chain(fenced_brokers::still_listed(broker, image, &context.peer))
            .map(|broker| MetadataBroker {
                node_id: broker.node_id,
                host: broker.host,
                port: broker.port,
                rack: broker.rack,
            })
            .collect(),
        cluster_id: Some(broker.cluster_id.clone()),
        controller_id,
        cluster_authorized_operations: if request.include_cluster_authorized_operations {
            broker.security.authorizer.cluster_operations(&context.peer.requester)
        } else {
            i32::MIN
        },
        ..Default::default()
    }
}

/// Waits for leader changes that this broker is about to learn of. When a leader's process exits,
/// its followers and clients notice at the same moment, and the clients immediately request
/// metadata. If the response named the dead leader, librdkafka would take up to a second to retry.
async fn wait_for_leader_changes(broker: &Broker) {
    if broker.replicas.lanes().has_any() {
        tokio::time::sleep(CONNECTION_LOSS_DELAY).await;
        let absent = broker.replicas.shared().absent();
        // Without a majority of controllers there are no new leaders, and the response reflects
        // that.
        let _ = tokio::time::timeout(
            NEW_LEADER_TIMEOUT,
            wait_for_new_leaders(&broker.metadata, absent),
        )
        .await;
    }
}

/// Waits until every leader that this broker has lost is fenced in the metadata, which then names
/// new leaders, or is reachable again.
async fn wait_for_new_leaders(metadata: &MetadataCache, absent: &UnreachableLeaders) {
    loop {
        let found = absent.next_found();
        let is_known = |image: &MetadataImage| !absent.any(|leader| image.is_live(leader));
        if is_known(&metadata.image()) {
            return;
        }
        tokio::select! {
            () = metadata.until(is_known) => return,
            () = found => {}
        }
    }
}

/// Deduplicates topics: a small request must not cause a huge response.
fn distinct(requested: &[MetadataRequestTopic]) -> impl Iterator<Item = &MetadataRequestTopic> {
    let mut seen = BTreeSet::new();
    requested.iter().filter(move |topic| {
        // The name beside an id is ignored.
        seen.insert((topic.name.as_ref().filter(|_| !is_by_id(topic)), topic.topic_id))
    })
}

/// Rejects topics without a name or with an id before version 12, the first that supports ids. From
/// then on a name next to an id is ignored: the Java client sends an empty one.
fn reject(
    context: &RequestContext,
    requested: &[MetadataRequestTopic],
) -> Option<MetadataResponse> {
    let is_unnamed = |topic: &MetadataRequestTopic| topic.name.is_none() || is_by_id(topic);
    let is_rejected = context.version < 12 && requested.iter().any(is_unnamed);
    is_rejected.then(|| MetadataResponse {
        topics: requested
            .iter()
            .map(|topic| MetadataTopic {
                error_code: ErrorCode::INVALID_REQUEST,
                // Before version 12 a name may not be null.
                name: Some(topic.name.clone().unwrap_or_default()),
                topic_id: topic.topic_id,
                ..Default::default()
            })
            .collect(),
        error_code: ErrorCode::INVALID_REQUEST,
        ..Default::default()
    })
}

/// Whether a topic is given by id.
fn is_by_id(topic: &MetadataRequestTopic) -> bool {
    topic.topic_id != Uuid::ZERO
}

struct TopicDescriber<'a> {
    broker: &'a Broker,
    context: &'a RequestContext,
    image: &'a MetadataImage,
    with_operations: bool,
    /// Missing topics that the client wants to create, and may not.
    not_creatable: &'a BTreeMap<Text, ErrorCode>,
}

impl TopicDescriber<'_> {
    fn may_describe(&self, topic: &str) -> bool {
        resolve::check(self.broker, self.context, AclOperation::Describe, topic).is_ok()
    }

    fn requested(&self, topic: &MetadataRequestTopic) -> MetadataTopic {
        match &topic.name {
            Some(name) if !is_by_id(topic) => self.by_name(name),
            _ => self.by_id(topic.topic_id),
        }
    }

    fn by_name(&self, name: &Text) -> MetadataTopic {
        let fault = |error_code| MetadataTopic {
            error_code,
            name: Some(name.clone()),
            ..Default::default()
        };
        if !self.may_describe(name) {
            return fault(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        }
        if let Some(code) = self.not_creatable.get(name) {
            return fault(*code);
        }
        if !milena_cluster::controller::topics::is_valid_name(name) {
            return fault(ErrorCode::INVALID_TOPIC_EXCEPTION);
        }
        match self.image.topic(name) {
            Some(topic) => self.topic(topic),
            None => fault(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        }
    }

    fn by_id(&self, topic_id: Uuid) -> MetadataTopic {
        let fault =
            |error_code| MetadataTopic { error_code, name: None, topic_id, ..Default::default() };
        match self.image.topic_by_id(topic_id) {
            None => fault(ErrorCode::UNKNOWN_TOPIC_ID),
            Some(topic) if !self.may_describe(topic.name()) => {
                fault(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
            }
            Some(topic) => self.topic(topic),
        }
    }

    fn topic(&self, topic: &TopicImage) -> MetadataTopic {
        let (version, image) = (self.context.version, self.image);
        let is_available = |leader: NodeId| self.broker.is_leader_available(image, leader);
        let format = TopicFormat { version, image, is_available: &is_available };
        let mut described = format.describe(topic);
        if self.with_operations {
            let requester = &self.context.peer.requester;
            described.topic_authorized_operations =
                self.broker.security.authorizer.topic_operations(requester, topic.name());
        }
        described
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Waker};

    use milena_cluster::metadata::delta::MetadataDelta;
    use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, Offset};
    use milena_protocol::metadata_record::{
        BrokerRegistrationChangeRecord, MetadataRecord, RegisterBrokerRecord,
    };

    use super::*;

    fn publish(metadata: &MetadataCache, offset: i64, record: MetadataRecord) {
        let mut delta = MetadataDelta::new(&metadata.image());
        delta.replay(Offset(offset), LeaderEpoch(1), &record).unwrap();
        let (image, changes) = delta.finish();
        metadata.publish(Arc::new(image), &changes);
    }

    fn is_over(waiting: Pin<&mut impl Future<Output = ()>>) -> bool {
        waiting.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    /// Waiting saves the client a retry of up to a second, but must end as soon as the leader is
    /// back.
    #[tokio::test]
    async fn a_response_waits_until_a_lost_leader_is_fenced_or_found() {
        let metadata = MetadataCache::new(Arc::new(MetadataImage::default()));
        let registered = RegisterBrokerRecord {
            broker_id: NodeId(1),
            broker_epoch: BrokerEpoch(1),
            fenced: false,
            ..Default::default()
        };
        publish(&metadata, 1, registered.into());
        let absent = UnreachableLeaders::default();
        wait_for_new_leaders(&metadata, &absent).await;
        absent.mark_lost(NodeId(1));
        {
            let mut waiting = pin!(wait_for_new_leaders(&metadata, &absent));
            assert!(!is_over(waiting.as_mut()));
            absent.mark_found(NodeId(1));
            assert!(is_over(waiting.as_mut()));
        }
        absent.mark_lost(NodeId(1));
        let mut waiting = pin!(wait_for_new_leaders(&metadata, &absent));
        assert!(!is_over(waiting.as_mut()));
        let fenced = BrokerRegistrationChangeRecord {
            broker_id: NodeId(1),
            broker_epoch: BrokerEpoch(1),
            fenced: 1,
            ..Default::default()
        };
        publish(&metadata, 2, fenced.into());
        assert!(is_over(waiting.as_mut()));
    }
}
