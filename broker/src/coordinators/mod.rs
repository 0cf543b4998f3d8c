//! Drives the group, transaction and share coordinators: loads their partitions, appends their
//! records, and sends their responses once the records are committed. The rules are in
//! `milena_cluster`.

mod append_error;
mod groups;
mod internal_topic;
mod key_migration;
mod load;
pub mod producer_ids;
mod resources;
mod shard;
mod shards;
mod share_states;
mod transactions;

pub use groups::group_coordinators;
pub use internal_topic::InternalTopic;
pub use resources::CoordinatorResources;
pub use shard::CoordinatorShard;
pub use shards::{CoordinatorShards, LoadedShards};
pub use share_states::share_coordinators;
pub use transactions::transaction_coordinators;
