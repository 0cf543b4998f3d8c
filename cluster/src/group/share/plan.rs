//! The consequences of a change for the group: its next epoch and target assignment.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::share_group::ShareGroupMetadataValue;
use milena_protocol::ids::Uuid;

use super::assignor::{self, ShareGroupSpec, ShareSubscription};
use super::group::ShareGroup;
use super::member::ShareGroupMember;
use super::record::ShareRecordBuilder;
use super::settings::ShareGroupSettings;
use crate::group::assignor::{GroupAssignment, PartitionsByTopic};
use crate::group::membership::MetadataHash;
use crate::metadata::image::MetadataImage;
use crate::time::{ClockReading, MonotonicTime};

/// The epoch before the first member joins; as in Kafka, the first group epoch is 2.
pub(super) const UNUSED_EPOCH: i32 = 1;

/// The context of a decision.
#[derive(Clone, Copy, Debug)]
pub(super) struct GroupContext<'a> {
    pub now: ClockReading,
    pub topics: &'a MetadataImage,
    pub settings: &'a ShareGroupSettings,
}

/// A change of the members that is decided and not replayed yet.
#[derive(Clone, Debug, Default)]
pub(super) struct MembershipChange<'a> {
    /// A member that joins or changes its metadata.
    pub updated: Option<&'a ShareGroupMember>,
    /// Members that leave.
    pub gone: BTreeSet<&'a Text>,
    /// Whether the group epoch must increase.
    pub must_grow: bool,
}

/// The consequences of a change.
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
    /// A plan without changes.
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
    pub(super) fn wants_plan(&self, scene: &GroupContext<'_>) -> bool {
        let is_assignment_due = self.epoch > self.assignment_epoch
            && !self.members.is_empty()
            && self.assigns_at() <= scene.now.instant;
        self.volatile_state.compared_with != Some(scene.topics.offset()) || is_assignment_due
    }

    /// The earliest time of the next assignment. The first one is always due, because with epoch 0
    /// a member's heartbeat would look like a join.
    pub(super) fn assigns_at(&self) -> MonotonicTime {
        if self.assignment_epoch == 0 {
            MonotonicTime(0)
        } else {
            self.volatile_state.pace.next_at()
        }
    }

    /// Compares the topics and their states, increases the group epoch if anything has changed, and
    /// computes an assignment if one is due.
    pub(super) fn plan(
        &self,
        scene: &GroupContext<'_>,
        change: &MembershipChange<'_>,
        records: &mut ShareRecordBuilder<'_>,
    ) -> RebalancePlan {
        let mut members: MembersById<'_> =
            self.members.iter().filter(|(id, _)| !change.gone.contains(id)).collect();
        members.extend(change.updated.map(|member| (&member.id, member)));
        let names: BTreeSet<&Text> = members.values().flat_map(|member| &member.topics).collect();
        let known = self.volatile_state.hashed.as_ref();
        let hashed = MetadataHash::of(known, &names, scene.topics);
        let metadata_hash = hashed.hash;
        let partitions = self.assignable(&names, scene.topics);
        let grows = change.must_grow
            || self.epoch == 0
            || metadata_hash != self.metadata_hash
            || self.lacks_readers(&members, &partitions);
        let epoch = if grows { self.epoch.max(UNUSED_EPOCH).saturating_add(1) } else { self.epoch };
        if grows {
            records.group(Some(&ShareGroupMetadataValue { epoch, metadata_hash }));
        }
        let mut plan = RebalancePlan {
            epoch,
            assignment_epoch: self.assignment_epoch,
            assignment: None,
            member_count: members.len(),
            item_count: 0,
            hashed: Some(hashed),
        };
        if members.is_empty() {
            // Nothing is left to assign. The record also stores when the group became empty.
            if epoch > self.assignment_epoch {
                records.assignment(Some((epoch, scene.now.wall)));
                plan.assignment_epoch = epoch;
            }
        } else if epoch > self.assignment_epoch && self.assigns_at() <= scene.now.instant {
            self.assign(scene, &members, partitions, &mut plan, records);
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
        scene: &GroupContext<'_>,
        members: &MembersById<'_>,
        partitions: PartitionsByTopic,
        plan: &mut RebalancePlan,
        records: &mut ShareRecordBuilder<'_>,
    ) {
        // Many members have the same subscription, and resolving it is most of the work.
        let mut subscribed: BTreeMap<&BTreeSet<Text>, BTreeSet<Uuid>> = BTreeMap::new();
        for member in members.values() {
            subscribed
                .entry(&member.topics)
                .or_insert_with(|| subscribed_ids(member, scene.topics).collect());
        }
        let nothing = BTreeSet::new();
        let mut spec = ShareGroupSpec { members: BTreeMap::new(), partitions };
        for (id, member) in members {
            let topics = subscribed.get(&member.topics).unwrap_or(&nothing);
            let owned = self.targets.get(*id);
            spec.members.insert(id, ShareSubscription { topics, owned });
        }
        let assignment = assignor::assign(&spec);
        for (id, partitions) in &assignment {
            if self.targets.get(id) != Some(partitions) {
                records.target(id, Some(partitions));
            }
        }
        records.assignment(Some((plan.epoch, scene.now.wall)));
        plan.item_count =
            members.len() + spec.partitions.values().map(BTreeSet::len).sum::<usize>();
        plan.assignment_epoch = plan.epoch;
        plan.assignment = Some(assignment);
    }

    /// Stores the parts of a plan that are not written to the log.
    pub(super) fn note(&mut self, scene: &GroupContext<'_>, plan: &RebalancePlan) {
        if plan.hashed.is_some() {
            self.volatile_state.hashed.clone_from(&plan.hashed);
            // Only replayed changes count as known, so the topics are compared again after one.
            let is_known = plan.epoch == self.epoch;
            self.volatile_state.compared_with = is_known.then(|| scene.topics.offset());
        }
        if plan.epoch != self.epoch {
            self.volatile_state.pace.changed(scene.now.instant);
        }
        if plan.assignment.is_some() {
            let pace = scene.settings.pace();
            self.volatile_state.pace.assigned(scene.now.instant, plan.item_count, &pace);
        }
    }
}

/// The ids of the existing topics that a member subscribes to.
pub(super) fn subscribed_ids<'a>(
    member: &'a ShareGroupMember,
    topics: &'a MetadataImage,
) -> impl Iterator<Item = Uuid> + 'a {
    member.topics.iter().filter_map(|name| topics.topic(name)).map(|topic| topic.id())
}
