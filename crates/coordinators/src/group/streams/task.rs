//! Tasks: the work of a subtopology for one partition of its topics.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::codec::Text;
use milena_protocol::ids::PartitionIndex;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskId {
    pub subtopology: Text,
    pub partition: PartitionIndex,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TaskRole {
    /// It processes records.
    Active,
    /// It maintains a replica of the state.
    Standby,
}

pub type TargetTasks = BTreeSet<(TaskRole, TaskId)>;

/// The tasks that a member has, each with the member epoch in which it was assigned.
pub type HeldTasks = BTreeMap<(TaskRole, TaskId), i32>;

/// The partitions by subtopology, as messages and records have them.
pub(super) fn by_subtopology<'a>(
    tasks: impl Iterator<Item = &'a (TaskRole, TaskId)>,
    role: TaskRole,
) -> BTreeMap<&'a Text, Vec<PartitionIndex>> {
    let mut grouped: BTreeMap<&Text, Vec<PartitionIndex>> = BTreeMap::new();
    for (_, task) in tasks.filter(|(of, _)| *of == role) {
        grouped.entry(&task.subtopology).or_default().push(task.partition);
    }
    grouped
}
