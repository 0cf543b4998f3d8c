//! Replicas that start at the end of the bucket.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use milena_harness::process::broker::{
    BROKER, alter, batch, batch_with, create_replicated, large, list, now_ms, produce, until,
};
use milena_harness::process::cluster::topic;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{
    NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp,
};
use milena_protocol::record::BatchOptions;
use milena_storage::{
    DirectoryOptions, LocalRetention, LogConfig, LogCut, LogDirectory, ProducerSnapshot, RealDisk,
};

use super::fixture::{
    EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, OFFLOADED, Tiered, consume, fetch, first_segment,
    metric, offsets,
};

/// A batch with a current timestamp, so that its producer has not expired.
fn idempotent(sequence: i32) -> Bytes {
    let options = BatchOptions {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(sequence),
        ..BatchOptions::default()
    };
    batch_with(options, &[now_ms()])
}

fn until_in_sync(tiered: &Tiered, count: usize) {
    until("the ISR", || topic(&mut tiered.connect(), "t").partitions[0].isr_nodes.len() == count);
}

fn lose_log(tiered: &mut Tiered, id: i32) {
    let node = tiered.cluster.node(id);
    node.stop();
    std::fs::remove_dir_all(node.directory().join("t-0")).unwrap();
}

#[test]
fn followers_free_their_disks_and_serve_the_bucket_after_a_failover() {
    let mut tiered = Tiered::start(3, &[]);
    tiered.create(&OFFLOADED);
    tiered.write(batch(&[1, 2]));
    until("empty disks", || tiered.cluster.up().all(|node| first_segment(node) == Some(2)));
    for node in tiered.cluster.up() {
        assert_eq!(offsets(&consume(&mut node.connect(), 0)), [0]);
    }
    let leader = tiered.elected().id;
    tiered.cluster.node(leader).kill();
    assert_eq!(tiered.write(batch(&[3])), 2);
    tiered.until_offloaded();
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 2]);
}

#[test]
fn an_empty_replica_copies_only_what_is_not_uploaded_and_knows_the_producers() {
    let settings = ["min.insync.replicas=1", "follower.fetch.last.tiered.offset.enable=true"];
    let mut tiered = Tiered::start(3, &settings);
    // The leader keeps everything on its disk, so the replica could copy it.
    tiered.create(&[OFFLOADED[0], ("local.retention.bytes", "1000000"), OFFLOADED[2]]);
    let leader = tiered.elected().id;
    // Elections prefer earlier replicas, so the last one would never lead.
    let replicas = topic(&mut tiered.connect(), "t").partitions.remove(0).replica_nodes;
    let mut followers = replicas.iter().map(|id| id.0).filter(|id| *id != leader);
    let (empty, other) = (followers.next().unwrap(), followers.next().unwrap());
    for sequence in 0..3 {
        tiered.write(idempotent(sequence));
    }
    until("the upload", || tiered.offset(LATEST_TIERED) == 2);
    lose_log(&mut tiered, empty);
    until_in_sync(&tiered, 2);
    tiered.cluster.node(empty).start();
    until_in_sync(&tiered, 3);
    assert_eq!(first_segment(tiered.cluster.node(empty)), Some(3));

    // Each stop hands the partition to a replica that is in sync.
    for _ in 0..4 {
        let leading = tiered.elected().id;
        if leading != empty {
            tiered.cluster.node(leading).stop();
            tiered.connect();
            tiered.cluster.node(leading).start();
            until_in_sync(&tiered, 3);
        }
    }
    assert_eq!(tiered.elected().id, empty, "brokers {leader} and {other} kept leading");
    assert_eq!(tiered.write(idempotent(1)), 1, "the retry was stored again");
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 1, 2]);
}

#[test]
fn a_leader_that_has_lost_its_log_waits_for_the_bucket_and_continues_it() {
    let mut tiered = Tiered::start(1, &[]);
    tiered.create(&OFFLOADED);
    tiered.write(batch(&[1, 2]));
    tiered.until_offloaded();
    lose_log(&mut tiered, 1);
    tiered.set_store_away(true);
    tiered.cluster.node(1).start();
    let node = tiered.elected();
    until("a failed claim", || metric(node, "milena_tier_failing_partitions") > 0.0);
    let rejected = produce(&mut node.connect(), "t", batch(&[3]), -1);
    assert_eq!(rejected.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    let read = fetch(&mut node.connect(), 0, 0);
    assert_eq!(read.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER, "the partition looks empty");
    until("a failing health check", || {
        tiered.health_failure().is_some_and(|it| it.contains("1 partition is unavailable until"))
    });
    tiered.set_store_away(false);
    assert_eq!((tiered.write(batch(&[3])), tiered.offset(EARLIEST)), (2, 0));
    tiered.until_offloaded();
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 2]);
}

