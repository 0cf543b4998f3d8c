//! Restarts in a new mount, as of a container, and on another machine.

use std::fs;
use std::path::Path;

use milena_harness::files::{copy_directory, simulate_reboot};
use milena_harness::process::broker::{batch, produce, until};
use milena_harness::process::cluster::Cluster;

use super::support::{SHORT_SESSIONS, cut_power, delete_files, filled, split, *};

fn three_nodes() -> Cluster {
    let settings = [&SHORT_SESSIONS[..], &["min.insync.replicas=2"]].concat();
    // The usual temporary directory may be on a file system whose new mounts are not recognised.
    filled(Cluster::start_in(Path::new("/dev/shm"), 3, &settings), &[])
}

/// Returns a cluster whose leader has lost power after a write with `acks`, and is back in sync.
fn after_power_cut_of_leader(acks: i16, settings: &[&str]) -> Cluster {
    let mut cluster = filled(split(2, settings), &[("min.insync.replicas", "1")]);
    let leader = cluster.leader("orders").id;
    let response = produce(&mut cluster.node(leader).connect(), "orders", batch(&[1]), acks);
    assert!(response.error_code.is_none());
    // Nothing is left to truncate, just as if later records had gone with the page cache.
    until_all_have(&cluster, "orders", RECORDS + 1);
    cluster.node(leader).kill();
    simulate_reboot(cluster.node(leader).directory());
    cluster.node(leader).start();
    until_all_have(&cluster, "orders", RECORDS + 1);
    cluster
}

#[test]
fn a_power_cut_of_a_leader_with_acks_1_is_a_possible_loss() {
    after_power_cut_of_leader(1, &[]).until_reported("acks=1 offsets from");
}

#[test]
fn a_power_cut_of_a_leader_with_acks_all_is_no_loss() {
    after_power_cut_of_leader(-1, &[]).until_healthy();
}

#[test]
fn below_level_6_the_use_of_acks_1_is_not_stored() {
    after_power_cut_of_leader(1, &["milena.initial.version=0"]).until_healthy();
}

fn two_nodes_serve_in_new_mounts(mut cluster: Cluster) {
    cluster.start_in_new_mounts(&[1, 2]);
    until("a running node leads", || [1, 2].contains(&cluster.partition("orders").leader_id.0));
    write(&cluster, "orders", 1);
    until_all_have(&cluster, "orders", RECORDS + 1);
}

#[test]
fn two_of_three_stopped_nodes_serve_after_a_reboot() {
    let mut cluster = three_nodes();
    for node in 1..=3 {
        assert!(cluster.node(node).stop().success());
        simulate_reboot(cluster.node(node).directory());
    }
    two_nodes_serve_in_new_mounts(cluster);
}

#[test]
fn two_of_three_killed_nodes_serve_in_new_mounts() {
    let mut cluster = three_nodes();
    cluster.kill_all();
    two_nodes_serve_in_new_mounts(cluster);
}

#[test]
fn a_restart_does_not_hide_the_power_cut_before_it() {
    let mut cluster = filled(split(2, &["min.insync.replicas=1"]), &[]);
    stop_brokers(&mut cluster, 3);
    cut_power(&log_of(&mut cluster, 3, "orders"));
    let directory = cluster.node(3).directory().to_owned();
    delete_files(&directory, "-checkpoint");
    delete_files(&directory, "-marks");
    delete_files(&directory, "loss-witness");
    cluster.node(3).start();
    cluster.until_reported("orders-0 on node 3: waits for broker 2");
    assert!(cluster.node(3).stop().success());
    cluster.node(3).start();
    cluster.node(2).start();
    until_all_have(&cluster, "orders", RECORDS);
}

#[test]
fn a_directory_from_a_backup_does_not_overrule_an_intact_replica() {
    let mut cluster = split(2, &["min.insync.replicas=1"]);
    // The controller trusts such a topic's replicas after a power cut.
    fill(&cluster, "orders", &[("flush.messages", "1")]);
    let (directory, backup) =
        (cluster.node(3).directory().to_owned(), tempfile::tempdir().unwrap());
    assert!(cluster.node(3).stop().success());
    copy_directory(&directory, backup.path());
    cluster.node(3).start();
    cluster.until_in_sync("orders", 2);
    write(&cluster, "orders", 5);
    stop_brokers(&mut cluster, 3);
    fs::remove_dir_all(&directory).unwrap();
    copy_directory(backup.path(), &directory);
    cluster.node(3).start();
    cluster.until_reported("orders-0 on node 3: waits for broker 2");
    cluster.node(2).start();
    until_all_have(&cluster, "orders", RECORDS + 5);
}
