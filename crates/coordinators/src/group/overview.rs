//! Describes, lists and deletes groups, and expires groups and offsets.

use std::collections::BTreeSet;

use milena_cluster::coordinator::{CoordinatorOutput, CoordinatorRecord, OnFailure, RequestTicket};
use milena_cluster::time::ClockReading;
use milena_protocol::api::delete_groups::DeleteGroupsResult;
use milena_protocol::api::describe_groups::DescribeGroupsGroup;
use milena_protocol::api::list_groups::ListGroupsGroup;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Uuid};
use milena_protocol::partition::TopicPartition;

use super::classic::ClassicGroupState;
use super::coordinator::{GroupCoordinator, GroupOutputs, append};
use super::offsets::StoredOffset;
use super::record;
use super::registry::HostedGroup;
use super::request::Reply;
use super::request_context::GroupRequestContext;

/// The first version of DescribeGroups with an error for a missing group (KIP-1043).
const NAMES_MISSING_GROUPS: i16 = 6;
/// Upper bound on the records of one batch when groups or offsets expire.
const MAX_EXPIRED: usize = 1000;

const CLASSIC: &str = "classic";
const CONSUMER: &str = "consumer";
static CONSUMER_PROTOCOL: Text = Text::from_static(CONSUMER);
const SHARE: &str = "share";
static SHARE_PROTOCOL: Text = Text::from_static(SHARE);
const STREAMS: &str = "streams";
/// The protocol type of all streams groups.
static STREAMS_PROTOCOL: Text = Text::from_static(STREAMS);

impl GroupCoordinator {
    pub(super) fn describe(&self, caller: &GroupRequestContext, id: Text) -> DescribeGroupsGroup {
        if let Some(HostedGroup::Classic(group)) = self.groups.get(&id) {
            return group.describe();
        }
        if self.groups.get(&id).is_none() && self.offsets.has_any(&id) {
            let group_state = ClassicGroupState::Empty.name().into();
            return DescribeGroupsGroup { group_id: id, group_state, ..Default::default() };
        }
        let names_it = caller.version >= NAMES_MISSING_GROUPS;
        DescribeGroupsGroup {
            error_code: if names_it { ErrorCode::GROUP_ID_NOT_FOUND } else { ErrorCode::NONE },
            error_message: names_it.then(|| match self.groups.get(&id) {
                Some(_) => format!("Group {id} is not a classic group.").into(),
                None => format!("Group {id} not found.").into(),
            }),
            group_id: id,
            group_state: "Dead".into(),
            ..Default::default()
        }
    }

    pub(super) fn list(&self, states: &[Text], types: &[Text]) -> Vec<ListGroupsGroup> {
        let wanted = |wanted: &[Text], name: &str| {
            wanted.is_empty() || wanted.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
        };
        let simple = self.offsets.groups().filter(|id| self.groups.get(id).is_none());
        let simple = simple.map(|id| (id, ClassicGroupState::Empty.name(), None, CLASSIC));
        let groups = self.groups.iter().map(|(id, group)| match group {
            HostedGroup::Classic(known) => (id, group.state_name(), known.protocol_type(), CLASSIC),
            HostedGroup::Consumer(_) => {
                (id, group.state_name(), Some(&CONSUMER_PROTOCOL), CONSUMER)
            }
            HostedGroup::Share(_) => (id, group.state_name(), Some(&SHARE_PROTOCOL), SHARE),
            HostedGroup::Streams(_) => (id, group.state_name(), Some(&STREAMS_PROTOCOL), STREAMS),
        });
        groups
            .chain(simple)
            .filter(|(_, state, _, kind)| wanted(states, state) && wanted(types, kind))
            .map(|(id, state, protocol_type, kind)| ListGroupsGroup {
                group_id: id.clone(),
                protocol_type: protocol_type.cloned().unwrap_or_default(),
                group_state: Text::from_static(state),
                group_type: Text::from_static(kind),
            })
            .collect()
    }

    pub(super) fn delete(&mut self, ticket: RequestTicket, id: Text, outputs: &mut GroupOutputs) {
        if self.delete_share(ticket, &id, outputs) {
            return;
        }
        let group_id = id.clone();
        let error_code = self.try_delete(&id, outputs).err().unwrap_or(ErrorCode::NONE);
        let result = DeleteGroupsResult { group_id, error_code, error_message: None };
        outputs.push(CoordinatorOutput::Reply(ticket, Reply::Delete(result)));
    }

    fn try_delete(&mut self, id: &Text, outputs: &mut GroupOutputs) -> Result<(), ErrorCode> {
        match self.groups.get(id) {
            Some(group) if !group.is_deserted() => return Err(ErrorCode::NON_EMPTY_GROUP),
            Some(_) => {}
            None if self.offsets.has_any(id) => {}
            None => return Err(ErrorCode::GROUP_ID_NOT_FOUND),
        }
        let undecided = self.offsets.undecided_places(id);
        let decided = self.offsets.of_group(id).map(|(place, _)| place.clone());
        let places: BTreeSet<TopicPartition> = decided.chain(undecided).collect();
        let places: Vec<TopicPartition> = places.into_iter().collect();
        let mut records = self.without(id, &places);
        records.extend(self.without_group(id));
        forget(records, outputs);
        Ok(())
    }

    /// Deletes the offsets of deleted topics. A hung disk can delay this until new topics of the
    /// same names have offsets, which stay.
    pub(super) fn forget_topics(&self, topics: &[Text], outputs: &mut GroupOutputs) {
        let is_gone = |place: &TopicPartition, committed: &StoredOffset| {
            topics.contains(&place.topic)
                && self.topics.topic_by_id(committed.value.topic_id).is_none()
        };
        self.forget_where(is_gone, outputs);
    }

