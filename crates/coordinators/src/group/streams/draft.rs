//! Decisions about a group that build on each other: its next epoch, target tasks and members.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::streams_group::{
    StreamsGroupMetadataLastAssignmentConfig, StreamsGroupMetadataValue,
};
use milena_protocol::ids::Offset;

use super::assignor::{self, TaskSpec};
use super::group::StreamsGroup;
use super::partition_counts::{self, ResolvedTopology, TopologyProblem};
use super::record::{record_builder, target_value};
use super::replay::STANDBYS;
use super::rules::StreamsGroupRules;
use super::settings::StreamsGroupSettings;
use super::topology;
use crate::group::membership::{MetadataHash, RecordBuilder, next_group_epoch};

/// A decision about this many tasks takes milliseconds.
const MANY_TASKS: i64 = 2_000;

/// An empty group gets its first tasks once no member has joined for this long. Members that start
/// together then need not hand tasks to each other.
const GATHERING_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
pub(super) struct GroupContext<'a> {
    pub now: ClockReading,
    pub topics: &'a MetadataImage,
    pub settings: &'a StreamsGroupSettings,
}

/// A copy of the group in which the records so far are applied.
pub(super) struct GroupDraft<R: StreamsGroupRules> {
    pub group: StreamsGroup<R>,
    records: RecordBuilder,
}

impl<R: StreamsGroupRules> StreamsGroup<R> {
    /// Starts a draft from a copy of the group.
    pub(super) fn draft(&self) -> GroupDraft<R> {
        let group = Self {
            id: self.id.clone(),
            topology: self.topology.clone(),
            members: self.members.clone(),
            static_members: self.static_members.clone(),
            targets: self.targets.clone(),
            volatile_state: self.volatile_state.clone(),
            ..*self
        };
        GroupDraft { group, records: record_builder(&self.id) }
    }

    /// Keeps the draft's volatile state and returns its records.
    pub(super) fn conclude(&mut self, draft: GroupDraft<R>) -> Vec<CoordinatorRecord> {
        let before = std::mem::replace(&mut self.volatile_state, draft.group.volatile_state);
        if !draft.records.list.is_empty() {
            // If a removal cannot be written, the member's session must still expire eventually.
            self.volatile_state.timers.restore_removed(before.timers);
            // Only replayed changes count as known, so the topics are compared again.
            self.volatile_state.compared_with = None;
            self.volatile_state.resolved = None;
            self.volatile_state.endpoint_epoch = None;
        }
        draft.records.list
    }

    /// Whether the topics may have changed, or a new assignment is due.
    pub(super) fn wants_plan(&self, context: &GroupContext<'_>) -> bool {
        self.volatile_state.compared_with != Some(context.topics.offset())
            || self.assigns_at().is_some_and(|at| at <= context.now.instant)
            || self.has_gathered(context.now.instant)
            || self.volatile_state.resolved.is_none()
    }

    /// Whether the next decision resolves the topology again, with the metadata at this offset, or
    /// may copy and assign many tasks.
    pub fn is_costly(&self, metadata: Offset) -> bool {
        let state = &self.volatile_state;
        let tasks = state.resolved.iter().flat_map(|resolved| resolved.tasks.values());
        state.compared_with != Some(metadata)
            || tasks.map(|(count, _)| i64::from(*count)).sum::<i64>() >= MANY_TASKS
    }

    /// Whether the group has waited long enough for more members.
    fn has_gathered(&self, now: MonotonicTime) -> bool {
        self.volatile_state.gathers_until.is_some_and(|(at, _)| at <= now)
    }

    /// When the next assignment is due; none if the target assignment is up to date.
    pub(super) fn assigns_at(&self) -> Option<MonotonicTime> {
        let is_outdated = self.epoch > self.assignment_epoch && !self.members.is_empty();
        is_outdated.then(|| self.volatile_state.pace.next_at(self.assignment_epoch))
    }

    fn has_problem(&self) -> bool {
        self.volatile_state.resolved.as_ref().is_some_and(|it| it.problem.is_some())
    }
}

impl<R: StreamsGroupRules> GroupDraft<R> {
    /// Adds records and applies them to the copy.
    pub(super) fn write(&mut self, build: impl FnOnce(&mut RecordBuilder)) {
        let start = self.records.list.len();
        build(&mut self.records);
        self.group.apply(&self.records.list[start..]);
    }

    /// Records that a member joins. If it is the first one, the group waits for others.
    pub(super) fn gather(&mut self, context: &GroupContext<'_>, is_first: bool) {
        let now = context.now.instant;
        let delay = context.settings.initial_rebalance_delay;
        let latest = match self.group.volatile_state.gathers_until {
            Some((_, latest)) => latest,
            None if is_first && !delay.is_zero() => now.plus(delay),
            None => return,
        };
        let until = now.plus(GATHERING_PAUSE).min(latest);
        self.group.volatile_state.gathers_until = Some((until, latest));
    }

