//! Groups whose log was compacted, so that a group's remaining records can start with any record
//! type.

use milena_coordinators::group::{GroupRequest, GroupRequestContext, GroupSettings};
use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatSubtopology, StreamsGroupHeartbeatTopology,
};
use milena_protocol::codec::Text;

use super::world::{CoordinatorFixture, GROUP};

/// A member joins, and joins again in another way that gives it the same partitions. That replaces
/// all records but its target assignment. Then another coordinator loads the compacted log.
#[track_caller]
fn survives(join: impl Fn(&mut CoordinatorFixture, bool), describe: fn(Text) -> GroupRequest) {
    let mut group = CoordinatorFixture::with_topics(GroupSettings::default(), &[("t", 2)]);
    join(&mut group, false);
    group.pass(5_000);
    join(&mut group, true);
    group.pass(5_000);
    let before = group.ask(describe(GROUP.into()));
    group.compact();
    group.crash();
    assert_eq!(group.ask(describe(GROUP.into())), before);
}

/// A group must keep its target assignment after a coordinator failover.
#[test]
fn a_target_assignment_can_be_the_first_record_of_its_group() {
    // There is no second topic, so it changes the subscription and not the assignment.
    let consumer = |group: &mut CoordinatorFixture, is_again| {
        let topics = if is_again { vec!["t", "none"] } else { vec!["t"] };
        let names = topics.into_iter().map(Text::from).collect();
        group.beat(ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: "m".into(),
            rebalance_timeout_ms: 30_000,
            subscribed_topic_names: Some(names),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        });
    };
    survives(consumer, GroupRequest::ConsumerDescribe);
    let streams = |group: &mut CoordinatorFixture, is_again: bool| {
        let subtopology = StreamsGroupHeartbeatSubtopology {
            subtopology_id: "0".into(),
            source_topics: vec!["t".into()],
            ..Default::default()
        };
        let request = StreamsGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: "m".into(),
            rebalance_timeout_ms: 30_000,
            topology: Some(StreamsGroupHeartbeatTopology {
                epoch: i32::from(is_again),
                subtopologies: vec![subtopology],
            }),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            process_id: Some(format!("p-{is_again}").into()),
            ..Default::default()
        };
        let caller = GroupRequestContext::default();
        group.ask(GroupRequest::StreamsHeartbeat(caller, Box::new(request)));
    };
    survives(streams, GroupRequest::StreamsDescribe);
}
