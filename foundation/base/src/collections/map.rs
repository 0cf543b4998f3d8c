//! An ordered map: a list of leaves, each a short sorted `Vec`.
//!
//! A lookup is two binary searches. An insertion or removal also moves the entries of one leaf.
//! The list itself shifts only when a leaf splits or empties. Beyond about 100,000 entries the
//! leaves grow with the list, so that neither move exceeds the order of the map's square root.
//!
//! Invariants: keys ascend strictly over all leaves, and only a sole leaf can be empty.
//!
//! The code uses plain loops, because each generic function that it calls is compiled again for
//! each type of map.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{Bound, Index, RangeBounds};

use super::iter::{IntoIter, Iter, IterMut, Keys, Range, Values};

/// The size at which a leaf of a small map splits.
pub(super) const LEAF_ENTRIES: usize = 64;

/// Returns how many entries a full leaf keeps when it splits for an insertion, or 0 if the leaf has
/// space.
#[inline]
fn split_point(slot: Slot, entry_count: usize, leaf_count: usize) -> usize {
    if entry_count < LEAF_ENTRIES || entry_count < leaf_count / 32 {
        return 0;
    }
    // Ascending keys leave full leaves behind.
    let is_end = slot.leaf + 1 == leaf_count && slot.index == entry_count;
    if is_end { entry_count } else { entry_count / 2 }
}

/// A map that iterates in the order of its keys. Its methods mean what those of `BTreeMap` do.
pub struct OrdMap<K, V> {
    pub(super) leaves: Vec<Vec<(K, V)>>,
    count: usize,
}

/// Where an entry is, or would be inserted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot {
    leaf: usize,
    index: usize,
}

impl Slot {
    const FIRST: Self = Self { leaf: 0, index: 0 };
}

impl<K, V> OrdMap<K, V> {
    pub const fn new() -> Self {
        Self { leaves: Vec::new(), count: 0 }
    }

    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        let range = Range { front: &[], leaves: self.leaves.as_slice(), back: &[] };
        Iter { range, left: self.count }
    }

    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut { front: &mut [], leaves: self.leaves.as_mut_slice() }
    }

    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.iter())
    }

    pub fn values(&self) -> Values<'_, K, V> {
        Values(self.iter())
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }

    pub fn into_keys(self) -> impl DoubleEndedIterator<Item = K> {
        self.into_iter().map(|(key, _)| key)
    }

    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().range.next()
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().range.next_back()
    }

    pub fn last_value_mut(&mut self) -> Option<&mut V> {
        Some(&mut self.leaves.last_mut()?.last_mut()?.1)
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.count == 0 { None } else { Some(self.remove_at(Slot::FIRST)) }
    }

    pub fn pop_last(&mut self) -> Option<(K, V)> {
        let end = self.end();
        Some(self.remove_at(Slot { index: end.index.checked_sub(1)?, ..end }))
    }

    /// Keeps the entries that `keep` accepts. It sees them in ascending order.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.filter(&mut keep, None);
    }

    /// Removes the entries that `take` accepts, and returns them in ascending order.
    pub fn extract(&mut self, mut take: impl FnMut(&K, &mut V) -> bool) -> Vec<(K, V)> {
        let mut taken = Vec::new();
        self.filter(&mut |key, value| !take(key, value), Some(&mut taken));
        taken
    }

    fn filter(
        &mut self,
        keep: &mut dyn FnMut(&K, &mut V) -> bool,
        mut removed: Option<&mut Vec<(K, V)>>,
    ) {
        let leaves = self.leaves.as_mut_slice();
        let mut kept_leaves = 0;
        for at in 0..leaves.len() {
            let (leaf, mut index) = (&mut leaves[at], 0);
            while index < leaf.len() {
                let (key, value) = &mut leaf.as_mut_slice()[index];
                if keep(key, value) {
                    index += 1;
                    continue;
                }
                self.count -= 1;
                let entry = remove_from(leaf, index);
                if let Some(removed) = &mut removed {
                    removed.insert(removed.len(), entry);
                }
            }
            if index > 0 {
                leaves.swap(kept_leaves, at);
                kept_leaves += 1;
            }
        }
        self.leaves.truncate(kept_leaves.max(1));
    }

    /// The slot after the last entry.
    fn end(&self) -> Slot {
        match self.leaves.as_slice() {
            [others @ .., last] => Slot { leaf: others.len(), index: last.len() },
            [] => Slot::FIRST,
        }
    }

    pub(super) fn value_at(&mut self, slot: Slot) -> &mut V {
        &mut self.leaves.as_mut_slice()[slot.leaf].as_mut_slice()[slot.index].1
    }

    /// Inserts an entry where `search` did not find its key, and returns where it is then.
    pub(super) fn insert_at(&mut self, mut slot: Slot, key: K, value: V) -> Slot {
        if self.leaves.as_slice().is_empty() {
            self.leaves.insert(0, Vec::new());
        }
        let leaves = self.leaves.as_mut_slice();
        let kept = split_point(slot, leaves[slot.leaf].len(), leaves.len());
        if kept > 0 {
            let upper = leaves[slot.leaf].split_off(kept);
            self.leaves.insert(slot.leaf + 1, upper);
            if slot.index >= kept {
                slot = Slot { leaf: slot.leaf + 1, index: slot.index - kept };
            }
        }
        self.leaves.as_mut_slice()[slot.leaf].insert(slot.index, (key, value));
        self.count += 1;
        slot
    }

    fn remove_at(&mut self, slot: Slot) -> (K, V) {
        let leaf = &mut self.leaves.as_mut_slice()[slot.leaf];
        let entry = remove_from(leaf, slot.index);
        self.count -= 1;
        // The sole leaf stays, so that a map that fills and empties does not allocate each time.
        if leaf.is_empty() && self.count > 0 {
            self.leaves.remove(slot.leaf);
        }
        entry
    }
}

