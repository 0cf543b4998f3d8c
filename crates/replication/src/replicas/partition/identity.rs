//! What names a partition.

use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_runtime::telemetry::names::PartitionName;

/// A partition's identity and initial directory.
#[derive(Clone, Debug)]
pub struct PartitionIdentity {
    pub topic: Text,
    pub topic_id: Uuid,
    pub index: PartitionIndex,
    /// The directory that holds its log.
    pub directory_id: Uuid,
}

/// The partition's name, such as `orders-0`.
impl std::fmt::Display for PartitionIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(&PartitionName(&self.topic, self.index), f)
    }
}
