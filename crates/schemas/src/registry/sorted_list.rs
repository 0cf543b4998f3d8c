//! Sorted collections whose clones share their memory, so that a snapshot is cheap.

use std::cmp::Ordering;
use std::sync::Arc;

/// A change copies at most this many items.
const CHUNK_ITEMS: usize = 256;

/// Items in the order that the callers' comparisons define. A comparison says how an item relates
/// to the wanted ones.
#[derive(Clone, Debug)]
pub struct SortedList<T> {
    /// None is empty.
    chunks: Vec<Arc<Vec<T>>>,
    len: usize,
}

/// The index of a chunk, and of an item in it. The end is the first item after the last chunk.
type Position = (usize, usize);

impl<T> Default for SortedList<T> {
    fn default() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }
}

impl<T: Clone> SortedList<T> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn iter(&self) -> Items<'_, T> {
        Items { chunks: &self.chunks, front: (0, 0), back: (self.chunks.len(), 0) }
    }

    /// Returns the items that compare as equal.
    pub fn range(&self, order: &dyn Fn(&T) -> Ordering) -> Items<'_, T> {
        let front = self.position(&|item| order(item).is_lt());
        let is_empty = self.item(front).is_none_or(|item| order(item).is_gt());
        let back = if is_empty { front } else { self.position(&|item| order(item).is_le()) };
        Items { chunks: &self.chunks, front, back }
    }

    /// Returns the first item that compares as equal.
    pub fn first(&self, order: &dyn Fn(&T) -> Ordering) -> Option<&T> {
        self.item(self.position(&|item| order(item).is_lt())).filter(|item| order(item).is_eq())
    }

    /// Adds an item, or replaces the one that compares as equal.
    pub fn insert(&mut self, item: T, order: &dyn Fn(&T) -> Ordering) {
        let (chunk, index) = self.position(&|item| order(item).is_lt());
        let Some(items) = self.chunks.get_mut(chunk).map(Arc::make_mut) else {
            match self.chunks.last_mut().filter(|last| last.len() < CHUNK_ITEMS) {
                Some(last) => Arc::make_mut(last).push(item),
                None => self.chunks.push(Arc::new(vec![item])),
            }
            self.len += 1;
            return;
        };
        if order(&items[index]).is_eq() {
            items[index] = item;
            return;
        }
        items.insert(index, item);
        self.len += 1;
        if items.len() > CHUNK_ITEMS {
            let upper = items.split_off(CHUNK_ITEMS / 2);
            items.shrink_to_fit();
            self.chunks.insert(chunk + 1, Arc::new(upper));
        }
    }

    /// Removes the first item that compares as equal.
    pub fn remove(&mut self, order: &dyn Fn(&T) -> Ordering) -> Option<T> {
        let (chunk, index) = self.position(&|item| order(item).is_lt());
        self.item((chunk, index)).filter(|item| order(item).is_eq())?;
        let item = Arc::make_mut(&mut self.chunks[chunk]).remove(index);
        if self.chunks[chunk].is_empty() {
            self.chunks.remove(chunk);
        }
        self.len -= 1;
        Some(item)
    }

    fn position(&self, is_before: &dyn Fn(&T) -> bool) -> Position {
        let chunk = self.chunks.partition_point(|items| items.last().is_some_and(is_before));
        (chunk, self.chunks.get(chunk).map_or(0, |items| items.partition_point(is_before)))
    }

    fn item(&self, (chunk, index): Position) -> Option<&T> {
        self.chunks.get(chunk)?.get(index)
    }
}

/// A part of a [`SortedList`].
#[derive(Clone)]
pub struct Items<'a, T> {
    chunks: &'a [Arc<Vec<T>>],
    front: Position,
    back: Position,
}

impl<'a, T> Iterator for Items<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        let (chunk, index) = Some(self.front).filter(|front| *front < self.back)?;
        let items = self.chunks.get(chunk)?;
        self.front = if index + 1 < items.len() { (chunk, index + 1) } else { (chunk + 1, 0) };
        items.get(index)
    }
}

impl<'a, T> DoubleEndedIterator for Items<'a, T> {
    fn next_back(&mut self) -> Option<&'a T> {
        self.back = match Some(self.back).filter(|back| self.front < *back)? {
            (chunk, 0) => (chunk - 1, self.chunks.get(chunk - 1)?.len() - 1),
            (chunk, index) => (chunk, index - 1),
        };
        self.chunks.get(self.back.0)?.get(self.back.1)
    }
}

/// Values by name.
#[derive(Clone, Debug)]
pub struct NameMap<V>(SortedList<(Arc<str>, V)>);

impl<V> Default for NameMap<V> {
    fn default() -> Self {
        Self(SortedList::default())
    }
}

impl<V: Clone> NameMap<V> {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn get(&self, name: &str) -> Option<&V> {
        self.0.first(&|entry| (*entry.0).cmp(name)).map(|entry| &entry.1)
    }

    /// Sets or removes a value.
    pub fn set(&mut self, name: &str, value: Option<V>) {
        match value {
            Some(value) => self.0.insert((name.into(), value), &|entry| (*entry.0).cmp(name)),
            None => drop(self.0.remove(&|entry| (*entry.0).cmp(name))),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &V)> {
        self.0.iter().map(|(name, value)| (&**name, value))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use milena_seeds::Rng;

    use super::*;

    #[test]
    fn a_list_and_its_snapshots_agree_with_a_b_tree() {
        let (mut rng, mut list, mut model) = (Rng::new(1), SortedList::default(), BTreeSet::new());
        let mut snapshot = (list.clone(), model.clone());
        for step in 0..12_000 {
            let item = rng.below(2_000);
            if rng.chance(if step < 4_000 { 800 } else { 20 }) {
                list.insert(item, &|other: &u64| other.cmp(&item));
                model.insert(item);
            } else {
                assert_eq!(list.remove(&|other| other.cmp(&item)), model.take(&item));
            }
            if step % 100 == 0 {
                let (range, start) = (list.range(&|it| (it / 400).cmp(&(item / 400))), item / 400);
                let expected = model.range(start * 400..(start + 1) * 400);
                assert!(range.clone().eq(expected.clone()) && range.rev().eq(expected.rev()));
                assert!(snapshot.0.iter().eq(&snapshot.1) && list.len() == model.len());
                snapshot = (list.clone(), model.clone());
            }
        }
    }
}
