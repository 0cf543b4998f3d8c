//! The consequences of a change for the group: its next epoch and target assignment.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::pattern::PatternError;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::consumer_group::{
    ConsumerGroupMetadataValue, ConsumerGroupRegularExpressionValue,
};
use milena_protocol::ids::Uuid;

use super::group::{ConsumerGroup, ResolvedExpression};
use super::member::ConsumerGroupMember;
use super::record::{EXPRESSION, TOPICS, target_value};
use super::rules::ConsumerGroupRules;
use super::settings::ConsumerGroupSettings;
use super::topics;
use crate::group::assignor::{
    AssignorKind, GroupAssignment, GroupSpec, MemberSubscription, PartitionsByTopic,
};
use crate::group::membership::{MetadataHash, RecordBuilder, next_group_epoch};

#[derive(Clone, Copy, Debug)]
pub(super) struct GroupContext<'a> {
    pub now: ClockReading,
    pub topics: &'a MetadataImage,
    pub settings: &'a ConsumerGroupSettings,
}

/// A change of the members that is decided and not replayed yet.
#[derive(Clone, Debug, Default)]
pub(super) struct MembershipChange<'a> {
    pub updated: Option<&'a ConsumerGroupMember>,
    pub replaced: Option<&'a Text>,
    pub gone: BTreeSet<&'a Text>,
    /// Whether the group epoch must increase.
    pub must_grow: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct RebalancePlan {
    pub epoch: i32,
    pub assignment_epoch: i32,
    /// The new target assignment, if one was computed.
    pub assignment: Option<GroupAssignment>,
    pub expressions: BTreeMap<Text, ResolvedExpression>,
    /// The expressions that could not be matched again, and keep their topics.
    pub rejected: BTreeMap<Text, PatternError>,
    /// The hash over the subscribed topics, if it was computed.
    pub hashed: Option<MetadataHash>,
    /// Whether the group epoch increases or an expression matches different topics. Changes only
    /// count once they are replayed, so the topics are compared again afterwards.
    pub has_news: bool,
    /// The number of assigned members and partitions.
    pub item_count: usize,
    pub member_count: usize,
}

type MembersById<'a> = BTreeMap<&'a Text, &'a ConsumerGroupMember>;

