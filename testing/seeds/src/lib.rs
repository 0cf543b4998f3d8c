//! What randomized tests share: a seeded PRNG, the choice between a quick and a long run, and the
//! runner of simulations.

mod cores;
mod effort;
mod rng;
pub mod simulation;

pub use cores::on_all_cores;
pub use effort::{fresh_seed, is_long_run, quick_or_long, seeds_for};
pub use rng::Rng;
