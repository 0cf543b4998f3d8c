//! Share groups as queues: receiving records, and acknowledging them by receipt.
//!
//! The locks are on the partitions' leaders, and a receipt names its lock. So any node takes any
//! call, and neither its failure nor a closed connection releases a record.

pub mod acknowledge;
mod delivery;
mod poll;
pub mod receive;
mod unpack;
mod worker;
