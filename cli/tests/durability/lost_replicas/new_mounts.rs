//! Restarts in a new mount, as of a container, and on another machine.

use std::fs;
use std::path::Path;
use std::process::Command;

use milena_harness::process::broker::until;
use milena_harness::process::cluster::{Cluster, FindBy};

use super::support::*;

fn three_nodes() -> Cluster {
    let settings = ["min.insync.replicas=2", "broker.session.timeout.ms=3000"];
    // The usual temporary directory may be on a file system whose new mounts are not recognised.
    let cluster = Cluster::start_in(Path::new("/dev/shm"), 3, &settings);
    fill(&cluster, "orders", &[]);
    cluster
}

/// Makes the loss witness that of an earlier boot.
fn reboot(cluster: &mut Cluster, node: i32) {
    let witness = cluster.node(node).directory().join("loss-witness");
    let text = fs::read_to_string(&witness).unwrap();
    let body = text.split_once("crc=").unwrap().0.replace("boot.id=", "boot.id=earlier-");
    fs::write(witness, format!("{body}crc={:08x}\n", crc32fast::hash(body.as_bytes()))).unwrap();
}

fn two_nodes_serve_in_new_mounts(mut cluster: Cluster) {
    cluster.start_in_new_mounts(&[1, 2]);
    until("a running node leads", || [1, 2].contains(&partition(&cluster, "orders").leader_id.0));
    write(&cluster, "orders", 1);
    until_all_have(&cluster, "orders", RECORDS + 1);
}

#[test]
fn two_of_three_stopped_nodes_serve_after_a_reboot() {
    let mut cluster = three_nodes();
    for node in 1..=3 {
        assert!(cluster.node(node).stop().success());
        reboot(&mut cluster, node);
    }
    two_nodes_serve_in_new_mounts(cluster);
}

#[test]
fn two_of_three_killed_nodes_serve_in_new_mounts() {
    let mut cluster = three_nodes();
    kill_all(&mut cluster);
    two_nodes_serve_in_new_mounts(cluster);
}

#[test]
fn a_restart_does_not_hide_the_power_cut_before_it() {
    let mut cluster = Cluster::split(1, 2, FindBy::Voters, &["min.insync.replicas=1"]);
    fill(&cluster, "orders", &[]);
    stop_brokers(&mut cluster, 3);
    // Nothing on its disk shows that it had more: the file ends in space that was never written.
    let log = log_of(&mut cluster, 3, "orders");
    keep_batches(&log, 12);
    let segment = fs::File::options().write(true).open(first_segment(&log)).unwrap();
    segment.set_len(64 << 10).unwrap();
    fs::remove_file(log.join("reached-offset")).unwrap();
    let directory = cluster.node(3).directory().to_owned();
    delete_checkpoints(&directory);
    for name in ["-marks", "loss-witness"] {
        files_ending(&directory, name).iter().for_each(|path| fs::remove_file(path).unwrap());
    }
    cluster.node(3).start();
    until_reported(&cluster, "orders-0 on node 3: waits for broker 2");
    assert!(cluster.node(3).stop().success());
    cluster.node(3).start();
    cluster.node(2).start();
    until_all_have(&cluster, "orders", RECORDS);
}

#[test]
fn a_directory_from_a_backup_does_not_overrule_an_intact_replica() {
    let mut cluster = Cluster::split(1, 2, FindBy::Voters, &["min.insync.replicas=1"]);
    // The controller trusts such a topic's replicas after a power cut.
    fill(&cluster, "orders", &[("flush.messages", "1")]);
    let (directory, backup) =
        (cluster.node(3).directory().to_owned(), tempfile::tempdir().unwrap());
    let copy = |from: &Path, to: &Path| {
        assert!(Command::new("cp").arg("-aT").args([from, to]).status().unwrap().success());
    };
    assert!(cluster.node(3).stop().success());
    copy(&directory, backup.path());
    cluster.node(3).start();
    until_in_sync(&cluster, "orders", 2);
    write(&cluster, "orders", 5);
    stop_brokers(&mut cluster, 3);
    fs::remove_dir_all(&directory).unwrap();
    copy(backup.path(), &directory);
    cluster.node(3).start();
    until_reported(&cluster, "orders-0 on node 3: waits for broker 2");
    cluster.node(2).start();
    until_all_have(&cluster, "orders", RECORDS + 5);
}
