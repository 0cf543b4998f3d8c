//! The settings for key order and scheduled delivery, which need [`QUEUES_LEVEL`].
//!
//! Apache Kafka's controllers can store keys that they do not know, so readers check the level too.

use std::time::Duration;

use super::{group_keys, topic_keys};
use crate::metadata::image::{ConfigResource, MetadataImage, QUEUES_LEVEL};

/// The share group that copies due records to the `milena.schedule.target` of their topics.
pub const SCHEDULE_GROUP: &str = "__milena_schedule";

/// Whether a share group has `milena.share.ordering=key`.
pub fn has_key_order(image: &MetadataImage, group: &str) -> bool {
    let key = group_keys::MILENA_SHARE_ORDERING.name();
    entry(image, ConfigResource::GROUP, group, key) == Some("key")
}

/// A topic's `milena.schedule.max.ms`; `None` if its records have no delivery times.
pub fn schedule_limit(image: &MetadataImage, topic: &str) -> Option<Duration> {
    let key = topic_keys::MILENA_SCHEDULE_MAX_MS;
    let limit = key.typed(Some(entry(image, ConfigResource::TOPIC, topic, key.name())?));
    (!limit.is_zero()).then_some(limit)
}

/// A topic's `milena.schedule.target`, even if the topic is a mirror.
pub fn schedule_target<'a>(image: &'a MetadataImage, topic: &str) -> Option<&'a str> {
    let key = topic_keys::MILENA_SCHEDULE_TARGET.name();
    entry(image, ConfigResource::TOPIC, topic, key).filter(|target| !target.is_empty())
}

fn entry<'a>(image: &'a MetadataImage, kind: i8, name: &str, key: &str) -> Option<&'a str> {
    image.config_entry(kind, name, key).filter(|_| image.milena_version() >= QUEUES_LEVEL)
}