/// The disk is as a restored node leaves it if it is killed before it has written the abort marker.
#[test]
fn a_transaction_that_is_open_at_the_end_of_the_bucket_is_aborted_after_a_crash() {
    let mut tiered = Tiered::start(1, &[]);
    tiered.create(&OFFLOADED);
    tiered.write(batch(&[1]));
    tiered.until_offloaded();
    let id = topic(&mut tiered.connect(), "t").topic_id;
    let node = tiered.cluster.node(1);
    node.stop();
    let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
    let directory = LogDirectory::open(node.directory(), options, Arc::new(RealDisk)).unwrap();
    let local_retention = Some(LocalRetention { bytes: 0, ms: -1 });
    let config = LogConfig { local_retention, ..LogConfig::default() };
    let mut log = directory.open_log("t", id, PartitionIndex(0), config).unwrap();
    let transactional = BatchOptions {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(0),
        is_transactional: true,
        ..BatchOptions::default()
    };
    let mut producers = ProducerSnapshot::default();
    producers.apply(&batch_with(transactional, &[now_ms()]));
    let epochs = log.reader().epochs();
    let cut = LogCut { log_start_offset: Offset(0), end: Offset(1), epochs, producers };
    log.start_at_cut(&cut, Timestamp(now_ms())).unwrap();
    drop((log, directory));

    node.start();
    assert_eq!(tiered.write(batch(&[2])), 2, "there is no marker");
    let read = fetch(&mut tiered.connect(), 0, 1);
    let aborted: Vec<_> = read.aborted_transactions.iter().flatten().collect();
    assert_eq!((read.last_stable_offset, aborted.len()), (Offset(3), 1));
}

/// Returns a stopped replica that lacks offset 1, which only the bucket and a dead leader have.
fn with_an_outdated_replica(settings: &[&str]) -> (Tiered, i32) {
    let mut tiered = Tiered::start(3, &[&["min.insync.replicas=1"], settings].concat());
    let unclean = [("unclean.leader.election.enable", "true")];
    let configs = [&OFFLOADED[..], &unclean].concat();
    let mut connection = tiered.cluster.connect();
    let created = create_replicated(&mut connection, "t", 1, 2, &configs);
    assert_eq!(created, ErrorCode::NONE);
    tiered.write(batch(&[1]));
    tiered.until_offloaded();
    let leader = tiered.elected().id;
    let replicas = topic(&mut tiered.connect(), "t").partitions.remove(0).replica_nodes;
    let behind = replicas.iter().map(|id| id.0).find(|id| *id != leader).unwrap();
    tiered.cluster.node(behind).stop();
    until_in_sync(&tiered, 1);
    tiered.write(batch(&[2]));
    tiered.until_offloaded();
    tiered.cluster.node(leader).kill();
    (tiered, behind)
}

#[test]
fn an_uncleanly_elected_leader_does_not_reuse_uploaded_offsets() {
    let (mut tiered, behind) = with_an_outdated_replica(&[]);
    tiered.cluster.node(behind).start();
    assert_eq!(tiered.write(batch(&[3])), 2);
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 1, 2]);
}

