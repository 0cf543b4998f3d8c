//! The last offset of each key, in a fixed amount of memory.
//!
//! A key is identified by 128 bits: two SipHashes under two random secrets chosen for each map. A
//! collision would lose a value. Clients cannot search for collisions because they do not know the
//! secrets, and with five million keys in a map the probability of a chance collision is below
//! 10⁻²⁵.
//!
//! Entries are placed by Robin Hood hashing, so lookups of missing keys stay short even at 90%
//! load.
//!
//! If the keys do not fit, a pass takes them in *rounds*. At the end of a round it reads the log
//! and marks the records that the map supersedes, which takes about a bit for each. The map is then
//! free for the next keys, and the log is written only once, after the last round.

use std::hash::{BuildHasher, RandomState};

use milena_protocol::ids::Offset;

use super::budget::CompactionBudget;
use super::offset_set::OffsetSet;

/// Each round reads the log, while no space is freed and other logs wait.
const MAX_ROUNDS: u32 = 16;
/// Beyond the budget, so that a few blocks of superseded offsets always fit.
const SPARE_SUPERSEDED_BYTES: u64 = 16 << 10;

/// The hash and the offset plus one; zero marks a free entry.
type OffsetMapEntry = [u64; 3];

/// The hash of a key, which is different in each map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KeyHash([u64; 2]);

/// Keys and their last offsets.
#[derive(Debug)]
pub(super) struct OffsetMap {
    entries: Vec<OffsetMapEntry>,
    used: usize,
    most: usize,
    states: [RandomState; 2],
    end: Offset,
    /// The records that the keys of earlier rounds supersede.
    superseded: OffsetSet,
    max_superseded_bytes: u64,
    rounds: u32,
}

impl OffsetMap {
    /// Creates a map for a pass that ends at `end`.
    pub(super) fn within(budget: &CompactionBudget, keys_at_most: u64, end: Offset) -> Self {
        let superseded_bytes = budget.superseded_bytes(keys_at_most, end);
        let dedupe_buffer_bytes = budget.dedupe_buffer_bytes - superseded_bytes;
        let (entries, most) =
            CompactionBudget { dedupe_buffer_bytes, ..*budget }.entries(keys_at_most);
        let max_superseded_bytes = superseded_bytes + SPARE_SUPERSEDED_BYTES;
        Self { max_superseded_bytes, ..Self::new(entries, most) }
    }

    /// Creates a map with `entries` slots, of which `most` may be used. `most` must be less than
    /// `entries`.
    fn new(entries: usize, most: usize) -> Self {
        assert!(most < entries, "a search ends at an unused entry");
        Self {
            // Zeroed memory is allocated lazily, so unused pages never become resident.
            entries: vec![[0; 3]; entries],
            used: 0,
            most,
            states: [RandomState::new(), RandomState::new()],
            end: Offset::ZERO,
            superseded: OffsetSet::default(),
            max_superseded_bytes: 0,
            rounds: 1,
        }
    }

    /// Whether a later record has the key of the one at `offset`.
    pub(super) fn is_superseded(&self, key: KeyHash, offset: Offset) -> bool {
        self.get(key).is_some_and(|last| offset < last) || self.superseded.contains(offset)
    }

    /// Remembers a record for later rounds if a key of this round supersedes it.
    pub(super) fn mark_if_superseded(&mut self, key: KeyHash, offset: Offset) {
        if self.get(key).is_some_and(|last| offset < last) {
            self.superseded.insert(offset);
        }
    }

    /// Whether the limits on rounds and on marked records allow another round.
    pub(super) fn may_begin_round(&self) -> bool {
        self.rounds < MAX_ROUNDS && self.superseded.heap_bytes() as u64 <= self.max_superseded_bytes
    }

    /// Forgets the keys. All records below [`Self::end`] must have been passed to
    /// [`Self::mark_if_superseded`], or a value could outlive its tombstone.
    pub(super) fn begin_round(&mut self) {
        self.entries.fill([0; 3]);
        self.used = 0;
        self.rounds += 1;
    }

    pub(super) fn rounds(&self) -> u32 {
        self.rounds
    }

    /// Returns the number of keys of this round.
    pub(super) fn len(&self) -> usize {
        self.used
    }

    /// Whether half of its capacity is used.
    pub(super) fn is_half_full(&self) -> bool {
        self.used >= self.most / 2
    }

