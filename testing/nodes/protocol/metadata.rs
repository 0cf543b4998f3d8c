//! Metadata requests, against a real broker process over a raw socket.

use std::time::{Duration, Instant};

use milena_harness::process::Connection;
use milena_harness::process::broker::{Broker, until};
use milena_harness::process::cluster::{Cluster, FindBy, metadata_request};
use milena_protocol::api::describe_cluster::DescribeClusterRequest;
use milena_protocol::api::metadata::{MetadataRequest, MetadataRequestTopic, MetadataTopic};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Uuid};

#[test]
fn metadata_names_topics_and_makes_them_on_request() {
    let mut broker = Broker::start(&[]);
    assert!(broker.create("one", &[]).is_none());
    let all = |topics| MetadataRequest { topics, ..Default::default() };
    let connection = &mut broker.connection;
    assert_eq!(connection.ask(&all(Some(vec![])), 0).topics.len(), 1);
    assert_eq!(connection.ask(&all(Some(vec![])), 1).topics.len(), 0);
    assert_eq!(connection.ask(&all(None), 12).topics.len(), 1);
    let unknown = connection.ask(&metadata_request(["two"], false), 12);
    assert_eq!(unknown.topics[0].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let made = connection.ask(&metadata_request(["two"], true), 12);
    assert!(made.topics[0].error_code.is_none());
    assert_eq!(made.topics[0].partitions[0].leader_id, made.brokers[0].node_id);
    let invalid = connection.ask(&metadata_request(["no such/name"], true), 12);
    assert_eq!(invalid.topics[0].error_code, ErrorCode::INVALID_TOPIC_EXCEPTION);
    let by_id = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { name: None, topic_id: Uuid::from_u128(77777) }]),
        ..Default::default()
    };
    let unknown = connection.ask(&by_id, 12);
    assert_eq!(unknown.topics[0].error_code, ErrorCode::UNKNOWN_TOPIC_ID);
    // The Java client sends an empty name beside the id.
    let topic_id = made.topics[0].topic_id;
    let as_java = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { name: Some("".into()), topic_id }]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    let found = connection.ask(&as_java, 13);
    assert_eq!(found.topics[0].name.as_deref(), Some("two"));
    assert_eq!(connection.ask(&as_java, 11).topics[0].error_code, ErrorCode::INVALID_REQUEST);
}

fn topics(connection: &mut Connection) -> Vec<MetadataTopic> {
    connection.ask(&MetadataRequest::default(), 12).topics
}

/// A list of all topics is put together from their cached encodings.
#[test]
fn a_list_of_all_topics_equals_a_request_that_names_them() {
    let mut broker = Broker::start(&[]);
    let mut names = Vec::new();
    for name in ["b", "c", "a"] {
        assert!(broker.create(name, &[]).is_none());
        names.push(name);
        names.sort_unstable();
        // Downwards and upwards, so that some versions are still cached when a topic is added.
        for version in (0..=13).rev().chain(0..=13) {
            let include_cluster_authorized_operations = (8..=10).contains(&version);
            let named = MetadataRequest {
                include_cluster_authorized_operations,
                ..metadata_request(names.iter().copied(), true)
            };
            let all = MetadataRequest { topics: (version == 0).then(Vec::new), ..named.clone() };
            let listed = broker.connection.ask(&all, version);
            assert_eq!(listed.topics.len(), names.len(), "version {version}");
            assert_eq!(listed, broker.connection.ask(&named, version), "version {version}");
        }
    }
}

/// Admin clients send their requests to this node.
#[test]
fn the_controller_named_is_a_live_broker() {
    let mut broker = Broker::start(&[]);
    for version in 1..=13 {
        let response = broker.connection.ask(&metadata_request(["t"], false), version);
        assert_ne!(response.controller_id, NodeId::NONE, "version {version}");
        let nodes: Vec<NodeId> = response.brokers.iter().map(|broker| broker.node_id).collect();
        assert!(nodes.contains(&response.controller_id), "version {version}");
    }
    let cluster = broker.connection.ask(&DescribeClusterRequest::default(), 1);
    assert!(cluster.brokers.iter().any(|broker| broker.broker_id == cluster.controller_id));
}

#[test]
fn topics_are_created_only_if_named_and_allowed() {
    let mut broker = Broker::start(&[]);
    let connection = &mut broker.connection;
    connection.ask(&MetadataRequest { topics: None, ..metadata_request([""], true) }, 12);
    let by_id = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { name: None, topic_id: Uuid::from_u128(7) }]),
        ..metadata_request([""], true)
    };
    let response = connection.ask(&by_id, 12);
    assert_eq!(response.topics[0].error_code, ErrorCode::UNKNOWN_TOPIC_ID);
    assert_eq!(connection.ask(&metadata_request(["may-not"], false), 12).topics.len(), 1);
    assert!(topics(connection).is_empty());
    // The response may already have the topic, or make the client retry, as Kafka's does.
    until("the topic that was named", || {
        let topic = connection.ask(&metadata_request(["made"], true), 12).topics[0].clone();
        assert!(matches!(topic.error_code.0, 0 | 3), "{topic:?}");
        topic.error_code.is_none() && topic.partitions.len() == 1
    });
    assert_eq!(topics(connection).len(), 1);
}

/// The other responses of the connection wait behind this one.
#[test]
fn a_topic_that_cannot_be_created_yet_does_not_hold_up_the_response() {
    let mut cluster = Cluster::split(1, 1, FindBy::Voters, &[]);
    let mut connection = cluster.brokers().next().unwrap().connect();
    cluster.node(1).kill();
    let began = Instant::now();
    let response = connection.ask(&metadata_request(["t"], true), 12);
    assert_eq!(response.topics[0].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    assert!(began.elapsed() < Duration::from_secs(8), "{:?}", began.elapsed());
}

#[test]
fn topics_are_not_made_where_the_broker_may_not() {
    let mut broker = Broker::start(&["auto.create.topics.enable=false"]);
    let response = broker.connection.ask(&metadata_request(["t"], true), 12);
    assert_eq!(response.topics[0].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    assert!(topics(&mut broker.connection).is_empty());
}

#[test]
fn what_was_created_is_there_for_the_next_request() {
    let mut broker = Broker::start(&[]);
    let mut other = broker.process.connect();
    for index in 0..10 {
        let name = format!("t{index}");
        assert!(broker.create(&name, &[]).is_none());
        let topic = other.ask(&metadata_request([&name], false), 12).topics[0].clone();
        assert!(topic.error_code.is_none() && topic.partitions[0].error_code.is_none());
        assert!(broker.delete_topic(&name).is_none());
        let topic = other.ask(&metadata_request([&name], false), 12).topics[0].clone();
        assert_eq!(topic.error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    }
}
