//! Replicas of partitions that have lost records while their brokers were down.

use std::fs;

use milena_harness::files::{batch_position, files_ending, first_segment, flip};
use milena_harness::process::broker::{TOPIC, alter, batch, produce, until};
use milena_harness::process::cluster::Cluster;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::record::batch::{HEADER_BYTES, LOG_OVERHEAD_BYTES};
use milena_protocol::record::run::Batches;

use super::support::{SHORT_SESSIONS, cut_power, delete_files, filled, split, until_recovered, *};

const UNCLEAN: (&str, &str) = ("unclean.leader.election.enable", "true");

#[test]
fn each_broker_may_lose_another_partition_in_a_kill_of_all() {
    let mut cluster = Cluster::start(3, &[]);
    let names = |node: i32| ["deleted", "emptied", "cut"].map(|kind| format!("{kind}{node}"));
    (1..=3).flat_map(names).for_each(|name| fill(&cluster, &name, &[]));
    cluster.kill_all();
    for node in 1..=3 {
        let [deleted, emptied, cut] = names(node).map(|name| log_of(&mut cluster, node, &name));
        fs::remove_dir_all(deleted).unwrap();
        keep_batches(&emptied, 0);
        keep_batches(&cut, 7);
        delete_files(cluster.node(node).directory(), "-checkpoint");
    }
    cluster.start_all();
    (1..=3).flat_map(names).for_each(|name| until_all_have(&cluster, &name, RECORDS));
    cluster.until_healthy();
}

/// Kills a broker, and leaves its directory as if its write buffer had been deleted.
fn lose_write_buffer(cluster: &mut Cluster, node: i32) {
    cluster.node(node).kill();
    let witness = cluster.node(node).directory().join("loss-witness-writes");
    fs::write(witness, "0123456789abcdef\n").unwrap();
    // They would show that the buffer held nothing.
    fs::remove_file(cluster.node(node).directory().join("milena-written-marks")).unwrap();
    cluster.node(node).start();
}

#[test]
fn a_lost_write_buffer_of_the_only_replica_fails_the_health_check() {
    let mut cluster = filled(split(1, &[]), &[]);
    lose_write_buffer(&mut cluster, 2);
    cluster.until_reported("offsets from 20 on may be lost");
    fs::remove_file(log_of(&mut cluster, 2, "orders").join("lost-records")).unwrap();
    cluster.until_healthy();
}

#[test]
fn the_only_replica_that_is_lost_with_its_marks_fails_the_health_check() {
    for is_directory_left in [false, true] {
        let mut cluster = filled(split(1, &[]), &[]);
        cluster.node(2).kill();
        let log = log_of(&mut cluster, 2, "orders");
        fs::remove_dir_all(&log).unwrap();
        let disk = cluster.node(2).directory().to_owned();
        if is_directory_left {
            fs::create_dir(&log).unwrap();
            fs::remove_file(disk.join("loss-witness")).unwrap();
        }
        delete_files(&disk, "-checkpoint");
        delete_files(&disk, "-marks");
        cluster.node(2).start();
        cluster.until_reported("offsets from 0 on may be lost");
    }
}

#[test]
fn the_only_replica_that_is_lost_with_its_own_marks_alone_fails_the_health_check() {
    const SLOT_BYTES: usize = 128;
    let mut cluster = filled(split(1, &[]), &[]);
    cluster.node(2).kill();
    fs::remove_dir_all(log_of(&mut cluster, 2, "orders")).unwrap();
    let disk = cluster.node(2).directory().to_owned();
    delete_files(&disk, "-checkpoint");
    for path in files_ending(&disk, "-marks") {
        let mut bytes = fs::read(&path).unwrap();
        // The slots without a topic id belong to no log.
        let of_logs = bytes.chunks_mut(SLOT_BYTES).filter(|slot| slot[..15] != [0; 15]);
        of_logs.for_each(|slot| slot.fill(0));
        fs::write(path, bytes).unwrap();
    }
    cluster.node(2).start();
    cluster.until_reported("offsets from 0 on may be lost");
}

#[test]
fn the_only_replica_on_an_empty_disk_fails_the_health_check() {
    let mut cluster = filled(split(1, &SHORT_SESSIONS), &[UNCLEAN]);
    cluster.node(2).stop();
    empty_disk(&mut cluster, 2);
    cluster.node(2).start();
    cluster.until_reported("offsets from 0 on may be lost (the log is empty");
}

#[test]
fn a_lost_write_buffer_of_one_of_two_replicas_is_no_loss() {
    let mut cluster = filled(split(2, &["min.insync.replicas=1"]), &[]);
    lose_write_buffer(&mut cluster, 2);
    until_recovered(&cluster, RECORDS);
}

