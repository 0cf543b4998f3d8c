//! Resolves the dead-letter topic of a share group (KIP-1191).

use std::fmt;

use milena_cluster::configs::{ConfigResolver, broker_keys, group_keys, topic_keys};
use milena_cluster::controller::features::SHARE_VERSION;
use milena_cluster::metadata::topic_names::is_valid_name;
use milena_protocol::codec::Text;

/// The first level of `share.version` that supports dead letters.
const MIN_SHARE_VERSION: i16 = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterRoute {
    pub topic: Text,
    /// The number of its partitions; none if it has yet to be created.
    pub partitions: Option<usize>,
    /// Whether dead letters include the key and value of the original record.
    pub has_copies: bool,
    /// Whether such copies also include its headers.
    pub has_headers: bool,
    /// Whether a dead letter without a key must get one, because the topic is compacted.
    pub needs_key: bool,
    /// The topic's `max.message.bytes`.
    pub max_bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeadLetterRouteError {
    /// The topic does not exist, and may not be created.
    Missing(Text),
    BadName(Text),
    NotEnabled(Text),
    /// The user who has set the topic lacks a permission, which the text names.
    Denied(String),
    /// The topic name lacks the prefix that the brokers require.
    WrongPrefix {
        topic: Text,
        prefix: String,
    },
}

impl fmt::Display for DeadLetterRouteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing(topic) => write!(f, "topic {topic} does not exist"),
            Self::BadName(topic) => write!(f, "{topic:?} is not a valid topic name"),
            Self::Denied(why) => f.write_str(why),
            Self::NotEnabled(topic) => {
                let name = topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.name();
                write!(f, "topic {topic} does not have {name}=true")
            }
            Self::WrongPrefix { topic, prefix } => {
                let name = broker_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX.name();
                write!(
                    f,
                    "{topic} does not start with {prefix}, as the broker setting {name} requires"
                )
            }
        }
    }
}

/// Returns a group's dead-letter topic, or `None` if dead letters are disabled.
pub fn dead_letter_topic(resolver: &ConfigResolver<'_>, group: &str) -> Option<Text> {
    if resolver.image.feature(SHARE_VERSION) < MIN_SHARE_VERSION {
        return None;
    }
    let named: Option<String> =
        resolver.group_override(group, group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME);
    named.filter(|name| !name.is_empty()).map(Into::into)
}

/// Resolves the destination of a group's dead letters, or `None` if they are disabled.
///
/// # Errors
/// If the topic cannot be used for dead letters.
pub fn letter_route(
    resolver: &ConfigResolver<'_>,
    group: &str,
) -> Result<Option<DeadLetterRoute>, DeadLetterRouteError> {
    let Some(topic) = dead_letter_topic(resolver, group) else { return Ok(None) };
    if !is_valid_name(&topic) {
        return Err(DeadLetterRouteError::BadName(topic));
    }
    let prefix = resolver.broker(broker_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX);
    if !topic.starts_with(&*prefix) {
        return Err(DeadLetterRouteError::WrongPrefix { topic, prefix });
    }
    let partitions = resolver.image.topic(&topic).map(|topic| topic.partitions().count());
    let key = topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE;
    if partitions.is_some() && !resolver.topic(&topic, key) {
        return Err(DeadLetterRouteError::NotEnabled(topic));
    }
    let may_create = broker_keys::ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE;
    if partitions.is_none() && !resolver.broker(may_create) {
        return Err(DeadLetterRouteError::Missing(topic));
    }
    let copies = group_keys::ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE;
    let has_copies: bool = resolver.group_override(group, copies).unwrap_or_default();
    let headers = group_keys::MILENA_DEADLETTERQUEUE_COPY_HEADERS_ENABLE;
    let has_headers = has_copies && resolver.group_override(group, headers).unwrap_or_default();
    let needs_key = resolver.topic(&topic, topic_keys::CLEANUP_POLICY).compact
        && !resolver.image.admits_kafka();
    let max_bytes = resolver.topic(&topic, topic_keys::MAX_MESSAGE_BYTES) as usize;
    Ok(Some(DeadLetterRoute { topic, partitions, has_copies, has_headers, needs_key, max_bytes }))
}