#[test]
fn a_replica_that_continues_at_a_cut_keeps_the_records_that_the_bucket_has_lost() {
    for leads in [true, false] {
        let mut tiered = Tiered::start(3, &["min.insync.replicas=1"]);
        let configs = [OFFLOADED[0], OFFLOADED[2], ("unclean.leader.election.enable", "true")];
        let created = create_replicated(&mut tiered.cluster.connect(), "t", 1, 2, &configs);
        assert_eq!(created, ErrorCode::NONE);
        tiered.write(batch(&[1]));
        until("the upload", || tiered.offset(LATEST_TIERED) == 0);
        let (first, leader) = (tiered.objects().remove(0), tiered.elected().id);
        let replicas = topic(&mut tiered.connect(), "t").partitions.remove(0).replica_nodes;
        let behind = replicas.iter().map(|id| id.0).find(|id| *id != leader).unwrap();
        tiered.cluster.node(behind).stop();
        until_in_sync(&tiered, 1);
        tiered.write(batch(&[2]));
        assert_eq!(tiered.alter(&OFFLOADED), ErrorCode::NONE);
        tiered.until_offloaded();
        std::fs::remove_file(first).unwrap();
        if leads {
            tiered.cluster.node(leader).kill();
        }
        let node = tiered.cluster.node(behind);
        node.start();
        until("the cut", || first_segment(node) == Some(2));
        let mut files = std::fs::read_dir(node.directory().join("t-0")).unwrap().flatten();
        assert!(files.any(|file| file.file_name().to_string_lossy().ends_with(".quarantined")));
    }
}

/// Returns a leader that lacks offset 1, and serves while the store is away.
fn leading_without_the_bucket() -> Tiered {
    let (mut tiered, behind) = with_an_outdated_replica(&["milena.tier.wait.for.store=false"]);
    tiered.set_store_away(true);
    tiered.cluster.node(behind).start();
    assert_eq!((tiered.elected().id, tiered.offset(-1)), (behind, 1));
    tiered
}

#[test]
fn a_leader_that_did_not_wait_for_the_store_still_adopts_it_before_its_first_record() {
    let tiered = leading_without_the_bucket();
    tiered.set_store_away(false);
    until("the bucket's end", || list(&mut tiered.connect(), "t", -1, 11).offset.0 == 2);
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 1]);
}

#[test]
fn the_objects_that_a_leader_replaces_stay_for_the_grace_period() {
    let tiered = leading_without_the_bucket();
    assert_eq!(tiered.write(batch(&[3])), 1);
    tiered.set_store_away(false);
    tiered.until_offloaded();
    assert_eq!(tiered.objects().len(), 3);
    // Release 9afe7236 deletes every unlisted object whose name it can parse.
    let copies = tiered.objects().into_iter().map(|object| object.with_extension("kept"));
    assert_eq!(copies.filter(|copy| copy.exists()).count(), 1);
}

#[test]
fn an_empty_leader_waits_for_the_store_whatever_the_setting_says() {
    let mut tiered = Tiered::start(1, &["milena.tier.wait.for.store=false"]);
    tiered.create(&OFFLOADED);
    tiered.write(batch(&[1, 2]));
    tiered.until_offloaded();
    lose_log(&mut tiered, 1);
    tiered.set_store_away(true);
    tiered.cluster.node(1).start();
    let started_at = Instant::now();
    until("the end of the five seconds that other leaders wait", || {
        let rejected = produce(&mut tiered.elected().connect(), "t", batch(&[3]), -1);
        assert_eq!(rejected.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        started_at.elapsed() > Duration::from_secs(7)
    });
    tiered.set_store_away(false);
    assert_eq!(tiered.write(batch(&[3])), 2);
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 2]);
}

#[test]
fn a_new_replica_has_the_records_that_remain_when_tiering_is_switched_off() {
    let mut tiered = Tiered::start(3, &["min.insync.replicas=1"]);
    tiered.create(&[("retention.ms", "-1"), ("segment.bytes", "1048576")]);
    for _ in 0..5 {
        tiered.write(large(300_000));
    }
    assert_eq!(tiered.alter(&[("remote.storage.enable", "true")]), ErrorCode::NONE);
    until("the upload", || tiered.offset(LATEST_TIERED) == 4);
    let leader = tiered.elected().id;
    let new = (1..=3).find(|id| *id != leader).unwrap();
    let rebuild = |tiered: &mut Tiered| {
        lose_log(tiered, new);
        until_in_sync(tiered, 2);
        tiered.cluster.node(new).start();
        until_in_sync(tiered, 3);
        first_segment(tiered.cluster.node(new))
    };
    assert_eq!(rebuild(&mut tiered), Some(0));
    // The leader's disk then starts within an object.
    assert_eq!(tiered.alter(&[("local.retention.bytes", "500000")]), ErrorCode::NONE);
    until("local retention", || tiered.offset(EARLIEST_LOCAL) == 3);
    assert_eq!(rebuild(&mut tiered), Some(3));
    assert_eq!(tiered.alter(&OFF), ErrorCode::NONE);
    until("an empty bucket", || tiered.objects().is_empty());
    tiered.cluster.node(leader).stop();
    assert_eq!(offsets(&consume(&mut tiered.connect(), 3)), [3, 4]);
}

