//! Input and output of assignors.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};

/// Partitions by topic id; topics without partitions are omitted.
pub type PartitionsByTopic = BTreeMap<Uuid, BTreeSet<PartitionIndex>>;

/// The partitions of each member; all members are included.
pub type GroupAssignment = BTreeMap<Text, PartitionsByTopic>;

#[derive(Clone, Copy, Debug)]
pub struct MemberSubscription<'a> {
    pub instance_id: Option<&'a Text>,
    pub topics: &'a BTreeSet<Uuid>,
    /// Its partitions in the previous target assignment.
    pub owned: Option<&'a PartitionsByTopic>,
}

#[derive(Clone, Debug, Default)]
pub struct GroupSpec<'a> {
    pub members: BTreeMap<&'a Text, MemberSubscription<'a>>,
    pub partition_counts: BTreeMap<Uuid, i32>,
}

impl GroupSpec<'_> {
    pub(super) fn partition_count(&self, topic: &Uuid) -> i32 {
        self.partition_counts.get(topic).copied().unwrap_or(0).max(0)
    }
}
