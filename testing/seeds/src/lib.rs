//! What randomized tests share: a seeded PRNG, the choice between a quick and a long run, and the
//! runner of simulations.

mod effort;
mod rng;
pub mod simulation;

pub use effort::{is_long_run, quick_or_long};
pub use rng::Rng;
