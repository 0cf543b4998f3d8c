//! The controller thread. It runs the controller's decisions, orders them through the quorum,
//! writes them to the metadata log, and publishes what is committed.
//!
//! Requests that arrive during a sync share the next one. Clients get their response once the
//! decision is committed and this broker has applied it. While another node leads the quorum, the
//! same thread appends the leader's records and publishes those that are committed.
//!
//! The tasks around the thread are here too: the connections between quorum members and to the
//! active controller, failure detection, and scrubbing of the metadata log.

pub mod active_controller;
pub mod broker_liveness;
mod claims;
mod copy_repair;
mod decisions;
pub mod decoy_secret;
pub mod directory_assignments;
pub mod disk_status;
mod driver;
mod error;
pub mod failure_detection;
mod full_disk;
mod handle;
pub mod known_voters;
mod leader_duties;
mod lost_metadata;
mod lost_partitions;
mod member_start;
pub mod metadata_log;
pub mod metadata_publisher;
pub mod metadata_scrubber;
mod metadata_store;
mod metadata_tail;
pub mod network_status;
mod pending_calls;
mod pending_decisions;
mod publish_queue;
mod quorum_driver;
mod quorum_meter;
pub mod quorum_network;
mod recover;
mod restore;
mod shared_detector;
mod snapshot_schedule;
mod state;
pub mod status_client;
mod stored_peers;
#[cfg(test)]
mod tests;
mod thread;
mod work_queue;

pub use driver::{AppendTiming, ControllerDriver, InitialRecords};
pub use error::FatalError;
pub use handle::{
    ControllerHandle, ControllerInbox, DecisionContext, ErasedDecision, QuorumView, erase_decision,
};
pub use known_voters::has_several_voters;
pub use lost_partitions::LostPartitionCheck;
pub use quorum_driver::OutgoingRequest;
pub use recover::OfflineMetadata;
pub use restore::{RestoreOptions, restore};
pub use snapshot_schedule::SnapshotRules;
pub use state::Controllers;
pub use stored_peers::StoredPeers;
