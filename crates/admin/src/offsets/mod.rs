//! Offsets in partitions: looking them up, resolving a position, and trimming a log.

mod lookup;
mod position;
pub mod trim;

pub use lookup::{PerPartition, offset_ranges};
pub use position::{Position, Positions};
pub(crate) use position::{ShorterPartitions, describe_again, resolve};
