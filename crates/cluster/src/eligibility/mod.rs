//! Whether a replica may lead, stay in sync, receive data or replace another, and why not.
//!
//! | Module | Responsibility |
//! | --- | --- |
//! | `condition` | Everything that can be wrong with a replica |
//! | `report` | What brokers report, and the conditions that follow from it |
//! | `verdict` | What the conditions mean for each duty, and the choice of a leader |
//!
//! A detector only adds a [`ReplicaCondition`]. Its consequences are in [`judge`] alone.

mod condition;
mod report;
mod verdict;

pub use condition::{ConditionSet, ReplicaCondition};
pub use report::{BrokerReport, BrokerReports};
pub use verdict::{Duty, Verdict, choose_leader, judge};

#[cfg(test)]
mod tests;
