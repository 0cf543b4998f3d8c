//! The memory that members of consumer, share and streams groups have in common.

use std::collections::BTreeSet;

use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};

use crate::group::assignor::PartitionsByTopic;
use crate::heap::{entry_bytes, map_bytes, text_bytes};

/// The overhead of a member's strings, its timers, and the first nodes of its maps.
pub const MEMBER_EXTRA_BYTES: usize = 1024;

pub fn partitions_bytes(partitions: &PartitionsByTopic) -> usize {
    let each = partitions.values().map(|of_topic| map_bytes::<PartitionIndex, ()>(of_topic.len()));
    map_bytes::<Uuid, BTreeSet<PartitionIndex>>(partitions.len()) + each.sum::<usize>()
}

/// The target assignment of a member.
pub fn target_bytes(id: &str, partitions: &PartitionsByTopic) -> usize {
    entry_bytes::<Text, PartitionsByTopic>() + text_bytes(id) + partitions_bytes(partitions)
}
