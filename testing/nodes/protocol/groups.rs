//! Groups and their offsets against a real broker process.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_harness::group_client::{
    NO_DELAY, commit_request, commit_without_membership, committed_offset,
};
use milena_harness::process::Connection;
use milena_harness::process::broker::{Broker, create, until};
use milena_protocol::api::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    ConsumerGroupHeartbeatTopicPartitions,
};
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::heartbeat::HeartbeatRequest;
use milena_protocol::api::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use milena_protocol::api::list_groups::ListGroupsRequest;
use milena_protocol::api::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use milena_protocol::api::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};

const GROUP: &str = "group";

fn find(broker: &mut Broker, key: &str, key_type: i8) -> (NodeId, ErrorCode) {
    let coordinator_keys = vec![key.into()];
    let request = FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() };
    let response = broker.connection.ask(&request, 4).coordinators.remove(0);
    (response.node_id, response.error_code)
}

fn join(id: &str) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: GROUP.into(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        member_id: id.into(),
        protocol_type: "anything".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "some".into(),
            metadata: Bytes::from_static(b"said"),
        }],
        ..Default::default()
    }
}

/// Joins a group with the member id that the coordinator assigns.
fn member(connection: &mut Connection) -> String {
    let reported = connection.ask(&join(""), 9);
    assert_eq!(reported.error_code, ErrorCode::MEMBER_ID_REQUIRED);
    reported.member_id.to_string()
}

fn commit(broker: &mut Broker, topic: &str, offset: i64, member: (&str, i32)) -> ErrorCode {
    let request = commit_request(GROUP, (topic, 0..1, offset), member);
    broker.connection.ask(&request, 9).topics[0].partitions[0].error_code
}

fn committed(broker: &mut Broker, topic: &str) -> i64 {
    committed_offset(&mut broker.connection, GROUP, topic).unwrap()
}

/// Clients need not retry until the coordinators' internal topic exists.
#[test]
fn the_first_question_for_a_coordinator_makes_its_topic() {
    let mut broker = Broker::start(&[]);
    assert_eq!(find(&mut broker, GROUP, 0), (NodeId(1), ErrorCode::NONE));
    assert_eq!(find(&mut broker, "any", 7).1, ErrorCode::INVALID_REQUEST);
}

/// The group keeps its members and offsets.
#[test]
fn a_group_goes_on_after_kill_9() {
    let mut broker = Broker::start(&[NO_DELAY]);
    broker.create("topic", &[]);
    find(&mut broker, GROUP, 0);
    let mut second = broker.process.connect();
    let ids = [member(&mut broker.connection), member(&mut second)];
    broker.connection.send(&join(&ids[0]), 9);
    assert!(broker.connection.is_silent(), "the group waits for another member");
    second.send(&join(&ids[1]), 9);
    let responses: [JoinGroupResponse; 2] =
        [broker.connection.receive::<JoinGroupRequest>(9), second.receive::<JoinGroupRequest>(9)];
    let leads = usize::from(responses[1].members.len() == 2);
    let leader = responses[0].leader.to_string();
    assert_eq!(leader, ids[leads]);
    let assignment = |id: &str| SyncGroupRequestAssignment {
        member_id: id.into(),
        assignment: Bytes::copy_from_slice(id.as_bytes()),
    };
    let sync = |id: &str, parts: &[&str]| SyncGroupRequest {
        group_id: GROUP.into(),
        generation_id: 1,
        member_id: id.into(),
        protocol_type: Some("anything".into()),
        protocol_name: Some("some".into()),
        assignments: parts.iter().map(|id| assignment(id)).collect(),
        ..Default::default()
    };
    let part = broker.connection.ask(&sync(&leader, &[&ids[0], &ids[1]]), 5);
    assert_eq!(part.assignment, leader.as_bytes());
    assert_eq!(commit(&mut broker, "topic", 42, (&ids[0], 1)), ErrorCode::NONE);
    let missing = commit(&mut broker, "missing", 1, (&ids[0], 1));
    assert_eq!(missing, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);

    let mut broker = broker.restart(&[NO_DELAY]);
    for id in &ids {
        let request = HeartbeatRequest {
            group_id: GROUP.into(),
            generation_id: 1,
            member_id: id.as_str().into(),
            ..Default::default()
        };
        assert!(broker.connection.ask(&request, 4).error_code.is_none());
        let part = broker.connection.ask(&sync(id, &[]), 5);
        assert_eq!(part.assignment, id.as_bytes());
    }
    assert_eq!(committed(&mut broker, "topic"), 42);
}

