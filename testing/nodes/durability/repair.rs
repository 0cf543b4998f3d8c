//! Real nodes find damaged segments, serve none of their bytes, and repair them.

use std::path::{Path, PathBuf};

use milena_harness::command::{CommandLine, assert_contains, milena_line, stdout};
use milena_harness::files::{batch_position, files_ending, flip};
use milena_harness::group_client::write_in_open_transaction;
use milena_harness::process::broker::{
    fetch_committed, fetch_request, large, now_ms, produce, records_of, until,
};
use milena_harness::process::cluster::{Cluster, Node};
use milena_harness::settings::{AUTHORIZER, FAST_SCRUBBER};
use milena_protocol::api::fetch::FetchRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_protocol::record::run::Batches;
use serde_json::Value;

const TOPIC: &str = "orders";
/// Enough batches of one record for three sealed segments.
const RECORDS: i64 = 35;
const VALUE_BYTES: usize = 100_000;
const SKIP: &str = "topic skip-damaged orders --partition 0";
const CONFIRMED_SKIP: &str = "topic skip-damaged orders -p 0 --i-accept-that-records-are-lost";
const NO_SCRUBBER: &str = "milena.log.scrub.bytes.per.second=0";

/// Starts a cluster whose nodes all have the topic's records, and returns the leader's id too.
fn filled(nodes: usize, settings: &[&str]) -> (Cluster, i32) {
    let cluster = Cluster::live(nodes, settings);
    let configs = [("segment.bytes", "1048576"), ("retention.ms", "-1")];
    cluster.create(TOPIC, 1, nodes as i16, &configs);
    let leader = cluster.leader(TOPIC).id;
    for _ in 0..RECORDS {
        cluster.write(TOPIC, large(VALUE_BYTES));
    }
    for node in cluster.up() {
        // The producer snapshot of a roll is written once the sealed segment has its final form.
        until("sealed segments", || {
            let segments = segments(node);
            segments.len() == 4 && segments[3].with_extension("snapshot").exists()
        });
    }
    (cluster, leader)
}

fn segments(node: &Node) -> Vec<PathBuf> {
    files_ending(&node.directory().join("orders-0"), ".log")
}

/// Flips a bit in a byte of a file's n-th batch, in place.
fn damage(path: &Path, n: usize, byte: usize) {
    flip(path, batch_position(path, n) + byte, 0x40);
}

/// Fetches the offsets of the records from `next` on, until the end or a retriable error.
fn fetch(node: &Node, next: &mut i64, offsets: &mut Vec<i64>) -> ErrorCode {
    let mut connection = node.connect();
    while *next < RECORDS {
        let response = connection.ask(&fetch_request(TOPIC, *next, 100), 12);
        let partition = &response.responses[0].partitions[0];
        let records = records_of(partition);
        assert_ne!(partition.error_code, ErrorCode::CORRUPT_MESSAGE, "clients do not retry this");
        if records.is_empty() {
            return partition.error_code;
        }
        for batch in Batches::new(&records) {
            assert_eq!(batch.verify_crc(), Ok(()), "damaged bytes were served");
            offsets.extend((batch.record_count() > 0).then_some(batch.base_offset().0));
            *next = batch.next_offset().0;
        }
    }
    ErrorCode::NONE
}

/// Returns the offsets that a consumer gets from a node, retrying as clients do.
fn consume(node: &Node) -> Vec<i64> {
    let (mut next, mut offsets) = (0, Vec::new());
    until("the end of the log", || {
        fetch(node, &mut next, &mut offsets).is_none() && next >= RECORDS
    });
    offsets
}

fn verify(directory: &Path) -> (Option<i32>, Value) {
    let output = milena_line("log verify --json").arg(directory).output().unwrap();
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap())
}

#[test]
fn a_consumer_gets_every_record_from_a_leader_with_flipped_bits() {
    let (mut cluster, leader) = filled(3, &[NO_SCRUBBER]);
    let files = segments(cluster.node(leader));
    let intact: Vec<_> = files[..3].iter().map(|path| std::fs::read(path).unwrap()).collect();
    damage(&files[0], 3, 5_000);
    // The base offset, which the checksum does not cover.
    damage(&files[1], 2, 7);
    assert_eq!(consume(cluster.node(leader)), Vec::from_iter(0..RECORDS));
    cluster.until_healthy();
    assert!(files.iter().zip(&intact).all(|(path, bytes)| std::fs::read(path).unwrap() == *bytes));
}