const OFF: [(&str, &str); 2] =
    [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];

#[test]
fn an_empty_leader_waits_for_the_store_after_a_switch_off_and_a_restart() {
    let mut tiered = Tiered::start(1, &[]);
    tiered.create(&OFFLOADED);
    tiered.write(batch(&[1, 2]));
    tiered.until_offloaded();
    tiered.run(&["topic", "delete", "t"]);
    tiered.set_store_away(true);
    tiered.run(&["topic", "restore", "t"]);
    assert_eq!(tiered.alter(&OFF), ErrorCode::NONE);
    tiered.cluster.node(1).kill();
    tiered.cluster.node(1).start();
    until("a failing health check", || {
        let rejected = produce(&mut tiered.elected().connect(), "t", batch(&[3]), -1);
        assert_eq!(rejected.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        tiered.health_failure().is_some_and(|it| it.contains("1 partition is unavailable until"))
    });
    tiered.set_store_away(false);
    assert_eq!(tiered.write(batch(&[3])), 2);
}

/// Returns the leader, and the follower that is elected next, whose disk lacks offsets 0 and 1.
fn with_a_short_follower() -> (Tiered, i32, i32) {
    let settings = ["min.insync.replicas=1", "follower.fetch.last.tiered.offset.enable=true"];
    let mut tiered = Tiered::start(3, &settings);
    tiered.create(&[OFFLOADED[0], ("local.retention.bytes", "1000000"), OFFLOADED[2]]);
    tiered.write(batch(&[1, 2]));
    until("the upload", || tiered.offset(LATEST_TIERED) == 1);
    let (leader, short) = (tiered.elected().id, rebuild_follower(&mut tiered));
    assert_eq!(first_segment(tiered.cluster.node(short)), Some(2));
    (tiered, leader, short)
}

#[test]
fn the_objects_stay_after_tiering_is_switched_off_until_every_disk_has_their_records() {
    let (mut tiered, _, short) = with_a_short_follower();
    assert_eq!(tiered.alter(&OFF), ErrorCode::NONE);
    let report = format!("broker {short} lacks offsets 0 to 1");
    until("a report", || tiered.problems().contains(&report));
    assert_eq!(tiered.objects().len(), 1);
    assert_eq!(rebuild_follower(&mut tiered), short);
    until("the whole log", || first_segment(tiered.cluster.node(short)) == Some(0));
    until("an empty bucket", || tiered.objects().is_empty() && tiered.problems().is_empty());
}

#[test]
fn a_short_follower_that_is_elected_after_tiering_is_switched_off_deletes_nothing() {
    let (mut tiered, leader, short) = with_a_short_follower();
    assert_eq!(tiered.alter(&OFF), ErrorCode::NONE);
    tiered.cluster.node(short).stop();
    until_in_sync(&tiered, 2);
    tiered.cluster.node(short).start();
    until_in_sync(&tiered, 3);
    tiered.cluster.node(leader).stop();
    assert_eq!((tiered.elected().id, tiered.write(batch(&[3]))), (short, 2));
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 2]);
    // A replica that is new meanwhile starts where this leader's disk does.
    std::fs::remove_dir_all(tiered.cluster.node(leader).directory().join("t-0")).unwrap();
    tiered.cluster.node(leader).start();
    until_in_sync(&tiered, 3);
    until("a report", || tiered.problems().contains("lacks offsets 0 to 1"));
    tiered.cluster.node(short).stop();
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 2]);
    tiered.cluster.node(short).start();
    until_in_sync(&tiered, 3);
    assert_eq!(tiered.delete_records(2), 2);
    until("an empty bucket", || tiered.objects().is_empty());
}