/// Leaves never merge, so a sparse one returns its memory.
fn remove_from<T>(leaf: &mut Vec<T>, index: usize) -> T {
    let entry = leaf.remove(index);
    if leaf.capacity() > 4 * leaf.len() + 8 {
        leaf.shrink_to(2 * leaf.len());
    }
    entry
}

impl<K: Ord, V> OrdMap<K, V> {
    /// Returns the slot of a key, or as an error the slot where it belongs.
    pub(super) fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Slot, Slot>
    where
        K: Borrow<Q>,
    {
        if self.count == 0 {
            return Err(Slot::FIRST);
        }
        let leaves = self.leaves.as_slice();
        let (mut leaf, mut end) = (0, leaves.len());
        while leaf + 1 < end {
            let middle = (leaf + end) / 2;
            match key.cmp(leaves[middle].as_slice()[0].0.borrow()) {
                Ordering::Less => end = middle,
                _ => leaf = middle,
            }
        }
        let entries = leaves[leaf].as_slice();
        let (mut index, mut end) = (0, entries.len());
        while index < end {
            let middle = (index + end) / 2;
            match key.cmp(entries[middle].0.borrow()) {
                Ordering::Less => end = middle,
                Ordering::Equal => return Ok(Slot { leaf, index: middle }),
                Ordering::Greater => index = middle + 1,
            }
        }
        Err(Slot { leaf, index })
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.search(key).is_ok()
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let Ok(slot) = self.search(key) else { return None };
        Some(&self.leaves.as_slice()[slot.leaf].as_slice()[slot.index].1)
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let Ok(slot) = self.search(key) else { return None };
        let (key, value) = &self.leaves.as_slice()[slot.leaf].as_slice()[slot.index];
        Some((key, value))
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let Ok(slot) = self.search(key) else { return None };
        Some(self.value_at(slot))
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.search(&key) {
            Ok(slot) => Some(std::mem::replace(self.value_at(slot), value)),
            Err(slot) => {
                self.insert_at(slot, key, value);
                None
            }
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Ok(slot) = self.search(key) else { return None };
        Some(self.remove_at(slot).1)
    }

    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let Ok(slot) = self.search(key) else { return None };
        Some(self.remove_at(slot))
    }

