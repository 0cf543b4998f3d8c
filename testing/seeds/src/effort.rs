//! `cargo test` runs a sample of each expensive test, and `cargo xtask test-long` runs all of it.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

/// Returns whether `MILENA_LONG_TESTS` is set, as `cargo xtask test-long` does.
pub fn is_long_run() -> bool {
    std::env::var_os("MILENA_LONG_TESTS").is_some()
}

/// Selects the size of a test, such as its number of seeds.
pub fn quick_or_long<T>(quick: T, long: T) -> T {
    if is_long_run() { long } else { quick }
}

/// Returns a random seed of nine digits, which is beyond all fixed ones. The caller must print it.
pub fn fresh_seed() -> u64 {
    100_000_000 + RandomState::new().hash_one(()) % 800_000_000
}

/// Yields the seeds from `first` until the time is spent.
pub fn seeds_for(budget: Duration, first: u64) -> impl Iterator<Item = u64> {
    let deadline = Instant::now() + budget;
    (first..).take_while(move |_| Instant::now() < deadline)
}