#[test]
fn a_short_follower_deletes_nothing_after_the_settings_of_tiering_are_unset() {
    let (mut tiered, leader, short) = with_a_short_follower();
    assert_eq!(tiered.alter(&OFF), ErrorCode::NONE);
    tiered.run(&["topic", "alter", "t", "--unset", OFF[0].0, "--unset", OFF[1].0]);
    tiered.cluster.node(leader).stop();
    assert_eq!((tiered.elected().id, tiered.write(batch(&[3]))), (short, 2));
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 2]);
    tiered.cluster.node(leader).start();
    until_in_sync(&tiered, 3);
    assert_eq!(tiered.delete_records(2), 2);
    until("an empty bucket", || tiered.objects().is_empty());
}

#[test]
fn local_retention_ends_the_wait_for_a_short_follower() {
    let (tiered, ..) = with_a_short_follower();
    assert_eq!(tiered.alter(&OFF), ErrorCode::NONE);
    assert_eq!(tiered.alter(&[("local.retention.ms", "1")]), ErrorCode::NONE);
    until("an empty bucket", || tiered.objects().is_empty());
    assert_eq!(tiered.offset(EARLIEST), 2);
}

/// Replaces the log of a follower, and returns its id.
fn rebuild_follower(tiered: &mut Tiered) -> i32 {
    let leader = tiered.elected().id;
    let replicas = topic(&mut tiered.connect(), "t").partitions.remove(0).replica_nodes;
    let next = replicas.iter().map(|id| id.0).find(|id| *id != leader).unwrap();
    lose_log(tiered, next);
    until_in_sync(tiered, 2);
    tiered.cluster.node(next).start();
    until_in_sync(tiered, 3);
    next
}

#[test]
fn no_replica_skips_the_records_of_a_topic_that_keeps_them_on_its_disks() {
    let settings = ["min.insync.replicas=1", "follower.fetch.last.tiered.offset.enable=true"];
    let mut tiered = Tiered::start(3, &settings);
    tiered.create(&[("remote.storage.enable", "true"), ("retention.ms", "-1")]);
    tiered.write(batch(&[1, 2]));
    until("the upload", || tiered.offset(LATEST_TIERED) == 1);
    let (leader, new) = (tiered.elected().id, rebuild_follower(&mut tiered));
    assert_eq!(tiered.alter(&OFF), ErrorCode::NONE);
    until("an empty bucket", || tiered.objects().is_empty());
    tiered.cluster.node(leader).stop();
    assert_eq!(first_segment(tiered.cluster.node(new)), Some(0));
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0]);
}

#[test]
fn a_new_replica_copies_the_leaders_part_of_a_lost_object() {
    let mut tiered = Tiered::start(3, &["min.insync.replicas=1"]);
    tiered.create(&[("retention.ms", "-1"), ("segment.bytes", "1048576")]);
    for _ in 0..5 {
        tiered.write(large(300_000));
    }
    assert_eq!(tiered.alter(&[OFFLOADED[0], ("local.retention.bytes", "500000")]), ErrorCode::NONE);
    until("local retention", || tiered.offset(EARLIEST_LOCAL) == 3);
    tiered.objects().iter().for_each(|object| std::fs::remove_file(object).unwrap());
    let new = rebuild_follower(&mut tiered);
    assert_eq!(first_segment(tiered.cluster.node(new)), Some(3));
}

#[test]
fn a_follower_keeps_and_uploads_again_what_the_bucket_has_lost() {
    let settings = [
        "min.insync.replicas=1",
        "log.retention.check.interval.ms=100",
        "log.initial.task.delay.ms=0",
    ];
    let mut tiered = Tiered::start(3, &settings);
    tiered.create(&[("remote.storage.enable", "true"), ("retention.ms", "-1")]);
    tiered.write(batch(&[1]));
    until("the upload", || tiered.offset(LATEST_TIERED) == 0);
    let first = tiered.objects().remove(0);
    tiered.write(batch(&[2]));
    let leader = tiered.elected().id;
    let replicas = topic(&mut tiered.connect(), "t").partitions.remove(0).replica_nodes;
    let next = replicas.iter().map(|id| id.0).find(|id| *id != leader).unwrap();
    tiered.cluster.node(next).stop();
    assert_eq!(tiered.alter(&OFFLOADED), ErrorCode::NONE);
    tiered.until_offloaded();
    std::fs::remove_file(first).unwrap();
    tiered.cluster.node(next).start();
    until("the follower's report", || {
        assert_eq!(first_segment(tiered.cluster.node(next)), Some(0), "the last copy is gone");
        metric(tiered.cluster.node(next), "milena_tier_damaged_partitions") > 0.0
    });
    until_in_sync(&tiered, 3);
    tiered.cluster.node(leader).stop();
    assert_eq!(tiered.elected().id, next);
    tiered.until_offloaded();
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 1]);
}

