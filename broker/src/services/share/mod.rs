//! Share groups (KIP-932) on this broker: the share partitions that it leads, the sessions of their
//! members, and the states that share coordinators keep.

mod backlog;
pub mod context;
mod coordinators;
mod copies;
mod dead_letter_recovery;
pub mod dead_letter_writer;
mod dead_letters;
mod drops;
mod eligible;
mod excerpts;
mod index_budget;
mod intervention;
mod listing;
mod load;
mod log_batches;
pub mod partition;
pub mod partitions;
pub mod persister;
pub mod proxies;
mod report;
mod retention;
mod scan;
mod schedule_copier;
mod schedule_group;
mod schedule_restore;
mod schedule_writer;
mod selection;
mod sent_back;
pub mod sessions;
mod state;
pub mod state_changes;
mod state_clients;
mod state_mark;
pub mod wait;
mod waiters;

pub use state::ShareGroups;
