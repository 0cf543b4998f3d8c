//! Which partition of a coordinator topic holds a group or a transactional id.
//!
//! Milena 0.1.0 placed keys with a negative hash differently from Apache Kafka and from all later
//! releases. A cluster that is upgraded from 0.1.0 keeps that placement until a feature level rules
//! out a rollback. See `docs/decisions/0009-placement-of-groups-and-transactional-ids.md`.

use milena_protocol::codec::Text;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};

use crate::metadata::image::{BrokerImage, METADATA_VERSION, MILENA_VERSION, MetadataImage};

/// The highest `metadata.version` that Milena 0.1.0 supports.
const LEGACY_METADATA_VERSION: i16 = 30;
/// Apache Kafka supports this feature wherever it supports [`LEGACY_METADATA_VERSION`], and Milena
/// 0.1.0 does not.
const SHARE_VERSION: &str = "share.version";
/// Entries in the feature list of a registration that record the placement in effect when the
/// broker registered. They are never finalized, so every release stores and ignores them.
const LEGACY_FLAG: &str = "milena.placement.legacy";
const KAFKA_FLAG: &str = "milena.placement.kafka";
/// The byte of a UUID whose upper half is its version.
const UUID_VERSION_BYTE: usize = 6;
/// UUID version 8 (RFC 9562). Earlier releases and Apache Kafka create topic ids of version 4.
const KAFKA_ONLY_UUID_VERSION: u8 = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyPlacement {
    /// By its absolute value, as in Apache Kafka.
    #[default]
    Kafka,
    /// Without its sign bit, as in Milena 0.1.0.
    Legacy,
}

impl KeyPlacement {
    /// The placement of a cluster: [`Self::Legacy`] while it can be rolled back to 0.1.0, which is
    /// while some broker runs or has replaced 0.1.0 and none uses Kafka's placement.
    pub fn of(image: &MetadataImage) -> Self {
        Self::without_broker(image, NodeId::NONE)
    }

    pub fn without_broker(image: &MetadataImage, id: NodeId) -> Self {
        if !allows_legacy_release(image) {
            return Self::Kafka;
        }
        let used = || image.brokers().filter(|it| it.id != id).filter_map(Self::of_broker);
        if used().next().is_some() && used().all(|it| it == Self::Legacy) {
            Self::Legacy
        } else {
            Self::Kafka
        }
    }

    /// Returns the placement that a registration implies, or `None` if it follows the other
    /// brokers.
    fn of_broker(broker: &BrokerImage) -> Option<Self> {
        let has = |name: &str| broker.features.contains_key(name);
        if has(LEGACY_FLAG) || is_legacy_release(broker) {
            Some(Self::Legacy)
        } else {
            (has(KAFKA_FLAG) || !has(MILENA_VERSION)).then_some(Self::Kafka)
        }
    }

    /// The partition that holds `key` in a topic of `count` partitions.
    pub fn partition(self, key: &str, count: usize) -> PartitionIndex {
        // Java's `String.hashCode`.
        let hash = key
            .encode_utf16()
            .fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
        let positive = match self {
            // `i32::MIN` has no absolute value and counts as 0.
            Self::Kafka => hash.checked_abs().unwrap_or(0),
            Self::Legacy => hash & i32::MAX,
        };
        PartitionIndex(positive % i32::try_from(count).unwrap_or(i32::MAX).max(1))
    }
}

/// The partition with which a partition exchanges its keys with a negative hash when the placement
/// changes. It is the partition itself if they stay.
pub fn paired_partition(index: PartitionIndex, count: usize) -> PartitionIndex {
    let count = i64::try_from(count).unwrap_or(i64::MAX).max(1);
    let paired = ((1 << 31) - i64::from(index.0)).rem_euclid(count);
    PartitionIndex(i32::try_from(paired).unwrap_or(0))
}

/// Whether the feature levels still let a broker of Milena 0.1.0 register.
pub fn allows_legacy_release(image: &MetadataImage) -> bool {
    image.metadata_version() <= LEGACY_METADATA_VERSION && image.milena_version() == 0
}

/// Whether a feature level rules out the legacy placement.
pub fn ends_legacy_placement(feature: &str, level: i16) -> bool {
    (feature == MILENA_VERSION && level > 0)
        || (feature == METADATA_VERSION && level > LEGACY_METADATA_VERSION)
}

/// Whether a broker runs Milena 0.1.0.
pub fn is_legacy_release(broker: &BrokerImage) -> bool {
    let highest = broker.features.get(METADATA_VERSION).map(|(_, max)| *max);
    highest == Some(LEGACY_METADATA_VERSION) && !broker.features.contains_key(SHARE_VERSION)
}

/// The feature list of a registration, with the placement of `image` recorded in it. That keeps the
/// placement when the last broker of an earlier release has been replaced.
pub fn with_placement_flag(
    mut features: Vec<(Text, i16, i16)>,
    image: &MetadataImage,
) -> Vec<(Text, i16, i16)> {
    features.retain(|(name, ..)| name != LEGACY_FLAG && name != KAFKA_FLAG);
    let follows_placement = features.iter().any(|(name, ..)| name == MILENA_VERSION);
    if follows_placement && allows_legacy_release(image) && image.brokers().next().is_some() {
        let flag = match KeyPlacement::of(image) {
            KeyPlacement::Kafka => KAFKA_FLAG,
            KeyPlacement::Legacy => LEGACY_FLAG,
        };
        features.push((Text::from_static(flag), 0, 0));
    }
    features
}

/// Derives the id of a new coordinator topic from a random one. If 0.1.0 can never write to the
/// topic, the id records that, so its coordinators skip the migration.
pub fn coordinator_topic_id(mut random: Uuid, image: &MetadataImage) -> Uuid {
    if !allows_legacy_release(image) {
        let byte = &mut random.0[UUID_VERSION_BYTE];
        *byte = (*byte & 0x0f) | (KAFKA_ONLY_UUID_VERSION << 4);
    }
    random
}

/// Whether Milena 0.1.0 may have written to the coordinator topic with this id.
pub fn may_have_legacy_keys(topic_id: Uuid) -> bool {
    topic_id.0[UUID_VERSION_BYTE] >> 4 != KAFKA_ONLY_UUID_VERSION
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paired_partitions_exchange_the_keys_with_a_negative_hash() {
        for count in [1, 7, 50] {
            for (key, hash) in [("billing", -109_829_509_i32), ("orders", -1_008_770_331)] {
                let legacy = KeyPlacement::Legacy.partition(key, count);
                let kafka = KeyPlacement::Kafka.partition(key, count);
                assert_eq!(legacy.0, (hash & i32::MAX) % i32::try_from(count).unwrap());
                assert_eq!(paired_partition(kafka, count), legacy, "{key} of {count}");
                assert_eq!(paired_partition(legacy, count), kafka, "{key} of {count}");
            }
        }
    }
}
