//! Shared helpers: writing records, damaging files, and checking the outcome.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use milena_harness::milena;
use milena_harness::process::broker::{
    batch, create_replicated, fetch_request, produce, records_of, until,
};
use milena_harness::process::cluster::{Cluster, topic};
use milena_protocol::api::metadata::MetadataPartition;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::record::run::Batches;

/// The number of records in each topic, one per batch.
pub const RECORDS: i64 = 20;
pub const METADATA_LOG: &str = "__cluster_metadata-0";

/// Returns the only partition of a topic, as a running broker sees it.
pub fn partition(cluster: &Cluster, name: &str) -> MetadataPartition {
    topic(&mut cluster.connect(), name).partitions.pop().unwrap_or_default()
}

/// Creates a topic on all brokers and writes [`RECORDS`] records.
pub fn fill(cluster: &Cluster, name: &str, configs: &[(&str, &str)]) {
    let replicas = cluster.brokers().count();
    let created = create_replicated(&mut cluster.connect(), name, 1, replicas as i16, configs);
    assert_eq!(created, ErrorCode::NONE);
    until_in_sync(cluster, name, replicas);
    write(cluster, name, RECORDS);
}

/// Writes records with acks=all.
pub fn write(cluster: &Cluster, name: &str, records: i64) {
    for _ in 0..records {
        until("a record is acknowledged", || {
            let mut brokers = cluster.brokers();
            brokers.any(|it| produce(&mut it.connect(), name, batch(&[1]), -1).error_code.is_none())
        });
    }
}

pub fn until_in_sync(cluster: &Cluster, name: &str, replicas: usize) {
    until("the replicas are in sync", || partition(cluster, name).isr_nodes.len() == replicas);
}

/// Waits until all running brokers are in sync, and each serves exactly these offsets from 0 on.
pub fn until_all_have(cluster: &Cluster, name: &str, records: i64) {
    until_in_sync(cluster, name, cluster.brokers().count());
    for broker in cluster.brokers() {
        let mut connection = broker.connect();
        until(&format!("broker {} has {records} records of {name}", broker.id), || {
            let mut next = 0;
            loop {
                let response = connection.ask(&fetch_request(name, next, 0), 12);
                let bytes = records_of(&response.responses[0].partitions[0]);
                let before = next;
                for batch in Batches::new(&bytes) {
                    next += i64::from(batch.base_offset().0 == next);
                }
                if next == before {
                    return next == records;
                }
            }
        });
    }
}

/// Returns whether `milena cluster health` succeeds, and its output.
pub fn health(cluster: &Cluster) -> (bool, String) {
    let address = &cluster.brokers().next().expect("a running broker").process().address;
    let arguments = ["cluster", "health", "--json", "--bootstrap", address];
    let output = Command::new(milena()).args(arguments).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

pub fn until_healthy(cluster: &Cluster) {
    until("the cluster is healthy", || health(cluster).0);
}

/// Waits until the health check fails with this text.
pub fn until_reported(cluster: &Cluster, text: &str) {
    until(&format!("health reports: {text}"), || {
        let (is_healthy, report) = health(cluster);
        !is_healthy && report.contains(text)
    });
}

/// Returns the directory of a topic's log on a node.
pub fn log_of(cluster: &mut Cluster, node: i32, name: &str) -> PathBuf {
    cluster.node(node).directory().join(format!("{name}-0"))
}

pub fn first_segment(log: &Path) -> PathBuf {
    log.join("00000000000000000000.log")
}

/// Truncates a log's first segment after `count` batches.
pub fn keep_batches(log: &Path, count: usize) {
    let bytes = fs::read(first_segment(log)).unwrap();
    let kept: usize = Batches::new(&bytes).take(count).map(|batch| batch.total_bytes()).sum();
    fs::write(first_segment(log), &bytes[..kept]).unwrap();
}

/// Lists the files in a directory whose names end with `suffix`, sorted.
pub fn files_ending(directory: &Path, suffix: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> = paths.filter(|path| path.to_string_lossy().ends_with(suffix)).collect();
    found.sort();
    found
}

pub fn delete_checkpoints(data_directory: &Path) {
    for path in files_ending(data_directory, "-checkpoint") {
        fs::remove_file(path).unwrap();
    }
}

/// Stops the brokers one by one with SIGTERM, this one last, so that it is the last in sync.
pub fn stop_brokers(cluster: &mut Cluster, last: i32) {
    let others: Vec<i32> = cluster.brokers().map(|it| it.id).filter(|id| *id != last).collect();
    for id in others.into_iter().chain([last]) {
        assert!(cluster.node(id).stop().success());
    }
}

pub fn kill_all(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().filter(|node| node.is_up()).for_each(|node| node.kill());
}
