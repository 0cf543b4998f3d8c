//! The share coordinator over the network: what it keeps when its process is killed, and what it
//! rejects.

use milena_coordinators::share::coordinator::{ShareStateApi, ShareStateStart};
use milena_coordinators::share::state::{
    DeliveryState, SharePartitionKey, ShareState, ShareStateChange, StateBatch,
};
use milena_harness::process::Connection;
use milena_harness::process::broker::{Broker, create, until};
use milena_harness::process::cluster::topic;
use milena_protocol::api::delete_share_group_state::DeleteShareGroupStateRequest;
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::initialize_share_group_state::InitializeShareGroupStateRequest;
use milena_protocol::api::read_share_group_state::ReadShareGroupStateRequest;
use milena_protocol::api::read_share_group_state_summary::ReadShareGroupStateSummaryRequest;
use milena_protocol::api::write_share_group_state::{
    WriteShareGroupStateRequest, WriteShareGroupStateTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};

const GROUP: &str = "queue";
const TOPIC: &str = "jobs";
const PARTITIONS: i32 = 6;
/// The key type of share partitions in FindCoordinator.
const SHARE: i8 = 2;

fn key(topic_id: Uuid, partition: i32) -> SharePartitionKey {
    SharePartitionKey { group: GROUP.into(), topic_id, partition: PartitionIndex(partition) }
}

/// Sends a request for one share partition, in the newest version.
fn ask<A: ShareStateApi>(
    connection: &mut Connection,
    key: &SharePartitionKey,
    ask: A::Input,
) -> Result<A::Reply, ErrorCode> {
    let request = A::of_group(key.group.clone(), vec![(key.clone(), ask)]);
    let response = connection.ask(&request, A::VERSIONS.max);
    let (responded, result) = A::results(&key.group, response).remove(0);
    assert_eq!(responded, *key);
    result
}

fn read(connection: &mut Connection, key: &SharePartitionKey) -> ShareState {
    ask::<ReadShareGroupStateRequest>(connection, key, LeaderEpoch(0)).unwrap()
}

/// Builds a change that completes the delivery of these records.
fn complete(first: i64, last: i64, state: DeliveryState) -> ShareStateChange {
    let (first, last) = (Offset(first), Offset(last));
    ShareStateChange {
        state_epoch: 1,
        leader_epoch: LeaderEpoch(0),
        start: None,
        delivery_complete_count: Some(3),
        batches: vec![StateBatch { first, last, state, delivery_count: 1, failed_at: None }],
        losses: Vec::new(),
        removals: None,
    }
}

fn find(connection: &mut Connection, key: &str, version: i16) -> ErrorCode {
    let request = FindCoordinatorRequest {
        key_type: SHARE,
        coordinator_keys: vec![key.into()],
        ..Default::default()
    };
    connection.ask(&request, version).coordinators[0].error_code
}

/// Creates a topic and the coordinators' internal topic.
fn begin(connection: &mut Connection) -> Uuid {
    assert!(create(connection, TOPIC, PARTITIONS, &[]).is_none());
    let topic_id = topic(connection, TOPIC).topic_id;
    assert!(find(connection, &key(topic_id, 0).to_string(), 6).is_none());
    topic_id
}

/// Accepted records must not be redelivered after a kill.
#[test]
fn kill_9_keeps_every_state_that_was_written() {
    let mut broker = Broker::start(&[]);
    let topic_id = begin(&mut broker.connection);
    for partition in 0..PARTITIONS {
        let start = ShareStateStart { state_epoch: 1, start: Some(Offset(5)) };
        let key = key(topic_id, partition);
        ask::<InitializeShareGroupStateRequest>(&mut broker.connection, &key, start).unwrap();
    }
    for round in 0..5 {
        for partition in 0..PARTITIONS {
            let key = key(topic_id, partition);
            let at = 10 * (round + 1);
            for change in [
                complete(at, at + 1, DeliveryState::Acknowledged),
                complete(at + 3, at + 3, DeliveryState::Archived),
            ] {
                ask::<WriteShareGroupStateRequest>(&mut broker.connection, &key, change).unwrap();
            }
        }
        broker = broker.restart(&[]);
        for partition in 0..PARTITIONS {
            let state = read(&mut broker.connection, &key(topic_id, partition));
            assert_eq!((state.state_epoch, state.start), (1, Some(Offset(5))));
            let expected = (0..=round).flat_map(|round| {
                let at = 10 * (round + 1);
                let accepted = complete(at, at + 1, DeliveryState::Acknowledged).batches;
                [accepted, complete(at + 3, at + 3, DeliveryState::Archived).batches].concat()
            });
            assert_eq!(state.batches, expected.collect::<Vec<_>>(), "partition {partition}");
        }
    }
    assert!(broker.delete_topic(TOPIC).is_none());
    let key = key(topic_id, 0);
    until("the topic is deleted", || {
        let read = ask::<ReadShareGroupStateRequest>(&mut broker.connection, &key, LeaderEpoch(0));
        read == Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    });
}

