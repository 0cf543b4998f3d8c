//! The checker, which follows Jepsen's Kafka workload.
//!
//! It first builds the *version order* of each key from everything that was sent and read
//! ([`facts`]): which value is at which offset, without the holes. Every check compares the history
//! with this order. Checking n records takes O(n log n).

pub mod aborted;
pub mod anomaly;
pub mod cycles;
pub mod duplicates;
pub mod facts;
pub mod findings;
pub mod graph;
pub mod lost;
pub mod offsets;
pub mod polls;
pub mod sends;
pub mod table;
pub mod verdict;
