//! Which topics are protected from deletion, and what the internal ones hold.

use super::topic_keys::MILENA_DELETION_PROTECTION;
use crate::metadata::image::{
    ConfigResource, LETTER_NOTES_TOPIC, MetadataImage, TRANSACTIONS_TOPIC, ZOOKEEPER_TOPIC,
};

const COMPACTED: &[(&str, &str)] = &[("cleanup.policy", "compact")];
/// For a topic whose owner deletes the obsolete records itself.
const UNLIMITED: &[(&str, &str)] =
    &[("cleanup.policy", "delete"), ("retention.bytes", "-1"), ("retention.ms", "-1")];

/// The state that an internal topic holds for the whole cluster.
#[derive(Clone, Copy, Debug)]
pub struct InternalContent {
    /// What it is, as a plural.
    pub description: &'static str,
    /// The keys and values with which the topic keeps it.
    pub settings: &'static [(&'static str, &'static str)],
}

impl InternalContent {
    /// Returns `None` for any other topic.
    pub fn of(topic: &str) -> Option<Self> {
        let (description, settings) = match topic {
            "__consumer_offsets" => ("all groups with their committed offsets", COMPACTED),
            TRANSACTIONS_TOPIC => ("the states of all transactions", COMPACTED),
            "__share_group_state" => ("the states of all jobs in share groups", UNLIMITED),
            ZOOKEEPER_TOPIC => ("all znodes and locks", UNLIMITED),
            "_schemas" => ("the schemas without which records cannot be read", COMPACTED),
            LETTER_NOTES_TOPIC => ("the notes of the dead letters that were sent back", COMPACTED),
            _ => return None,
        };
        Some(Self { description, settings })
    }
}

/// Whether a topic is protected: by its own setting, or else because it is internal.
pub fn is_protected(image: &MetadataImage, topic: &str) -> bool {
    let key = MILENA_DELETION_PROTECTION.name();
    is_protected_with(topic, image.config_entry(ConfigResource::TOPIC, topic, key))
}

pub(crate) fn is_protected_with(topic: &str, own: Option<&str>) -> bool {
    let own = own.and_then(|value| MILENA_DELETION_PROTECTION.declaration.normalised(value));
    own.map_or_else(|| InternalContent::of(topic).is_some(), |value| value == "true")
}
