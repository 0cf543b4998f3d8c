//! An ordered map whose clones share unchanged entries.
//!
//! Sorted entries are kept in leaves of at most `LEAF_ENTRIES`, and the map is a list of leaves.
//! Copying the map copies the list only; a change copies one leaf. With 10,000 entries a copy
//! increments about 150 reference counts.
//!
//! Invariants: no leaf is empty or longer than `LEAF_ENTRIES`, and keys ascend strictly over all
//! leaves.

use std::cmp::Ordering;
use std::sync::Arc;

/// The largest leaf; a longer one is split.
const LEAF_ENTRIES: usize = 128;

/// A leaf: a sorted run of entries.
type SharedLeaf<K, V> = Arc<Vec<(K, V)>>;

#[derive(Clone, Debug)]
pub struct SortedMap<K, V> {
    leaves: Vec<SharedLeaf<K, V>>,
    count: usize,
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self { leaves: Vec::new(), count: 0 }
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.count == other.count
            && self.iter().zip(other.iter()).all(|(ours, theirs)| ours == theirs)
    }
}

impl<K, V> SortedMap<K, V> {
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// All entries, ordered by key.
    pub fn iter(&self) -> SortedMapIter<'_, K, V> {
        SortedMapIter { leaves: self.leaves.iter(), leaf: [].iter(), left: self.count }
    }

    /// Iterates from the first entry for which `is_before` is false. `is_before` must be true for a
    /// prefix of the map and false for the rest.
    pub fn from(&self, is_before: impl Fn(&K) -> bool) -> impl Iterator<Item = (&K, &V)> {
        let is_whole_before =
            |leaf: &SharedLeaf<K, V>| leaf.last().is_some_and(|(key, _)| is_before(key));
        let (_, leaves) = self.leaves.split_at(self.leaves.partition_point(is_whole_before));
        let begun = leaves.first().map_or(&[][..], |leaf| {
            leaf.split_at(leaf.partition_point(|(key, _)| is_before(key))).1
        });
        let others = leaves.iter().skip(1).flat_map(|leaf| leaf.iter());
        begun.iter().chain(others).map(|(key, value)| (key, value))
    }

    /// The value whose key `compare` finds equal; `compare` orders a key relative to the one
    /// sought.
    pub fn find(&self, compare: impl Fn(&K) -> Ordering) -> Option<&V> {
        let leaf = self.leaves.get(self.leaf_of(&compare))?;
        let index = leaf.binary_search_by(|(key, _)| compare(key)).ok()?;
        leaf.get(index).map(|(_, value)| value)
    }

    /// The leaf that contains a key or would contain it: the last one that does not start after the
    /// key.
    fn leaf_of(&self, compare: &impl Fn(&K) -> Ordering) -> usize {
        let begins_after = |leaf: &SharedLeaf<K, V>| {
            leaf.first().is_some_and(|(key, _)| compare(key) == Ordering::Greater)
        };
        self.leaves.partition_point(|leaf| !begins_after(leaf)).saturating_sub(1)
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    pub fn get(&self, key: &K) -> Option<&V> {
        self.find(|other| other.cmp(key))
    }
}

impl<K: Ord + Clone, V: Clone> SortedMap<K, V> {
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let at = self.leaf_of(&|other: &K| other.cmp(&key));
        let Some(leaf) = self.leaves.get_mut(at) else {
            self.leaves.push(Arc::new(vec![(key, value)]));
            self.count = 1;
            return None;
        };
        let leaf = Arc::make_mut(leaf);
        match leaf.binary_search_by(|(other, _)| other.cmp(&key)) {
            Ok(index) => leaf.get_mut(index).map(|entry| std::mem::replace(&mut entry.1, value)),
            Err(index) => {
                leaf.insert(index, (key, value));
                self.count += 1;
                if leaf.len() > LEAF_ENTRIES {
                    let upper = leaf.split_off(LEAF_ENTRIES / 2);
                    self.leaves.insert(at + 1, Arc::new(upper));
                }
                None
            }
        }
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let at = self.leaf_of(&|other: &K| other.cmp(key));
        let leaf = self.leaves.get_mut(at)?;
        let index = leaf.binary_search_by(|(other, _)| other.cmp(key)).ok()?;
        let leaf = Arc::make_mut(leaf);
        let (_, value) = leaf.remove(index);
        if leaf.is_empty() {
            self.leaves.remove(at);
        }
        self.count -= 1;
        Some(value)
    }

    /// Returns a mutable reference to the value of a key. Clones of the map keep the old value.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let at = self.leaf_of(&|other: &K| other.cmp(key));
        let leaf = self.leaves.get_mut(at)?;
        let index = leaf.binary_search_by(|(other, _)| other.cmp(key)).ok()?;
        Arc::make_mut(leaf).get_mut(index).map(|entry| &mut entry.1)
    }

    pub fn check_invariants(&self) {
        assert!(self.leaves.iter().all(|leaf| !leaf.is_empty() && leaf.len() <= LEAF_ENTRIES));
        assert_eq!(self.count, self.leaves.iter().map(|leaf| leaf.len()).sum::<usize>());
        assert!(self.iter().zip(self.iter().skip(1)).all(|(one, next)| one.0 < next.0));
    }
}

/// Iterates over a map's entries, ordered by key.
#[derive(Clone, Debug)]
pub struct SortedMapIter<'a, K, V> {
    leaves: std::slice::Iter<'a, SharedLeaf<K, V>>,
    leaf: std::slice::Iter<'a, (K, V)>,
    left: usize,
}

impl<'a, K, V> Iterator for SortedMapIter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.leaf.next() {
                self.left -= 1;
                return Some((key, value));
            }
            self.leaf = self.leaves.next()?.iter();
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<K, V> ExactSizeIterator for SortedMapIter<'_, K, V> {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Compares the map with a `BTreeMap` across leaf splits and removals.
    #[test]
    fn it_is_a_map() {
        let mut map = SortedMap::default();
        let mut model = BTreeMap::new();
        let mut random = milena_seeds::Rng::new(1);
        for step in 0..20_000u64 {
            let key = random.below(1500);
            if random.one_in(4) {
                assert_eq!(map.remove(&key), model.remove(&key));
            } else {
                assert_eq!(map.insert(key, step), model.insert(key, step));
            }
        }
        map.check_invariants();
        assert!(map.iter().eq(model.iter()));
        assert!((0..1500).all(|key| map.get(&key) == model.get(&key)));

        assert!((0..1501).all(|key| map.from(|other| *other < key).eq(model.range(key..))));
        model.keys().for_each(|key| assert!(map.remove(key).is_some()));
        assert!(map.is_empty());
        map.check_invariants();
    }

    /// A published image must not change while it is being read.
    #[test]
    fn a_copy_keeps_its_entries() {
        let mut map = SortedMap::default();
        (0..1000).for_each(|key| assert!(map.insert(key, key).is_none()));
        let copy = map.clone();
        (0..1000).for_each(|key| *map.get_mut(&key).unwrap() += 1);
        assert!(copy.iter().all(|(key, value)| key == value));
        assert!(map.iter().all(|(key, value)| key + 1 == *value));
    }
}
