//! Guarantees for a connection, against a real broker process over a raw socket.

use milena_harness::process::broker::{Broker, batch, fetch_request, produce_request, software};
use milena_protocol::api::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use milena_protocol::api::describe_cluster::DescribeClusterRequest;
use milena_protocol::api::metadata::{MetadataRequest, MetadataResponse};
use milena_protocol::codec::Reader;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_protocol::message::Message;

/// Bytes that are not a request get no response and do not crash the broker.
#[test]
fn what_is_no_request_closes_the_connection() {
    let broker = Broker::start(&[]);
    let frames: [&[u8]; 5] = [
        &[0xff, 0xff, 0xff, 0xff],
        &[0x7f, 0xff, 0xff, 0xff],
        // Key 99; a removed key; Metadata in version 99; a body that ends early.
        &[0, 0, 0, 10, 0, 99, 0, 0, 0, 0, 0, 1, 0xff, 0xff],
        &[0, 0, 0, 10, 0, 4, 0, 0, 0, 0, 0, 1, 0xff, 0xff],
        &[0, 0, 0, 12, 0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0x7f, 0xff],
    ];
    for frame in frames {
        let mut connection = broker.process.connect();
        connection.send_raw(frame);
        assert_eq!(connection.frame(), None, "{frame:?}");
    }
    assert!(broker.process.connect().is_served());
}

/// This is how a newer client learns which versions the broker supports.
#[test]
fn future_api_versions_get_a_response_in_version_0() {
    let mut broker = Broker::start(&[]);
    broker.connection.send_raw(&[0, 0, 0, 11, 0, 18, 0, 99, 0, 0, 0, 7, 0xff, 0xff, 0]);
    let mut frame = Reader::new(broker.connection.frame().unwrap());
    assert_eq!(&frame.take(4).unwrap()[..], [0, 0, 0, 7]);
    let response = ApiVersionsResponse::read(&mut frame, 0).unwrap();
    assert_eq!(response.error_code, ErrorCode::UNSUPPORTED_VERSION);
    assert_eq!((response.api_keys.len(), response.api_keys[0].max_version), (1, 5));
    let response = broker.connection.ask(&software("-bad-", "1.0"), 3);
    assert_eq!(response.error_code, ErrorCode::INVALID_REQUEST);
    let response = broker.connection.ask(&software("test", "1.0"), 4);
    // Produce is advertised from version 0, although versions 0 to 2 are rejected, as in Kafka.
    let produce = response.api_keys.iter().find(|api| api.api_key == 0).unwrap();
    assert_eq!((produce.min_version, produce.max_version), (0, 13));
    assert!(response.finalized_features.iter().any(|f| &*f.name == "metadata.version"));
}

/// A Kafka 4.4 client detects a node that has taken over another's address, without a second
/// request on every connection.
#[test]
fn a_client_is_notified_when_it_reaches_the_wrong_node() {
    let mut broker = Broker::start(&[]);
    let id = broker.connection.ask(&DescribeClusterRequest::default(), 1).cluster_id;
    let reported = |broker: &mut Broker, cluster: Option<&str>, node| {
        let (cluster_id, node_id) = (cluster.map(Into::into), NodeId(node));
        let request = ApiVersionsRequest { cluster_id, node_id, ..software("test", "1.0") };
        let response = broker.connection.ask(&request, 5);
        assert_eq!(response.api_keys.is_empty(), !response.error_code.is_none());
        response.error_code
    };
    let cases = [
        (None, -1, ErrorCode::NONE),
        (Some(&*id), 1, ErrorCode::NONE),
        (Some(&*id), 2, ErrorCode::REBOOTSTRAP_REQUIRED),
        (Some("another"), 1, ErrorCode::REBOOTSTRAP_REQUIRED),
        (Some(&*id), -1, ErrorCode::INVALID_REQUEST),
        (None, 1, ErrorCode::INVALID_REQUEST),
        (None, 0, ErrorCode::INVALID_REQUEST),
    ];
    for (cluster, node, expected) in cases {
        assert_eq!(reported(&mut broker, cluster, node), expected, "{cluster:?} {node}");
    }
    // Behind a load balancer, one address leads to any of the nodes.
    let mut broker = broker.restart(&["milena.cluster.check.enable=false"]);
    assert_eq!(reported(&mut broker, Some(&id), 2), ErrorCode::NONE);
    assert_eq!(reported(&mut broker, None, 1), ErrorCode::INVALID_REQUEST);
}

/// A client whose id or topic is not valid UTF-8 gets a response instead of being disconnected.
#[test]
fn text_that_is_not_utf_8_gets_a_response() {
    let mut broker = Broker::start(&[]);
    // ApiVersions 0 of the client "caf\xe9", encoded in Latin-1.
    let frame = [0, 0, 0, 14, 0, 18, 0, 0, 0, 0, 0, 7, 0, 4, b'c', b'a', b'f', 0xe9];
    broker.connection.send_raw(&frame);
    let mut response = Reader::new(broker.connection.frame().unwrap());
    assert_eq!(&response.take(4).unwrap()[..], [0, 0, 0, 7]);
    assert!(ApiVersionsResponse::read(&mut response, 0).unwrap().error_code.is_none());
    // Metadata 1 of the topic "\xe9".
    let frame = [0, 0, 0, 17, 0, 3, 0, 1, 0, 0, 0, 8, 0xff, 0xff, 0, 0, 0, 1, 0, 1, 0xe9];
    broker.connection.send_raw(&frame);
    let mut response = Reader::new(broker.connection.frame().unwrap());
    assert_eq!(&response.take(4).unwrap()[..], [0, 0, 0, 8]);
    let topic = MetadataResponse::read(&mut response, 1).unwrap().topics.remove(0);
    assert_eq!(topic.error_code, ErrorCode::INVALID_TOPIC_EXCEPTION);
    assert_eq!(topic.name.as_deref(), Some("\u{fffd}"));
}

#[test]
fn pipelined_requests_get_responses_in_order() {
    let mut broker = Broker::with_topic(&[("flush.messages", "1")]);
    let connection = &mut broker.connection;
    // Durable produces wait for the disk and the others do not; the fetch does not wait.
    for _ in 0..20 {
        connection.send(&produce_request("t", batch(&[1]), -1), 12);
        connection.send(&produce_request("t", batch(&[1]), 1), 12);
        connection.send(&ApiVersionsRequest::default(), 0);
        connection.send(&fetch_request("t", 0, 0), 12);
        connection.send(&MetadataRequest::default(), 12);
    }
    for round in 0..20 {
        for kind in 0..5 {
            let mut frame = Reader::new(connection.frame().unwrap());
            let expected = connection.sent() - 100 + round * 5 + kind + 1;
            assert_eq!(frame.take(4).unwrap()[..], expected.to_be_bytes(), "{round} {kind}");
        }
    }
}
