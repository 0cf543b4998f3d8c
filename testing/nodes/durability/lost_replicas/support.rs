//! Shared helpers: writing records, damaging files, and checking the outcome.

use std::fs;
use std::path::{Path, PathBuf};

use milena_harness::files::{batch_position, files_ending, first_segment};
use milena_harness::process::broker::{batch, fetch, fetch_request, records_of, until};
use milena_harness::process::cluster::{Cluster, FindBy};
use milena_harness::settings::STABLE_LEADERS;
use milena_protocol::record::run::Batches;

/// The number of records in each topic, one per batch.
pub const RECORDS: i64 = 20;
/// Sessions that end soon after a broker does, but not when one heartbeat is late.
pub const SHORT_SESSIONS: [&str; 3] =
    ["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=300", STABLE_LEADERS];

/// Creates a topic on all brokers and writes [`RECORDS`] records.
pub fn fill(cluster: &Cluster, name: &str, configs: &[(&str, &str)]) {
    let replicas = cluster.brokers().count();
    cluster.create(name, 1, replicas as i16, configs);
    cluster.until_in_sync(name, replicas);
    write(cluster, name, RECORDS);
}

/// Gives a cluster the topic `orders`.
pub fn filled(cluster: Cluster, configs: &[(&str, &str)]) -> Cluster {
    fill(&cluster, "orders", configs);
    cluster
}

/// Starts controller 1, and brokers with ids from 2.
pub fn split(brokers: usize, settings: &[&str]) -> Cluster {
    Cluster::split(1, brokers, FindBy::Voters, settings)
}

/// Writes records with acks=all.
pub fn write(cluster: &Cluster, name: &str, records: i64) {
    for _ in 0..records {
        cluster.write(name, batch(&[1]));
    }
}

/// Waits until all running brokers are in sync, and each serves exactly these offsets from 0 on.
pub fn until_all_have(cluster: &Cluster, name: &str, records: i64) {
    cluster.until_in_sync(name, cluster.brokers().count());
    for broker in cluster.brokers() {
        let mut connection = broker.connect();
        until(&format!("broker {} has {records} records of {name}", broker.id), || {
            let mut next = 0;
            loop {
                let bytes = records_of(&fetch(&mut connection, &fetch_request(name, next, 0)));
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

/// Waits until all running brokers have the records of `orders`, and the cluster is healthy.
pub fn until_recovered(cluster: &Cluster, records: i64) {
    until_all_have(cluster, "orders", records);
    cluster.until_healthy();
}

/// Returns the directory of a topic's log on a node.
pub fn log_of(cluster: &mut Cluster, node: i32, name: &str) -> PathBuf {
    cluster.node(node).directory().join(format!("{name}-0"))
}

/// Truncates a log's first segment after `count` batches.
pub fn keep_batches(log: &Path, count: usize) {
    let segment = first_segment(log);
    let kept = batch_position(&segment, count);
    fs::write(&segment, &fs::read(&segment).unwrap()[..kept]).unwrap();
}

/// Leaves 12 batches, and no sign of more: the file ends in space that was never written.
pub fn cut_power(log: &Path) {
    keep_batches(log, 12);
    fs::File::options().write(true).open(first_segment(log)).unwrap().set_len(64 << 10).unwrap();
    fs::remove_file(log.join("reached-offset")).unwrap();
}

pub fn delete_files(directory: &Path, suffix: &str) {
    files_ending(directory, suffix).iter().for_each(|path| fs::remove_file(path).unwrap());
}

/// Stops the brokers one by one with SIGTERM, this one last, so that it is the last in sync.
pub fn stop_brokers(cluster: &mut Cluster, last: i32) {
    let others: Vec<i32> = cluster.brokers().map(|it| it.id).filter(|id| *id != last).collect();
    for id in others.into_iter().chain([last]) {
        assert!(cluster.node(id).stop().success());
    }
}
