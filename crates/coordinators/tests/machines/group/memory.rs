//! The memory of groups, and the requests that are rejected when there is no more.

use milena_cluster::client_state::ClientState::{Members, Offsets, SharePartitions};
use milena_coordinators::group::{GroupRequest, GroupRequestContext, Reply};
use milena_protocol::api::offset_commit::OffsetCommitRequest;
use milena_protocol::error_code::ErrorCode;

use super::offsets::{TOPIC, commit, commit_in_transaction, commit_of, committed};
use super::requests::{commit_request, consumer_request, streams_request};
use super::share::share_join;
use super::world::{CoordinatorFixture, GROUP, JoiningMember, SESSION_MS, undelayed_settings};
use crate::gate::Gate;

const NONE: ErrorCode = ErrorCode::NONE;
const NO_ROOM: ErrorCode = ErrorCode::GROUP_MAX_SIZE_REACHED;

fn with_topic() -> CoordinatorFixture {
    CoordinatorFixture::with_topics(undelayed_settings(), &[(TOPIC, 3)])
}

fn with_metadata(bytes: usize) -> OffsetCommitRequest {
    let mut request = commit_of(1, "", -1);
    request.topics[0].partitions[0].committed_metadata = Some("m".repeat(bytes).into());
    request
}

#[test]
fn only_the_partitions_of_a_commit_that_add_state_are_rejected() {
    let mut world = CoordinatorFixture::new();
    assert_eq!(commit(&mut world, with_metadata(10), 9), NONE);
    world.gate = Gate::Full(Offsets);
    let no_room = ErrorCode::INVALID_COMMIT_OFFSET_SIZE;
    assert_eq!(commit(&mut world, with_metadata(20), 9), NONE);
    assert_eq!(commit(&mut world, with_metadata(4000), 9), no_room);
    world.gate = Gate::Exhausted(Offsets);
    let (request, written) =
        (commit_request("", -1, TOPIC, &[(1, 7), (0, 7), (2, 7)]), world.written());
    let reply = world.ask(GroupRequest::Commit(GroupRequestContext::default(), request));
    let Reply::Commit(topics) = reply else { panic!("{reply:?}") };
    let codes: Vec<ErrorCode> = topics[0].1.iter().map(|(_, code)| *code).collect();
    assert_eq!(codes, [no_room, NONE, no_room]);
    assert_eq!((world.written(), committed(&mut world)), (written + 1, 7));
    world.ask(GroupRequest::Delete(GROUP.into()));
    assert_eq!(world.held_bytes(Offsets), 0);
}

/// Without an offset, the partition's next owner would start at the end.
#[test]
fn the_first_offset_of_a_member_comes_from_the_reserve() {
    let mut world = CoordinatorFixture::new();
    let (members, generation) = world.stable(1);
    world.gate = Gate::Full(Offsets);
    let mut request = commit_of(1, &members[0].id, generation);
    assert_eq!(commit(&mut world, request.clone(), 9), NONE);
    request.topics[0].partitions[0].committed_metadata = Some("m".repeat(4000).into());
    assert_eq!(commit(&mut world, request, 9), ErrorCode::INVALID_COMMIT_OFFSET_SIZE);
}

#[test]
fn a_transaction_replaces_an_offset_from_the_reserve() {
    let mut world = CoordinatorFixture::new();
    world.gate = Gate::Full(Offsets);
    assert_eq!(commit_in_transaction(&mut world, 5), ErrorCode::THROTTLING_QUOTA_EXCEEDED);
    world.gate = Gate::Open;
    assert_eq!(commit(&mut world, commit_of(1, "", -1), 9), NONE);
    let before = world.held_bytes(Offsets);
    world.gate = Gate::Full(Offsets);
    assert_eq!(commit_in_transaction(&mut world, 5), NONE);
    assert!(world.held_bytes(Offsets) > before);
    world.gate = Gate::Exhausted(Offsets);
    assert_eq!(commit_in_transaction(&mut world, 6), ErrorCode::THROTTLING_QUOTA_EXCEEDED);
}

#[test]
fn new_members_of_every_protocol_are_rejected_and_leave_nothing() {
    for state in [Members, Offsets] {
        let mut world = with_topic();
        world.gate = Gate::Full(state);
        assert_eq!(world.join(&JoiningMember::new()).error_code, NO_ROOM);
        assert_eq!(world.share(share_join("m", &[TOPIC])).error_code, NO_ROOM);
        let response = world.beat(consumer_request(0, &[TOPIC]));
        assert_eq!(
            (response.error_code, response.error_message),
            (NO_ROOM, Some("no memory".into()))
        );
        let request = Box::new(streams_request(0, TOPIC));
        let reply =
            world.ask(GroupRequest::StreamsHeartbeat(GroupRequestContext::default(), request));
        assert!(matches!(reply, Reply::StreamsHeartbeat(it) if it.response.error_code == NO_ROOM));
        assert_eq!([world.written(), world.held_bytes(Members), world.held_bytes(Offsets)], [0; 3]);
    }
}

#[test]
fn a_share_group_gets_no_states_beyond_the_limit() {
    let mut world = with_topic();
    world.gate = Gate::Full(SharePartitions);
    assert_eq!(world.share(share_join("m", &[TOPIC])).error_code, NO_ROOM);
    assert!(world.effects.is_empty());
}

#[test]
fn a_classic_member_rejoins_at_the_limit_unless_it_grows_by_much() {
    let mut world = CoordinatorFixture::new();
    let mut member = world.stable(1).0.remove(0);
    world.gate = Gate::Full(Members);
    member.metadata = vec![1; 1000].into();
    let joined = world.join(&member);
    assert_eq!(joined.error_code, NONE);
    let (id, large) = (member.id.clone(), "a".repeat(900_000));
    let synced = world.sync(&id, joined.generation_id, &[(&id, &large)]);
    assert_eq!(synced.error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    assert_eq!(world.sync(&id, joined.generation_id, &[(&id, "part")]).error_code, NONE);
    member.metadata = large.into();
    assert_eq!(world.join(&member).error_code, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
    assert_eq!(world.heartbeat(&id, joined.generation_id), NONE);
    world.gate = Gate::Open;
    assert_eq!(world.join(&member).error_code, NONE);
    assert!(world.held_bytes(Members) > 900_000);
    assert_eq!(world.leave(&id), NONE);
    assert!(world.held_bytes(Members) < 100);
}

#[test]
fn a_consumer_stays_and_leaves_without_any_memory() {
    let mut world = with_topic();
    let epoch = world.beat(consumer_request(0, &[TOPIC])).member_epoch;
    let before = world.held_bytes(Members);
    world.crash();
    assert_eq!(world.held_bytes(Members), before);
    world.gate = Gate::Exhausted(Members);
    assert_eq!(world.beat(consumer_request(epoch, &[TOPIC])).error_code, NONE);
    assert_eq!(world.beat(consumer_request(-1, &[])).error_code, NONE);
    assert_eq!(world.held_bytes(Members), 0);
}

#[test]
fn member_ids_count_until_they_expire() {
    let mut world = CoordinatorFixture::new();
    let member = JoiningMember { client_id: "c".repeat(10_000), ..JoiningMember::new() };
    for _ in 0..10 {
        assert_eq!(world.join(&member).error_code, ErrorCode::MEMBER_ID_REQUIRED);
    }
    assert!(world.held_bytes(Members) > 100_000);
    world.pass(2 * SESSION_MS as u64);
    assert_eq!([world.held_bytes(Members), world.held_bytes(Offsets)], [0; 2]);
}
