//! Groups whose log was compacted, so that a group's remaining records can start with any record
//! type.

use milena_coordinators::group::{GroupRequest, GroupRequestContext, GroupSettings};
use milena_protocol::codec::Text;

use super::requests::{consumer_request, streams_request};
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
        group.beat(consumer_request(0, &topics));
    };
    survives(consumer, GroupRequest::ConsumerDescribe);
    let streams = |group: &mut CoordinatorFixture, is_again: bool| {
        let mut request = streams_request(0, "t");
        request.topology.as_mut().unwrap().epoch = i32::from(is_again);
        request.process_id = Some(format!("p-{is_again}").into());
        let caller = GroupRequestContext::default();
        group.ask(GroupRequest::StreamsHeartbeat(caller, Box::new(request)));
    };
    survives(streams, GroupRequest::StreamsDescribe);
}
