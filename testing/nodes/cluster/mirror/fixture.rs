//! Small clusters, and the contents of their logs. Records are written as `KEY=VALUE`.

use std::path::PathBuf;

use bytes::Bytes;
use milena_harness::command::CommandLine;
use milena_harness::files::files_ending;
use milena_harness::group_client::first_heartbeat;
use milena_harness::process::Connection;
use milena_harness::process::broker::{
    fetch, fetch_request, keyed_with, list, now_ms, produce, records_of, until, until_some,
};
use milena_harness::process::cluster::{Cluster, Node};
use milena_protocol::record::BatchOptions;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;

use super::link::{Link, from};

pub const SETTINGS: [&str; 5] = [
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "log.cleaner.backoff.ms=200",
    "log.retention.check.interval.ms=200",
];

/// A topic whose every write makes the earlier ones eligible for compaction.
pub const COMPACTED: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("segment.ms", "100"),
    ("file.delete.delay.ms", "0"),
];

pub fn start(nodes: usize, more: &[&str]) -> Cluster {
    let settings = [&SETTINGS, more].concat();
    if nodes == 1 { Cluster::alone(&settings) } else { Cluster::live(nodes, &settings) }
}

/// Two single nodes, and a link that has copied the record `a=1` of `t`.
pub fn mirrored(configs: &[(&str, &str)]) -> (Cluster, Cluster, Link) {
    let (source, destination) = (start(1, &[]), start(1, &[]));
    source.create("t", 1, 1, configs);
    write(&source, "t", "a=1");
    let link = Link::create(&destination, from(&source));
    link.until_copied("t", 1);
    (source, destination, link)
}

/// Builds a batch of one record, which is a tombstone without `=`.
pub fn record(options: BatchOptions, text: &str) -> Bytes {
    keyed_with(options, now_ms(), &[text])
}

/// Writes a record to partition 0, and returns its offset.
pub fn write(cluster: &Cluster, topic: &str, text: &str) -> i64 {
    until_some("an acknowledgement", || {
        let batch = record(BatchOptions::default(), text);
        let response = produce(&mut leader(cluster, topic), topic, batch, -1);
        response.error_code.is_none().then_some(response.base_offset.0)
    })
}

/// Writes to `t` until a condition holds, because compaction skips the active segment.
pub fn write_until(cluster: &Cluster, what: &str, holds: impl Fn() -> bool) {
    until(what, || {
        write(cluster, "t", "filler=0");
        holds()
    });
}

pub fn leader(cluster: &Cluster, topic: &str) -> Connection {
    if cluster.nodes.len() == 1 { cluster.connect() } else { cluster.leader(topic).connect() }
}

/// The batches of partition 0 that a consumer gets, from the log start on.
pub fn log(cluster: &Cluster, topic: &str) -> Vec<u8> {
    until_some("a readable log", || {
        let mut connection = leader(cluster, topic);
        let (mut next, mut log) = (list(&mut connection, topic, -2, 11).offset.0, Vec::new());
        loop {
            let response = fetch(&mut connection, &fetch_request(topic, next, 0));
            let (records, before) = (records_of(&response), next);
            for batch in Batches::new(&records) {
                log.extend_from_slice(batch.bytes());
                next = batch.next_offset().0;
            }
            if next == before {
                let is_whole = response.error_code.is_none() && next >= response.high_watermark.0;
                return is_whole.then_some(log);
            }
        }
    })
}

pub fn until_equal(source: &Cluster, mirror: &Cluster, topic: &str) {
    until(&format!("equal logs of {topic}"), || log(source, topic) == log(mirror, topic));
}

/// The records of uncompressed batches, including aborted ones.
pub fn texts(batches: &[u8]) -> Vec<String> {
    let mut found = Vec::new();
    for batch in Batches::new(batches).filter(|it| !it.attributes().is_control()) {
        for record in Records::new(batch.records_bytes(), batch.record_count()) {
            let record = record.unwrap();
            let parts = record.key.into_iter().chain(record.value).map(String::from_utf8_lossy);
            found.push(Vec::from_iter(parts).join("="));
        }
    }
    found
}

pub fn has(batches: &[u8], text: &str) -> bool {
    texts(batches).iter().any(|it| it == text)
}

/// What a `read_committed` consumer gets, with a space after each record.
pub fn committed(cluster: &Cluster, topic: &str) -> String {
    cluster.run(&format!(r"topic consume {topic} --exit --committed --format %k=%s\x20"))
}

/// The batches in a node's segments of `t`.
pub fn stored(node: &Node) -> Vec<u8> {
    batches_in(files_ending(&node.directory().join("t-0"), ".log"))
}

/// The batches that a node has kept of the cut tails of `t`.
pub fn quarantined(node: &Node) -> Vec<u8> {
    batches_in(files_ending(&node.directory().join("t-0"), ".quarantined"))
}

fn batches_in(files: Vec<PathBuf>) -> Vec<u8> {
    let mut batches = Vec::new();
    for bytes in files.iter().filter_map(|file| std::fs::read(file).ok()) {
        Batches::new(&bytes).for_each(|batch| batches.extend_from_slice(batch.bytes()));
    }
    batches
}

/// Ends the membership of `member` in a consumer group.
pub fn leave(cluster: &Cluster, group: &str) {
    let mut heartbeat = first_heartbeat(group, "member", &[]);
    heartbeat.member_epoch = -1;
    assert!(cluster.connect().ask(&heartbeat, 1).error_code.is_none());
}
