//! Requests that commit, fetch and delete offsets.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::coordinator::ProducerIdentity;
use milena_coordinators::group::{GroupRequest, GroupRequestContext, GroupSettings, Reply};
use milena_protocol::api::offset_commit::OffsetCommitRequest;
use milena_protocol::api::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use milena_protocol::api::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use milena_protocol::api::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Uuid};

use super::requests::commit_request;
use super::world::{CoordinatorFixture, GROUP, JoiningMember, undelayed_settings};
use crate::consumer_topics::{Topics, incarnation};

const NONE: ErrorCode = ErrorCode::NONE;
pub(super) const TOPIC: &str = "topic";
const PARTITION: PartitionIndex = PartitionIndex(0);
const PRODUCER: ProducerIdentity = ProducerIdentity { id: ProducerId(7), epoch: ProducerEpoch(0) };

pub(super) fn commit_of(offset: i64, member: &str, generation: i32) -> OffsetCommitRequest {
    let mut request = commit_request(member, generation, TOPIC, &[(PARTITION.0, offset)]);
    request.topics[0].topic_id = Uuid::from_u128(1);
    request.topics[0].partitions[0].committed_metadata = Some("said".into());
    request
}

pub(super) fn commit(
    world: &mut CoordinatorFixture,
    request: OffsetCommitRequest,
    version: i16,
) -> ErrorCode {
    let caller = GroupRequestContext { version, ..Default::default() };
    match world.ask(GroupRequest::Commit(caller, request)) {
        Reply::Commit(topics) => topics[0].1[0].1,
        other => panic!("{other:?}"),
    }
}

pub(super) fn commit_in_transaction(world: &mut CoordinatorFixture, offset: i64) -> ErrorCode {
    commit_in_transaction_as(world, offset, ("", -1), 5)
}

fn commit_in_transaction_as(
    world: &mut CoordinatorFixture,
    offset: i64,
    (member, generation_id): (&str, i32),
    version: i16,
) -> ErrorCode {
    let request = TxnOffsetCommitRequest {
        group_id: GROUP.into(),
        producer_id: PRODUCER.id,
        producer_epoch: PRODUCER.epoch,
        member_id: member.into(),
        generation_id,
        topics: vec![TxnOffsetCommitRequestTopic {
            name: TOPIC.into(),
            topic_id: Uuid::from_u128(1),
            partitions: vec![TxnOffsetCommitRequestPartition {
                partition_index: PARTITION,
                committed_offset: Offset(offset),
                ..Default::default()
            }],
        }],
        ..Default::default()
    };
    let caller = GroupRequestContext { version, ..Default::default() };
    match world.ask(GroupRequest::CommitInTransaction(caller, request)) {
        Reply::Commit(topics) => topics[0].1[0].1,
        other => panic!("{other:?}"),
    }
}

fn delete_offset() -> GroupRequest {
    let partitions = vec![OffsetDeleteRequestPartition { partition_index: PARTITION }];
    let topics = vec![OffsetDeleteRequestTopic { name: TOPIC.into(), partitions }];
    GroupRequest::DeleteOffsets(OffsetDeleteRequest { group_id: GROUP.into(), topics })
}

fn fetch(world: &mut CoordinatorFixture, waits: bool, topic_id: u128) -> (i64, ErrorCode) {
    let group = OffsetFetchRequestGroup {
        group_id: GROUP.into(),
        topics: Some(vec![OffsetFetchRequestTopics {
            name: TOPIC.into(),
            topic_id: Uuid::from_u128(topic_id),
            partition_indexes: vec![PARTITION],
        }]),
        ..Default::default()
    };
    match world.ask(GroupRequest::Fetch(group, waits)) {
        Reply::Fetch(group) => {
            assert_eq!(group.error_code, NONE);
            let found = &group.topics[0].partitions[0];
            (found.committed_offset.0, found.error_code)
        }
        other => panic!("{other:?}"),
    }
}

pub(super) fn committed(world: &mut CoordinatorFixture) -> i64 {
    fetch(world, false, 1).0
}