#[test]
fn emptied_and_missing_segments_are_fetched_again_after_a_restart() {
    let (mut cluster, leader) = filled(3, &[NO_SCRUBBER]);
    let other = leader % 3 + 1;
    let (emptied, missing) = (segments(cluster.node(leader)), segments(cluster.node(other)));
    cluster.kill_all();
    std::fs::write(&emptied[1], b"").unwrap();
    std::fs::remove_file(&missing[2]).unwrap();
    cluster.start_all();
    for node in cluster.up() {
        assert_eq!(consume(node), Vec::from_iter(0..RECORDS), "node {}", node.id);
    }
    cluster.until_healthy();
}

#[test]
fn the_scrubber_repairs_different_damage_on_every_replica_without_a_reader() {
    let (cluster, _) = filled(3, &FAST_SCRUBBER);
    let intact = std::fs::read(&segments(&cluster.nodes[0])[0]).unwrap();
    for node in cluster.up() {
        damage(&segments(node)[0], 2 * node.id as usize, 900);
    }
    for node in cluster.up() {
        until("the repair", || std::fs::read(&segments(node)[0]).unwrap() == intact);
        assert_eq!(files_ending(&node.directory().join("orders-0"), ".quarantined").len(), 1);
    }
    cluster.until_healthy();
}

#[test]
fn a_repair_waits_for_the_replica_that_has_a_copy() {
    let (mut cluster, leader) = filled(3, &FAST_SCRUBBER);
    let absent = leader % 3 + 1;
    cluster.node(absent).stop();
    cluster.up().for_each(|node| node.process().pause());
    for node in cluster.up() {
        damage(&segments(node)[0], 4, 900);
    }
    cluster.up().for_each(|node| node.process().resume());
    cluster.until_unhealthy(&format!("broker {absent} is unavailable"));
    cluster.node(absent).start();
    assert_eq!(consume(cluster.node(leader)), Vec::from_iter(0..RECORDS));
    cluster.until_healthy();
}

#[test]
fn unnoticed_damage_is_repaired_before_the_intact_replica_is_removed() {
    let (cluster, _) = filled(3, &[NO_SCRUBBER]);
    let files: Vec<PathBuf> = cluster.up().map(|node| segments(node).remove(2)).collect();
    let intact = std::fs::read(&files[0]).unwrap();
    for remaining in [&[1, 2][..], &[1]] {
        let files = &files[..remaining.len()];
        for file in files {
            // A single flipped bit could be corrected without a copy.
            (900..904).for_each(|byte| damage(file, 4, byte));
        }
        cluster.reassign(TOPIC, remaining);
        cluster.until_in_sync(TOPIC, remaining.len());
        let is_repaired = files.iter().all(|file| std::fs::read(file).unwrap() == intact);
        assert!(is_repaired, "the replicas {remaining:?} are damaged");
    }
}

/// Starts two nodes that have both found the same batch damaged.
fn damaged_beyond_repair() -> Cluster {
    let (cluster, _) = filled(2, &[NO_SCRUBBER]);
    for node in cluster.up() {
        (900..904).for_each(|byte| damage(&segments(node)[0], 4, byte));
    }
    for node in cluster.up() {
        assert_eq!(fetch(node, &mut 0, &mut Vec::new()), ErrorCode::KAFKA_STORAGE_ERROR);
    }
    cluster
}

#[test]
fn a_damaged_log_holds_back_only_its_own_reassignment() {
    let cluster = damaged_beyond_repair();
    cluster.create("intact", 1, 2, &[]);
    cluster.reassign(TOPIC, &[1]);
    cluster.reassign("intact", &[1]);
    until("the other reassignment", || cluster.replicas("intact") == [[1]]);
    assert_eq!(cluster.replicas(TOPIC), [[1, 2]]);
}

#[test]
fn a_command_names_the_damaged_log_that_it_waits_for() {
    let cluster = damaged_beyond_repair();
    let altering = cluster.spawn("topic alter orders --replicas 1");
    until("the reason", || altering.stdout().contains("has a damaged log"));
    assert_contains(&altering.stdout(), &["orders-0 waits: broker "]);
}