    /// Compares the topics, increases the group epoch if anything has changed, and computes target
    /// tasks if that is due.
    pub(super) fn plan(&mut self, context: &GroupContext<'_>, must_grow: bool) {
        let Some(topology) = &self.group.topology else { return };
        let names = topology::topics(topology);
        let known = self.group.volatile_state.hashed.as_ref();
        let hashed = MetadataHash::of(known, &names, context.topics);
        let resolved =
            partition_counts::resolve(topology, context.topics).unwrap_or_else(|rejected| {
                let problem = Some(TopologyProblem::IncorrectlyPartitioned(rejected.message));
                ResolvedTopology { problem, ..Default::default() }
            });
        let validated_topology_epoch = if resolved.problem.is_none() { topology.epoch } else { -1 };
        let metadata_hash = hashed.hash;
        let state = &mut self.group.volatile_state;
        let has_gathered = state.gathers_until.is_some_and(|(at, _)| at <= context.now.instant);
        if has_gathered {
            state.gathers_until = None;
        }
        state.hashed = Some(hashed);
        state.resolved = Some(resolved);
        state.compared_with = Some(context.topics.offset());
        let standbys = context.settings.standby_replicas;
        let grows = must_grow
            || has_gathered
            || self.group.epoch == 0
            || metadata_hash != self.group.metadata_hash
            || validated_topology_epoch != self.group.validated_topology_epoch
            || self.group.assigned_standbys.is_some_and(|before| before != standbys)
            || self.lacks_tasks();
        if grows {
            let epoch = next_group_epoch(self.group.epoch);
            let config = StreamsGroupMetadataLastAssignmentConfig {
                key: Text::from_static(STANDBYS),
                value: standbys.to_string().into(),
            };
            let value = StreamsGroupMetadataValue {
                epoch,
                metadata_hash,
                validated_topology_epoch,
                last_assignment_configs: Some(vec![config]),
                ..Default::default()
            };
            self.write(|records| records.group(&value));
            self.group.volatile_state.pace.changed(context.now.instant);
        }
        let is_due = self.group.volatile_state.pace.next_at(self.group.assignment_epoch)
            <= context.now.instant;
        if self.group.epoch > self.group.assignment_epoch
            && (is_due || self.group.members.is_empty())
        {
            self.assign(context);
        }
    }

    /// Returns whether tasks are unassigned because this node took over from a coordinator that was
    /// still waiting for members.
    fn lacks_tasks(&self) -> bool {
        let state = &self.group.volatile_state;
        let has_work = state.resolved.as_ref().is_some_and(|it| !it.each_task().is_empty());
        state.gathers_until.is_none()
            && has_work
            && self.group.epoch == self.group.assignment_epoch
            && self.group.awaits_tasks()
    }

    fn assign(&mut self, context: &GroupContext<'_>) {
        let (epoch, now) = (self.group.epoch, context.now);
        let state = &self.group.volatile_state;
        let resolved = state.resolved.as_ref().filter(|_| state.gathers_until.is_none());
        let tasks = resolved.map(ResolvedTopology::each_task).unwrap_or_default();
        let item_count = self.group.members.len() + tasks.len();
        let members = self.group.members.iter();
        let members = members.filter(|(_, member)| self.group.counts_on(member));
        let members: BTreeMap<_, _> = members
            .map(|(id, member)| (id, (member.process(), self.group.targets.get(id))))
            .collect();
        let spec = TaskSpec { members, tasks, standbys: context.settings.standby_replicas };
        let mut assignment = assignor::assign(&spec);
        let everyone: Vec<Text> = self.group.members.keys().cloned().collect();
        for id in everyone {
            let tasks = assignment.remove(&id).unwrap_or_default();
            if self.group.targets.get(&id) != Some(&tasks) {
                self.write(|records| records.target(&id, &target_value(&tasks)));
            }
        }
        assert!(assignment.is_empty(), "tasks are assigned to a client that is not a member");
        self.write(|records| records.assignment(epoch, now.wall));
        self.group.volatile_state.pace.assigned(
            now.instant,
            item_count,
            &context.settings.membership,
        );
    }

    /// Removes members, and reassigns their tasks if an assignment is due.
    pub(super) fn remove<'a>(
        &mut self,
        context: &GroupContext<'_>,
        gone: impl IntoIterator<Item = &'a Text>,
    ) {
        for id in gone {
            self.write(|records| records.delete_member(id));
        }
        if self.group.members.is_empty() {
            self.group.volatile_state.gathers_until = None;
        }
        self.plan(context, true);
    }

    /// Returns whether the initial delay is over and the topology has no problem, so that members
    /// can work.
    pub(super) fn is_ready(&self) -> bool {
        self.group.volatile_state.gathers_until.is_none() && !self.group.has_problem()
    }
}