/// Holds both before and after a broker restart.
#[test]
fn the_last_committed_offset_is_returned() {
    let mut world = CoordinatorFixture::new();
    assert_eq!(committed(&mut world), -1);
    assert_eq!(commit(&mut world, commit_of(5, "", -1), 9), NONE);
    assert_eq!(commit(&mut world, commit_of(6, "", -1), 9), NONE);
    assert_eq!(committed(&mut world), 6);
    world.crash();
    assert_eq!(committed(&mut world), 6);
    // A recreated topic does not inherit the old one's offsets.
    assert_eq!(fetch(&mut world, false, 2).0, -1);
}

/// A member that missed a rebalance must not overwrite the group's offsets.
#[test]
fn only_members_of_the_generation_commit() {
    let mut world = CoordinatorFixture::new();
    let absent = commit_of(1, "someone", 3);
    assert_eq!(commit(&mut world, absent.clone(), 8), ErrorCode::ILLEGAL_GENERATION);
    assert_eq!(commit(&mut world, absent, 9), ErrorCode::GROUP_ID_NOT_FOUND);
    let (members, generation) = world.stable(2);
    let id = members[1].id.clone();
    assert_eq!(commit(&mut world, commit_of(1, &id, generation), 9), NONE);
    let stale = commit_of(2, &id, generation - 1);
    assert_eq!(commit(&mut world, stale, 9), ErrorCode::ILLEGAL_GENERATION);
    let anonymous = commit_of(2, "", -1);
    assert_eq!(commit(&mut world, anonymous, 9), ErrorCode::UNKNOWN_MEMBER_ID);
    // Before it joins again a member may commit what it has read.
    world.send_join(&members[0]);
    assert_eq!(commit(&mut world, commit_of(3, &id, generation), 9), NONE);
    world.send_join(&members[1]);
    let assigning = commit_of(4, &id, generation + 1);
    assert_eq!(commit(&mut world, assigning, 9), ErrorCode::REBALANCE_IN_PROGRESS);
    assert_eq!(committed(&mut world), 3);
}

/// The limit keeps clients from filling the log. It counts characters, so that Chinese text is not
/// limited to a third of the length.
#[test]
fn metadata_is_limited_in_characters() {
    let mut world = CoordinatorFixture::new();
    let max = world.settings.offset_metadata_max_bytes;
    let with = |metadata: String| {
        let mut request = commit_of(1, "", -1);
        request.topics[0].partitions[0].committed_metadata = Some(metadata.into());
        request
    };
    // The last one needs two UTF-16 code units, which is how Java counts.
    for character in ["x", "中", "🦀"] {
        let count = max / character.encode_utf16().count();
        let too_large = commit(&mut world, with(character.repeat(count + 1)), 9);
        assert_eq!(too_large, ErrorCode::OFFSET_METADATA_TOO_LARGE, "{character}");
        assert_eq!(committed(&mut world), -1);
    }
    for character in ["x", "中", "🦀"] {
        let count = max / character.encode_utf16().count();
        assert_eq!(commit(&mut world, with(character.repeat(count)), 9), NONE, "{character}");
    }
}

/// A Kafka 4.4 producer must be able to distinguish a deleted group from one that it has to rejoin,
/// while older producers must only get error codes that they know.
#[test]
fn errors_of_a_transactional_commit_depend_on_the_version() {
    let mut world = CoordinatorFixture::new();
    let absent = |world: &mut CoordinatorFixture, version| {
        commit_in_transaction_as(world, 1, ("someone", 3), version)
    };
    assert_eq!(absent(&mut world, 5), ErrorCode::ILLEGAL_GENERATION);
    assert_eq!(absent(&mut world, 6), ErrorCode::GROUP_ID_NOT_FOUND);
}

