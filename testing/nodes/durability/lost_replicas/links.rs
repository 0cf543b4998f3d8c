//! Logs whose directories are symbolic links.

use std::fs;
use std::os::unix::fs::symlink;

use milena_harness::command::CommandLine;
use milena_harness::files::METADATA_LOG;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::Cluster;

use super::support::{filled, split, until_recovered, *};

#[test]
fn linked_partitions_and_metadata_keep_their_records() {
    let (mut cluster, elsewhere) = (Cluster::alone(&[]), tempfile::tempdir().unwrap());
    fill(&cluster, "orders", &[]);
    cluster.node(1).stop();
    for name in ["orders-0", METADATA_LOG] {
        let (path, target) = (cluster.node(1).directory().join(name), elsewhere.path().join(name));
        fs::rename(&path, &target).unwrap();
        symlink(&target, &path).unwrap();
    }
    cluster.start_all();
    until_recovered(&cluster, RECORDS);
}

#[test]
fn a_linked_partition_moves_to_another_disk() {
    let root = tempfile::tempdir().unwrap();
    let [first, second, target] = ["first", "second", "target"].map(|it| root.path().join(it));
    let directories = format!("log.dirs={},{}", first.display(), second.display());
    let mut cluster = filled(Cluster::alone(&[&directories]), &[]);
    cluster.node(1).stop();
    let (from, to) =
        if first.join("orders-0").exists() { (first, second) } else { (second, first) };
    fs::rename(from.join("orders-0"), &target).unwrap();
    symlink(&target, from.join("orders-0")).unwrap();
    cluster.start_all();
    cluster.run(&format!("cluster disks move orders --broker 1 --to {}", to.display()));
    until("the old files are gone", || fs::read_dir(&target).unwrap().count() == 0);
    until_all_have(&cluster, "orders", RECORDS);
}

#[test]
fn a_dangling_link_fails_health_and_another_replica_leads() {
    let mut cluster = filled(split(2, &["min.insync.replicas=2"]), &[]);
    stop_brokers(&mut cluster, 3);
    let (log, target) =
        (log_of(&mut cluster, 3, "orders"), cluster.node(3).directory().join("gone"));
    fs::remove_dir_all(&log).unwrap();
    symlink(&target, &log).unwrap();
    cluster.node(3).start();
    cluster.node(2).start();
    cluster.until_reported(&format!("the symbolic link to {}", target.display()));
    until("the other replica leads", || cluster.partition("orders").leader_id.0 == 2);
}