#[test]
fn one_command_skips_offsets_that_no_replica_has() {
    let (mut cluster, _) = filled(2, &[NO_SCRUBBER]);
    let (first, second) = (segments(cluster.node(1)), segments(cluster.node(2)));
    // The first replica loses more than the second, which can return the rest.
    for n in 3..7 {
        damage(&first[0], n, 900);
    }
    damage(&second[0], 4, 900);
    for node in cluster.up() {
        assert_eq!(fetch(node, &mut 0, &mut Vec::new()), ErrorCode::KAFKA_STORAGE_ERROR);
    }
    cluster.until_unhealthy("2 damaged ranges have no intact replica");
    cluster.until_unhealthy("orders-0 offset 4 on node 2 (checksum mismatch): milena topic skip-");
    assert_eq!(cluster.output(SKIP).status.code(), Some(1), "it needs a confirmation");
    cluster.assert_prints(&format!("{SKIP} --dry-run"), &["4"]);
    for node in cluster.up() {
        assert_eq!(fetch(node, &mut 4, &mut Vec::new()), ErrorCode::KAFKA_STORAGE_ERROR);
    }
    let skipped = cluster.json(CONFIRMED_SKIP);
    assert_eq!(skipped["lost"], serde_json::json!([{ "first_offset": 4, "last_offset": 4 }]));
    let rest: Vec<i64> = (0..RECORDS).filter(|offset| *offset != 4).collect();
    for node in cluster.up() {
        assert_eq!(consume(node), rest, "node {}", node.id);
    }
    cluster.until_healthy();
}

#[test]
fn a_transaction_whose_outcome_is_lost_is_shown_before_it_is_aborted() {
    let mut cluster = Cluster::start(1, &FAST_SCRUBBER);
    cluster.create(TOPIC, 1, 1, &[]);
    write_in_open_transaction(&mut cluster.connect(), "writer", TOPIC, now_ms());
    cluster.run("txn abort writer --yes");
    assert_eq!(produce(&mut cluster.connect(), TOPIC, large(100), -1).base_offset.0, 2);
    let node = cluster.node(1);
    node.stop();
    let segment = segments(node).remove(0);
    (17..78).for_each(|byte| damage(&segment, 1, byte));
    std::fs::remove_file(segment.with_extension("txnindex")).unwrap();
    node.start();
    cluster.until_unhealthy("1 damaged range has no intact replica");
    assert_contains(&stdout(&cluster.output(SKIP)), &["Skipping aborts them"]);
    let skipped = cluster.json(CONFIRMED_SKIP);
    assert_eq!(skipped["undecided_transactions"][0]["last_offset"], 0);
    until("the abort", || {
        let read = fetch_committed(&mut cluster.connect(), TOPIC, 0);
        read.last_stable_offset.0 == 3 && read.aborted_transactions.iter().flatten().count() == 1
    });
}

#[test]
fn a_new_snapshot_replaces_a_damaged_metadata_log_and_a_damaged_snapshot() {
    let (mut cluster, _) = filled(1, &FAST_SCRUBBER);
    let directory = cluster.node(1).directory().join("__cluster_metadata-0");
    for extension in [".log", ".checkpoint"] {
        let path = files_ending(&directory, extension).remove(0);
        damage(&path, 1, 70);
        let is_intact = |bytes: &[u8]| Batches::new(bytes).all(|it| it.verify_crc().is_ok());
        until("the replacement", || std::fs::read(&path).map_or(true, |bytes| is_intact(&bytes)));
        cluster.until_healthy();
    }
    cluster.node(1).restart();
    assert_eq!(consume(cluster.node(1)), Vec::from_iter(0..RECORDS));
}

#[test]
fn a_voter_starts_with_a_damaged_metadata_log_and_fetches_it_again() {
    let (mut cluster, _) = filled(3, &[NO_SCRUBBER]);
    let directory = cluster.node(3).directory().to_owned();
    // Recovery then skips the batches, as it does after a long run.
    let tail_marks = || std::fs::read_to_string(directory.join("milena-tail-checkpoint"));
    until("a tail mark", || tail_marks().is_ok_and(|marks| marks.contains("__cluster_metadata")));
    cluster.node(3).kill();
    damage(&files_ending(&directory.join("__cluster_metadata-0"), ".log")[0], 2, 65);
    cluster.node(3).start();
    assert_eq!(consume(cluster.node(3)), Vec::from_iter(0..RECORDS));
    cluster.until_healthy();
}

