//! A stable sort that is compiled once. That of the standard library takes several kilobytes of
//! code for each type and comparison.

use std::cmp::Ordering;

pub fn sort_by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    let mut order = Vec::from_iter(0..items.len());
    sort_indexes(&mut order, &|left, right| compare(&items[left], &items[right]));
    for start in 0..order.len() {
        // Follows one cycle of the permutation, and marks its positions as done.
        let mut position = start;
        while order[position] != start {
            let source = std::mem::replace(&mut order[position], position);
            items.swap(position, source);
            position = source;
        }
        order[position] = position;
    }
}

pub fn sort_indexes(indexes: &mut [usize], compare: &dyn Fn(usize, usize) -> Ordering) {
    indexes.sort_by(|left, right| compare(*left, *right));
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_order_is_that_of_a_stable_sort() {
        let mut items = Vec::from_iter((0..200).map(|index| (index * 37 % 11, index)));
        let mut expected = items.clone();
        expected.sort_by_key(|item| item.0);
        super::sort_by(&mut items, |left, right| left.0.cmp(&right.0));
        assert_eq!(items, expected);
    }
}
