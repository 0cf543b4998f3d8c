//! The state of a streams group: its topology, its members, and their tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::sync::Arc;

use milena_cluster::time::MonotonicTime;
use milena_protocol::api::streams_group_describe::StreamsGroupDescribeTopologyDescription;
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::streams_group::StreamsGroupTopologyValue;
use milena_protocol::ids::{Offset, Timestamp};

use super::member::StreamsGroupMember;
use super::partition_counts::ResolvedTopology;
use super::rules::{Kip1071Rules, StreamsGroupRules};
use super::task::{TargetTasks, TaskRole};
use crate::group::membership::{AssignmentPacer, MemberTimers, MetadataHash, StaticMembers};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamsGroupState {
    Empty,
    /// Its topics are missing or have incompatible partition counts.
    NotReady,
    /// The group has changed since the target assignment was computed, or waits for more members.
    Assigning,
    /// Members are moving to their target tasks.
    Reconciling,
    /// All members have their target tasks.
    Stable,
}

impl StreamsGroupState {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::NotReady => "NotReady",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) enum DescribedTopology {
    #[default]
    Unknown,
    /// It was requested from a member, and is not requested from another until this time.
    Requested(MonotonicTime),
    /// It is too large.
    Refused,
    Known(Arc<StreamsGroupDescribeTopologyDescription>),
}

/// State that is not in the log.
#[derive(Clone, Debug, Default)]
pub(super) struct VolatileStreamsState {
    pub timers: MemberTimers,
    pub pace: AssignmentPacer,
    /// The metadata offset at which the topics were last compared.
    pub compared_with: Option<Offset>,
    pub hashed: Option<MetadataHash>,
    /// The topology resolved against the topics at that offset.
    pub resolved: Option<ResolvedTopology>,
    /// The current and the latest possible end of an empty group's wait for more members.
    pub gathers_until: Option<(MonotonicTime, MonotonicTime)>,
    pub stopped_by: Option<Text>,
    /// The cached [`Self::endpoints`](StreamsGroup::endpoint_epoch) fingerprint, or `None` if it
    /// must be recomputed.
    pub endpoint_epoch: Option<i32>,
    pub description: DescribedTopology,
    /// The memory of the description, while it is known.
    pub description_bytes: usize,
}

#[derive(Clone, Debug)]
pub struct StreamsGroup<R: StreamsGroupRules = Kip1071Rules> {
    pub(super) id: Text,
    /// The group epoch, which increases with every change of members, topology or topics; 0 if
    /// nothing is recorded.
    pub(super) epoch: i32,
    pub(super) metadata_hash: i64,
    /// The epoch of the topology for which all topics exist; −1 none.
    pub(super) validated_topology_epoch: i32,
    /// The number of standby replicas in the last assignment, or `None` if it is not recorded.
    pub(super) assigned_standbys: Option<usize>,
    /// The group epoch for which the target assignment was computed.
    pub(super) assignment_epoch: i32,
    /// When it was computed. The last member's departure counts as an assignment.
    pub(super) assigned_at: Timestamp,
    pub(super) topology: Option<StreamsGroupTopologyValue>,
    pub(super) members: BTreeMap<Text, StreamsGroupMember>,
    pub(super) static_members: StaticMembers,
    pub(super) targets: BTreeMap<Text, TargetTasks>,
    pub(super) volatile_state: VolatileStreamsState,
    /// The memory of what its records have added.
    pub(super) recorded_bytes: usize,
    pub(super) rules: PhantomData<R>,
}

impl<R: StreamsGroupRules> StreamsGroup<R> {
    pub fn new(id: Text) -> Self {
        Self {
            id,
            epoch: 0,
            metadata_hash: 0,
            validated_topology_epoch: -1,
            assigned_standbys: None,
            assignment_epoch: 0,
            assigned_at: Timestamp::NONE,
            topology: None,
            members: BTreeMap::new(),
            static_members: StaticMembers::default(),
            targets: BTreeMap::new(),
            volatile_state: VolatileStreamsState::default(),
            recorded_bytes: 0,
            rules: PhantomData,
        }
    }

