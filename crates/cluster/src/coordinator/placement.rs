//! Which partition of a coordinator topic holds a group or a transactional id.
//!
//! The first release placed keys with a negative hash differently from Apache Kafka and from all
//! later releases. Coordinators move such keys when they load. See
//! `docs/decisions/0009-placement-of-groups-and-transactional-ids.md`.

use milena_protocol::ids::{PartitionIndex, Uuid};

use crate::metadata::image::{BrokerImage, MetadataImage};
use crate::release::{FIRST_METADATA_VERSION, Release};

/// An entry in the feature list of a registration: the broker used the first release's placement.
const FIRST_PLACEMENT_FLAG: &str = "milena.placement.legacy";
/// The entry that says that it uses Kafka's. The previous release follows it too.
pub(crate) const KAFKA_PLACEMENT_FLAG: &str = "milena.placement.kafka";
/// The byte of a UUID whose upper half is its version.
const UUID_VERSION_BYTE: usize = 6;
/// UUID version 8 (RFC 9562). The first releases and Apache Kafka create topic ids of version 4.
const KAFKA_ONLY_UUID_VERSION: u8 = 8;

/// The partition that holds a group or a transactional id in a topic of `count` partitions.
pub fn partition_for(key: &str, count: usize) -> PartitionIndex {
    // `i32::MIN` has no absolute value and counts as 0.
    partition_at(java_hash(key).checked_abs().unwrap_or(0), count)
}

/// The partition in which the first release kept it.
pub fn first_partition_for(key: &str, count: usize) -> PartitionIndex {
    partition_at(java_hash(key) & i32::MAX, count)
}

/// Java's `String.hashCode`.
fn java_hash(key: &str) -> i32 {
    key.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

fn partition_at(hash: i32, count: usize) -> PartitionIndex {
    PartitionIndex(hash % i32::try_from(count).unwrap_or(i32::MAX).max(1))
}

/// The partition with which a partition exchanges its keys with a negative hash when the placement
/// changes. It is the partition itself if they stay.
pub fn paired_partition(index: PartitionIndex, count: usize) -> PartitionIndex {
    let count = i64::try_from(count).unwrap_or(i64::MAX).max(1);
    let paired = ((1 << 31) - i64::from(index.0)).rem_euclid(count);
    PartitionIndex(i32::try_from(paired).unwrap_or(0))
}

/// Whether the registered brokers still keep keys where the first release did.
pub fn has_first_placement(image: &MetadataImage) -> bool {
    let uses_first = |it: &BrokerImage| {
        it.features.contains_key(FIRST_PLACEMENT_FLAG)
            || !it.is_milena() && Release::of_broker(it) == Release::Older
    };
    // A later release without either entry follows the other brokers.
    let uses_kafkas = |it: &BrokerImage| {
        it.features.contains_key(KAFKA_PLACEMENT_FLAG) || Release::of_broker(it) == Release::Kafka
    };
    image.admits_kafka()
        && image.metadata_version() <= FIRST_METADATA_VERSION
        && image.brokers().any(uses_first)
        && !image.brokers().any(uses_kafkas)
}

/// Derives the id of a new coordinator topic from a random one. The id records that no keys have to
/// move, so its coordinators skip the migration.
pub fn coordinator_topic_id(mut random: Uuid) -> Uuid {
    let byte = &mut random.0[UUID_VERSION_BYTE];
    *byte = (*byte & 0x0f) | (KAFKA_ONLY_UUID_VERSION << 4);
    random
}

/// Whether the first release may have written to the coordinator topic with this id.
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
                let legacy = first_partition_for(key, count);
                let kafka = partition_for(key, count);
                assert_eq!(legacy.0, (hash & i32::MAX) % i32::try_from(count).unwrap());
                assert_eq!(paired_partition(kafka, count), legacy, "{key} of {count}");
                assert_eq!(paired_partition(legacy, count), kafka, "{key} of {count}");
            }
        }
    }
}