#[test]
fn log_verify_names_the_damaged_offsets_of_a_stopped_node() {
    let (mut cluster, _) = filled(1, &[NO_SCRUBBER]);
    let node = cluster.node(1);
    node.stop();
    let (status, report) = verify(node.directory());
    assert_eq!((status, &report["intact"]), (Some(0), &Value::Bool(true)), "{report}");
    let files = segments(node);
    damage(&files[0], 3, 900);
    std::fs::write(&files[1], b"").unwrap();
    let (status, report) = verify(&node.directory().join("orders-0"));
    let offsets = |it: &Value| (it["first_offset"].as_i64(), it["last_offset"].as_i64());
    let damage: Vec<_> =
        report["logs"][0]["damage"].as_array().unwrap().iter().map(offsets).collect();
    assert_eq!((status, damage), (Some(1), vec![(Some(3), Some(3)), (Some(10), Some(19))]));
}

const ACLS: [&str; 2] = [AUTHORIZER, "allow.everyone.if.no.acl.found=true"];

/// Lets everyone describe the topic, and do nothing else with it.
fn restrict_topic(cluster: &Cluster) {
    cluster.run("acl add * describe --topic orders");
    for node in cluster.up() {
        let denied = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        until("the ACL", || fetch(node, &mut 0, &mut Vec::new()) == denied);
    }
}

#[test]
fn a_node_reads_for_a_repair_without_a_permission_on_the_topic() {
    let (cluster, _) = filled(1, &ACLS);
    restrict_topic(&cluster);
    let request = FetchRequest { replica_id: NodeId(-2), ..fetch_request(TOPIC, 0, 0) };
    let error = || cluster.connect().ask(&request, 12).responses[0].partitions[0].error_code;
    assert_eq!(error(), ErrorCode::NONE);
    // With an entry for the cluster, the client is no longer allowed to act as a node.
    cluster.run("acl add * describe --cluster");
    until("the ACL", || error() == ErrorCode::TOPIC_AUTHORIZATION_FAILED);
}

#[test]
fn a_skip_needs_the_permission_to_delete_records() {
    let (cluster, _) = filled(1, &[FAST_SCRUBBER, ACLS].concat());
    restrict_topic(&cluster);
    damage(&segments(&cluster.nodes[0])[1], 1, 900);
    cluster.until_unhealthy("1 damaged range has no intact replica");
    for line in [&format!("topic skip-damaged {TOPIC} --partition 0 --dry-run"), CONFIRMED_SKIP] {
        cluster.assert_fails(line, &["you are not authorized to delete records of orders"]);
    }
}

/// Starts a cluster on logs from which Apache Kafka has compacted offset 3 away. On node 1, the
/// batch at offset 2 has moved there.
fn adopted_with_moved_batch(nodes: usize) -> Cluster {
    let (mut cluster, _) = filled(nodes, &[]);
    cluster.kill_all();
    for node in &cluster.nodes {
        let (root, path) = (node.directory(), segments(node).remove(0));
        let bytes = std::fs::read(&path).unwrap();
        let mut batches: Vec<_> = Batches::new(&bytes).map(|it| it.bytes().to_vec()).collect();
        batches.remove(3);
        batches[2][7] ^= u8::from(node.id == 1);
        std::fs::write(&path, batches.concat()).unwrap();
        std::fs::remove_file(path.with_extension("index")).unwrap();
        std::fs::remove_file(path.with_file_name("leader-epoch-checkpoint.deleted")).unwrap();
        for name in ["recovery-point-offset-checkpoint", "cleaner-offset-checkpoint"] {
            std::fs::write(root.join(name), "0\n1\norders 0 10\n").unwrap();
        }
    }
    cluster.start_all();
    cluster
}

#[test]
fn a_batch_that_has_moved_before_its_adoption_returns_to_where_the_others_have_it() {
    let mut cluster = adopted_with_moved_batch(3);
    until("the end of the comparisons", || {
        cluster.up().all(|node| !node.directory().join("orders-0/unconfirmed-offsets").exists())
    });
    let expected: Vec<_> = (0..RECORDS).filter(|offset| *offset != 3).collect();
    (1..=3).for_each(|id| assert_eq!(consume(cluster.node(id)), expected, "node {id}"));
    cluster.until_healthy();
}

#[test]
fn two_replicas_that_disagree_on_an_adopted_batch_report_it() {
    adopted_with_moved_batch(2).until_unhealthy("another replica has them at offset");
}