#[test]
fn the_last_replica_in_sync_waits_for_the_best_log_also_across_restarts() {
    let mut cluster = filled(split(3, &["min.insync.replicas=1"]), &[]);
    cluster.node(2).stop();
    write(&cluster, "orders", 5);
    stop_brokers(&mut cluster, 4);
    fs::remove_dir_all(log_of(&mut cluster, 4, "orders")).unwrap();
    cluster.node(4).start();
    cluster.node(4).kill();
    delete_files(cluster.node(4).directory(), "-checkpoint");
    cluster.node(4).start();
    cluster.node(2).start();
    cluster.until_reported("orders-0 on node 4: waits for broker 3");
    let rejected = produce(&mut cluster.node(4).connect(), "orders", batch(&[1]), 1);
    assert_eq!(rejected.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    cluster.node(3).start();
    until_recovered(&cluster, RECORDS + 5);
}

#[test]
fn after_a_power_cut_the_last_known_leader_hands_over_to_a_longer_log() {
    let mut cluster = filled(split(2, &["min.insync.replicas=1"]), &[]);
    stop_brokers(&mut cluster, 3);
    cut_power(&log_of(&mut cluster, 3, "orders"));
    for node in [2, 3] {
        delete_files(cluster.node(node).directory(), "-checkpoint");
        fs::remove_file(cluster.node(node).directory().join("loss-witness")).unwrap();
    }
    cluster.node(3).start();
    cluster.until_reported("orders-0 on node 3: waits for broker 2");
    cluster.node(2).start();
    until_recovered(&cluster, RECORDS);
}

#[test]
fn an_uncommitted_record_of_a_former_leader_does_not_replace_committed_ones() {
    let (former, intact, last) = (2, 3, 4);
    let mut cluster = filled(split(3, &["min.insync.replicas=2"]), &[]);
    let write_alone = |cluster: &mut Cluster, node: i32, records: i64| {
        let mut connection = cluster.node(node).connect();
        for _ in 0..records {
            until("the only broker leads", || {
                produce(&mut connection, "orders", batch(&[2]), 1).error_code.is_none()
            });
        }
        assert!(cluster.node(node).stop().success());
    };
    // Both stay eligible, and nothing is committed while one of them is alone.
    cluster.node(intact).stop();
    cluster.node(former).stop();
    write_alone(&mut cluster, last, 10);
    cluster.node(former).start();
    write_alone(&mut cluster, former, 1);
    cluster.node(last).start();
    cluster.node(intact).start();
    until_all_have(&cluster, "orders", RECORDS + 10);

    let only_one = [("min.insync.replicas", "1")];
    assert_eq!(alter(&mut cluster.connect(), TOPIC, "orders", &only_one), ErrorCode::NONE);
    stop_brokers(&mut cluster, last);
    fs::remove_dir_all(log_of(&mut cluster, last, "orders")).unwrap();
    cluster.start_all();
    until_all_have(&cluster, "orders", RECORDS + 10);
    cluster.until_reported("orders-0 on node 2: acks=1 offsets");
    fs::remove_file(log_of(&mut cluster, former, "orders").join("lost-records")).unwrap();
    cluster.until_healthy();
}

/// Kills all brokers, and flips a bit at this position of one batch on each of these.
fn flip_bits(cluster: &mut Cluster, batches: &[(i32, usize)], position: usize) {
    cluster.kill_all();
    for (node, index) in batches {
        let segment = first_segment(&log_of(cluster, *node, "orders"));
        flip(&segment, batch_position(&segment, *index) + position, 0x40);
    }
}

#[test]
fn replicas_that_are_each_damaged_in_another_batch_repair_each_other() {
    let mut cluster = filled(Cluster::start(3, &[]), &[("flush.messages", "1")]);
    flip_bits(&mut cluster, &[(1, 3), (2, 9), (3, 15)], HEADER_BYTES);
    cluster.start_all();
    until_recovered(&cluster, RECORDS);
}

#[test]
fn a_last_batch_with_an_epoch_above_the_partitions_is_fetched_again() {
    const LAST_BYTE_OF_EPOCH: usize = LOG_OVERHEAD_BYTES + 3;
    let mut cluster = filled(Cluster::start(3, &[]), &[]);
    let leader = cluster.partition("orders").leader_id.0;
    flip_bits(&mut cluster, &[(leader, RECORDS as usize - 1)], LAST_BYTE_OF_EPOCH);
    // Nothing is left to restore the header from.
    delete_files(&log_of(&mut cluster, leader, "orders"), "-checkpoint");
    delete_files(cluster.node(leader).directory(), "-marks");
    cluster.start_all();
    write(&cluster, "orders", 1);
    until_recovered(&cluster, RECORDS + 1);
}

#[test]
fn an_eligible_replica_that_starts_first_leaves_the_lead_to_the_other() {
    let mut cluster = filled(split(3, &["min.insync.replicas=2"]), &[]);
    stop_brokers(&mut cluster, 4);
    keep_batches(&log_of(&mut cluster, 4, "orders"), 0);
    cluster.node(4).start();
    cluster.node(3).start();
    until_all_have(&cluster, "orders", RECORDS);
}

#[test]
fn a_replica_that_takes_over_does_not_reuse_the_offsets_that_the_leader_has_lost() {
    let mut cluster = filled(split(2, &["min.insync.replicas=1"]), &[]);
    cluster.node(2).stop();
    write(&cluster, "orders", 5);
    cluster.node(3).stop();
    keep_batches(&log_of(&mut cluster, 3, "orders"), 3);
    cluster.node(3).start();
    cluster.node(2).start();
    cluster.until_reported("offsets 20 to 24 are lost");
    assert_eq!(cluster.write("orders", batch(&[1])), RECORDS + 5);
}

#[test]
fn a_replica_that_takes_over_skips_what_the_leader_may_have_lost_with_its_write_buffer() {
    let mut cluster = filled(split(2, &["min.insync.replicas=1"]), &[]);
    stop_brokers(&mut cluster, 3);
    let log = log_of(&mut cluster, 3, "orders");
    keep_batches(&log, 12);
    fs::write(log.join("incomplete"), "tail\n").unwrap();
    delete_files(cluster.node(3).directory(), "-checkpoint");
    delete_files(cluster.node(3).directory(), "-marks");
    cluster.node(3).start();
    cluster.node(2).start();
    cluster.until_reported("offsets from 20 on may be lost");
    assert_eq!(cluster.write("orders", batch(&[1])), RECORDS + 100_000_000);
}

/// Stops all brokers, and starts them again with an empty disk for broker 3, the last in sync.
fn replace_disk_of_last_leader(min_isr: &str) -> Cluster {
    let mut cluster = filled(split(2, &[&SHORT_SESSIONS[..], &[min_isr]].concat()), &[]);
    stop_brokers(&mut cluster, 3);
    empty_disk(&mut cluster, 3);
    cluster.node(2).start();
    cluster.node(3).start();
    cluster
}

fn empty_disk(cluster: &mut Cluster, node: i32) {
    let disk = cluster.node(node).directory();
    fs::remove_dir_all(disk).unwrap();
    fs::create_dir(disk).unwrap();
}

#[test]
fn an_empty_disk_loses_nothing_that_two_replicas_have_acknowledged() {
    let cluster = replace_disk_of_last_leader("min.insync.replicas=2");
    until_recovered(&cluster, RECORDS);
}

#[test]
fn the_last_known_leader_on_an_empty_disk_hands_over_and_reports_what_it_alone_may_have_had() {
    let cluster = replace_disk_of_last_leader("min.insync.replicas=1");
    cluster.until_reported("offsets from 20 on may be lost");
    assert_eq!(cluster.write("orders", batch(&[1])), RECORDS + 100_000_000);
}

#[test]
fn a_disk_that_returns_after_its_replacement_was_written_to_is_reported() {
    let mut cluster = filled(split(1, &SHORT_SESSIONS), &[UNCLEAN]);
    cluster.node(2).stop();
    let disk = cluster.node(2).directory().to_owned();
    let away = tempfile::tempdir_in(disk.parent().unwrap()).unwrap();
    fs::rename(&disk, away.path().join("disk")).unwrap();
    fs::create_dir(&disk).unwrap();
    cluster.node(2).start();
    let written = cluster.write("orders", batch(&[1]));
    cluster.node(2).stop();
    fs::remove_dir_all(&disk).unwrap();
    fs::rename(away.path().join("disk"), &disk).unwrap();
    cluster.node(2).start();
    cluster.until_reported("offsets from 20 on may be lost");
    assert!(cluster.write("orders", batch(&[1])) > written);
}

#[test]
fn a_replica_without_its_first_segment_fetches_it_again() {
    let mut cluster = filled(split(2, &["min.insync.replicas=1"]), &[("segment.ms", "1")]);
    // A later record begins another segment.
    cluster.write("orders", batch(&[9]));
    stop_brokers(&mut cluster, 3);
    fs::remove_file(first_segment(&log_of(&mut cluster, 3, "orders"))).unwrap();
    cluster.start_all();
    until_recovered(&cluster, RECORDS + 1);
}

#[test]
fn unclean_election_ends_the_wait_for_a_broker_that_is_gone() {
    let mut cluster = filled(split(3, &["min.insync.replicas=1"]), &[]);
    stop_brokers(&mut cluster, 4);
    keep_batches(&log_of(&mut cluster, 4, "orders"), 3);
    cluster.node(4).start();
    cluster.node(3).start();
    cluster.until_reported("waits for broker 2");
    assert_eq!(alter(&mut cluster.connect(), TOPIC, "orders", &[UNCLEAN]), ErrorCode::NONE);
    until_all_have(&cluster, "orders", RECORDS);
}

#[test]
fn committed_records_that_a_follower_truncates_are_quarantined() {
    let mut cluster = filled(split(2, &["min.insync.replicas=1"]), &[UNCLEAN]);
    cluster.node(2).stop();
    write(&cluster, "orders", 5);
    cluster.node(3).stop();
    cluster.node(2).start();
    write(&cluster, "orders", 1);
    cluster.node(3).start();
    until_all_have(&cluster, "orders", RECORDS + 1);
    cluster.until_reported("orders-0 on node 3: committed offsets 20 to 24 were truncated");
    let kept = files_ending(&log_of(&mut cluster, 3, "orders"), ".quarantined");
    let bytes = fs::read(&kept[0]).unwrap();
    let offsets: Vec<i64> = Batches::new(&bytes).map(|batch| batch.base_offset().0).collect();
    assert_eq!(offsets, [20, 21, 22, 23, 24]);
}
