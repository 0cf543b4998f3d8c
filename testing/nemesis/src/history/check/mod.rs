//! The checker, which follows Jepsen's Kafka workload.
//!
//! It first puts the *version order* of each key together from all that was sent and read
//! ([`facts`]): which value is at which offset, without the holes. Every check compares the history
//! with this order. The time for n records is O(n log n).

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
pub mod queue;
pub mod sends;
pub mod table;
pub mod verdict;
