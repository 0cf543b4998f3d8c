//! Random numbers that only have to differ between processes. Not for secrets.

use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};

thread_local! {
    static SEEDED: Cell<Option<u64>> = const { Cell::new(None) };
}

/// A randomly seeded source of random numbers.
#[derive(Clone, Debug, Default)]
pub struct JitterSource(RandomState);

impl JitterSource {
    /// Returns the random number for an index. Different sources return different numbers.
    pub fn draw(&self, index: u64) -> u64 {
        draw().unwrap_or_else(|| self.0.hash_one(index))
    }
}

/// Makes this thread's random numbers a function of the seed, for a simulation. It has no effect
/// without debug assertions.
pub fn seed(seed: u64) {
    SEEDED.set(Some(seed));
}

/// Returns the next number (SplitMix64) if this thread has a [`seed`].
#[inline]
pub fn draw() -> Option<u64> {
    let state = SEEDED.get().filter(|_| cfg!(debug_assertions))?;
    let state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    SEEDED.set(Some(state));
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    Some(mixed ^ (mixed >> 31))
}
