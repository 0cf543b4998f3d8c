//! Deduplicates the items of a request. Otherwise each repetition, a few bytes long, would add a
//! copy of a large group, topic or set of offsets to the response.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};

/// The first occurrence of each name, in order.
pub fn distinct(mut names: Vec<Text>) -> Vec<Text> {
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names
}

/// The partitions of groups that a request has named so far.
#[derive(Debug, Default)]
pub struct NamedOffsets {
    whole_groups: BTreeSet<Text>,
    groups: BTreeMap<Text, NamedPartitions>,
}

impl NamedOffsets {
    /// Notes a request for all offsets of a group. Returns whether it is the first.
    pub fn add_whole_group(&mut self, group: &Text) -> bool {
        self.whole_groups.insert(group.clone())
    }

    /// The partitions that were named for a group.
    pub fn of_group(&mut self, group: &Text) -> &mut NamedPartitions {
        self.groups.entry(group.clone()).or_default()
    }
}

/// The partitions that a request has named so far, by the name or the id of their topic.
#[derive(Debug, Default)]
pub struct NamedPartitions(BTreeMap<(Text, Uuid), BTreeSet<PartitionIndex>>);

impl NamedPartitions {
    /// Removes the partitions that were named before, and notes the others.
    pub fn retain_new(&mut self, name: &Text, id: Uuid, partitions: &mut Vec<PartitionIndex>) {
        let seen = self.0.entry((name.clone(), id)).or_default();
        partitions.retain(|index| seen.insert(*index));
    }
}
