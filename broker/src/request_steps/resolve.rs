//! Finds the topics of requests, which have names in old versions and ids in new ones.
//!
//! The client is authorized before a name is looked up, so that names it may not see look the same
//! whether or not they exist. Ids are not secret: an unknown one is reported as such.

use milena_cluster::metadata::image::{MetadataImage, TopicImage};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;

/// A topic as a request gives it.
#[derive(Clone, Copy, Debug)]
pub enum TopicKey<'a> {
    /// By its name.
    Name(&'a Text),
    /// By its id.
    Id(Uuid),
}

impl<'a> TopicKey<'a> {
    /// The key in a request that has a name or an id, depending on its version.
    pub fn new(by_id: bool, name: &'a Text, id: Uuid) -> Self {
        if by_id { Self::Id(id) } else { Self::Name(name) }
    }
}

#[derive(Clone, Debug)]
pub struct ResolvedTopic {
    pub name: Text,
    pub id: Uuid,
    /// Whether it is one of Kafka's internal topics.
    pub is_internal: bool,
}

impl ResolvedTopic {
    fn of(topic: &TopicImage) -> Self {
        Self { name: topic.name().clone(), id: topic.id(), is_internal: topic.is_internal() }
    }
}

/// Authorizes an operation on a topic and looks the topic up.
///
/// # Errors
/// TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_ID or UNKNOWN_TOPIC_OR_PARTITION.
pub fn topic(
    broker: &Broker,
    context: &RequestContext,
    operation: AclOperation,
    key: TopicKey<'_>,
) -> Result<ResolvedTopic, ErrorCode> {
    topic_in(&broker.metadata.image(), broker, context, operation, key).map(ResolvedTopic::of)
}

/// As [`topic`], but borrows the topic from an image.
#[inline(always)]
pub fn topic_in<'a>(
    image: &'a MetadataImage,
    broker: &Broker,
    context: &RequestContext,
    operation: AclOperation,
    key: TopicKey<'_>,
) -> Result<&'a TopicImage, ErrorCode> {
    match key {
        TopicKey::Name(name) => {
            check(broker, context, operation, name)?;
            look_up(image, key)
        }
        TopicKey::Id(_) => {
            let found = look_up(image, key)?;
            check(broker, context, operation, found.name())?;
            Ok(found)
        }
    }
}

/// Looks up a topic for a node, or for a client that is already authorized.
///
/// # Errors
/// UNKNOWN_TOPIC_ID or UNKNOWN_TOPIC_OR_PARTITION.
pub fn existing_topic(broker: &Broker, key: TopicKey<'_>) -> Result<ResolvedTopic, ErrorCode> {
    look_up(&broker.metadata.image(), key).map(ResolvedTopic::of)
}

fn look_up<'a>(image: &'a MetadataImage, key: TopicKey<'_>) -> Result<&'a TopicImage, ErrorCode> {
    let (found, missing) = match key {
        TopicKey::Name(name) => (image.topic(name), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        TopicKey::Id(id) => (image.topic_by_id(id), ErrorCode::UNKNOWN_TOPIC_ID),
    };
    found.map(|topic| &**topic).ok_or(missing)
}

/// Whether the client may see a topic in a list that leaves out the others.
pub fn is_visible(broker: &Broker, context: &RequestContext, topic: &str) -> bool {
    let resource = AclResource::Topic(topic);
    broker.security.authorizer.sees(&context.peer.requester, AclOperation::Describe, resource)
}

/// Authorizes an operation on a topic, which need not exist.
///
/// # Errors
/// TOPIC_AUTHORIZATION_FAILED.
pub fn check(
    broker: &Broker,
    context: &RequestContext,
    operation: AclOperation,
    topic: &str,
) -> Result<(), ErrorCode> {
    if broker.allows(context, operation, AclResource::Topic(topic)) {
        Ok(())
    } else {
        Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
    }
}
