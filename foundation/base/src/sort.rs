//! A stable sort that is compiled once.
//!
//! The standard one adds about 7 kB of code for each closure that it is called with. This one sorts
//! indexes through a function pointer, and then moves the elements. Where that is too slow, use
//! `sort_unstable`.

use std::cmp::Ordering;

/// The replacements of `sort`, `sort_by` and `sort_by_key` of a slice.
pub trait StableSort<T> {
    /// Sorts by a comparison, and keeps the order of equal elements.
    fn stable_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Sorts by a key, and keeps the order of elements with equal keys.
    fn stable_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.stable_sort_by(|left, right| key(left).cmp(&key(right)));
    }

    /// Sorts in ascending order, and keeps the order of equal elements.
    fn stable_sort(&mut self)
    where
        T: Ord,
    {
        self.stable_sort_by(T::cmp);
    }
}

impl<T> StableSort<T> for [T] {
    fn stable_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let order =
            sorted_indexes(self.len(), &mut |left, right| compare(&self[left], &self[right]));
        permute(order, &mut |left, right| self.swap(left, right));
    }
}

/// Returns the indexes below `count` in sorted order, or none if they are sorted already.
fn sorted_indexes(count: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..count).all(|index| compare(index - 1, index).is_le()) {
        return Vec::new();
    }
    let mut order: Vec<usize> = (0..count).collect();
    order.sort_by(|left, right| compare(*left, *right));
    order
}

/// Brings the element at `order[index]` to `index`, one cycle of the permutation at a time.
fn permute(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for first in 0..order.len() {
        let mut index = first;
        loop {
            let source = std::mem::replace(&mut order[index], index);
            if source == first || source == index {
                break;
            }
            swap(index, source);
            index = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_sequence_is_sorted_as_by_the_standard_library() {
        const KEYS: usize = 4;
        for length in 0..=6 {
            for number in 0..KEYS.pow(length) {
                let key = |position| number / KEYS.pow(position) % KEYS;
                let mut actual: Vec<_> = (0..length).map(|it| (key(it), it)).collect();
                let mut expected = actual.clone();
                expected.sort_by_key(|(key, _)| *key);
                actual.stable_sort_by_key(|(key, _)| *key);
                assert_eq!(actual, expected);
            }
        }
    }
}
