//! The Rust clients of a queue, which the workload `queues` and the simulation both run.

mod plan;
mod producer;
mod reader;
mod record;
mod recorder;
mod worker;

pub use plan::QueuePlan;
pub use producer::produce;
pub use reader::{audit, drain};
pub use recorder::{COPIES, QueueClient, QueueRecorder, WRITES};
pub use worker::{RUST, work};