    /// Returns the offset up to which the map covers the log.
    pub(super) fn end(&self) -> Offset {
        self.end
    }

    /// Records that the map covers the log up to this offset.
    pub(super) fn set_end(&mut self, end: Offset) {
        self.end = self.end.max(end);
    }

    pub(super) fn hash(&self, key: &[u8]) -> KeyHash {
        KeyHash(self.states.each_ref().map(|state| state.hash_one(key)))
    }

    /// Returns the preferred slot for this hash.
    fn home_slot(&self, hash: u64) -> usize {
        ((u128::from(hash) * self.entries.len() as u128) >> 64) as usize
    }

    /// Returns how far the entry at `index` is from its preferred slot.
    fn probe_distance(&self, hash: u64, index: usize) -> usize {
        let place = self.home_slot(hash);
        if index >= place { index - place } else { index + self.entries.len() - place }
    }

    fn next(&self, index: usize) -> usize {
        if index + 1 == self.entries.len() { 0 } else { index + 1 }
    }

    /// Returns the last offset of a key.
    fn get(&self, key: KeyHash) -> Option<Offset> {
        let KeyHash([first, second]) = key;
        let mut index = self.home_slot(first);
        let mut distance = 0;
        while let Some([found, other, offset]) = self.entries.get(index) {
            if *offset == 0 || self.probe_distance(*found, index) < distance {
                return None;
            }
            if (*found, *other) == (first, second) {
                return Some(Offset(*offset as i64 - 1));
            }
            index = self.next(index);
            distance += 1;
        }
        None
    }

    /// Records the latest offset of a key. Returns false if the key does not fit.
    #[must_use]
    pub(super) fn put(&mut self, key: KeyHash, offset: Offset) -> bool {
        let KeyHash([first, second]) = key;
        let mut carried = [first, second, offset.0 as u64 + 1];
        let mut index = self.home_slot(first);
        let mut distance = 0;
        // An entry was moved for the key, so the key has no other entry.
        let mut is_new = false;
        loop {
            let Some([found, other, at]) = self.entries.get(index).copied() else { return false };
            let is_free = at == 0;
            if !is_free && !is_new && (found, other) == (first, second) {
                self.set(index, carried);
                return true;
            }
            let theirs = if is_free { 0 } else { self.probe_distance(found, index) };
            if is_free || theirs < distance {
                if !is_new && self.used == self.most {
                    return false;
                }
                is_new = true;
                self.set(index, carried);
                if is_free {
                    self.used += 1;
                    return true;
                }
                carried = [found, other, at];
                distance = theirs;
            }
            index = self.next(index);
            distance += 1;
        }
    }

    fn set(&mut self, index: usize, entry: OffsetMapEntry) {
        if let Some(slot) = self.entries.get_mut(index) {
            *slot = entry;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    /// Otherwise an older record could be mistaken for the latest of its key, and the latest lost.
    #[test]
    fn a_full_map_knows_every_key() {
        for entries in [2, 3, 10, 1000] {
            let most = (entries * 9 / 10).clamp(1, entries - 1);
            let mut map = OffsetMap::new(entries, most);
            let mut model: HashMap<u64, i64> = HashMap::new();
            for offset in 0..entries as i64 * 5 {
                let key = (offset as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) % (most as u64 * 2);
                let fits = model.contains_key(&key) || model.len() < most;
                let hash = map.hash(&key.to_le_bytes());
                assert_eq!(map.put(hash, Offset(offset)), fits);
                if fits {
                    model.insert(key, offset);
                }
                assert_eq!(map.len(), model.len());
            }
            for key in 0..most as u64 * 2 {
                let expected = model.get(&key).copied().map(Offset);
                assert_eq!(map.get(map.hash(&key.to_le_bytes())), expected);
            }
        }
    }

    /// Covers empty keys and keys that are prefixes of others.
    #[test]
    fn similar_keys_are_distinct() {
        let mut map = OffsetMap::new(16, 14);
        for (offset, key) in [&b""[..], b"\0", b"a", b"a\0", b"ab"].into_iter().enumerate() {
            assert_eq!(map.get(map.hash(key)), None);
            assert!(map.put(map.hash(key), Offset(offset as i64)));
            assert_eq!(map.get(map.hash(key)), Some(Offset(offset as i64)));
        }
    }
}
