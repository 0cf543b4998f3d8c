//! The offsets of consumer groups and streams groups expire by the time since they became empty.

use std::time::Duration;

use milena_coordinators::group::{GroupRequest, GroupRequestContext, GroupSettings, Reply};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;

use super::offsets::{TOPIC, commit, commit_of, committed};
use super::requests::{consumer_request, streams_request};
use super::world::{CoordinatorFixture, JoiningMember};

const MINUTE_MS: u64 = 60_000;
const JOIN: i32 = 0;
const LEAVE: i32 = -1;

/// Sends a heartbeat of the only member with this epoch, and returns its next one.
type Heartbeat = fn(&mut CoordinatorFixture, i32) -> i32;

fn consumer_heartbeat(world: &mut CoordinatorFixture, member_epoch: i32) -> i32 {
    let response = world.beat(consumer_request(member_epoch, &[TOPIC]));
    assert_eq!(response.error_code, ErrorCode::NONE);
    response.member_epoch
}

fn streams_heartbeat(world: &mut CoordinatorFixture, member_epoch: i32) -> i32 {
    let request = streams_request(member_epoch, TOPIC);
    let request = GroupRequest::StreamsHeartbeat(GroupRequestContext::default(), Box::new(request));
    let Reply::StreamsHeartbeat(result) = world.ask(request) else { panic!("another reply") };
    assert_eq!(result.response.error_code, ErrorCode::NONE);
    result.response.member_epoch
}

fn commit_offset(world: &mut CoordinatorFixture) {
    let mut request = commit_of(5, "", -1);
    request.topics[0].topic_id = Uuid::ZERO;
    assert_eq!(commit(world, request, 9), ErrorCode::NONE);
}

/// Returns a group with a retention of an hour, whose member has not committed for longer.
fn idle_group(heartbeat: Heartbeat) -> CoordinatorFixture {
    let settings = GroupSettings {
        offsets_retention: Some(Duration::from_secs(3600)),
        offsets_retention_check_interval: Duration::from_secs(60),
        ..GroupSettings::default()
    };
    let mut world = CoordinatorFixture::with_topics(settings, &[(TOPIC, 1)]);
    commit_offset(&mut world);
    let mut epoch = heartbeat(&mut world, JOIN);
    for _ in 0..70 * 2 {
        world.pass(MINUTE_MS / 2);
        epoch = heartbeat(&mut world, epoch);
    }
    world
}

/// Checks that the offset expires in an hour, although another coordinator takes over in between.
#[track_caller]
fn assert_retention_starts_now(mut world: CoordinatorFixture) {
    world.pass(30 * MINUTE_MS);
    world.compact();
    world.crash();
    world.pass(29 * MINUTE_MS);
    assert_eq!(committed(&mut world), 5, "the offset has expired early");
    world.pass(3 * MINUTE_MS);
    assert_eq!(committed(&mut world), -1, "the offset has not expired");
}

#[test]
fn retention_starts_when_the_last_member_leaves() {
    for heartbeat in [consumer_heartbeat, streams_heartbeat] {
        let mut world = idle_group(heartbeat);
        heartbeat(&mut world, LEAVE);
        assert_retention_starts_now(world);
    }
}

#[test]
fn offsets_expire_only_by_the_trusted_time() {
    let mut world = idle_group(consumer_heartbeat);
    consumer_heartbeat(&mut world, LEAVE);
    world.limit_expiry_to_now();
    world.pass(120 * MINUTE_MS);
    assert_eq!(committed(&mut world), 5);
    world.limit_expiry_to_now();
    world.pass(2 * MINUTE_MS);
    assert_eq!(committed(&mut world), -1);
}

#[test]
fn retention_starts_when_the_last_session_expires() {
    for heartbeat in [consumer_heartbeat, streams_heartbeat] {
        assert_retention_starts_now(idle_group(heartbeat));
    }
}

#[test]
fn a_classic_member_that_never_joins_does_not_shorten_the_retention() {
    for heartbeat in [consumer_heartbeat, streams_heartbeat] {
        let mut world = idle_group(heartbeat);
        heartbeat(&mut world, LEAVE);
        assert_eq!(world.join(&JoiningMember::new()).error_code, ErrorCode::MEMBER_ID_REQUIRED);
        assert_retention_starts_now(world);
    }
}

#[test]
fn a_commit_to_an_empty_group_gets_the_whole_retention() {
    for heartbeat in [consumer_heartbeat, streams_heartbeat] {
        let mut world = idle_group(heartbeat);
        world.pass(50 * MINUTE_MS);
        commit_offset(&mut world);
        assert_retention_starts_now(world);
    }
}

/// Apache Kafka and earlier releases write no assignment for an empty group.
#[test]
fn retention_starts_at_the_first_check_if_the_log_lacks_the_time() {
    for heartbeat in [consumer_heartbeat, streams_heartbeat] {
        let mut world = idle_group(heartbeat);
        heartbeat(&mut world, LEAVE);
        world.forget_last_record();
        world.crash();
        assert_retention_starts_now(world);
    }
}
