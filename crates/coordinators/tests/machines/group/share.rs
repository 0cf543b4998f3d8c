//! Share groups: members, and administrators who change offsets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::coordinator::RequestTicket;
use milena_coordinators::group::{
    GroupRequest, GroupRequestContext, GroupSettings, Reply, ShareStatesChange, ShareStatesEffect,
    ShareStatesReport,
};
use milena_protocol::api::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic, AlterShareGroupOffsetsResponse,
};
use milena_protocol::api::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
    DeleteShareGroupOffsetsResponse,
};
use milena_protocol::api::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;

use super::requests::{commit_request, consumer_request};
use super::world::{CoordinatorFixture, GROUP};
use crate::consumer_topics::{Topics, incarnation};

pub fn share_heartbeat(id: &str, epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: id.into(),
        member_epoch: epoch,
        ..Default::default()
    }
}

pub fn share_join(id: &str, topics: &[&str]) -> ShareGroupHeartbeatRequest {
    let names = topics.iter().map(|name| Text::from(*name)).collect();
    ShareGroupHeartbeatRequest { subscribed_topic_names: Some(names), ..share_heartbeat(id, 0) }
}

pub fn reported(response: &ShareGroupHeartbeatResponse) -> Option<Vec<(Uuid, i32)>> {
    let topics = response.assignment.as_ref()?.topic_partitions.iter();
    Some(topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, index.0))).collect())
}

fn of(name: &str, partitions: &[i32]) -> Option<Vec<(Uuid, i32)>> {
    Some(partitions.iter().map(|index| (incarnation(name, 0), *index)).collect())
}

fn group(topics: &[(&str, i32)]) -> CoordinatorFixture {
    CoordinatorFixture::with_topics(GroupSettings::default(), topics)
}

fn starts(effect: &ShareStatesEffect) -> BTreeMap<TopicIdPartition, Option<Offset>> {
    match &effect.change {
        ShareStatesChange::Create { starts, .. } => starts.clone(),
        ShareStatesChange::Delete(_) => panic!("states are deleted"),
    }
}

impl CoordinatorFixture {
    pub fn send_share(&mut self, request: ShareGroupHeartbeatRequest) -> RequestTicket {
        let caller = GroupRequestContext { client_id: "client".into(), ..Default::default() };
        self.send(GroupRequest::ShareHeartbeat(caller, request))
    }

    pub fn share_response(&mut self, ticket: RequestTicket) -> Option<ShareGroupHeartbeatResponse> {
        match self.respond(ticket)? {
            Reply::ShareHeartbeat(response) => Some(response),
            other => panic!("{other:?}"),
        }
    }

