//! Offsets whose records are deleted, and how long idle offsets stay by default.

use std::ops::Range;
use std::time::Duration;

use milena_coordinators::group::{
    GroupRequest, GroupRequestContext, GroupSettings, LogSighting, LogStarts, Reply,
};
use milena_protocol::api::offset_fetch::OffsetFetchRequestGroup;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};

use super::offsets::TOPIC;
use super::requests::commit_request;
use super::world::{CoordinatorFixture, GROUP};
use crate::consumer_topics::incarnation;

const DAY_MS: u64 = 86_400_000;

fn commit(world: &mut CoordinatorFixture, offset: i64, log_start: i64) {
    let mut request = commit_request("", -1, TOPIC, &[(0, offset)]);
    request.topics[0].topic_id = incarnation(TOPIC, 0);
    let partition = TopicIdPartition::new(incarnation(TOPIC, 0), PartitionIndex(0));
    let log_starts = LogStarts::from([(partition, Offset(log_start))]);
    let caller = GroupRequestContext { version: 9, log_starts, ..Default::default() };
    world.ask(GroupRequest::Commit(caller, request));
}

fn committed(world: &mut CoordinatorFixture) -> i64 {
    let all =
        OffsetFetchRequestGroup { group_id: GROUP.into(), topics: None, ..Default::default() };
    let Reply::Fetch(group) = world.ask(GroupRequest::Fetch(all, false)) else { panic!() };
    group.topics.first().map_or(-1, |topic| topic.partitions[0].committed_offset.0)
}

fn committed_at_ten() -> CoordinatorFixture {
    let offsets_retention_check_interval = Duration::from_secs(3600);
    let settings = GroupSettings { offsets_retention_check_interval, ..GroupSettings::default() };
    let mut world = CoordinatorFixture::with_topics(settings, &[(TOPIC, 1)]);
    commit(&mut world, 10, 0);
    world
}

/// Returns the number of deleted records, and whether that is recent.
fn sight(world: &mut CoordinatorFixture, start: i64, markers: Range<i64>) -> Option<(i64, bool)> {
    let sighting = LogSighting {
        group: GROUP.into(),
        partition: TopicPartition { topic: TOPIC.into(), partition: PartitionIndex(0) },
        log_start: Offset(start),
        markers: Offset(markers.start)..Offset(markers.end),
    };
    let reply = world.ask(GroupRequest::NoteLogStarts(vec![sighting]));
    let Reply::Overtaken(found) = reply else { panic!("another reply") };
    found.first().map(|it| (it.records, it.is_recent))
}

#[test]
fn a_commit_past_the_gap_is_reported_for_a_day_also_by_the_next_coordinator() {
    let mut world = committed_at_ten();
    commit(&mut world, 100, 40);
    commit(&mut world, 110, 40);
    world.crash();
    assert_eq!(sight(&mut world, 40, 0..0), Some((30, true)));
    world.pass(DAY_MS);
    assert_eq!(sight(&mut world, 40, 0..0), None);
}

#[test]
fn an_abandoned_group_is_recent_once_and_again_when_it_returns() {
    let mut world = committed_at_ten();
    assert_eq!(sight(&mut world, 10, 0..0), None);
    assert_eq!(sight(&mut world, 40, 0..0), Some((30, true)));
    world.pass(DAY_MS);
    assert_eq!(sight(&mut world, 50, 0..0), Some((40, false)));
    commit(&mut world, 100, 60);
    assert_eq!(sight(&mut world, 60, 0..0), Some((50, true)));
}

#[test]
fn neither_markers_nor_a_seek_to_deleted_records_count() {
    let mut world = committed_at_ten();
    assert_eq!(sight(&mut world, 0, 10..11), None);
    assert_eq!(sight(&mut world, 11, 0..0), None);
    world.crash();
    assert_eq!(sight(&mut world, 11, 0..0), None);
    commit(&mut world, 0, 11);
    assert_eq!(sight(&mut world, 11, 0..0), None);
    assert_eq!(sight(&mut world, 12, 0..0), Some((1, true)));
}

#[test]
fn an_idle_offset_stays_until_a_week_after_its_record_is_deleted() {
    let mut world = committed_at_ten();
    world.pass(30 * DAY_MS);
    assert_eq!(committed(&mut world), 10);
    sight(&mut world, 40, 0..0);
    world.pass(6 * DAY_MS);
    sight(&mut world, 50, 0..0);
    assert_eq!(committed(&mut world), 10);
    world.pass(2 * DAY_MS);
    assert_eq!(committed(&mut world), -1);
}