    /// Iterates over a range of keys. A range that ends before it starts is empty.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let beside = |key, is_after: bool| match self.search(key) {
            Ok(slot) => Slot { index: slot.index + usize::from(is_after), ..slot },
            Err(slot) => slot,
        };
        let start = match range.start_bound() {
            Bound::Included(key) => beside(key, false),
            Bound::Excluded(key) => beside(key, true),
            Bound::Unbounded => Slot::FIRST,
        };
        let end = match range.end_bound() {
            Bound::Included(key) => beside(key, true),
            Bound::Excluded(key) => beside(key, false),
            Bound::Unbounded => self.end(),
        };
        self.between(start, end)
    }

    fn between(&self, start: Slot, end: Slot) -> Range<'_, K, V> {
        if start >= end {
            return Range { front: &[], leaves: &[], back: &[] };
        }
        let leaves = self.leaves.as_slice();
        let (first, last) = (leaves[start.leaf].as_slice(), leaves[end.leaf].as_slice());
        if start.leaf == end.leaf {
            return Range { front: &first[start.index..end.index], leaves: &[], back: &[] };
        }
        Range {
            front: &first[start.index..first.len()],
            leaves: &leaves[start.leaf + 1..end.leaf],
            back: &last[0..end.index],
        }
    }

    /// Removes the entries from a key on, and returns them. It takes time in proportion to the
    /// number of their leaves.
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        let (Ok(slot) | Err(slot)) = self.search(key);
        if slot == Slot::FIRST {
            return std::mem::take(self);
        }
        let mut leaves = self.leaves.split_off(slot.leaf + usize::from(slot.index > 0));
        if slot.index > 0 && slot.index < self.leaves[slot.leaf].len() {
            leaves.insert(0, self.leaves[slot.leaf].split_off(slot.index));
        }
        let count = leaves.iter().map(Vec::len).sum();
        self.count -= count;
        Self { leaves, count }
    }

    pub fn append(&mut self, other: &mut Self) {
        self.extend(std::mem::take(other));
    }
}

impl<K, V> Default for OrdMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Clone, V: Clone> Clone for OrdMap<K, V> {
    fn clone(&self) -> Self {
        let (mut copy, mut end) = (Self::new(), Slot::FIRST);
        for (key, value) in self {
            end = copy.insert_at(end, key.clone(), value.clone());
            end.index += 1;
        }
        copy
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for OrdMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for OrdMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        if self.count != other.count {
            return false;
        }
        let (mut ours, mut theirs) = (self.iter(), other.iter());
        while let (Some(ours), Some(theirs)) = (ours.next(), theirs.next()) {
            if *ours.0 != *theirs.0 || *ours.1 != *theirs.1 {
                return false;
            }
        }
        true
    }
}

impl<K: Eq, V: Eq> Eq for OrdMap<K, V> {}

impl<K: PartialOrd, V: PartialOrd> PartialOrd for OrdMap<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.iter().partial_cmp(other)
    }
}

impl<K: Ord, V: Ord> Ord for OrdMap<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.iter().cmp(other)
    }
}

impl<K: Hash, V: Hash> Hash for OrdMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.count);
        self.iter().for_each(|entry| entry.hash(state));
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for OrdMap<K, V> {
    type Output = V;

    #[track_caller]
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has the key")
    }
}

impl<K: Ord, V> Extend<(K, V)> for OrdMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<'a, K: Ord + Copy, V: Copy> Extend<(&'a K, &'a V)> for OrdMap<K, V> {
    fn extend<I: IntoIterator<Item = (&'a K, &'a V)>>(&mut self, entries: I) {
        self.extend(entries.into_iter().map(|(key, value)| (*key, *value)));
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for OrdMap<K, V> {
    /// A key that repeats gets its last value.
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for OrdMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K, V> IntoIterator for OrdMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(mut self) -> Self::IntoIter {
        let [first, others @ ..] = self.leaves.as_mut_slice() else {
            return Vec::new().into_iter();
        };
        for leaf in others {
            first.append(&mut std::mem::take(leaf));
        }
        std::mem::take(first).into_iter()
    }
}

impl<'a, K, V> IntoIterator for &'a OrdMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut OrdMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}
