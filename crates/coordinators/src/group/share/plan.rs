//! The consequences of a change for the group: its next epoch and target assignment.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::share_group::ShareGroupMetadataValue;
use milena_protocol::ids::Uuid;

use super::assignor::{self, ShareGroupSpec, ShareSubscription};
use super::group::ShareGroup;
use super::member::ShareGroupMember;
use super::record::target_value;
use super::settings::ShareGroupSettings;
use crate::group::assignor::{GroupAssignment, PartitionsByTopic};
use crate::group::membership::{MetadataHash, RecordBuilder, next_group_epoch};

#[derive(Clone, Copy, Debug)]
pub(super) struct GroupContext<'a> {
    pub now: ClockReading,
    pub topics: &'a MetadataImage,
    pub settings: &'a ShareGroupSettings,
}

/// A change of the members that is decided and not replayed yet.
#[derive(Clone, Debug, Default)]
pub(super) struct MembershipChange<'a> {
    pub updated: Option<&'a ShareGroupMember>,
    pub gone: BTreeSet<&'a Text>,
    /// Whether the group epoch must increase.
    pub must_grow: bool,
}

#[derive(Clone, Debug)]
pub(super) struct RebalancePlan {
    pub epoch: i32,
    pub assignment_epoch: i32,
    /// The new target assignment, if one was computed.
    pub assignment: Option<GroupAssignment>,
    pub member_count: usize,
    /// The number of assigned members and partitions.
    item_count: usize,
    hashed: Option<MetadataHash>,
}

type MembersById<'a> = BTreeMap<&'a Text, &'a ShareGroupMember>;

impl ShareGroup {
    pub(super) fn unchanged(&self) -> RebalancePlan {
        RebalancePlan {
            epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignment: None,
            member_count: self.members.len(),
            item_count: 0,
            hashed: None,
        }
    }

    /// Whether the topics may have changed, or a new assignment is due.
    pub(super) fn wants_plan(&self, context: &GroupContext<'_>) -> bool {
        self.volatile_state.compared_with != Some(context.topics.offset())
            || self.assigns_at().is_some_and(|at| at <= context.now.instant)
    }

    /// When the next assignment is due; none if the target assignment is up to date.
    pub(super) fn assigns_at(&self) -> Option<MonotonicTime> {
        let is_outdated = self.epoch > self.assignment_epoch && !self.members.is_empty();
        is_outdated.then(|| self.volatile_state.pace.next_at(self.assignment_epoch))
    }

    /// Compares the topics and their states, increases the group epoch if anything has changed, and
    /// computes an assignment if one is due.
    pub(super) fn plan(
        &self,
        context: &GroupContext<'_>,
        change: &MembershipChange<'_>,
        records: &mut RecordBuilder,
    ) -> RebalancePlan {
        let mut members: MembersById<'_> =
            self.members.iter().filter(|(id, _)| !change.gone.contains(id)).collect();
        members.extend(change.updated.map(|member| (&member.id, member)));
        let names: BTreeSet<&Text> = members.values().flat_map(|member| &member.topics).collect();
        let known = self.volatile_state.hashed.as_ref();
        let hashed = MetadataHash::of(known, &names, context.topics);
        let metadata_hash = hashed.hash;
        let partitions = self.assignable(&names, context.topics);
        let grows = change.must_grow
            || self.epoch == 0
            || metadata_hash != self.metadata_hash
            || self.lacks_readers(&members, &partitions);
        let epoch = if grows { next_group_epoch(self.epoch) } else { self.epoch };
        if grows {
            records.group(&ShareGroupMetadataValue { epoch, metadata_hash });
        }
        let mut plan = RebalancePlan {
            epoch,
            assignment_epoch: self.assignment_epoch,
            assignment: None,
            member_count: members.len(),
            item_count: 0,
            hashed: Some(hashed),
        };
        let is_due = self.volatile_state.pace.next_at(self.assignment_epoch) <= context.now.instant;
        if members.is_empty() {
            // Nothing is left to assign. The record also stores when the group became empty.
            if epoch > self.assignment_epoch {
                records.assignment(epoch, context.now.wall);
                plan.assignment_epoch = epoch;
            }
        } else if epoch > self.assignment_epoch && is_due {
            self.assign(context, &members, partitions, &mut plan, records);
        }
        plan
    }

