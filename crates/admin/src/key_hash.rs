//! The hashes by which Kafka clients choose the partition of a key. Their defaults differ.

use std::collections::BTreeSet;

use milena_client::producer::partition_of_key;
use milena_protocol::ids::PartitionIndex;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyHash {
    /// The default of the Java client, kafka-python, KafkaJS, franz-go and Milena.
    Murmur2,
    /// The default of librdkafka and of the clients that are built on it.
    Crc32,
    /// The default of Sarama.
    Fnv1a,
}

impl KeyHash {
    pub const ALL: [Self; 3] = [Self::Murmur2, Self::Crc32, Self::Fnv1a];

    /// Returns the best-known client that uses this hash by default.
    pub fn client(self) -> &'static str {
        match self {
            Self::Murmur2 => "Java",
            Self::Crc32 => "librdkafka",
            Self::Fnv1a => "Sarama",
        }
    }

    /// Returns the partition of a key, out of `count`.
    pub fn partition(self, key: &[u8], count: usize) -> PartitionIndex {
        let hash = match self {
            Self::Murmur2 => return partition_of_key(key, count),
            Self::Crc32 => crc32fast::hash(key),
            Self::Fnv1a => (fnv1a(key) as i32).unsigned_abs(),
        };
        PartitionIndex((hash % count.max(1) as u32) as i32)
    }
}

/// Returns the partitions, out of `count`, that any of the hashes chooses for a key.
pub fn likely_partitions(key: &[u8], count: usize) -> BTreeSet<PartitionIndex> {
    KeyHash::ALL.into_iter().map(|hash| hash.partition(key, count)).collect()
}

fn fnv1a(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}
