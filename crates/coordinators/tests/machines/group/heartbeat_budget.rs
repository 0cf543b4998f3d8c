//! The heartbeat interval of a stable group depends on the members of all coordinators of its node.

use milena_coordinators::group::{GroupRequest, GroupRequestContext, GroupSettings, Reply};
use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;

use super::requests::{consumer_request, streams_request};
use super::share::share_heartbeat;
use super::world::CoordinatorFixture;

const TOPICS: [(&str, i32); 1] = [("t", 1)];
/// Longer than the intervals take to grow, and shorter than a session.
const IDLE_MS: u64 = 20_000;

/// Sends the heartbeat of a group's only member, and returns its next epoch and interval.
type Heartbeat = fn(&mut CoordinatorFixture, i32) -> (i32, i32);

fn consumer(world: &mut CoordinatorFixture, epoch: i32) -> (i32, i32) {
    let response = world.beat(consumer_request(epoch, &["t"]));
    (response.member_epoch, response.heartbeat_interval_ms)
}

fn share(world: &mut CoordinatorFixture, epoch: i32) -> (i32, i32) {
    let response = match epoch {
        0 => world.share_joined("m", &["t"]),
        _ => world.share(share_heartbeat("m", epoch)),
    };
    (response.member_epoch, response.heartbeat_interval_ms)
}

fn streams(world: &mut CoordinatorFixture, epoch: i32) -> (i32, i32) {
    let request = Box::new(streams_request(epoch, "t"));
    match world.ask(GroupRequest::StreamsHeartbeat(GroupRequestContext::default(), request)) {
        Reply::StreamsHeartbeat(it) => {
            (it.response.member_epoch, it.response.heartbeat_interval_ms)
        }
        other => panic!("{other:?}"),
    }
}

/// Starts another coordinator of the node, with groups of one member.
fn neighbour(settings: &GroupSettings, group_count: usize) -> CoordinatorFixture {
    let mut world = CoordinatorFixture::with_topics(settings.clone(), &TOPICS);
    for index in 0..group_count {
        let group_id = format!("group-{index}").into();
        world.beat(ConsumerGroupHeartbeatRequest { group_id, ..consumer_request(0, &["t"]) });
    }
    world
}

#[test]
fn idle_groups_of_every_kind_share_the_budget_of_their_node() {
    let kinds: [(&str, Heartbeat); 3] =
        [("consumer", consumer), ("share", share), ("streams", streams)];
    for (kind, heartbeat) in kinds {
        let settings = GroupSettings::default();
        let mut world = CoordinatorFixture::with_topics(settings.clone(), &TOPICS);
        let (mut epoch, _) = heartbeat(&mut world, 0);
        let mut idle_interval = || {
            world.pass(IDLE_MS);
            let (next_epoch, interval_ms) = heartbeat(&mut world, epoch);
            epoch = next_epoch;
            interval_ms
        };
        // The first assignment may be delayed.
        idle_interval();
        assert_eq!(idle_interval(), 300, "{kind}: alone on the node");
        let mut others = neighbour(&settings, 99);
        assert_eq!(idle_interval(), 500, "{kind}: among 100 members");
        others.crash();
        assert_eq!(idle_interval(), 500, "{kind}: the others were loaded again");
        others.pass(3 * IDLE_MS);
        assert_eq!(idle_interval(), 300, "{kind}: the others have expired");
        drop(neighbour(&settings, 99));
        assert_eq!(idle_interval(), 300, "{kind}: the others have moved to another node");
    }
}

#[test]
fn a_change_shortens_the_interval_on_a_crowded_node() {
    let settings = GroupSettings::default();
    let _others = neighbour(&settings, 99);
    let mut world = CoordinatorFixture::with_topics(settings, &TOPICS);
    let (epoch, _) = consumer(&mut world, 0);
    world.pass(IDLE_MS);
    assert_eq!(consumer(&mut world, epoch), (epoch, 500));
    let response = world.beat(consumer_request(epoch, &["t", "u"]));
    assert_eq!(response.heartbeat_interval_ms, 300);
}