    /// The partitions of these topics that have a state.
    fn assignable(&self, names: &BTreeSet<&Text>, topics: &MetadataImage) -> PartitionsByTopic {
        let ids = names.iter().filter_map(|name| topics.topic(name)).map(|topic| topic.id());
        let states = self.states.as_ref();
        let with_state = |id: Uuid| Some((id, states?.initialized.get(&id)?.partitions.clone()));
        ids.filter_map(with_state).collect()
    }

    /// Returns whether a partition was initialized since the last assignment.
    fn lacks_readers(&self, members: &MembersById<'_>, partitions: &PartitionsByTopic) -> bool {
        if members.is_empty() || self.epoch > self.assignment_epoch {
            return false;
        }
        let mut read = PartitionsByTopic::new();
        for (topic, indexes) in self.targets.values().flatten() {
            read.entry(*topic).or_default().extend(indexes);
        }
        partitions
            .iter()
            .any(|(topic, indexes)| read.get(topic).is_none_or(|read| !indexes.is_subset(read)))
    }

    fn assign(
        &self,
        context: &GroupContext<'_>,
        members: &MembersById<'_>,
        partitions: PartitionsByTopic,
        plan: &mut RebalancePlan,
        records: &mut RecordBuilder,
    ) {
        // Many members have the same subscription, and resolving it is most of the work.
        let mut subscribed: BTreeMap<&BTreeSet<Text>, BTreeSet<Uuid>> = BTreeMap::new();
        for member in members.values() {
            subscribed
                .entry(&member.topics)
                .or_insert_with(|| subscribed_ids(member, context.topics).collect());
        }
        let nothing = BTreeSet::new();
        let mut spec = ShareGroupSpec { members: BTreeMap::new(), partitions };
        for (id, member) in members {
            let topics = subscribed.get(&member.topics).unwrap_or(&nothing);
            let owned = self.targets.get(*id);
            spec.members.insert(id, ShareSubscription { topics, owned });
        }
        let assignment = assignor::assign(&spec);
        assert_eq!(assignment.len(), members.len(), "a member would keep its old target");
        for (id, partitions) in &assignment {
            if self.targets.get(id) != Some(partitions) {
                records.target(id, &target_value(partitions));
            }
        }
        records.assignment(plan.epoch, context.now.wall);
        plan.item_count =
            members.len() + spec.partitions.values().map(BTreeSet::len).sum::<usize>();
        plan.assignment_epoch = plan.epoch;
        plan.assignment = Some(assignment);
    }

    /// Stores the parts of a plan that are not written to the log.
    pub(super) fn note(&mut self, context: &GroupContext<'_>, plan: &RebalancePlan) {
        if plan.hashed.is_some() {
            self.volatile_state.hashed.clone_from(&plan.hashed);
            // Only replayed changes count as known, so the topics are compared again after one.
            let is_known = plan.epoch == self.epoch;
            self.volatile_state.compared_with = is_known.then(|| context.topics.offset());
        }
        if plan.epoch != self.epoch {
            self.volatile_state.pace.changed(context.now.instant);
        }
        if plan.assignment.is_some() {
            self.volatile_state.pace.assigned(
                context.now.instant,
                plan.item_count,
                &context.settings.membership,
            );
        }
    }
}

pub(super) fn subscribed_ids<'a>(
    member: &'a ShareGroupMember,
    topics: &'a MetadataImage,
) -> impl Iterator<Item = Uuid> + 'a {
    member.topics.iter().filter_map(|name| topics.topic(name)).map(|topic| topic.id())
}