/// Covers an administrator deleting the offsets, the group or the topic.
#[test]
fn an_open_transaction_does_not_restore_deleted_offsets() {
    let deletions = [
        delete_offset(),
        GroupRequest::Delete(GROUP.into()),
        GroupRequest::TopicsDeleted(vec![TOPIC.into()]),
    ];
    for deletion in deletions {
        for has_offset in [false, true] {
            let mut world = CoordinatorFixture::new();
            if has_offset {
                assert_eq!(commit(&mut world, commit_of(5, "", -1), 9), NONE);
            }
            assert_eq!(commit_in_transaction(&mut world, 9), NONE);
            world.ask(deletion.clone());
            world.decide(PRODUCER, true);
            assert_eq!(committed(&mut world), -1, "{deletion:?}");
            world.crash();
            assert_eq!(committed(&mut world), -1, "{deletion:?}");
        }
    }
}

/// Transactional offsets become visible on commit and are discarded on abort.
#[test]
fn offsets_of_a_transaction_wait_for_its_end() {
    for (is_commit, after) in [(true, 9), (false, 5)] {
        for crashes in [false, true] {
            let mut world = CoordinatorFixture::new();
            commit(&mut world, commit_of(5, "", -1), 9);
            assert_eq!(commit_in_transaction(&mut world, 9), NONE);
            if crashes {
                world.crash();
            }
            assert_eq!(committed(&mut world), 5);
            let unstable = ErrorCode::UNSTABLE_OFFSET_COMMIT;
            assert_eq!(fetch(&mut world, true, 1), (-1, unstable));
            world.decide(PRODUCER, is_commit);
            if crashes {
                world.crash();
            }
            assert_eq!(fetch(&mut world, true, 0), (after, NONE));
        }
    }
}

/// A transaction that ends must not overwrite a later commit.
#[test]
fn a_later_commit_outlives_a_transaction() {
    let mut world = CoordinatorFixture::new();
    commit_in_transaction(&mut world, 9);
    commit(&mut world, commit_of(12, "", -1), 9);
    world.decide(PRODUCER, true);
    assert_eq!(committed(&mut world), 12);
}

/// Also checks that offsets do not expire while the group is in use.
#[test]
fn offsets_of_unused_groups_expire() {
    let minute = 60_000;
    let settings = || GroupSettings {
        offsets_retention: Some(Duration::from_secs(3600)),
        offsets_retention_check_interval: Duration::from_secs(60),
        ..undelayed_settings()
    };
    let mut world = CoordinatorFixture::with(settings());
    commit(&mut world, commit_of(5, "", -1), 9);
    world.pass(59 * minute);
    assert_eq!(committed(&mut world), 5);
    world.pass(2 * minute);
    assert_eq!(committed(&mut world), -1);

    let mut world = CoordinatorFixture::with(settings());
    let (members, generation) = world.stable(1);
    let id = &members[0].id;
    commit(&mut world, commit_of(5, id, generation), 9);
    for _ in 0..70 * 12 {
        world.pass(5_000);
        assert_eq!(world.heartbeat(id, generation), NONE);
    }
    assert_eq!(committed(&mut world), 5, "a member subscribes to the topic");
    world.leave(id);
    world.pass(59 * minute);
    assert_eq!(committed(&mut world), 5, "the retention starts when the group becomes empty");
    world.pass(2 * minute);
    assert_eq!(committed(&mut world), -1);
    world.crash();
    assert_eq!(world.heartbeat(id, generation), ErrorCode::UNKNOWN_MEMBER_ID);
}

/// Members that read the topic would immediately overwrite the deletion.
#[test]
fn offsets_of_subscribed_topics_cannot_be_deleted() {
    let mut world = CoordinatorFixture::new();
    let (members, generation) = world.stable(1);
    commit(&mut world, commit_of(5, &members[0].id, generation), 9);
    let deleted = |world: &mut CoordinatorFixture| match world.ask(delete_offset()) {
        Reply::DeleteOffsets(response) => response.topics[0].partitions[0].error_code,
        other => panic!("{other:?}"),
    };
    assert_eq!(deleted(&mut world), ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC);
    world.leave(&members[0].id);
    assert_eq!(deleted(&mut world), NONE);
    assert_eq!(committed(&mut world), -1);
}

