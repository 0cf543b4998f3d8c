//! Faults of the network. Any two of them overlap, and heal separately.

mod catalog;
mod connections;
mod cuts;
mod hosts;
mod packets;

pub use catalog::FAULTS;
pub use packets::{delay_packets, drop_packets};
