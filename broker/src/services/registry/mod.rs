//! The schema registry. Each node that needs it replays the topic `_schemas` into a
//! `milena_schemas::registry::Registry`, and the topic's leader decides and appends all changes.
//!
//! | file | responsibility |
//! | --- | --- |
//! | `service` | the state that requests share, and its snapshots |
//! | `topic` | where the topic is, and its creation |
//! | `log` | reads its committed records, here or from the leader |
//! | `follower` | replays them, and notices a log that was truncated or deleted |
//! | `catch_up` | waits until a snapshot has every acknowledged change |
//! | `requests` | the entry point: authorizes, serves and audits |
//! | `changes` | takes a change to the leader |
//! | `leader` | decides a change, and appends it at the offset that it was decided on |
//! | `validation`, `prepared` | validates the records of a produced batch, with cached schemas |
//! | `report` | health and metrics |

mod catch_up;
mod changes;
mod follower;
mod leader;
mod log;
mod other_registries;
mod prepared;
mod report;
mod requests;
mod service;
mod topic;
mod validation;

pub use service::{RegistrySnapshot, SchemaRegistry};
pub(crate) use validation::{RegistryView, UNDECIDED};
