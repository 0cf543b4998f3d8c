//! The commands of `cargo xtask`, as a library so that `cargo test` can run them too.

pub mod arrows;
pub mod blocking_calls;
pub mod cycles;
#[cfg(feature = "long")]
pub mod dist;
pub mod elections;
pub mod features;
pub mod long_build;
pub mod mutants;
pub mod sim;
pub mod test_region;
pub mod tidy;
