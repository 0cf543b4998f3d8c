//! Faults of disks and files.

mod catalog;
mod damage;
mod failure;
mod load;
mod power;
mod scenario;
mod stalls;
mod victim;

pub use catalog::FAULTS;
pub use scenario::SCENARIOS;
