//! A list that one thread appends to while others read it, without a lock.
//!
//! Chunk *n* holds 64·2ⁿ numbers and never moves once allocated, so a reader that has seen a length
//! can access every number below it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

const FIRST_CHUNK: usize = 64;
const CHUNKS: usize = 20;

type NumberChunk = OnceLock<Box<[AtomicU64]>>;

/// An append-only list of numbers. At most 64·(2²⁰−1) fit, far more than an index may hold.
#[derive(Debug, Default)]
pub(super) struct AppendOnlyList {
    chunks: OnceLock<Box<[NumberChunk; CHUNKS]>>,
    len: AtomicUsize,
}

impl AppendOnlyList {
    pub(super) fn len(&self) -> usize {
        self.len.load(Ordering::Acquire)
    }

    /// Appends a value. Only one thread at a time may call this.
    pub(super) fn push(&self, value: u64) {
        let index = self.len.load(Ordering::Relaxed);
        let (chunk, place) = locate(index);
        let chunks = self.chunks.get_or_init(Box::default);
        if let Some(chunk_cell) = chunks.get(chunk) {
            let numbers = chunk_cell
                .get_or_init(|| (0..FIRST_CHUNK << chunk).map(|_| AtomicU64::new(0)).collect());
            if let Some(number) = numbers.get(place) {
                number.store(value, Ordering::Relaxed);
                self.len.store(index + 1, Ordering::Release);
            }
        }
    }

    /// Returns the number at `index`, which must be below a previously observed length.
    pub(super) fn at(&self, index: usize) -> u64 {
        let (chunk, place) = locate(index);
        self.chunks
            .get()
            .and_then(|chunks| chunks.get(chunk)?.get()?.get(place))
            .map_or(0, |number| number.load(Ordering::Relaxed))
    }

    /// Returns the length of the prefix for which the predicate holds.
    pub(super) fn partition_point(&self, holds: impl Fn(u64) -> bool) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low + (high - low) / 2;
            if holds(self.at(middle)) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}

fn locate(index: usize) -> (usize, usize) {
    let shifted = index / FIRST_CHUNK + 1;
    let chunk = shifted.ilog2() as usize;
    let start = FIRST_CHUNK * ((1 << chunk) - 1);
    (chunk, index - start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_is_where_it_was_put() {
        let list = AppendOnlyList::default();
        for value in 0..10_000 {
            list.push(value * 3);
        }
        assert_eq!(list.len(), 10_000);
        for index in 0..10_000 {
            assert_eq!(list.at(index), index as u64 * 3);
        }
        assert_eq!(list.partition_point(|value| value <= 299), 100);
        assert_eq!(list.partition_point(|value| value <= 300), 101);
    }
}
