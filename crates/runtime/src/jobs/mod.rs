//! A node's recurring background work.
//!
//! A [`Job`] has a step, and says when it is due. The [`JobBoard`] has the loop: it waits, backs
//! off, follows the settings, exports the last success, and reports lasting failures to health.

mod board;
mod job;

pub use board::JobBoard;
pub use job::{Job, JobError, JobSpec, Step, Wake};

pub use crate::telemetry::problems::Failure;

#[cfg(test)]
mod tests;
