//! Nodes that start on damaged segments keep every intact record at its offset.

use std::fs;
use std::path::Path;

use milena_harness::command::{CommandLine, assert_contains, milena_line, stdout_of};
use milena_harness::files::{METADATA_LOG, batch_position, first_segment, flip};
use milena_harness::process::broker::{
    batch, fetch, fetch_request, idempotent, produce, records_of, until,
};
use milena_harness::process::cluster::Cluster;
use milena_protocol::record::run::Batches;

use super::support::{filled, until_recovered, *};

const DURABLE: (&str, &str) = ("flush.messages", "1");
/// Bytes of a batch.
const BASE_OFFSET: usize = 7;
const LEADER_EPOCH: usize = 15;
const RECORD: usize = 62;

/// Flips a bit in the n-th batch of a log's first segment.
fn damage(log: &Path, n: usize, byte: usize) {
    let segment = first_segment(log);
    flip(&segment, batch_position(&segment, n) + byte, 8);
}

/// Returns the offsets of the records of the only broker, and the offset after its last batch.
fn consume(cluster: &Cluster, name: &str) -> (Vec<i64>, i64) {
    let (mut connection, mut offsets, mut next) = (cluster.connect(), Vec::new(), 0);
    loop {
        let response = fetch(&mut connection, &fetch_request(name, next, 0));
        let (bytes, before) = (records_of(&response), next);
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
        let mut cluster = filled(Cluster::alone(&[]), &[DURABLE]);
        match is_killed {
            true => cluster.node(1).kill(),
            false => assert!(cluster.node(1).stop().success()),
        }
        damage(&log_of(&mut cluster, 1, "orders"), 10, RECORD);
        cluster.start_in_new_mounts(&[1]);
        write(&cluster, "orders", 1);
        until("the damage is reached", || consume(&cluster, "orders").1 == 10);
        cluster.until_reported("orders-0 offset 10 on node 1");
        cluster.until_reported("intact replica");
        cluster.run("topic skip-damaged orders --partition 0 --i-accept-that-records-are-lost");
        let intact: Vec<i64> = (0..=RECORDS).filter(|offset| *offset != 10).collect();
        until("every intact record", || consume(&cluster, "orders").0 == intact);
    }
}

#[test]
fn replicas_that_are_damaged_in_different_batches_lose_nothing() {
    let mut cluster = filled(Cluster::start(3, &[]), &[DURABLE]);
    cluster.kill_all();
    for (node, batch) in [(1, 3), (2, 10), (3, 19)] {
        damage(&log_of(&mut cluster, node, "orders"), batch, RECORD);
    }
    cluster.start_in_new_mounts(&[1, 2, 3]);
    until_recovered(&cluster, RECORDS);
}

/// Each node has the damage in one topic of each kind, so one of them leads with it.
#[test]
fn a_damaged_header_of_the_last_batch_does_not_spread() {
    let mut cluster = Cluster::start(3, &[]);
    let cases = || (1..=3).flat_map(|node| [BASE_OFFSET, LEADER_EPOCH].map(|byte| (node, byte)));
    let name = |(node, byte)| format!("byte-{byte}-on-{node}");
    cases().for_each(|case| fill(&cluster, &name(case), &[]));
    cluster.kill_all();
    for case @ (node, byte) in cases() {
        damage(&log_of(&mut cluster, node, &name(case)), RECORDS as usize - 1, byte);
    }
    cluster.start_all();
    for case in cases() {
        write(&cluster, &name(case), 1);
        until_all_have(&cluster, &name(case), RECORDS + 1);
    }
    cluster.until_healthy();
}

#[test]
fn the_retry_of_a_damaged_batch_is_not_stored_twice() {
    let mut cluster = filled(Cluster::start(3, &[]), &[]);
    assert_eq!(cluster.write("orders", idempotent(7, 0, 0)), RECORDS);
    write(&cluster, "orders", 1);
    cluster.kill_all();
    for (node, byte) in [(1, RECORD), (2, RECORD), (3, BASE_OFFSET)] {
        damage(&log_of(&mut cluster, node, "orders"), RECORDS as usize, byte);
    }
    cluster.start_all();
    assert_eq!(cluster.write("orders", idempotent(7, 0, 0)), RECORDS);
}

#[test]
fn a_loss_without_another_replica_fails_health_until_it_is_acknowledged() {
    let mut cluster = filled(Cluster::alone(&[]), &[]);
    cluster.node(1).stop();
    let log = log_of(&mut cluster, 1, "orders");
    keep_batches(&log, 12);
    cluster.start_all();
    write(&cluster, "orders", 1);
    assert_eq!(consume(&cluster, "orders").0, Vec::from_iter((0..12).chain([RECORDS])));
    cluster.kill_all();
    cluster.start_all();
    cluster.until_reported("orders-0 on node 1: offsets 12 to 19 are lost");
    fs::remove_file(log.join("lost-records")).unwrap();
    cluster.until_healthy();
}

#[test]
fn the_only_voter_restores_a_damaged_header_of_its_metadata() {
    let mut cluster = filled(Cluster::alone(&[]), &[]);
    cluster.node(1).kill();
    damage(&cluster.node(1).directory().join(METADATA_LOG), 2, LEADER_EPOCH);
    cluster.start_all();
    until_recovered(&cluster, RECORDS);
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
    // One flipped bit would be corrected.
    for byte in [RECORD, RECORD + 1] {
        damage(&directory.join(METADATA_LOG), index, byte);
    }

    assert_contains(&cluster.node(1).spawn().error(), &["are damaged", "milena quorum recover"]);

    let mut recover = milena_line("quorum recover --i-accept-that-metadata-may-be-lost --log-dir");
    assert_contains(&stdout_of(recover.arg(directory)), &["are given up"]);
    cluster.start_all();
    until_all_have(&cluster, "orders", RECORDS);
    assert!(produce(&mut cluster.connect(), "orders", batch(&[1]), -1).error_code.is_none());
}
