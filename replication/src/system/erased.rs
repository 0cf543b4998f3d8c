//! Hides types from generic code on cold paths.
//!
//! Tasks, channels and sorts are compiled anew for every type that they handle. Where one more
//! allocation does not matter, all types share one copy.

use std::any::Any;
use std::cmp::Ordering;

use tokio::task::JoinError;

use super::blocking;

/// A value of a type that its receiver knows.
pub struct Erased(Box<dyn Any + Send>);

impl Erased {
    pub fn new<T: Send + 'static>(value: T) -> Self {
        Self(Box::new(value))
    }

    /// Returns the value. Panics if it was created from another type.
    pub fn into_inner<T: 'static>(self) -> T {
        *self.0.downcast().expect("a result has the type that its receiver expects")
    }
}

/// As [`blocking::spawn`], without a copy of the task machinery for `T`. The work starts at once.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> {
    let task = blocking::spawn(move || Erased::new(work()));
    async { task.await.map(Erased::into_inner) }
}

/// As [`slice::sort_by`], without a copy of the algorithm for `T`.
pub fn sort_by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    for (from, to) in sorting_swaps(items.len(), &|a, b| compare(&items[a], &items[b])) {
        items.swap(from, to);
    }
}

/// As [`slice::sort_by_key`], without a copy of the algorithm for `T`.
pub fn sort_by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    sort_by(items, |a, b| key(a).cmp(&key(b)));
}

fn sorting_swaps(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    // The index of the item that belongs at each position.
    let mut sources: Vec<usize> = (0..count).collect();
    sources.sort_by(|a, b| compare(*a, *b));
    let mut swaps = Vec::new();
    for start in 0..count {
        let mut position = start;
        while sources[position] != start {
            let source = std::mem::replace(&mut sources[position], position);
            swaps.push((position, source));
            position = source;
        }
        sources[position] = position;
    }
    swaps
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_sort_agrees_with_the_stable_one() {
        for seed in 0..4_u32.pow(6) {
            let mut items: Vec<_> =
                (0..6).map(|index| ((seed >> (2 * index)) & 3, index)).collect();
            let mut expected = items.clone();
            expected.sort_by_key(|item| item.0);
            super::sort_by_key(&mut items, |item| item.0);
            assert_eq!(items, expected);
        }
    }
}
