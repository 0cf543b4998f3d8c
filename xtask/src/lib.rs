//! The commands of `cargo xtask`, as a library so that `cargo test` can run them too.

pub mod cycles;
pub mod dist;
pub mod elections;
pub mod mutants;
pub mod sim;
pub mod tidy;
pub mod upgrade;
