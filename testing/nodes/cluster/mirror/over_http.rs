//! Changes of a link through a broker that has to relay requests to another one.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use milena_client::producer::NewRecord;
use milena_harness::client::{connect, transactional_producer};
use milena_harness::command::CommandLine;
use milena_harness::process::broker::until;
use milena_harness::rest_client::{call, cluster_path};
use milena_harness::settings::{HTTP, STABLE_LEADERS};
use serde_json::json;

use super::fixture::{start, write};
use super::link::NAME;
use super::proxy::start_behind_proxy;

#[tokio::test]
async fn every_broker_reports_a_torn_transaction() {
    let (source, destination) =
        (start(1, &[]), start(2, &[HTTP, STABLE_LEADERS, "default.replication.factor=1"]));
    source.run("topic create a b --partitions 1");
    destination.run(&format!("mirror create {NAME} --from {}", source.address()));
    let producer = transactional_producer(&connect(source.address()).await, "p").await;
    producer.begin_transaction().unwrap();
    for topic in ["a", "b"] {
        producer.send(NewRecord::new(topic).value("torn")).await.unwrap().wait().await.unwrap();
    }
    write(&source, "a", "k=shared");
    destination.until_prints("topic consume a --offset beginning --exit --uncommitted", "shared");
    destination.run(&format!("mirror pause {NAME} --topic a"));
    producer.commit_transaction().await.unwrap();
    destination.until_prints("topic consume b --offset beginning --exit --committed", "torn");

    for node in destination.up() {
        let path = format!("{}/links/{NAME}/mirrors:failover", cluster_path(node));
        until("the torn transaction", || {
            let torn = &call(node, "POST", &path, "{}").json()["aborted_transactions"][0];
            json!([torn["aborted_in"], torn["committed_in"]]) == json!([["a-0"], ["b-0"]])
        });
    }
}

#[test]
fn a_slow_source_is_checked_by_another_broker() {
    const DELAY: Duration = Duration::from_secs(6);
    let first_response = OnceLock::new();
    let delay_topic = move |frame: &mut Vec<u8>| {
        if frame.windows(4).any(|bytes| bytes == b"slow") {
            let at = *first_response.get_or_init(Instant::now);
            until("the end of the delay", || at.elapsed() > DELAY);
        }
    };
    let (source, address) = start_behind_proxy(&[], Arc::new(delay_topic));
    source.create("slow", 1, 1, &[]);
    let destination = start(2, &[HTTP]);
    // The first broker runs the full check.
    let node = &destination.nodes[1];
    let link = json!({"link_name": NAME, "settings": {"bootstrap": address}});
    let created = call(node, "POST", &format!("{}/links", cluster_path(node)), &link.to_string());
    assert_eq!(created.status, 201, "{}", created.body);
}
