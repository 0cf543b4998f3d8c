//! Input and output of assignors.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};

/// Partitions by topic id; topics without partitions are omitted.
pub type PartitionsByTopic = BTreeMap<Uuid, BTreeSet<PartitionIndex>>;

/// The partitions of each member; all members are included.
pub type GroupAssignment = BTreeMap<Text, PartitionsByTopic>;

/// A member as assignors see it.
#[derive(Clone, Copy, Debug)]
pub struct MemberSubscription<'a> {
    /// The instance id of a static member.
    pub instance_id: Option<&'a Text>,
    /// The existing topics that it subscribes to.
    pub topics: &'a BTreeSet<Uuid>,
    /// Its partitions in the previous target assignment.
    pub owned: Option<&'a PartitionsByTopic>,
}

/// A group that needs an assignment.
#[derive(Clone, Debug, Default)]
pub struct GroupSpec<'a> {
    pub members: BTreeMap<&'a Text, MemberSubscription<'a>>,
    /// The number of partitions of each topic.
    pub partition_counts: BTreeMap<Uuid, i32>,
}

impl GroupSpec<'_> {
    pub(super) fn partition_count(&self, topic: &Uuid) -> i32 {
        self.partition_counts.get(topic).copied().unwrap_or(0).max(0)
    }
}