    pub fn share(&mut self, request: ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse {
        let ticket = self.send_share(request);
        self.share_response(ticket).expect("an answer at once")
    }

    /// Takes the only requested state change.
    fn effect(&mut self) -> ShareStatesEffect {
        assert_eq!(self.effects.len(), 1, "{:?}", self.effects);
        self.effects.remove(0)
    }

    fn report(&mut self, failed: &[(TopicIdPartition, ErrorCode)]) {
        let failed = failed.iter().copied().collect();
        self.ask(GroupRequest::ShareStatesChanged(ShareStatesReport {
            group: GROUP.into(),
            failed,
        }));
    }

    /// Joins a member whose partitions get their state immediately.
    pub fn share_joined(&mut self, id: &str, topics: &[&str]) -> ShareGroupHeartbeatResponse {
        let ticket = self.send_share(share_join(id, topics));
        if !self.effects.is_empty() {
            self.effect();
            self.report(&[]);
        }
        self.share_response(ticket).expect("an answer")
    }

    fn delete_share(&mut self) -> RequestTicket {
        self.send(GroupRequest::Delete(GROUP.into()))
    }

    fn deleted(&mut self, ticket: RequestTicket) -> Option<ErrorCode> {
        match self.respond(ticket)? {
            Reply::Delete(result) => Some(result.error_code),
            other => panic!("{other:?}"),
        }
    }

    fn alter(&mut self, topic: &str, offsets: &[(i32, i64)]) -> RequestTicket {
        let partitions =
            offsets.iter().map(|(index, offset)| AlterShareGroupOffsetsRequestPartition {
                partition_index: PartitionIndex(*index),
                start_offset: Offset(*offset),
                ..Default::default()
            });
        let topic = AlterShareGroupOffsetsRequestTopic {
            topic_name: topic.into(),
            partitions: partitions.collect(),
        };
        self.send(GroupRequest::AlterShareOffsets(AlterShareGroupOffsetsRequest {
            group_id: GROUP.into(),
            topics: vec![topic],
        }))
    }

    fn altered(&mut self, ticket: RequestTicket) -> Option<AlterShareGroupOffsetsResponse> {
        match self.respond(ticket)? {
            Reply::AlterShareOffsets(response) => Some(response),
            other => panic!("{other:?}"),
        }
    }

    fn delete_share_offsets(&mut self, topics: &[&str]) -> RequestTicket {
        let each = |name: &&str| DeleteShareGroupOffsetsRequestTopic { topic_name: (*name).into() };
        self.send(GroupRequest::DeleteShareOffsets(DeleteShareGroupOffsetsRequest {
            group_id: GROUP.into(),
            topics: topics.iter().map(each).collect(),
        }))
    }

    fn offsets_deleted(
        &mut self,
        ticket: RequestTicket,
    ) -> Option<DeleteShareGroupOffsetsResponse> {
        match self.respond(ticket)? {
            Reply::DeleteShareOffsets(response) => Some(response),
            other => panic!("{other:?}"),
        }
    }

    fn known_partitions(&mut self) -> usize {
        match self.ask(GroupRequest::SharePartitions(GROUP.into())) {
            Reply::SharePartitions(known) => known.0.iter().map(|(_, it)| it.len()).sum(),
            other => panic!("{other:?}"),
        }
    }
}

/// The assignment must not come a heartbeat late, nor before the partitions have a state.
#[test]
fn a_member_gets_its_partitions_with_the_first_response() {
    let mut world = group(&[("t", 3), ("other", 1)]);
    let ticket = world.send_share(share_join("a", &["t", "absent"]));
    assert!(world.share_response(ticket).is_none(), "an answer before the partitions have a state");
    let effect = world.effect();
    let expected = of("t", &[0, 1, 2]).unwrap();
    let expected = expected
        .into_iter()
        .map(|(topic, index)| (TopicIdPartition::new(topic, PartitionIndex(index)), None));
    assert_eq!(starts(&effect), expected.collect());
    world.report(&[]);
    let response = world.share_response(ticket).unwrap();
    assert_eq!((response.error_code, response.member_epoch), (ErrorCode::NONE, 2));
    assert_eq!(response.member_id.as_deref(), Some("a"));
    assert_eq!(reported(&response), of("t", &[0, 1, 2]));
    // Nothing changes from now on.
    let written = world.written();
    let next = world.share(share_heartbeat("a", 2));
    assert_eq!((next.member_epoch, reported(&next)), (2, None));
    assert_eq!(world.written(), written);
    // A full request gets a full response.
    let full = ShareGroupHeartbeatRequest { member_epoch: 2, ..share_join("a", &["t", "absent"]) };
    assert_eq!(reported(&world.share(full)), of("t", &[0, 1, 2]));
}

/// A topic that already has a state in the group is assigned immediately and not initialised again.
#[test]
fn members_share_what_has_a_state() {
    let mut world = group(&[("t", 2)]);
    assert_eq!(reported(&world.share_joined("a", &["t"])), of("t", &[0, 1]));
    world.pass(2_000);
    let response = world.share(share_join("b", &["t"]));
    assert_eq!(reported(&response).unwrap().len(), 1);
    assert_eq!(response.member_epoch, 3);
    // There is no revocation: the other one moves on with its next heartbeat.
    let moved = world.share(share_heartbeat("a", 2));
    assert_eq!((moved.member_epoch, reported(&moved).unwrap().len()), (3, 1));
    assert_ne!(reported(&moved), reported(&response));
    // More members than partitions: each still has one.
    world.pass(2_000);
    assert_eq!(reported(&world.share(share_join("c", &["t"]))).unwrap().len(), 1);
}

/// Rejects heartbeats of removed members and incomplete join requests.
#[test]
fn heartbeats_are_checked_in_kafkas_order() {
    let mut world = group(&[("t", 1)]);
    let full = share_join("a", &["t"]);
    for request in [
        share_heartbeat("a", 0),
        share_heartbeat("a", -2),
        share_heartbeat("", 1),
        share_heartbeat(&"m".repeat(37), 1),
        ShareGroupHeartbeatRequest { group_id: " ".into(), ..full.clone() },
        ShareGroupHeartbeatRequest { rack_id: Some("".into()), ..full.clone() },
        ShareGroupHeartbeatRequest { subscribed_topic_names: Some(Vec::new()), ..full.clone() },
    ] {
        let response = world.share(request.clone());
        assert_eq!(response.error_code, ErrorCode::INVALID_REQUEST, "{request:?}");
        assert!(response.error_message.is_some());
    }
    for epoch in [1, -1] {
        let code = world.share(share_heartbeat("a", epoch)).error_code;
        assert_eq!(code, ErrorCode::GROUP_ID_NOT_FOUND, "{epoch}");
    }
    assert_eq!(world.written(), 0);
    world.share_joined("a", &["t"]);
    for epoch in [2, -1] {
        let code = world.share(share_heartbeat("b", epoch)).error_code;
        assert_eq!(code, ErrorCode::UNKNOWN_MEMBER_ID, "{epoch}");
    }
    let code = world.share(share_heartbeat("a", 9)).error_code;
    assert_eq!(code, ErrorCode::FENCED_MEMBER_EPOCH);
}

#[test]
fn a_full_group_takes_no_more_members() {
    let mut settings = GroupSettings::default();
    settings.share.membership.max_size = 1;
    let mut world = CoordinatorFixture::with_topics(settings, &[("t", 1)]);
    world.share_joined("a", &["t"]);
    let rejected = world.share(share_join("b", &["t"]));
    assert_eq!(rejected.error_code, ErrorCode::GROUP_MAX_SIZE_REACHED);
    assert_eq!(world.share(share_heartbeat("a", 2)).error_code, ErrorCode::NONE);
}

/// A member whose response was lost stays in the group, but one that missed more epochs is fenced.
#[test]
fn only_the_previous_epoch_is_accepted_again() {
    let mut world = group(&[("t", 4)]);
    world.share_joined("a", &["t"]);
    for (id, epoch) in [("b", 3), ("c", 4)] {
        world.pass(2_000);
        world.share(share_join(id, &["t"]));
        let response = world.share(share_heartbeat("a", epoch - 1));
        assert_eq!(response.member_epoch, epoch);
    }
    // The last response was lost, several times.
    for _ in 0..3 {
        assert_eq!(world.share(share_heartbeat("a", 3)).member_epoch, 4);
    }
    let code = world.share(share_heartbeat("a", 2)).error_code;
    assert_eq!(code, ErrorCode::FENCED_MEMBER_EPOCH);
    assert_eq!(world.share(share_join("a", &["t"])).member_epoch, 4, "it may join again");
}

/// Records written before the first heartbeat after a change must not be skipped.
#[test]
fn new_partitions_are_read_from_their_first_record() {
    let mut world = group(&[("t", 1)]);
    world.share_joined("a", &["t"]);
    let mut topics = Topics::new(&[("t", 1)]);
    topics.grow("t", 3);
    world.topics = Arc::new(topics.image.clone());
    let response = world.share(share_heartbeat("a", 2));
    assert!(response.heartbeat_interval_ms <= 100, "{response:?}");
    let topic = incarnation("t", 0);
    let new =
        [1, 2].map(|index| (TopicIdPartition::new(topic, PartitionIndex(index)), Some(Offset(0))));
    assert_eq!(starts(&world.effect()), BTreeMap::from(new));
    world.report(&[]);
    world.pass(100);
    let response = world.share(share_heartbeat("a", 2));
    assert_eq!(reported(&response), of("t", &[0, 1, 2]));
    // A new topic of the same name is another topic.
    topics.remove("t");
    topics.grow("t", 1);
    world.topics = Arc::new(topics.image.clone());
    world.share(share_heartbeat("a", response.member_epoch));
    let again = TopicIdPartition::new(incarnation("t", 1), PartitionIndex(0));
    assert_eq!(starts(&world.effect()), BTreeMap::from([(again, None)]));
    world.report(&[]);
    world.pass(100);
    let response = world.share(share_heartbeat("a", response.member_epoch));
    assert_eq!(reported(&response), Some(vec![(incarnation("t", 1), 0)]));
    world.ask(GroupRequest::TopicsDeleted(vec!["t".into()]));
    assert_eq!(world.known_partitions(), 1, "the deleted topic is still known");
}

/// Members must not hang while the share coordinator is unavailable, and must get their partitions
/// later.
#[test]
fn a_member_joins_without_partitions_if_they_get_no_state() {
    let mut world = group(&[("t", 1)]);
    let ticket = world.send_share(share_join("a", &["t"]));
    let effect = world.effect();
    let place = *starts(&effect).keys().next().unwrap();
    world.report(&[(place, ErrorCode::COORDINATOR_NOT_AVAILABLE)]);
    let response = world.share_response(ticket).unwrap();
    assert_eq!((response.error_code, reported(&response)), (ErrorCode::NONE, Some(Vec::new())));
    assert!(response.heartbeat_interval_ms <= 100, "{response:?}");
    world.share(share_heartbeat("a", response.member_epoch));
    assert!(world.effects.is_empty(), "it is tried again without a pause");
    world.pass(1_000);
    world.share(share_heartbeat("a", response.member_epoch));
    assert_eq!(starts(&world.effect()), BTreeMap::from([(place, None)]));
    world.report(&[]);
    world.pass(100);
    let next = world.share(share_heartbeat("a", response.member_epoch));
    assert_eq!(reported(&next), of("t", &[0]));

    // Without any report, it gets a response after a timeout.
    let mut world = group(&[("t", 1)]);
    let ticket = world.send_share(share_join("a", &["t"]));
    world.pass(4_999);
    assert!(world.share_response(ticket).is_none());
    world.pass(1);
    let response = world.share_response(ticket).unwrap();
    assert_eq!(reported(&response), Some(Vec::new()));
    world.report(&[]);
    world.pass(100);
    assert_eq!(reported(&world.share(share_heartbeat("a", response.member_epoch))), of("t", &[0]));
}

#[test]
fn states_are_retried_for_a_member_that_waited_while_the_others_had_theirs() {
    let mut world = group(&[("t", 1), ("u", 1)]);
    world.share_joined("a", &["t"]);
    let ticket = world.send_share(share_join("b", &["u"]));
    let place = *starts(&world.effect()).keys().next().unwrap();
    world.share(share_heartbeat("a", 2));
    world.report(&[(place, ErrorCode::COORDINATOR_NOT_AVAILABLE)]);
    let epoch = world.share_response(ticket).unwrap().member_epoch;
    world.pass(1_000);
    world.share(share_heartbeat("b", epoch));
    assert_eq!(starts(&world.effect()), BTreeMap::from([(place, None)]));
}

#[test]
fn states_are_retried_for_a_member_that_joins_during_the_backoff() {
    let mut world = group(&[("t", 1), ("u", 1)]);
    world.share_joined("a", &["t"]);
    world.send_share(share_join("b", &["u"]));
    let place = *starts(&world.effect()).keys().next().unwrap();
    world.report(&[(place, ErrorCode::COORDINATOR_NOT_AVAILABLE)]);
    world.share(share_heartbeat("b", -1));
    world.share(share_heartbeat("a", 2));
    let epoch = world.share(share_join("c", &["u"])).member_epoch;
    world.pass(1_000);
    world.share(share_heartbeat("c", epoch));
    assert_eq!(starts(&world.effect()), BTreeMap::from([(place, None)]));
}

/// Returns an empty group that has read `t`, and the partition that `t` has got since.
fn group_with_added_partition() -> (CoordinatorFixture, TopicIdPartition) {
    let mut world = group(&[("t", 1)]);
    world.share_joined("a", &["t"]);
    world.share(share_heartbeat("a", -1));
    let mut topics = Topics::new(&[("t", 1)]);
    topics.grow("t", 2);
    world.topics = Arc::new(topics.image);
    (world, TopicIdPartition::new(incarnation("t", 0), PartitionIndex(1)))
}

#[test]
fn a_seek_starts_an_added_partition_at_its_first_record() {
    let (mut world, added) = group_with_added_partition();
    world.alter("t", &[(0, 5)]);
    assert_eq!(starts(&world.effect()).get(&added), Some(&Some(Offset(0))));
}

#[test]
fn an_added_partition_gets_its_state_without_members() {
    let (mut world, added) = group_with_added_partition();
    assert_eq!(world.unchecked().share_groups, [Text::from(GROUP)]);
    world.ask(GroupRequest::StartAddedPartitions(GROUP.into()));
    assert_eq!(starts(&world.effect()), BTreeMap::from([(added, Some(Offset(0)))]));
    world.report(&[]);
    assert!(world.unchecked().share_groups.is_empty());
}

#[test]
fn states_are_retried_if_their_completion_is_not_written() {
    let mut world = group(&[("t", 1)]);
    world.share_joined("a", &["t"]);
    let mut topics = Topics::new(&[("t", 1)]);
    topics.grow("t", 2);
    world.topics = Arc::new(topics.image.clone());
    world.send_share(share_join("b", &["t"]));
    let requested = starts(&world.effect());
    let report = ShareStatesReport { group: GROUP.into(), failed: BTreeMap::new() };
    world.send_with_failing_appends(GroupRequest::ShareStatesChanged(report));
    world.share(share_heartbeat("a", 2));
    assert_eq!(starts(&world.effect()), requested);
}

#[test]
fn a_deleted_topic_is_revoked_although_the_admission_that_noticed_it_is_not_written() {
    let all = [("t", 1), ("u", 1), ("v", 1)];
    let mut world = group(&all);
    world.share_joined("a", &["t", "u"]);
    world.send_share(share_join("b", &["v"]));
    world.effect();
    let mut topics = Topics::new(&all);
    topics.remove("u");
    world.topics = Arc::new(topics.image.clone());
    let report = ShareStatesReport { group: GROUP.into(), failed: BTreeMap::new() };
    world.send_with_failing_appends(GroupRequest::ShareStatesChanged(report));
    world.pass(2_000);
    assert_eq!(reported(&world.share(share_heartbeat("a", 2))), of("t", &[0]));
}

/// A client whose request timed out may retry with other topics.
#[test]
fn a_delayed_heartbeat_does_not_undo_a_newer_subscription() {
    let mut world = group(&[("u", 1)]);
    let delayed = world.send_share(share_join("a", &["u"]));
    world.effect();
    let newer = world.share(share_join("a", &["absent"]));
    let response = world.share_response(delayed).expect("the delayed heartbeat is rejected");
    assert_eq!(response.error_code, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
    world.report(&[]);
    world.pass(5_000);
    let next = world.share(share_heartbeat("a", newer.member_epoch));
    assert_eq!((next.error_code, reported(&next)), (ErrorCode::NONE, None));
}

/// A failover at the wrong moment must not leave partitions without a state.
#[test]
fn another_coordinator_creates_what_is_missing() {
    let mut world = group(&[("t", 1)]);
    world.send_share(share_join("a", &["t"]));
    world.effects.clear();
    world.crash();
    let ticket = world.send_share(share_join("a", &["t"]));
    assert_eq!(starts(&world.effect()).len(), 1);
    world.report(&[]);
    assert_eq!(reported(&world.share_response(ticket).unwrap()), of("t", &[0]));
    world.crash();
    let response = world.share(share_heartbeat("a", 2));
    assert_eq!((response.error_code, response.member_epoch), (ErrorCode::NONE, 2));
    assert!(world.effects.is_empty());
}

/// A group whose first record cannot be written must still accept members later.
#[test]
fn a_rejected_record_does_not_block_the_group() {
    let mut world = group(&[("t", 1)]);
    assert!(world.send_with_failing_appends(join_request("a")).is_none());
    assert!(world.effects.is_empty(), "a state was created for a record that does not exist");
    assert_eq!(reported(&world.share_joined("a", &["t"])), of("t", &[0]));
}

fn join_request(id: &str) -> GroupRequest {
    GroupRequest::ShareHeartbeat(GroupRequestContext::default(), share_join(id, &["t"]))
}

#[test]
fn a_silent_member_is_removed() {
    let mut world = group(&[("t", 2)]);
    world.share_joined("a", &["t"]);
    world.pass(2_000);
    world.share(share_join("b", &["t"]));
    world.pass(42_000);
    assert_eq!(reported(&world.share(share_heartbeat("b", 3))), None);
    world.pass(2_000);
    assert_eq!(world.share(share_heartbeat("a", 2)).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(reported(&world.share(share_heartbeat("b", 3))), of("t", &[0, 1]));
    // A new coordinator gives each member a whole session, and tries again if it cannot write.
    world.pass(44_000);
    world.crash();
    world.pass_with_failing_appends(45_500);
    world.pass(1_000);
    assert_eq!(world.share(share_heartbeat("b", 4)).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
}

/// States must not be leaked, and a group's offsets must not be lost before it is deleted.
#[test]
fn a_group_lives_until_it_is_deleted_with_its_states() {
    let mut world = group(&[("t", 2)]);
    world.share_joined("a", &["t"]);
    let ticket = world.delete_share();
    assert_eq!(world.deleted(ticket), Some(ErrorCode::NON_EMPTY_GROUP));
    let left = world.share(share_heartbeat("a", -1));
    assert_eq!((left.error_code, left.member_epoch), (ErrorCode::NONE, -1));
    world.pass(30 * 24 * 3600 * 1000);
    assert_eq!(world.known_partitions(), 2);
    // An error leaves the group in place, and the deletion can be retried, even by another
    // coordinator.
    for attempt in 0..3 {
        let ticket = world.delete_share();
        assert_eq!(world.deleted(ticket), None);
        let ShareStatesChange::Delete(deleted) = world.effect().change else {
            panic!("no deletion")
        };
        assert_eq!(deleted.len(), 2);
        let second = world.delete_share();
        assert_eq!(world.deleted(second), Some(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS));
        let joining = world.share(share_join("a", &["t"]));
        assert_eq!(joining.error_code, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        match attempt {
            0 => {
                world.report(&[(deleted[0], ErrorCode::COORDINATOR_NOT_AVAILABLE)]);
                assert_eq!(world.deleted(ticket), Some(ErrorCode::COORDINATOR_NOT_AVAILABLE));
            }
            1 => world.crash(),
            _ => {
                world.report(&[]);
                assert_eq!(world.deleted(ticket), Some(ErrorCode::NONE));
            }
        }
    }
    let ticket = world.delete_share();
    assert_eq!(world.deleted(ticket), Some(ErrorCode::GROUP_ID_NOT_FOUND));
    // The group starts from scratch.
    assert_eq!(world.share_joined("a", &["t"]).member_epoch, 2);
}

/// Cleans up groups that nobody deletes, such as those of tests.
#[test]
fn a_deserted_group_expires_if_a_limit_is_set() {
    let mut settings = GroupSettings::default();
    settings.share.retention = Some(Duration::from_secs(3600));
    let mut world = CoordinatorFixture::with_topics(settings, &[("t", 2)]);
    world.share_joined("a", &["t"]);
    world.share(share_heartbeat("a", -1));
    world.pass(3_000_000);
    assert_eq!(world.effects, []);
    for failed in [true, false] {
        world.pass(1_200_000);
        let ShareStatesChange::Delete(deleted) = world.effect().change else {
            panic!("no deletion")
        };
        let failed = failed.then_some((deleted[0], ErrorCode::COORDINATOR_NOT_AVAILABLE));
        world.report(failed.as_slice());
    }
    let ticket = world.delete_share();
    assert_eq!(world.deleted(ticket), Some(ErrorCode::GROUP_ID_NOT_FOUND));
}

/// A share group must not take over the offsets of a group of another type, or vice versa.
#[test]
fn groups_of_other_types_stay_what_they_are() {
    let mut world = CoordinatorFixture::new();
    world.stable(1);
    let rejected = world.share(share_join("a", &["t"]));
    assert_eq!(rejected.error_code, ErrorCode::GROUP_ID_NOT_FOUND);

    let mut world = group(&[("t", 1)]);
    world.share_joined("a", &["t"]);
    let commit = commit_request("", -1, "t", &[(0, 0)]);
    let commit = GroupRequest::Commit(GroupRequestContext::default(), commit);
    let Reply::Commit(response) = world.ask(commit) else { panic!("no commit") };
    assert_eq!(response[0].1[0].1, ErrorCode::GROUP_ID_NOT_FOUND);
    let joined = world.join(&super::world::JoiningMember::new());
    assert_eq!(joined.error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    let consumer = consumer_request(0, &["t"]);
    assert_eq!(world.beat(consumer).error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    assert_eq!(world.share(share_heartbeat("a", 2)).error_code, ErrorCode::NONE);
}

/// A reset must not affect an active group, or be undone by a leader that still has the old state.
#[test]
fn offsets_are_set_while_nobody_reads() {
    let mut world = group(&[("t", 2)]);
    let ticket = world.alter("t", &[(0, 7), (5, 1), (1, -2)]);
    let effect = world.effect();
    let ShareStatesChange::Create { state_epoch, starts, .. } = effect.change else {
        panic!("deleted")
    };
    let place = TopicIdPartition::new(incarnation("t", 0), PartitionIndex(0));
    // The other partition starts as the group's settings say.
    let other = TopicIdPartition::new(incarnation("t", 0), PartitionIndex(1));
    let expected = BTreeMap::from([(place, Some(Offset(7))), (other, None)]);
    assert_eq!((state_epoch, starts), (2, expected));
    world.report(&[]);
    let codes = |response: AlterShareGroupOffsetsResponse| -> Vec<ErrorCode> {
        assert_eq!(response.error_code, ErrorCode::NONE);
        response.responses[0].partitions.iter().map(|it| it.error_code).collect()
    };
    let expected =
        [ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::INVALID_REQUEST];
    assert_eq!(codes(world.altered(ticket).unwrap()), expected);
    assert_eq!(world.known_partitions(), 2);
    // The next reset fences the first.
    let ticket = world.alter("t", &[(0, 9)]);
    let effect = world.effect();
    assert!(matches!(effect.change, ShareStatesChange::Create { state_epoch: 3, .. }));
    world.report(&[(place, ErrorCode::COORDINATOR_NOT_AVAILABLE)]);
    let response = world.altered(ticket).unwrap();
    assert_eq!(codes(response), [ErrorCode::COORDINATOR_NOT_AVAILABLE]);
    assert_eq!(world.known_partitions(), 2, "it keeps the offset that it had");
    assert_eq!(reported(&world.share(share_join("a", &["t"]))), of("t", &[0, 1]));
    let ticket = world.alter("t", &[(0, 1)]);
    assert_eq!(world.altered(ticket).unwrap().error_code, ErrorCode::NON_EMPTY_GROUP);
}

/// After the deletion, the group must not resume the topic from its old offsets.
#[test]
fn offsets_of_topics_are_deleted() {
    let mut world = group(&[("t", 2), ("u", 1)]);
    let ticket = world.delete_share_offsets(&["t"]);
    let response = world.offsets_deleted(ticket).unwrap();
    assert_eq!(response.error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    world.share_joined("a", &["t", "u"]);
    let ticket = world.delete_share_offsets(&["t"]);
    let response = world.offsets_deleted(ticket).unwrap();
    assert_eq!(response.error_code, ErrorCode::NON_EMPTY_GROUP);
    world.share(share_heartbeat("a", -1));
    let ticket = world.delete_share_offsets(&["t", "t", "absent"]);
    let ShareStatesChange::Delete(deleted) = world.effect().change else { panic!("no deletion") };
    assert_eq!(deleted.len(), 2);
    world.report(&[]);
    let response = world.offsets_deleted(ticket).unwrap();
    let codes: Vec<ErrorCode> = response.responses.iter().map(|topic| topic.error_code).collect();
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]);
    assert_eq!(world.known_partitions(), 1);
    // The group starts the topic from scratch, according to its settings.
    world.send_share(share_join("a", &["t"]));
    assert!(starts(&world.effect()).values().all(Option::is_none));
}
