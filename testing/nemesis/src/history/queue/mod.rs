//! The history of a queue and its checker, for real and simulated clusters.

mod check;
mod drops;
mod job;
mod observations;
mod violation;

pub use check::{QueueRules, check};
pub use drops::{DropCounts, DropReason};
pub use job::{Action, DELIVERY_LIMIT, Job, LOCK_MS};
pub use observations::{Delivery, GroupKind, Micros, Position, QueueHistory, StoredJob};
pub use violation::{QueueAnomaly, QueueViolations};
