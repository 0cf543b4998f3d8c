//! Restarts in a new mount, as of a container, and on another machine.

use std::fs;

use milena_harness::process::broker::until;
use milena_harness::process::cluster::Cluster;

use super::support::*;

fn three_nodes() -> Cluster {
    let settings = ["min.insync.replicas=2", "broker.session.timeout.ms=3000"];
    let cluster = Cluster::start(3, &settings);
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