#[test]
fn a_node_that_has_moved_to_another_disk_of_a_running_cluster_uploads_again() {
    let mut tiered = Tiered::start(3, &[]);
    tiered.create(&OFFLOADED);
    let (moved, other) = (tiered.elected().id, tempfile::tempdir().unwrap());
    let (node, copy) = (tiered.cluster.node(moved), other.path().join("copy"));
    let directory = node.directory().to_owned();
    node.stop();
    assert!(Command::new("cp").arg("-a").args([&directory, &copy]).status().unwrap().success());
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::rename(&copy, &directory).unwrap();
    let identity = || std::fs::read(directory.join("bucket-writer")).unwrap();
    let before = identity();
    node.start();
    until("its new identity", || identity() != before);
    until_in_sync(&tiered, 3);
    tiered.cluster.node(moved % 3 + 1).stop();
    tiered.write(batch(&[1]));
    tiered.until_offloaded();
}

/// Says that the original of a copied node will never run again.
fn confirm_copy(tiered: &mut Tiered) {
    std::fs::remove_file(tiered.cluster.node(1).directory().join("bucket-writer")).unwrap();
}

/// A stopped node whose disk is from before offset 1, which the bucket has.
fn with_an_old_copy_of_the_disk() -> Tiered {
    let mut tiered = Tiered::start(1, &[]);
    tiered.create(&OFFLOADED);
    tiered.write(batch(&[1]));
    tiered.until_offloaded();
    let backup = tempfile::tempdir().unwrap();
    let (node, copy) = (tiered.cluster.node(1), backup.path().join("copy"));
    let directory = node.directory().to_owned();
    node.stop();
    assert!(Command::new("cp").arg("-a").args([&directory, &copy]).status().unwrap().success());
    node.start();
    tiered.write(batch(&[2]));
    tiered.until_offloaded();
    tiered.cluster.node(1).stop();
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::rename(&copy, &directory).unwrap();
    tiered
}

#[test]
fn a_start_from_an_old_copy_of_the_disk_keeps_the_newer_records_in_the_bucket() {
    let mut tiered = with_an_old_copy_of_the_disk();
    tiered.cluster.node(1).start();
    until("a report", || tiered.problems().contains("t-0 is unavailable: the data directory is a"));
    confirm_copy(&mut tiered);
    until("the bucket's end", || list(&mut tiered.connect(), "t", -1, 11).offset.0 == 2);
    assert_eq!(tiered.write(batch(&[3])), 2);
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 1, 2]);
}

#[test]
fn records_accepted_on_an_old_copy_of_the_disk_are_not_mistaken_for_uploaded_ones() {
    let mut tiered = with_an_old_copy_of_the_disk();
    confirm_copy(&mut tiered);
    tiered.set_store_away(true);
    tiered.cluster.node(1).start();
    assert_eq!(tiered.write(batch(&[3])), 1);
    let accepted = consume(&mut tiered.connect(), 1);
    tiered.set_store_away(false);
    until("a report", || tiered.problems().contains("has another record at offset 1"));
    assert_eq!((tiered.offset(EARLIEST_LOCAL), tiered.objects().len()), (1, 2));
    let overwrite = [("milena.tier.overwrite.bucket", "true")];
    assert_eq!(alter(&mut tiered.connect(), BROKER, "", &overwrite), ErrorCode::NONE);
    tiered.until_offloaded();
    assert!(consume(&mut tiered.connect(), 1) == accepted);
    assert!(tiered.elected().directory().join("t-0/lost-records").exists());
}

/// Replaces what is in a directory, which itself stays the same.
fn replace_contents(from: &Path, to: &Path) {
    for path in std::fs::read_dir(to).unwrap().map(|entry| entry.unwrap().path()) {
        std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path)).unwrap();
    }
    let mut copy = Command::new("cp");
    assert!(copy.arg("-a").arg(from.join(".")).arg(to).status().unwrap().success());
}

