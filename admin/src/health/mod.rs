//! Diagnoses a cluster: what is wrong with it, and what to do about it.
//!
//! Only this module decides what counts as a problem.

mod check;
mod clocks;
mod damage;
mod diagnosis;
mod finding;
mod observations;
mod offline_storage;
pub mod outage;
mod partition;
mod quorum;
mod replica_losses;
mod title;
mod unavailable;

pub use check::{ClusterHealthCheck, LONG_TRANSACTION, ObservedName};
pub use damage::DamageReport;
pub use diagnosis::{Diagnosis, ExpectedCount};
pub use finding::Finding;
pub use observations::{HeldLetters, NodeObservations, SlowFollower};
pub use offline_storage::OfflineStorage;
pub use partition::{PartitionHealth, ReplicaPlacement};
pub use quorum::{LAGGING_VOTER_AFTER, active_voters};
pub use replica_losses::ReplicaLosses;
pub use unavailable::{UnavailableBroker, UnavailableBrokers};
