//! A stable sort for cold paths that is compiled only once.
//!
//! The standard one takes about 6 KB of machine code for each element type and comparison. This one
//! sorts indexes, at the cost of an allocation and an indirect call per comparison.

use std::cmp::Ordering;

/// The replacements of `sort_by` and `sort_by_key`.
pub trait IndirectSort<T> {
    fn sort_indirect_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    fn sort_indirect_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.sort_indirect_by(|left, right| key(left).cmp(&key(right)));
    }
}

impl<T> IndirectSort<T> for [T] {
    fn sort_indirect_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        let mut sources = sorted_indexes(self.len(), &|a, b| compare(&self[a], &self[b]));
        // Follows each cycle of the permutation. A finished position is its own source.
        for start in 0..self.len() {
            let mut at = start;
            while sources[at] != start {
                let source = std::mem::replace(&mut sources[at], at);
                self.swap(at, source);
                at = source;
            }
            sources[at] = at;
        }
    }
}

#[inline(never)]
fn sorted_indexes(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indexes: Vec<usize> = (0..count).collect();
    indexes.sort_by(|left, right| compare(*left, *right));
    indexes
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn the_order_is_that_of_the_standard_stable_sort(items: Vec<u8>) {
            let (mut sorted, mut expected) = (items.clone(), items);
            sorted.sort_indirect_by_key(|item| item % 8);
            expected.sort_by_key(|item| item % 8);
            assert_eq!(sorted, expected);
        }
    }
}