#[test]
fn offsets_cannot_be_deleted_while_a_subscription_is_unknown() {
    let mut world = CoordinatorFixture::new();
    let mut member = JoiningMember::named("unreadable");
    member.metadata.clear();
    assert_eq!(world.join(&member).error_code, NONE);
    let Reply::DeleteOffsets(response) = world.ask(delete_offset()) else { panic!("wrong reply") };
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC);
}

/// A new topic must not inherit the offsets of a deleted one with the same name.
#[test]
fn the_offsets_of_a_deleted_topic_are_deleted() {
    let mut world = CoordinatorFixture::new();
    commit(&mut world, commit_of(5, "", -1), 9);
    world.ask(GroupRequest::TopicsDeleted(vec!["other".into()]));
    assert_eq!(committed(&mut world), 5);
    world.ask(GroupRequest::TopicsDeleted(vec![TOPIC.into()]));
    assert_eq!(committed(&mut world), -1);
}

#[test]
fn a_late_deletion_keeps_the_offsets_of_a_recreated_topic() {
    let mut topics = Topics::new(&[(TOPIC, 1)]);
    topics.remove(TOPIC);
    topics.grow(TOPIC, 1);
    let mut world = CoordinatorFixture::new();
    world.topics = Arc::new(topics.image.clone());
    let mut request = commit_of(5, "", -1);
    request.topics[0].topic_id = incarnation(TOPIC, 1);
    assert_eq!(commit(&mut world, request, 9), NONE);
    world.ask(GroupRequest::TopicsDeleted(vec![TOPIC.into()]));
    assert_eq!(fetch(&mut world, false, 0).0, 5);
}

/// An exactly-once consumer must not skip records of a recreated topic.
#[test]
fn a_transactional_commit_belongs_to_one_topic_id() {
    let mut world = CoordinatorFixture::new();
    assert_eq!(commit_in_transaction(&mut world, 5), NONE);
    world.decide(PRODUCER, true);
    assert_eq!(committed(&mut world), 5);
    assert_eq!(fetch(&mut world, false, 2).0, -1);
    world.crash();
    assert_eq!(fetch(&mut world, false, 2).0, -1);
}

/// If the broker dies before it deletes a deleted topic's offsets, they must not stay for ever and
/// be returned to clients that do not know the topic id.
#[test]
fn offsets_of_a_topic_deleted_before_the_start_are_deleted() {
    let mut topics = Topics::new(&[(TOPIC, 1), ("other", 1)]);
    let mut world = CoordinatorFixture::new();
    world.topics = Arc::new(topics.image.clone());
    for name in [TOPIC, "other"] {
        let mut request = commit_of(5, "", -1);
        request.topics[0].name = name.into();
        request.topics[0].topic_id = incarnation(name, 0);
        assert_eq!(commit(&mut world, request, 9), NONE);
    }
    topics.remove(TOPIC);
    let mut all = || {
        let group = OffsetFetchRequestGroup { group_id: GROUP.into(), ..Default::default() };
        match world.ask(GroupRequest::Fetch(group, false)) {
            Reply::Fetch(group) => group.topics.iter().map(|t| t.name.to_string()).collect(),
            other => panic!("{other:?}"),
        }
    };
    let found: Vec<String> = all();
    assert_eq!(found, ["other", TOPIC]);
    world.topics = Arc::new(topics.image.clone());
    world.crash();
    assert_eq!(fetch(&mut world, false, 0).0, -1);
}

#[test]
fn a_member_that_commits_without_a_group_id_finds_no_group() {
    let mut world = CoordinatorFixture::new();
    let request = || OffsetCommitRequest { group_id: "".into(), ..commit_of(5, "member", 1) };
    assert_eq!(commit(&mut world, request(), 8), ErrorCode::ILLEGAL_GENERATION);
    assert_eq!(commit(&mut world, request(), 9), ErrorCode::GROUP_ID_NOT_FOUND);
}
