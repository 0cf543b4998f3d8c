//! Many requests that each add to the state of coordinators.

use milena_harness::group_client::{commit_request, find, first_heartbeat, init_producer};
use milena_harness::process::Connection;
use milena_harness::process::broker::{Broker, create, until};
use milena_protocol::api::delete_groups::DeleteGroupsRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use milena_protocol::api::list_transactions::ListTransactionsRequest;
use milena_protocol::api::share_group_heartbeat::ShareGroupHeartbeatRequest;
use milena_protocol::error_code::ErrorCode;

const SMALL: &str = "milena.client.state.max.bytes=4000000";
const HALF: &str = "milena.client.state.max.bytes=2000000";
const NONE: ErrorCode = ErrorCode::NONE;

/// Starts a broker whose topic `t` has ten partitions.
fn start() -> Broker {
    let mut broker = Broker::start(&[SMALL, "group.initial.rebalance.delay.ms=0"]);
    assert_eq!(create(&mut broker.connection, "t", 10, &[]), NONE);
    find(&mut broker.connection, "g", 0);
    broker
}

/// Repeats a request with another name until it fails. Returns how many passed, and the error.
fn flood(mut request: impl FnMut(&str) -> ErrorCode) -> (usize, ErrorCode) {
    let mut codes = (0..400).map(|index| (index, request(&format!("flood-{index}"))));
    codes.find(|(_, code)| !code.is_none()).expect("the state has a limit")
}

fn commit(connection: &mut Connection, client: &str, group: &str, bytes: usize) -> ErrorCode {
    let mut request = commit_request(group, ("t", 0..10, 0), ("", -1));
    for partition in &mut request.topics[0].partitions {
        partition.committed_metadata = Some("m".repeat(bytes).into());
    }
    connection.ask_as(client, &request, 9).topics[0].partitions[0].error_code
}

#[test]
fn offsets_have_a_limit_and_can_be_deleted_from_a_node_with_half_the_memory() {
    let mut broker = start();
    let no_room = ErrorCode::INVALID_COMMIT_OFFSET_SIZE;
    let (count, code) = flood(|group| commit(&mut broker.connection, "flood", group, 4000));
    assert!((30..40).contains(&count) && code == no_room, "{count} {code}");
    assert_eq!(commit(&mut broker.connection, "other", "g", 0), NONE);

    let mut broker = broker.restart(&[HALF]);
    let connection = &mut broker.connection;
    let groups_names: Vec<_> = (0..count).map(|index| format!("flood-{index}").into()).collect();
    let deletion = DeleteGroupsRequest { groups_names };
    for group in &deletion.groups_names {
        until("a load", || commit(connection, "flood", group, 4000).is_none());
    }
    assert_eq!(commit(connection, "other", "small", 0), NONE);
    assert_eq!(commit(connection, "other", "new", 4000), no_room);
    assert!(connection.ask(&deletion, 2).results.iter().all(|it| it.error_code.is_none()));
    assert_eq!(commit(connection, "other", "new", 4000), NONE);
}

#[test]
fn members_have_a_limit() {
    let mut broker = start();
    let (count, code) = flood(|group| {
        let metadata = vec![0; 50_000].into();
        let join = JoinGroupRequest {
            group_id: group.into(),
            session_timeout_ms: 300_000,
            rebalance_timeout_ms: 300_000,
            protocol_type: "other".into(),
            protocols: vec![JoinGroupRequestProtocol { name: "p".into(), metadata }],
            ..Default::default()
        };
        broker.connection.ask_as("flood", &join, 3).error_code
    });
    assert!(
        (24..30).contains(&count) && code == ErrorCode::GROUP_MAX_SIZE_REACHED,
        "{count} {code}"
    );
    let join = first_heartbeat("g", "m", &["t"]);
    assert_eq!(broker.connection.ask_as("other", &join, 1).error_code, NONE);
}

#[test]
fn share_partitions_have_a_limit() {
    let mut broker = start();
    let (_, code) = flood(|name| {
        let join = ShareGroupHeartbeatRequest {
            group_id: format!("{name:x<1000}").into(),
            member_id: "m".into(),
            subscribed_topic_names: Some(vec!["t".into()]),
            ..Default::default()
        };
        let response = broker.connection.ask_as("flood", &join, 1);
        assert!(response.error_message.is_none_or(|it| it.contains("partitions of share groups")));
        response.error_code
    });
    assert_eq!(code, ErrorCode::GROUP_MAX_SIZE_REACHED);
}

fn init(connection: &mut Connection, name: &str) -> ErrorCode {
    let request = InitProducerIdRequest {
        transactional_id: Some(format!("{name:x<5000}").into()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    connection.ask_as("flood", &request, 5).error_code
}

#[test]
fn transactional_ids_have_a_limit_and_a_shorter_expiry_removes_them() {
    let mut broker = start();
    init_producer(&mut broker.connection, "first");
    let (count, code) = flood(|name| init(&mut broker.connection, name));
    assert!(
        (120..160).contains(&count) && code == ErrorCode::THROTTLING_QUOTA_EXCEEDED,
        "{count} {code}"
    );
    assert_eq!(init(&mut broker.connection, "flood-0"), NONE);
    init_producer(&mut broker.connection, "other");

    let mut broker = broker.restart(&[HALF, "transactional.id.expiration.ms=1000"]);
    let (connection, list) = (&mut broker.connection, ListTransactionsRequest::default());
    until("the ids expire", || {
        let listed = connection.ask(&list, 1);
        listed.error_code.is_none() && listed.transaction_states.is_empty()
    });
    assert_eq!(init(connection, "new"), NONE);
}
