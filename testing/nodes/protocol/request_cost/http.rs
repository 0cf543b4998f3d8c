//! HTTP routes and console pages.

use std::io::{BufRead, BufReader, Write};

use bytes::Bytes;
use milena_harness::process::broker::{compressed, produce};
use serde_json::json;

use super::capped::{CappedNode, long_name};

fn node_with(batch: Bytes) -> CappedNode {
    let mut node = CappedNode::start(&[]);
    node.create("read", 1);
    assert!(produce(&mut node.connection, "read", batch, -1).error_code.is_none());
    node
}

/// Returns a JSON array of 4 MB, which takes 100 times that when parsed into a tree.
fn small_objects() -> String {
    format!("[{}\n{{\"last\":\"found-it\"}}]", "{\"\":0},".repeat(600_000))
}

#[test]
fn a_long_host_is_not_repeated_in_links() {
    let node = CappedNode::start(&[]);
    let (path, port) = (node.rest.at("/topics/-/partitions"), "0".repeat(30_000));
    let head =
        format!("GET {path} HTTP/1.1\r\nHost: localhost:{port}\r\nConnection: close\r\n\r\n");
    assert_eq!(node.rest.raw(head.as_bytes()).status, 400);
}

#[test]
fn a_long_group_id_is_not_repeated_for_many_partitions() {
    let mut node = CappedNode::start(&[]);
    node.create("wide", 1100);
    let path = node.rest.at(&format!("/consumer-groups/{}/offsets:alter", long_name()));
    let body = json!({"topic_name": "wide", "to": {"type": "EARLIEST"}, "validate_only": true});
    let response = node.cheaply(|node| node.rest.call("POST", &path, &body.to_string()));
    assert_eq!(response.status, 422);
}

#[test]
fn empty_headers_count_towards_the_size_of_a_page() {
    let mut node = node_with(compressed(100, b"", &vec![("", None); 30_000]));
    let path = node.rest.at("/topics/read/partitions/0/records");
    let (status, page) = node.cheaply(|node| node.rest.get(&path));
    assert_eq!((status, page["next_offset"].as_i64()), (200, Some(1)));
}

#[test]
fn a_record_with_too_many_headers_is_not_displayed() {
    let mut node = node_with(compressed(1, b"", &vec![("", None); 100_001]));
    let path = node.rest.at("/topics/read/partitions/0/records");
    let (status, failure) = node.cheaply(|node| node.rest.get(&path));
    assert_eq!(status, 500);
    assert!(failure["message"].as_str().unwrap().ends_with("can be displayed; continue at 1"));
}

#[test]
fn a_large_json_record_is_searched_without_a_tree() {
    let mut node = node_with(compressed(1, small_objects().as_bytes(), &[]));
    let path = node.rest.at("/topics/read/partitions/0/records:stream");
    let query = "offset=0&characters=10&json=600000.last=found-it";
    let head = format!("GET {path}?{query} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    node.cheaply(|node| {
        let mut stream = node.rest.connect();
        stream.write_all(head.as_bytes()).unwrap();
        let mut lines = BufReader::new(stream).lines().map_while(Result::ok).take(20);
        assert!(lines.any(|line| line == "event: record"));
    });
}

#[test]
fn the_id_of_an_entry_is_not_parsed_into_a_tree() {
    let mut node = CappedNode::start(&[]);
    let path = node.rest.at("/topics/t/records:batch");
    let body = format!(r#"{{"entries":[{{"id":{}}}]}}"#, small_objects());
    assert_eq!(node.cheaply(|node| node.rest.call("POST", &path, &body)).status, 422);
}