    pub fn id(&self) -> &Text {
        &self.id
    }

    /// The group epoch; 0 if nothing is recorded.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Returns whether the log has records of the group; if not, the group may be dropped. In a
    /// compacted log, any of its records can come first.
    pub fn is_recorded(&self) -> bool {
        self.epoch > 0
            || self.assignment_epoch > 0
            || !self.members.is_empty()
            || !self.targets.is_empty()
            || self.topology.is_some()
    }

    pub fn is_deserted(&self) -> bool {
        self.members.is_empty()
    }

    /// When the group became empty. `None` if it has members, or if Apache Kafka or an earlier
    /// release did not record the time.
    pub fn empty_since(&self) -> Option<Timestamp> {
        let is_recorded = self.assignment_epoch == self.epoch && self.assigned_at.0 > 0;
        (self.is_deserted() && is_recorded).then_some(self.assigned_at)
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    pub fn member(&self, id: &str) -> Option<&StreamsGroupMember> {
        self.members.get(id)
    }

    pub fn target(&self, member_id: &str) -> Option<&TargetTasks> {
        self.targets.get(member_id)
    }

    pub fn state(&self) -> StreamsGroupState {
        let reached = |member: &StreamsGroupMember| member.is_reconciled_to(self.assignment_epoch);
        let topology_epoch = self.topology.as_ref().map(|topology| topology.epoch);
        if self.members.is_empty() {
            StreamsGroupState::Empty
        } else if topology_epoch != Some(self.validated_topology_epoch) {
            StreamsGroupState::NotReady
        } else if self.epoch > self.assignment_epoch || self.awaits_tasks() {
            StreamsGroupState::Assigning
        } else if self.members.values().all(reached) {
            StreamsGroupState::Stable
        } else {
            StreamsGroupState::Reconciling
        }
    }

    /// Returns whether members could work but no task is assigned, as during the initial delay.
    pub(super) fn awaits_tasks(&self) -> bool {
        self.topology.as_ref().is_some_and(|it| !it.subtopologies.is_empty())
            && self.members.values().any(|member| self.counts_on(member))
            && self.targets.values().all(|tasks| tasks.is_empty())
    }

    pub fn subscribes(&self, topic: &str) -> bool {
        let subtopologies = self.topology.iter().flat_map(|topology| &topology.subtopologies);
        let mut sources = subtopologies.flat_map(super::topology::sources);
        !self.members.is_empty() && sources.any(|source| **source == *topic)
    }

    pub fn check_invariants(&self) {
        let mut active = BTreeSet::new();
        let mut in_process = BTreeSet::new();
        for (id, member) in &self.members {
            assert_eq!(*id, member.id, "a member is stored under another id");
            assert!(member.epoch <= self.epoch, "{id} is ahead of the group");
            for (role, task) in member.held() {
                assert!(
                    *role != TaskRole::Active || active.insert(task),
                    "{task:?} is active in two members"
                );
                assert!(
                    in_process.insert((member.process(), task)),
                    "a process has {task:?} twice"
                );
            }
        }
        assert!(self.assignment_epoch <= self.epoch, "the assignment is ahead of the group");
        self.volatile_state.timers.check_invariants();
        assert_eq!(self.recorded_bytes, self.measure(), "the counted bytes differ");
        let mut targeted = BTreeSet::new();
        for (id, tasks) in &self.targets {
            assert!(self.members.contains_key(id), "{id} is not a member and has target tasks");
            let active = tasks.iter().filter(|(role, _)| *role == TaskRole::Active);
            for (_, task) in active {
                assert!(targeted.insert(task), "two members shall process {task:?}");
            }
        }
        let pairs = self.members.values().filter_map(|it| Some((it.instance_id.as_ref()?, &it.id)));
        self.static_members.check_invariants(pairs);
    }
}
