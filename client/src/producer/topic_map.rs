//! Maps that every sent record looks up, for which SipHash would take an eighth of the time.
//!
//! The keys are topics and partitions that exist and that the application writes to, so the hash
//! need not resist chosen collisions.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// A map whose keys are topic names, or topic names with a partition.
pub(super) type TopicMap<K, V> = HashMap<K, V, BuildHasherDefault<TopicHasher>>;

/// A multiplicative hash of eight bytes at a time.
#[derive(Default)]
pub(super) struct TopicHasher(u64);

impl Hasher for TopicHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        words.iter().for_each(|word| self.write_u64(u64::from_le_bytes(*word)));
        self.write_u64(rest.iter().fold(0, |word, byte| (word << 8) | u64::from(*byte)));
    }

    #[inline]
    fn write_u64(&mut self, word: u64) {
        // Folding the product lets every bit of the word reach the low bits, which select a bucket.
        let product = u128::from(self.0 ^ word) * 0x9e37_79b9_7f4a_7c15;
        self.0 = (product >> 64) as u64 ^ product as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::hash::BuildHasher;

    use super::*;

    #[test]
    fn similar_partitions_spread_over_the_buckets() {
        let hasher = BuildHasherDefault::<TopicHasher>::default();
        let bucket = |at: i32| hasher.hash_one((format!("orders-{}", at / 32), at % 32)) % 1024;
        // Random hashes fill about 647.
        assert!((0..1024).map(bucket).collect::<HashSet<_>>().len() > 600);
    }
}
