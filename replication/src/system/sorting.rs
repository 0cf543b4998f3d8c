//! A stable sort for cold paths.
//!
//! The standard library compiles its whole sort again for every comparison function.

use std::cmp::Ordering;

/// Sorts `items`, and keeps equal ones in their order. Allocates.
pub fn sort_by<T>(items: &mut Vec<T>, compare: impl Fn(&T, &T) -> Ordering) {
    let order = sorted_indexes(items.len(), &|a, b| compare(&items[a], &items[b]));
    let mut unsorted: Vec<_> = items.drain(..).map(Some).collect();
    items.extend(order.into_iter().filter_map(|index| unsorted[index].take()));
}

fn sorted_indexes(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indexes: Vec<usize> = (0..len).collect();
    indexes.sort_unstable_by(|a, b| compare(*a, *b).then(a.cmp(b)));
    indexes
}

#[cfg(test)]
mod tests {
    #[test]
    fn equal_items_keep_their_order() {
        let mut sorted: Vec<u32> = (0..200).rev().collect();
        let mut expected = sorted.clone();
        super::sort_by(&mut sorted, |a, b| (a % 7).cmp(&(b % 7)));
        expected.sort_by_key(|number| number % 7);
        assert_eq!(sorted, expected);
    }
}
