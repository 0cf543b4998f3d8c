//! Upgrades, rollbacks and changes of feature levels.

mod fast_writes;
mod faults;
mod rejection;
mod restart;

pub use faults::{FAULTS, upgrade_all};