impl<R: ConsumerGroupRules> ConsumerGroup<R> {
    pub(super) fn unchanged(&self) -> RebalancePlan {
        RebalancePlan {
            epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignment: None,
            expressions: self.expressions.clone(),
            rejected: BTreeMap::new(),
            hashed: None,
            has_news: false,
            item_count: 0,
            member_count: self.members.len(),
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

    /// Resolves expressions and topics, increases the group epoch if anything has changed, and
    /// computes an assignment if one is due.
    pub(super) fn plan(
        &self,
        context: &GroupContext<'_>,
        change: &MembershipChange<'_>,
        records: &mut RecordBuilder,
    ) -> RebalancePlan {
        let changed = change.updated.into_iter().map(|member| &member.id).chain(change.replaced);
        let before: Vec<&ConsumerGroupMember> = changed
            .chain(change.gone.iter().copied())
            .filter_map(|id| self.members.get(id))
            .collect();
        let member_count =
            self.members.len() + usize::from(change.updated.is_some()) - before.len();
        let (mut names, wanted) = self.subscription_counts.after(&before, change.updated);
        let record_count = records.list.len();
        let (expressions, rejected) = self.look_up(context, wanted, records);
        names.extend(expressions.values().flat_map(|expression| &expression.topics));
        let known = self.volatile_state.hashed.as_ref();
        let hashed = MetadataHash::of(known, &names, context.topics);
        let metadata_hash = hashed.hash;
        let grows = change.must_grow || self.epoch == 0 || metadata_hash != self.metadata_hash;
        let epoch = if grows { next_group_epoch(self.epoch) } else { self.epoch };
        if grows {
            records.group(&ConsumerGroupMetadataValue { epoch, metadata_hash });
            if self.has_topics_record {
                records.delete(TOPICS, None);
            }
        }
        let has_news = records.list.len() > record_count;
        let hashed = Some(hashed);
        let assignment_epoch = self.assignment_epoch;
        let mut plan = RebalancePlan {
            epoch,
            assignment_epoch,
            assignment: None,
            expressions,
            rejected,
            hashed,
            has_news,
            item_count: 0,
            member_count,
        };
        let is_due = self.volatile_state.pace.next_at(self.assignment_epoch) <= context.now.instant;
        if epoch > assignment_epoch && member_count == 0 {
            // Nothing is left to assign. The record also stores when the group became empty.
            records.assignment(epoch, context.now.wall);
            plan.assignment_epoch = epoch;
        } else if epoch > assignment_epoch && is_due {
            let members = self.members_after(change);
            self.assign(context, change, &members, &mut plan, records);
        }
        plan
    }

    fn members_after<'a>(&'a self, change: &MembershipChange<'a>) -> MembersById<'a> {
        let stays = |id: &Text| !change.gone.contains(id) && change.replaced != Some(id);
        let mut members: MembersById<'a> =
            self.members.iter().filter(|(id, _)| stays(id)).collect();
        members.extend(change.updated.map(|member| (&member.id, member)));
        members
    }

    /// Resolves the expressions, again if the topics may have changed. Also returns those for which
    /// that failed.
    fn look_up(
        &self,
        context: &GroupContext<'_>,
        wanted: BTreeSet<&Text>,
        records: &mut RecordBuilder,
    ) -> (BTreeMap<Text, ResolvedExpression>, BTreeMap<Text, PatternError>) {
        for expression in self.expressions.keys().filter(|it| !wanted.contains(it)) {
            records.delete(EXPRESSION, Some(expression));
        }
        let version = context.topics.offset();
        let is_old = self.volatile_state.compared_with != Some(version);
        let (mut found, mut rejected) = (BTreeMap::new(), BTreeMap::new());
        for text in wanted {
            let known = self.expressions.get(text);
            let is_rejected = self.volatile_state.rejected.contains_key(text);
            let visible = self.volatile_state.visible_topics.get(text).filter(|_| !is_rejected);
            // After a restart, keep the topics until a member's request shows which ones it may
            // describe.
            if let Some(known) = known.filter(|_| !is_old || visible.is_none()) {
                found.insert(text.clone(), known.clone());
                continue;
            }
            let topics = match visible.map(|it| topics::matching(text, context.topics, it)) {
                Some(Ok(topics)) => topics,
                None => BTreeSet::new(),
                Some(Err(error)) => {
                    rejected.insert(text.clone(), error);
                    known.map(|known| known.topics.clone()).unwrap_or_default()
                }
            };
            let expression =
                ResolvedExpression { topics, version: version.0, timestamp: context.now.wall };
            if known.is_none_or(|known| known.topics != expression.topics) {
                let value = ConsumerGroupRegularExpressionValue {
                    topics: expression.topics.iter().cloned().collect(),
                    version: expression.version,
                    timestamp: expression.timestamp,
                };
                records.put(EXPRESSION, Some(text), &value);
            }
            found.insert(text.clone(), expression);
        }
        (found, rejected)
    }

    fn assign(
        &self,
        context: &GroupContext<'_>,
        change: &MembershipChange<'_>,
        members: &MembersById<'_>,
        plan: &mut RebalancePlan,
        records: &mut RecordBuilder,
    ) {
        // Many members have the same subscription, and resolving it is most of the work.
        type SubscriptionKey<'a> = (&'a BTreeSet<Text>, Option<&'a Text>);
        let mut subscribed: BTreeMap<SubscriptionKey<'_>, BTreeSet<Uuid>> = BTreeMap::new();
        for member in members.values() {
            subscribed
                .entry((&member.topics, member.expression.as_ref()))
                .or_insert_with(|| topics::subscribed(member, &plan.expressions, context.topics));
        }
        let nothing = BTreeSet::new();
        let mut spec = GroupSpec::default();
        for (id, member) in members {
            let key = (&member.topics, member.expression.as_ref());
            spec.members.insert(
                id,
                MemberSubscription {
                    instance_id: member.instance_id.as_ref(),
                    topics: subscribed.get(&key).unwrap_or(&nothing),
                    owned: self.target_after(id, change),
                },
            );
        }
        for topic in subscribed.values().flatten() {
            let count = context.topics.topic_by_id(*topic).map_or(0, |it| it.partition_count());
            spec.partition_counts.insert(*topic, count);
        }
        let assignment = spec.assign(preferred(members, context.settings));
        assert_eq!(assignment.len(), members.len(), "a member would keep its old target");
        for (id, partitions) in &assignment {
            if self.targets.get(id) != Some(partitions) {
                records.target(id, &target_value(partitions));
            }
        }
        records.assignment(plan.epoch, context.now.wall);
        let partition_count: i64 = spec.partition_counts.values().copied().map(i64::from).sum();
        plan.item_count = members.len() + usize::try_from(partition_count).unwrap_or(0);
        plan.assignment_epoch = plan.epoch;
        plan.assignment = Some(assignment);
    }

    /// The previous target assignment of a member; a replacement inherits that of the static
    /// member.
    pub(super) fn target_after(
        &self,
        id: &Text,
        change: &MembershipChange<'_>,
    ) -> Option<&PartitionsByTopic> {
        let takes_over = change.updated.is_some_and(|member| member.id == *id);
        let of = change.replaced.filter(|_| takes_over).unwrap_or(id);
        self.targets.get(of)
    }

    /// Whether the members prefer another assignor after the change.
    pub(super) fn changes_assignor(
        &self,
        change: &MembershipChange<'_>,
        settings: &ConsumerGroupSettings,
    ) -> bool {
        preferred(&self.members_after(change), settings) != self.assignor(settings)
    }

    pub fn assignor(&self, settings: &ConsumerGroupSettings) -> AssignorKind {
        preferred(&self.members.iter().collect(), settings)
    }
}

/// The assignor that most members prefer. With a tie or without preferences, the first in the
/// configuration.
fn preferred(members: &MembersById<'_>, settings: &ConsumerGroupSettings) -> AssignorKind {
    let mut votes: BTreeMap<AssignorKind, usize> = BTreeMap::new();
    let wanted =
        members.values().filter_map(|member| AssignorKind::of_name(member.assignor.as_ref()?));
    for kind in wanted.filter(|kind| settings.assignors.contains(kind)) {
        *votes.entry(kind).or_default() += 1;
    }
    let most = votes.values().max().copied().unwrap_or(0);
    let wins = |kind: &&AssignorKind| most > 0 && votes.get(kind) == Some(&most);
    settings.assignors.iter().find(wins).copied().unwrap_or_else(|| settings.default_assignor())
}
