//! Simulates three brokers with queues that have key order, delivery times and a target topic. The
//! checks see only what clients and metrics show, so they cover the code around the state machine.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `queue` | one topic with its share group, as clients use them |
//! | `workload` | producers and workers under faults, with the checker of the nemesis |
//! | `wakeups` | after the faults: each event that frees a record must end a long poll |
//! | `run` | runs one seed |

mod queue;
mod run;
mod wakeups;
mod workload;

pub(crate) use queue::{Queue, broker_settings, check_not_early, wall_ms};
pub use run::{BUGS, PlantedQueueBug, simulate};
