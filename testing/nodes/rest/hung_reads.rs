//! A node whose reads of one segment never return.

use std::fs;
use std::process::Command;

use milena_harness::group_client::commit_without_membership;
use milena_harness::process::Process;
use milena_harness::process::broker::{Broker, fetch_request, large, until};
use milena_harness::rest_client::http_get;
use milena_harness::settings::HTTP;
use milena_protocol::error_code::ErrorCode;
use tempfile::TempDir;

/// Starts a node on which opening the first segment of `t` hangs, because it is a named pipe.
fn start_with_hung_segment() -> (TempDir, Process) {
    let configs = [("segment.bytes", "1048576"), ("retention.ms", "-1")];
    let mut broker = Broker::with_topic(&configs);
    for _ in 0..3 {
        assert_eq!(broker.produce("t", large(600_000)).error_code, ErrorCode::NONE);
    }
    commit_without_membership(&mut broker.connection, "g", ("t", 0, 0));
    assert!(broker.process.stop().success());
    let node = Process::start(broker.directory.path(), &[HTTP]);
    let pipe = broker.directory.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    fs::rename(pipe, broker.directory.path().join("t-0/00000000000000000000.log")).unwrap();
    (broker.directory, node)
}

#[test]
fn a_scrape_has_the_lag_without_its_age() {
    let (_directory, node) = start_with_hung_segment();
    until("a scrape has the lag", || {
        let page = http_get(&node, "/metrics").body;
        assert!(!page.contains("kafka_consumergroup_lag_seconds{"), "the read did not hang");
        page.contains("kafka_consumergroup_lag{")
    });
}

#[test]
fn fetches_do_not_take_a_thread_each() {
    const CONSUMERS: usize = 150;
    let (_directory, node) = start_with_hung_segment();
    let threads = || fs::read_dir(format!("/proc/{}/task", node.id())).unwrap().count();
    let before = threads();
    let mut consumers: Vec<_> = (0..CONSUMERS).map(|_| node.connect()).collect();
    for consumer in &mut consumers {
        assert!(consumer.is_served());
        consumer.send(&fetch_request("t", 0, 0), 12);
    }
    assert!(consumers[0].is_silent(), "the read did not hang");
    let added = threads().saturating_sub(before);
    assert!(added < CONSUMERS / 2, "{added} new threads");
}