/// Offsets committed for a topic must not apply to a later topic with the same name.
#[test]
fn offsets_go_with_their_topic() {
    let mut broker = Broker::start(&[]);
    broker.create("topic", &[]);
    commit_without_membership(&mut broker.connection, GROUP, ("topic", 0, 7));
    assert_eq!(committed(&mut broker, "topic"), 7);
    broker.delete_topic("topic");
    create(&mut broker.connection, "topic", 1, &[]);
    assert_eq!(committed(&mut broker, "topic"), -1);
    // They are deleted by name as well, once the coordinator knows that the topic is deleted.
    let groups =
        |broker: &mut Broker| broker.connection.ask(&ListGroupsRequest::default(), 5).groups.len();
    until("the group has no offsets left", || groups(&mut broker) == 0);
}

fn report(
    connection: &mut Connection,
    member: &str,
    epoch: i32,
    owned: Option<Vec<i32>>,
    topic_id: Uuid,
) -> ConsumerGroupHeartbeatResponse {
    let of_topic = |partitions: Vec<i32>| {
        let partitions: Vec<_> = partitions.into_iter().map(PartitionIndex).collect();
        let owned = ConsumerGroupHeartbeatTopicPartitions { topic_id, partitions };
        if owned.partitions.is_empty() { Vec::new() } else { vec![owned] }
    };
    let request = ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: member.into(),
        member_epoch: epoch,
        rebalance_timeout_ms: if epoch == 0 { 30_000 } else { -1 },
        subscribed_topic_names: (epoch == 0).then(|| vec!["topic".into()]),
        topic_partitions: owned.map(of_topic),
        ..Default::default()
    };
    connection.ask(&request, 1)
}

/// A tool must not report the deletion of offsets that never existed.
#[test]
fn offsets_of_what_is_not_there_cannot_be_deleted() {
    let mut broker = Broker::start(&[]);
    broker.create("topic", &[]);
    commit_without_membership(&mut broker.connection, GROUP, ("topic", 0, 7));
    let topic = |name: &str, partitions: &[i32]| OffsetDeleteRequestTopic {
        name: name.into(),
        partitions: partitions
            .iter()
            .map(|index| OffsetDeleteRequestPartition { partition_index: PartitionIndex(*index) })
            .collect(),
    };
    let request = OffsetDeleteRequest {
        group_id: GROUP.into(),
        topics: vec![topic("topic", &[1, 0]), topic("other", &[0])],
    };
    let response = broker.connection.ask(&request, 0);
    let mut codes = BTreeMap::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let place = (topic.name.to_string(), partition.partition_index.0);
            assert!(codes.insert(place, partition.error_code).is_none(), "a duplicate");
        }
    }
    let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    let expected =
        [(("other", 0), unknown), (("topic", 0), ErrorCode::NONE), (("topic", 1), unknown)];
    let expected = expected.map(|((name, index), code)| ((name.to_owned(), index), code));
    assert_eq!((response.error_code, codes), (ErrorCode::NONE, BTreeMap::from(expected)));
    assert_eq!(committed(&mut broker, "topic"), -1);
}

/// Members keep their partitions across the kill, and no two have the same one.
#[test]
fn a_consumer_group_converges_and_goes_on_after_kill_9() {
    let mut broker = Broker::start(&[]);
    create(&mut broker.connection, "topic", 2, &[]);
    find(&mut broker, GROUP, 0);
    let first = report(&mut broker.connection, "one", 0, Some(vec![]), Uuid::ZERO);
    assert!(first.error_code.is_none(), "{first:?}");
    let given = first.assignment.unwrap().topic_partitions.remove(0);
    assert_eq!(given.partitions.len(), 2);
    let topic_id = given.topic_id;
    let owned = |of: &ConsumerGroupHeartbeatResponse| -> Option<Vec<i32>> {
        let assignment = of.assignment.as_ref()?;
        let topics = assignment.topic_partitions.iter();
        Some(topics.flat_map(|topic| topic.partitions.iter().map(|index| index.0)).collect())
    };
    // A second member joins: the first has to give up one partition before the second gets it.
    let mut ones = (first.member_epoch, vec![0, 1]);
    let second = report(&mut broker.connection, "two", 0, Some(vec![]), topic_id);
    let mut twos = (second.member_epoch, owned(&second).unwrap_or_default());
    assert!(twos.1.is_empty(), "no partition has been given up yet");
    until("both members have a partition", || {
        for (name, member) in [("one", &mut ones), ("two", &mut twos)] {
            let reported =
                report(&mut broker.connection, name, member.0, Some(member.1.clone()), topic_id);
            assert!(reported.error_code.is_none(), "{reported:?}");
            member.0 = reported.member_epoch;
            member.1 = owned(&reported).unwrap_or(std::mem::take(&mut member.1));
        }
        assert!(ones.1.iter().all(|index| !twos.1.contains(index)), "one partition, two owners");
        ones.1.len() == 1 && twos.1.len() == 1
    });
    let mut broker = broker.restart(&[]);
    for (name, member) in [("one", &ones), ("two", &twos)] {
        let reported = report(&mut broker.connection, name, member.0, None, topic_id);
        assert_eq!((reported.error_code, reported.member_epoch), (ErrorCode::NONE, member.0));
    }
}
