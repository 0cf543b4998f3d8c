//! Nodes that start on damaged segments keep every intact record at its offset.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;

use milena_harness::milena;
use milena_harness::process::broker::{
    batch, fetch_request, idempotent, produce, records_of, until,
};
use milena_harness::process::cluster::Cluster;
use milena_protocol::record::run::Batches;

use super::support::*;

const DURABLE: (&str, &str) = ("flush.messages", "1");
/// Bytes of a batch.
const BASE_OFFSET: usize = 7;
const LEADER_EPOCH: usize = 15;
const RECORD: usize = 62;

/// Flips a bit in the n-th batch of a log's first segment.
fn flip(log: &Path, n: usize, byte: usize) {
    let bytes = fs::read(first_segment(log)).unwrap();
    let position = Batches::new(&bytes).take(n).map(|it| it.total_bytes()).sum::<usize>() + byte;
    let file = fs::File::options().write(true).open(first_segment(log)).unwrap();
    file.write_all_at(&[bytes[position] ^ 8], position as u64).unwrap();
}

fn run_milena(arguments: &[&str], last: &str) -> String {
    let output = Command::new(milena()).args(arguments).arg(last).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the offsets of the records of the only broker, and the offset after its last batch.
fn consume(cluster: &Cluster, name: &str) -> (Vec<i64>, i64) {
    let (mut connection, mut offsets, mut next) = (cluster.connect(), Vec::new(), 0);
    loop {
        let response = connection.ask(&fetch_request(name, next, 0), 12);
        let (bytes, before) = (records_of(&response.responses[0].partitions[0]), next);
        for batch in Batches::new(&bytes) {
            offsets.extend((batch.record_count() > 0).then_some(batch.base_offset().0));
            next = batch.next_offset().0;
        }
        if next == before {
            return (offsets, next);
        }
    }
}

#[test]
fn a_flipped_bit_costs_the_only_replica_one_batch_and_no_offset() {
    for is_killed in [false, true] {
        let mut cluster = Cluster::alone(&[]);
        fill(&cluster, "orders", &[DURABLE]);
        match is_killed {
            true => cluster.node(1).kill(),
            false => assert!(cluster.node(1).stop().success()),
        }
        flip(&log_of(&mut cluster, 1, "orders"), 10, RECORD);
        cluster.start_in_new_mounts(&[1]);
        write(&cluster, "orders", 1);
        until("the damage is reached", || consume(&cluster, "orders").1 == 10);
        until_reported(&cluster, "orders-0 offset 10 on node 1");
        until_reported(&cluster, "intact replica");
        let skip = ["topic", "skip-damaged", "orders", "--partition", "0"];
        let skip = [&skip[..], &["--i-accept-that-records-are-lost", "--bootstrap"]].concat();
        run_milena(&skip, &cluster.node(1).address());
        let intact: Vec<i64> = (0..=RECORDS).filter(|offset| *offset != 10).collect();
        until("every intact record", || consume(&cluster, "orders").0 == intact);
    }
}

#[test]
fn replicas_that_are_damaged_in_different_batches_lose_nothing() {
    let mut cluster = Cluster::start(3, &[]);
    fill(&cluster, "orders", &[DURABLE]);
    kill_all(&mut cluster);
    for (node, batch) in [(1, 3), (2, 10), (3, 19)] {
        flip(&log_of(&mut cluster, node, "orders"), batch, RECORD);
    }
    cluster.start_in_new_mounts(&[1, 2, 3]);
    until_all_have(&cluster, "orders", RECORDS);
    until_healthy(&cluster);
}

/// Each node has the damage in one topic of each kind, so one of them leads with it.
#[test]
fn a_damaged_header_of_the_last_batch_does_not_spread() {
    let mut cluster = Cluster::start(3, &[]);
    let cases = || (1..=3).flat_map(|node| [BASE_OFFSET, LEADER_EPOCH].map(|byte| (node, byte)));
    let name = |(node, byte)| format!("byte-{byte}-on-{node}");
    cases().for_each(|case| fill(&cluster, &name(case), &[]));
    kill_all(&mut cluster);
    for case @ (node, byte) in cases() {
        flip(&log_of(&mut cluster, node, &name(case)), RECORDS as usize - 1, byte);
    }
    cluster.start_all();
    for case in cases() {
        write(&cluster, &name(case), 1);
        until_all_have(&cluster, &name(case), RECORDS + 1);
    }
    until_healthy(&cluster);
}

#[test]
fn the_retry_of_a_damaged_batch_is_not_stored_twice() {
    let mut cluster = Cluster::start(3, &[]);
    fill(&cluster, "orders", &[]);
    let send = |cluster: &Cluster| {
        let mut offset = None;
        until("the batch is acknowledged", || {
            let mut responses = cluster
                .brokers()
                .map(|it| produce(&mut it.connect(), "orders", idempotent(7, 0, 0), -1));
            offset = responses.find(|it| it.error_code.is_none()).map(|it| it.base_offset.0);
            offset.is_some()
        });
        offset
    };
    assert_eq!(send(&cluster), Some(RECORDS));
    write(&cluster, "orders", 1);
    kill_all(&mut cluster);
    for (node, byte) in [(1, RECORD), (2, RECORD), (3, BASE_OFFSET)] {
        flip(&log_of(&mut cluster, node, "orders"), RECORDS as usize, byte);
    }
    cluster.start_all();
    assert_eq!(send(&cluster), Some(RECORDS));
}

#[test]
fn a_loss_without_another_replica_fails_health_until_it_is_acknowledged() {
    let mut cluster = Cluster::alone(&[]);
    fill(&cluster, "orders", &[]);
    cluster.node(1).stop();
    let log = log_of(&mut cluster, 1, "orders");
    keep_batches(&log, 12);
    cluster.start_all();
    write(&cluster, "orders", 1);
    assert_eq!(consume(&cluster, "orders").0, Vec::from_iter((0..12).chain([RECORDS])));
    kill_all(&mut cluster);
    cluster.start_all();
    until_reported(&cluster, "orders-0 on node 1: offsets 12 to 19 are lost");
    fs::remove_file(log.join("lost-records")).unwrap();
    until_healthy(&cluster);
}

#[test]
fn the_only_voter_restores_a_damaged_header_of_its_metadata() {
    let mut cluster = Cluster::alone(&[]);
    fill(&cluster, "orders", &[]);
    cluster.node(1).kill();
    flip(&cluster.node(1).directory().join(METADATA_LOG), 2, LEADER_EPOCH);
    cluster.start_all();
    until_all_have(&cluster, "orders", RECORDS);
    until_healthy(&cluster);
}

#[test]
fn the_only_voter_gives_up_intact_metadata_only_on_command() {
    let mut cluster = Cluster::alone(&[]);
    ["orders", "later", "last"].into_iter().for_each(|name| fill(&cluster, name, &[]));
    cluster.node(1).kill();
    let directory = cluster.node(1).directory().to_owned();
    let bytes = fs::read(first_segment(&directory.join(METADATA_LOG))).unwrap();
    let creates_later = |bytes: &[u8]| bytes.windows(5).any(|it| it == b"later");
    let index = Batches::new(&bytes).map(|it| it.bytes()).position(creates_later).unwrap();
    flip(&directory.join(METADATA_LOG), index, RECORD);

    let output = tempfile::NamedTempFile::new().unwrap();
    assert!(!cluster.node(1).attempt(output.reopen().unwrap()).wait().unwrap().success());
    let error = fs::read_to_string(output.path()).unwrap();
    assert!(error.contains("are damaged") && error.contains("milena quorum recover"), "{error}");

    let recover = ["quorum", "recover", "--i-accept-that-metadata-may-be-lost", "--log-dir"];
    assert!(run_milena(&recover, directory.to_str().unwrap()).contains("are given up"));
    cluster.start_all();
    until_all_have(&cluster, "orders", RECORDS);
    assert!(produce(&mut cluster.connect(), "orders", batch(&[1]), -1).error_code.is_none());
}
