//! A hash map for integer keys that is cheap enough for every append.
//!
//! Clients may choose the ids. Each map therefore has its own random key, which enters both of
//! its two folded multiplications, so that colliding ids cannot be computed in advance.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hasher, RandomState};

/// A hash map whose keys are ids.
pub type IdMap<K, V> = HashMap<K, V, IdHasher>;

/// A keyed hash of integers, and its own builder.
#[derive(Clone, Copy, Debug)]
pub struct IdHasher {
    state: u64,
    key: u64,
}

impl Default for IdHasher {
    fn default() -> Self {
        let random = RandomState::new();
        Self { state: random.hash_one(0), key: random.hash_one(1) }
    }
}

impl BuildHasher for IdHasher {
    type Hasher = Self;

    #[inline]
    fn build_hasher(&self) -> Self {
        *self
    }
}

impl Hasher for IdHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        words.iter().for_each(|word| self.write_u64(u64::from_ne_bytes(*word)));
        if !rest.is_empty() {
            self.write_u64(rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)));
        }
    }

    #[inline]
    fn write_u64(&mut self, id: u64) {
        self.state = folded_product(self.state ^ id, self.key | 1);
    }

    #[inline]
    fn finish(&self) -> u64 {
        folded_product(self.state ^ self.key, 0x9e37_79b9_7f4a_7c15)
    }
}

#[inline]
fn folded_product(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    product as u64 ^ (product >> 64) as u64
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn ids_that_collide_in_one_map_spread_in_another() {
        let (first, second) = (IdHasher::default(), IdHasher::default());
        for shift in [0, 20, 44] {
            let ids = (0..1_i64 << 19).map(|id| id << shift);
            let colliding = ids.filter(|id| first.hash_one(id) as u8 == 0).take(256);
            let buckets: HashSet<_> = colliding.map(|id| second.hash_one(id) as u8).collect();
            assert!(buckets.len() > 100, "{} buckets with a shift of {shift}", buckets.len());
        }
    }
}
