//! Joining a cluster. A node that knows one server discovers the others from it, records them next
//! to its data, and joins the metadata quorum as a voter if there are few. New nodes that find only
//! each other agree on one to bootstrap the cluster.

mod bootstrap_record;
pub mod claim_notice;
mod controller_registration;
pub mod degraded_disks;
mod discovery;
mod duplicate_node_id;
mod firewall_witness;
mod formation;
mod formation_ballot;
mod formation_server;
mod former_addresses;
mod internal_topic_replication;
pub mod isolation;
mod moved_node;
pub mod network_paths;
mod property_file;
pub mod reachability;
pub mod registration;
pub mod removal_notice;
mod resolve_cluster;
mod voter_candidacy;
mod voter_search;

pub use bootstrap_record::BootstrapRecord;
pub use controller_registration::keep_registered;
pub use discovery::JoinError;
pub use formation_ballot::FormationBallot;
pub use internal_topic_replication::add_missing_replicas;
pub use moved_node::MovedNode;
pub use resolve_cluster::{JoinContext, listen_towards, resolve_cluster};
pub use voter_candidacy::{VoterCandidacy, run_candidacy};
pub use voter_search::VoterLocator;
