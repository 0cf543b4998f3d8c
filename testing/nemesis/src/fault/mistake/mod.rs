//! Mistakes of an operator, on a cluster that was set up by the manual's commands.

mod catalog;
mod snapshots;
mod stops;
mod volumes;
mod witness;

pub use catalog::FAULTS;
