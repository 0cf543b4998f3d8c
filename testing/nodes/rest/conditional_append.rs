//! `If-Match` on the routes that produce records.

use milena_harness::process::cluster::{Cluster, Node};
use milena_harness::rest_client::{Reply, call_as, cluster_path};
use milena_harness::settings::HTTP;

use crate::rest::fixture::get;

const RECORD: &str = r#"{"value":{"type":"STRING","data":"v"}}"#;

/// Starts a cluster with the default topics `t` and `wide`, and `plain`, which ignores offsets.
fn cluster(nodes: usize) -> Cluster {
    let cluster = Cluster::start(nodes, &[HTTP]);
    cluster.until_created("t", 1, 1, &[]);
    cluster.until_created("wide", 2, 1, &[]);
    cluster.until_created("plain", 1, 1, &[("milena.conditional.append", "off")]);
    cluster
}

fn post(node: &Node, path: &str, if_match: &str, body: &str) -> Reply {
    let path = format!("{}/topics/{path}", cluster_path(node));
    call_as(&format!("If-Match: {if_match}\r\n"), node, "POST", &path, body)
}

#[test]
fn the_leader_and_other_nodes_check_if_match() {
    let cluster = cluster(2);
    let mut etag = "\"0\"".to_owned();
    for (node, next) in cluster.up().zip([0, 3]) {
        let stored = post(node, "t/records", &etag, &RECORD.repeat(2));
        assert_eq!(stored.status, 200, "{}", stored.body);
        let offsets: Vec<_> = stored.lines().iter().map(|line| line["offset"].clone()).collect();
        assert_eq!(offsets, [next, next + 1]);

        let batch = r#"{"entries":[{"id":"a"}]}"#;
        for (path, body) in [("t/records", RECORD), ("t/records:batch", batch)] {
            let lost = post(node, path, &etag, body);
            assert_eq!(lost.status, 412, "{}", lost.body);
            assert_eq!(lost.header("etag"), stored.header("etag"));
        }

        let stored = post(node, "t/records:batch", stored.header("etag").unwrap(), batch);
        assert_eq!(stored.json()["successes"][0]["offset"], next + 2, "{}", stored.body);
        etag = stored.header("etag").unwrap().to_owned();
    }
}

#[test]
fn a_request_that_cannot_be_conditional_stores_nothing() {
    let cluster = cluster(1);
    let node = cluster.up().next().unwrap();
    let invalid_second = format!(r#"{RECORD}{{"timestamp":"yesterday"}}"#);
    for (name, if_match, body, status) in [
        ("t", "W/\"0\"", RECORD, 400),
        ("t", "\"0\", \"1\"", RECORD, 400),
        ("t", "0", &invalid_second, 400),
        ("t", "0", " ", 422),
        ("t", "0", &"{}".repeat(1001), 422),
        ("plain", "0", RECORD, 422),
        ("wide", "0", RECORD, 422),
        ("wide", "0", r#"{"partition_id":0}{"partition_id":1}"#, 422),
    ] {
        let response = post(node, &format!("{name}/records"), if_match, body);
        assert_eq!(response.status, status, "{name}, {if_match}: {}", response.body);
        assert_eq!(get(node, &format!("/topics/{name}/partitions/0/offset"))["latest_offset"], 0);
    }
}
