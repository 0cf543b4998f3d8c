//! The controller, which decides all changes of the cluster's metadata.
//!
//! It is event-sourced: a decision returns records and a response but changes nothing; only
//! [`Controller::replay`] changes state. The driver appends the records as one atomic batch,
//! replays them, and sends the response once they are committed.

pub mod acls;
pub mod alter_configs;
mod append_timing;
pub mod balance;
pub mod brokers;
mod conditions;
mod coordinator_epochs;
mod demotion;
pub mod directories;
pub mod elections;
pub mod endpoints;
pub mod features;
mod full_directories;
mod growth;
pub mod heartbeats;
mod internal_topics;
pub mod isr;
pub mod ledger;
mod machine;
mod maintenance;
pub mod memory;
pub mod mirror;
pub mod missing_directory;
mod mutation_quota;
mod overwrite_limit;
mod password_rotation;
mod placement;
mod proposal;
mod purge;
pub mod quotas;
pub mod reassign;
mod reassignment_waits;
mod schema_validation;
pub mod scram;
pub mod sessions;
mod shared_settings;
mod sign_out;
mod teams;
mod tier;
pub mod tokens;
pub mod topics;

pub use append_timing::{IdleLogWatch, SyncLinger};
pub use machine::{Controller, ControllerDecision, ControllerError, PRODUCER_ID_BLOCK};
pub use mutation_quota::MutationQuota;
pub use overwrite_limit::OverwriteLimit;
pub use proposal::MetadataProposal;
pub use sessions::BrokerSessions;
pub use shared_settings::FileSettings;

#[cfg(test)]
pub(crate) mod fixture;
#[cfg(test)]
mod tests;