/// A broken or old broker must not damage a state or crash the coordinator.
#[test]
fn bad_requests_are_rejected() {
    let mut broker = Broker::start(&[]);
    let connection = &mut broker.connection;
    let topic_id = begin(connection);
    let known = key(topic_id, 0);
    let missing = ask::<ReadShareGroupStateRequest>(connection, &known, LeaderEpoch(0));
    assert_eq!(missing, Err(ErrorCode::INVALID_REQUEST));
    let summary = ask::<ReadShareGroupStateSummaryRequest>(connection, &known, (LeaderEpoch(0), 0));
    assert_eq!(summary.map(|summary| summary.start), Ok(None));
    assert_eq!(ask::<DeleteShareGroupStateRequest>(connection, &known, ()), Ok(()));

    let start = |state_epoch, start| ShareStateStart { state_epoch, start };
    let mut initialize = |key: &SharePartitionKey, start| {
        ask::<InitializeShareGroupStateRequest>(connection, key, start)
    };
    assert_eq!(initialize(&known, start(-1, None)), Err(ErrorCode::INVALID_REQUEST));
    assert_eq!(initialize(&known, start(1, Some(Offset(-2)))), Err(ErrorCode::INVALID_REQUEST));
    for unknown in [key(topic_id, PARTITIONS), key(topic_id, -1), key(Uuid::from_u128(5), 0)] {
        let rejected = initialize(&unknown, start(1, None));
        assert_eq!(rejected, Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION), "{unknown}");
    }
    assert_eq!(initialize(&known, start(1, None)), Ok(()));

    let good = complete(3, 4, DeliveryState::Acknowledged);
    let count = StateBatch { delivery_count: -1, ..good.batches[0] };
    for bad in [
        complete(4, 3, DeliveryState::Acknowledged),
        complete(-4, 3, DeliveryState::Acknowledged),
        ShareStateChange { state_epoch: -1, ..good.clone() },
        ShareStateChange { leader_epoch: LeaderEpoch(-1), ..good.clone() },
        ShareStateChange { start: Some(Offset(-2)), ..good.clone() },
        ShareStateChange { batches: vec![count], ..good.clone() },
    ] {
        let rejected = ask::<WriteShareGroupStateRequest>(connection, &known, bad.clone());
        assert_eq!(rejected, Err(ErrorCode::INVALID_REQUEST), "{bad:?}");
    }
    let asks = vec![(known.clone(), good)];
    let mut request = WriteShareGroupStateRequest::of_group(GROUP.into(), asks);
    request.topics[0].partitions[0].state_batches[0].delivery_state = 1;
    let response = connection.ask(&request, 1);
    assert_eq!(response.results[0].partitions[0].error_code, ErrorCode::INVALID_REQUEST);
    assert_eq!(read(connection, &known).batches, []);

    request.group_id = "".into();
    assert_eq!(connection.ask(&request, 1).results, []);
    connection.allow_slow_responses();
    let partitions = vec![Default::default(); 100_000];
    let topics = vec![WriteShareGroupStateTopic { topic_id, partitions }];
    let request = WriteShareGroupStateRequest { group_id: GROUP.into(), topics };
    let response = connection.ask(&request, 1);
    assert_eq!(response.results[0].partitions.len(), 100_000);
}

/// A Kafka broker must not mistake a malformed key for one without a coordinator yet, and retry for
/// ever.
#[test]
fn malformed_keys_have_no_coordinator() {
    let mut broker = Broker::start(&[]);
    let topic_id = begin(&mut broker.connection);
    let good = format!("with:colon:{topic_id}:0");
    assert_eq!(find(&mut broker.connection, &good, 6), ErrorCode::NONE);
    assert_eq!(find(&mut broker.connection, &good, 5), ErrorCode::INVALID_REQUEST);
    let ending_in = |partition| format!("queue:{topic_id}:{partition}");
    let with_id = [format!(":{topic_id}:0"), ending_in(""), ending_in("-1")];
    for bad in with_id.iter().map(String::as_str).chain(["", "queue", "queue:jobs:0", "queue:0"]) {
        assert_eq!(find(&mut broker.connection, bad, 6), ErrorCode::INVALID_REQUEST, "{bad:?}");
    }
}
