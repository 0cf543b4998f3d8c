//! The memory that the metadata takes on each node.
//!
//! Like the rest of an image, it depends only on the entries, and not on how they came about.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_protocol::ids::NodeId;

/// The measured heap of an open log and its replica, without the state of its producers.
const REPLICA_BYTES: usize = 7 << 10;

/// What some entries of an image add to its [`MetadataUsage`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Footprint {
    /// The bytes on every node.
    pub bytes: usize,
    /// The broker of each replica.
    pub replicas: Vec<NodeId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetadataUsage {
    shared_bytes: usize,
    /// The number of replicas of each broker that has any.
    replicas: Arc<BTreeMap<NodeId, usize>>,
}

impl MetadataUsage {
    /// The bytes of the image and of the replicas that it assigns to this node.
    pub fn bytes_on(&self, node: NodeId) -> usize {
        self.shared_bytes + self.replicas.get(&node).map_or(0, |count| count * REPLICA_BYTES)
    }

    pub(super) fn replace(&mut self, before: &Footprint, after: &Footprint) {
        self.shared_bytes = (self.shared_bytes + after.bytes).saturating_sub(before.bytes);
        if before.replicas == after.replicas {
            return;
        }
        let counts = Arc::make_mut(&mut self.replicas);
        for node in &after.replicas {
            *counts.entry(*node).or_default() += 1;
        }
        for node in &before.replicas {
            counts.entry(*node).and_modify(|count| *count -= 1);
        }
        counts.retain(|_, count| *count > 0);
    }
}
