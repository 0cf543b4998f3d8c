//! A client that disconnects at the wrong moment or requests too much must not affect others.
//! Tested against a real broker process.

use milena_harness::process::broker::{
    Broker, GROUP, alter_request, batch, create, fetch_request, produce_request, until,
};
use milena_harness::process::cluster::metadata_request;
use milena_protocol::api::incremental_alter_configs::IncrementalAlterConfigsRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;

/// The longest string in Kafka's protocol.
const LONGEST_NAME: usize = 32_767;

/// Other producers get their acknowledgement even if the client that triggered the sync
/// disconnects.
#[test]
fn a_disconnect_during_a_sync_does_not_block_other_clients() {
    let mut broker = Broker::start(&[]);
    broker.create("durable", &[("flush.messages", "1")]);
    for _ in 0..50 {
        for _ in 0..3 {
            let mut connection = broker.process.connect();
            connection.send(&produce_request("durable", batch(&[1]), -1), 9);
        }
        let response = broker.produce("durable", batch(&[2]));
        assert!(response.error_code.is_none(), "{response:?}");
    }
    // Its own records are visible as well.
    until("everything is visible", || broker.list("durable", -1).offset.0 == 200);
}

fn group_config(name: &str) -> IncrementalAlterConfigsRequest {
    alter_request(GROUP, name, &[("consumer.session.timeout.ms", "50000")])
}

/// A request whose metadata records are larger than a segment must not crash the broker.
#[test]
fn a_change_of_metadata_that_is_too_large_is_rejected() {
    let mut broker = Broker::start(&[]);
    let named = |index: usize| group_config(&format!("{index:0LONGEST_NAME$}")).resources;
    let resources = (0..400).flat_map(named).collect();
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let reply = broker.connection.ask(&request, 1);
    let codes = reply.responses.iter().map(|response| response.error_code);
    assert_eq!(Vec::from_iter(codes), [ErrorCode::INVALID_REQUEST; 400]);
    assert!(broker.create("after", &[]).is_none());
}

/// Compact encoding would otherwise allow a name as long as the request.
#[test]
fn a_name_that_no_log_could_hold_is_no_request() {
    let broker = Broker::start(&[]);
    let mut connection = broker.process.connect();
    connection.send(&group_config(&"x".repeat(LONGEST_NAME + 1)), 1);
    assert!(connection.frame().is_none());
    assert!(create(&mut broker.process.connect(), "after", 1, &[]).is_none());
}

/// A small request must not produce an arbitrarily large response.
#[test]
fn a_duplicate_name_gets_one_response() {
    let mut broker = Broker::start(&[]);
    broker.create("topic", &[]);
    let request = metadata_request(["topic", "missing", "topic", "missing"], true);
    let response = broker.connection.ask(&request, 9);
    let names: Vec<&str> =
        response.topics.iter().map(|topic| topic.name.as_deref().unwrap()).collect();
    assert_eq!(names, ["topic", "missing"]);
}

#[test]
fn a_long_poll_is_notified_that_its_topic_is_gone() {
    let mut broker = Broker::start(&[]);
    broker.create("topic", &[]);
    let mut consumer = broker.process.connect();
    consumer.send(&fetch_request("topic", 0, 600_000), 12);
    assert!(consumer.is_silent());
    broker.delete_topic("topic");
    let response = consumer.receive::<milena_protocol::api::fetch::FetchRequest>(12);
    let code = response.responses[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

/// An invalid replica id must not crash the connection's task.
#[test]
fn an_unknown_kind_of_replica_is_rejected() {
    let mut broker = Broker::start(&[]);
    let mut request = fetch_request("topic", 0, 0);
    request.replica_id = NodeId(-3);
    assert_eq!(broker.connection.ask(&request, 12).error_code, ErrorCode::INVALID_REQUEST);
}

#[test]
fn requesting_the_offsets_topic_creates_it_as_groups_need_it() {
    let mut broker = Broker::start(&["offsets.topic.num.partitions=7"]);
    let response = broker.connection.ask(&metadata_request(["__consumer_offsets"; 2], true), 9);
    assert_eq!((response.topics[0].partitions.len(), response.topics[0].is_internal), (7, true));
}
