//! The Rust clients of a queue, which the workload `queues` and the simulation both run.

mod plan;
mod producer;
mod reader;
mod record;
mod recorder;
mod relocation;
mod upkeep;
mod worker;

pub use plan::{QueuePlan, draw_settings};
pub use producer::produce;
pub use reader::{audit, drain};
pub use recorder::{COPIES, QueueClient, QueueRecorder, WRITES};
pub use relocation::RelocatedQueue;
pub use upkeep::{create, create_groups, disturb, expire, leave_jobs};
pub use worker::{RUST, work};