    /// Deletes the offsets of topics that were deleted while this partition had no coordinator.
    ///
    /// The coordinator's metadata includes all topics that earlier coordinators knew, because the
    /// record that made this node the leader follows theirs.
    pub(super) fn forget_gone_topics(&self, outputs: &mut GroupOutputs) {
        if self.topics.offset() == Offset::NONE {
            return;
        }
        let is_gone = |committed: &StoredOffset| {
            let id = committed.value.topic_id;
            id != Uuid::ZERO && self.topics.topic_by_id(id).is_none()
        };
        self.forget_where(|_, committed| is_gone(committed), outputs);
    }

    fn forget_where(
        &self,
        is_gone: impl Fn(&TopicPartition, &StoredOffset) -> bool,
        outputs: &mut GroupOutputs,
    ) {
        let gone = self.offsets.all().filter(|(_, place, committed)| is_gone(place, committed));
        let mut gone: BTreeSet<(&Text, &TopicPartition)> =
            gone.map(|(group, place, _)| (group, place)).collect();
        // A tombstone deletes all offsets of a partition. It must not delete what an open
        // transaction commits for a new topic with the same name.
        gone.retain(|(group, place)| {
            self.offsets.at(group, place).all(|committed| is_gone(place, committed))
        });
        let forgotten = gone.iter().filter_map(|(group, place)| {
            let TopicPartition { topic, partition } = place;
            record::no_offset(group, topic, *partition).ok()
        });
        forget(forgotten.collect(), outputs);
    }

    /// Deletes offsets and groups whose retention has passed.
    pub(super) fn expire(&mut self, now: ClockReading, outputs: &mut GroupOutputs) {
        let mut records = Vec::new();
        let reached = ClockReading { wall: now.wall.min(self.expiry_limit), ..now };
        let with_offsets = self.offsets.groups().cloned();
        // Share groups have no offsets here.
        let expires =
            |group: &HostedGroup| group.is_recorded() && !matches!(group, HostedGroup::Share(_));
        let recorded = self.groups.iter().filter(|(_, group)| expires(group));
        let ids: BTreeSet<Text> = with_offsets.chain(recorded.map(|(id, _)| id.clone())).collect();
        for id in ids {
            let mut expired = self.expired(&id, reached);
            expired.retain(|place| !self.keeps_idle(&id, place, reached.wall));
            let left = self.offsets.of_group(&id).count() - expired.len();
            records.extend(self.without(&id, &expired));
            let is_deserted = self.groups.get(&id).is_some_and(HostedGroup::is_deserted);
            let undecided = self.offsets.undecided_places(&id);
            if left == 0 && is_deserted && undecided.is_empty() {
                records.extend(self.without_group(&id));
            } else if is_deserted {
                records.extend(self.start_retention(&id, now));
            }
        }
        forget(records, outputs);
        self.expire_share_groups(reached, outputs);
    }

    /// The offsets of a group whose retention has passed (KIP-211).
    fn expired(&self, id: &Text, now: ClockReading) -> Vec<TopicPartition> {
        let retention_ms = self.settings.idle_ms();
        let by_commit = || self.offsets.expired(id, None, retention_ms, now.wall);
        let Some(group) = self.groups.get(id) else { return by_commit() };
        let from = |since| self.offsets.expired(id, Some(since), retention_ms, now.wall);
        let of_other_topics = || {
            let is_left = |place: &TopicPartition| group.subscribes(&place.topic) == Some(false);
            by_commit().into_iter().filter(is_left).collect()
        };
        match group {
            HostedGroup::Classic(group) => match (group.protocol_type(), group.state()) {
                (None, _) => by_commit(),
                (Some(_), ClassicGroupState::Empty) => from(group.since()),
                (Some(_), ClassicGroupState::Stable) if group.is_of_consumers() => {
                    of_other_topics()
                }
                _ => Vec::new(),
            },
            HostedGroup::Consumer(group) if group.is_deserted() => {
                from(group.empty_since().unwrap_or(now.wall))
            }
            HostedGroup::Streams(group) if group.is_deserted() => {
                from(group.empty_since().unwrap_or(now.wall))
            }
            _ => of_other_topics(),
        }
    }

    /// The records that start the retention of an empty group now, if its start is not recorded.
    fn start_retention(&self, id: &Text, now: ClockReading) -> Vec<CoordinatorRecord> {
        match self.groups.get(id) {
            Some(HostedGroup::Consumer(group)) if group.empty_since().is_none() => {
                group.empty_from(now.wall)
            }
            Some(HostedGroup::Streams(group)) if group.empty_since().is_none() => {
                group.empty_from(now.wall)
            }
            _ => Vec::new(),
        }
    }

    fn without_group(&self, id: &Text) -> Vec<CoordinatorRecord> {
        match self.groups.get(id) {
            Some(HostedGroup::Consumer(group)) => group.tombstones(),
            Some(HostedGroup::Streams(group)) => group.tombstones(),
            _ => record::group(id, None).into_iter().collect(),
        }
    }

    fn without(&self, id: &Text, places: &[TopicPartition]) -> Vec<CoordinatorRecord> {
        let forgotten =
            |place: &TopicPartition| record::no_offset(id, &place.topic, place.partition).ok();
        places.iter().filter_map(forgotten).collect()
    }
}

/// Appends records in batches of limited size.
fn forget(records: Vec<CoordinatorRecord>, outputs: &mut GroupOutputs) {
    let mut records = records.into_iter();
    while records.len() > 0 {
        append(records.by_ref().take(MAX_EXPIRED).collect(), OnFailure::Reject, outputs);
    }
}
