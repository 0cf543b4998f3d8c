//! What randomized tests share: a seeded PRNG, and the choice between a quick and a long run.

mod effort;
mod rng;

pub use effort::{is_long_run, quick_or_long};
pub use rng::Rng;
