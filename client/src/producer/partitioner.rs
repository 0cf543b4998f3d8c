//! Chooses the partition of a record. With a key, its hash decides, as in every Kafka client by
//! default. Without a key, records go to one partition for a while, then to another (KIP-480,
//! KIP-794).

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use milena_base::entropy::JitterSource;
use milena_protocol::ids::PartitionIndex;

use super::options::ProducerOptions;
use super::topic_map::TopicMap;
use crate::metadata::Topic;

/// Returns the partition of a key, out of `count`. Uses Kafka's murmur2 hash, so that all clients
/// agree.
pub fn partition_of_key(key: &[u8], count: usize) -> PartitionIndex {
    let positive = murmur2(key) & 0x7fff_ffff;
    PartitionIndex((positive % count.max(1) as u32) as i32)
}

/// Computes the 32-bit murmur2 hash with the seed that Kafka's clients use.
pub fn murmur2(bytes: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut hash = 0x9747_b28c_u32 ^ bytes.len() as u32;
    let (words, rest) = bytes.as_chunks();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> 24;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        hash ^= rest.iter().rev().fold(0, |k, byte| (k << 8) | u32::from(*byte));
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^ (hash >> 15)
}

/// The current partition of each topic for records without a key.
#[derive(Debug, Default)]
pub(super) struct StickyPartitioner {
    topics: TopicMap<Arc<str>, StickyPartition>,
    entropy: JitterSource,
    draws: u64,
}

#[derive(Debug)]
struct StickyPartition {
    partition: PartitionIndex,
    bytes: usize,
}

impl StickyPartitioner {
    /// Chooses the partition for a record of `bytes` bytes. Switches after each batch's worth of
    /// bytes, and prefers partitions with a leader.
    pub fn choose(
        &mut self,
        topic: &Topic,
        bytes: usize,
        options: &ProducerOptions,
    ) -> PartitionIndex {
        if let Some(place) = self.topics.get_mut(&topic.name)
            // A recreated topic may have fewer partitions.
            && usize::try_from(place.partition.0).is_ok_and(|index| index < topic.partitions.len())
            && place.bytes + bytes <= options.batch_bytes
        {
            place.bytes += bytes;
            return place.partition;
        }
        self.draws += 1;
        let draw = self.entropy.draw(self.draws) as usize;
        let led: Vec<_> = topic.partitions.iter().filter(|one| one.leader.is_some()).collect();
        let chosen = match led.len() {
            0 => topic.partitions.get(draw % topic.partitions.len().max(1)),
            count => led.get(draw % count).copied(),
        };
        let partition = chosen.map_or(PartitionIndex(0), |partition| partition.index);
        self.topics.insert(Arc::clone(&topic.name), StickyPartition { partition, bytes });
        partition
    }
}

/// Locks the partitioner. Its state is always consistent, so poisoning is ignored.
pub(super) fn lock(sticky: &Mutex<StickyPartitioner>) -> MutexGuard<'_, StickyPartitioner> {
    sticky.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{LeaderEpoch, Uuid};

    use super::*;
    use crate::metadata::Partition;

    /// A key must map to the same partition as with the Java producer. The expected hashes come
    /// from Kafka's own `Utils.murmur2`.
    #[test]
    fn hashes_are_those_of_the_java_client() {
        let vectors: &[(&str, i32)] = MURMUR2_OF_JAVA;
        for (key, hash) in vectors {
            assert_eq!(murmur2(key.as_bytes()) as i32, *hash, "{key:?}");
        }
    }

    #[test]
    fn a_partition_that_no_longer_exists_is_not_kept() {
        let partition = Partition {
            index: PartitionIndex(0),
            leader: None,
            leader_epoch: LeaderEpoch(0),
            replicas: Vec::new(),
            isr: Vec::new(),
            offline: Vec::new(),
        };
        let (name, partitions) = (Arc::from("t"), vec![partition]);
        let topic = Topic { name, id: Uuid::ZERO, is_internal: false, partitions };
        let mut sticky = StickyPartitioner::default();
        let former = StickyPartition { partition: PartitionIndex(5), bytes: 1 };
        sticky.topics.insert(Arc::clone(&topic.name), former);
        assert_eq!(sticky.choose(&topic, 1, &ProducerOptions::default()), PartitionIndex(0));
    }

    const MURMUR2_OF_JAVA: &[(&str, i32)] = &[
        ("", 275_646_681),
        ("a", -1_563_381_124),
        ("21", -973_932_308),
        ("abc", 479_470_107),
        ("abcd", -1_323_649_548),
        ("foobar", -790_332_482),
        ("a-little-bit-long-string", -985_981_536),
        ("ключ", 2_122_343_024),
        ("0123456789abcdef", 1_438_427_052),
        ("x\0y", 632_346_061),
        ("my-group", -1_626_987_699),
        ("test", 716_234_879),
        ("console-consumer-12345", -519_576_848),
        ("группа", 1_779_400_907),
        ("hello world", 1_221_641_059),
    ];
}
