//! From when the retention of a topic counts.

use super::resolve::ConfigResolver;
use super::{broker_keys, topic_keys};
use crate::metadata::image::ConfigResource;

/// Whether records with old timestamps stay for `retention.ms` after their write. They do unless
/// the topic or the broker sets the retention, which then goes by timestamps alone, as in Kafka.
pub fn retains_after_write(resolver: &ConfigResolver<'_>, topic: &str) -> bool {
    let key = topic_keys::RETENTION_MS.name();
    resolver.image.config_entry(ConfigResource::TOPIC, topic, key).is_none()
        && resolver.broker_set(broker_keys::LOG_RETENTION_MS).is_none()
}