#[test]
fn a_snapshot_deletes_nothing_by_settings_that_its_original_has_changed_since() {
    for outdated in [&OFF[..], &[OFFLOADED[0], ("retention.ms", "1")]] {
        let mut tiered = Tiered::start(1, &[]);
        tiered.create(outdated);
        until("a flush", || tiered.output(&["tier", "flush"]).status.success());
        let (node, snapshot) = (tiered.elected(), tempfile::tempdir().unwrap());
        let directory = node.directory().to_owned();
        node.process().pause();
        replace_contents(&directory, snapshot.path());
        node.process().resume();
        assert_eq!(tiered.alter(&OFFLOADED), ErrorCode::NONE);
        tiered.write(batch(&[1]));
        tiered.until_offloaded();
        tiered.run(&["tier", "flush"]);
        tiered.cluster.node(1).kill();
        replace_contents(snapshot.path(), &directory);
        tiered.cluster.node(1).start();
        until("the conflict", || {
            assert_eq!(tiered.objects().len(), 1, "the only copy is gone");
            tiered.problems().contains("a second writer with this node's id")
        });
    }
}

#[test]
fn an_original_that_restarts_while_it_overwrites_the_bucket_adopts_nothing_of_its_snapshot() {
    let mut tiered = Tiered::start(1, &[]);
    tiered.create(&[("remote.storage.enable", "true"), ("retention.ms", "-1")]);
    tiered.write(batch(&[1]));
    until("the upload", || tiered.offset(LATEST_TIERED) == 0);
    let (manifest, first) = (tiered.folder().join("manifest"), tiered.objects().remove(0));
    let (node, original) = (tiered.cluster.node(1), tempfile::tempdir().unwrap());
    let directory = node.directory().to_owned();
    node.stop();
    replace_contents(&directory, original.path());
    // This run is the snapshot's.
    node.start();
    tiered.write(batch(&[2]));
    assert_eq!(tiered.delete_records(1), 1);
    until("the snapshot's changes", || tiered.offset(LATEST_TIERED) == 1 && !first.exists());
    tiered.cluster.node(1).stop();
    replace_contents(original.path(), &directory);

    // An unreadable manifest delays the comparison.
    let stored = std::fs::read(&manifest).unwrap();
    std::fs::write(&manifest, "damaged").unwrap();
    tiered.cluster.node(1).start();
    until("the conflict", || tiered.problems().contains("a second writer"));
    let overwrite = [("milena.tier.overwrite.bucket", "true")];
    assert_eq!(alter(&mut tiered.connect(), BROKER, "", &overwrite), ErrorCode::NONE);
    until("the token", || !tiered.problems().contains("a second writer"));
    tiered.cluster.node(1).kill();
    std::fs::write(&manifest, stored).unwrap();
    tiered.cluster.node(1).start();
    let identity = || std::fs::read_to_string(directory.join("bucket-writer")).unwrap();
    until("the comparison", || {
        tiered.output(&["tier", "flush"]).status.success()
            && !identity().contains("\"distrusts_bucket\":true")
    });
    assert_eq!((tiered.offset(EARLIEST), tiered.write(batch(&[3]))), (0, 1));
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 1]);
}

#[test]
fn the_earlier_state_of_the_bucket_brings_back_what_a_snapshot_has_deleted() {
    let mut tiered = Tiered::start(1, &[]);
    tiered.create(&OFFLOADED);
    tiered.write(batch(&[1]));
    tiered.until_offloaded();
    let [original, versions] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let directory = tiered.cluster.node(1).directory().to_owned();
    tiered.cluster.node(1).stop();
    replace_contents(&directory, original.path());
    replace_contents(&tiered.bucket(), versions.path());
    // This run is the snapshot's.
    tiered.cluster.node(1).start();
    assert_eq!(tiered.delete_records(1), 1);
    until("an empty bucket", || tiered.objects().is_empty());
    tiered.cluster.node(1).stop();

    replace_contents(original.path(), &directory);
    tiered.cluster.node(1).start();
    until("the conflict", || tiered.problems().contains("a second writer"));
    tiered.cluster.node(1).stop();
    replace_contents(versions.path(), &tiered.bucket());
    tiered.cluster.node(1).start();
    assert_eq!(tiered.write(batch(&[2])), 1);
    tiered.until_offloaded();
    assert_eq!(offsets(&consume(&mut tiered.connect(), 0)), [0, 1]);
}
