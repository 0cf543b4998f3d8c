//! Reassignments while the disk of one broker is full.

use milena_harness::command::CommandLine;
use milena_harness::milena;
use milena_harness::process::broker::{batch, in_parallel, until};
use milena_harness::process::cluster::Cluster;
use milena_harness::process::small_disk::SmallDisk;
use milena_harness::rest_client::{call, cluster_path};
use milena_harness::settings::HTTP;

use crate::rest::fixture::{assert_response, send_form};

/// Starts three nodes, and returns once the controller knows that broker 2 is full. That broker
/// lacks a record of the topic `stuck`. The topic `orders` is on broker 1.
fn start() -> Option<(Cluster, SmallDisk)> {
    let disk = SmallDisk::make(64)?;
    let mut cluster = Cluster::listed(3, &[HTTP]);
    // It may become the active controller, which needs space to start a reassignment.
    let metadata = format!("metadata.log.dir={}", cluster.node(2).directory().display());
    cluster.node(2).set(metadata);
    cluster.node(2).set(format!("log.dirs={}", disk.path().join("data").display()));
    in_parallel(cluster.nodes.iter_mut(), |node| match node.id {
        2 => node.launch(disk.command(milena())),
        _ => node.start(),
    });
    cluster.until_live(&[1, 2, 3]);
    for topic in ["orders", "stuck"] {
        cluster.until_created(topic, 1, 1, &[]);
    }
    cluster.until_success("topic move orders --to 1");
    cluster.until_success("topic move stuck --to 2");
    cluster.reassign("stuck", &[2, 1, 3]);
    cluster.until_in_sync("stuck", 3);
    disk.fill();
    until("another broker leads", || cluster.partition("stuck").leader_id.0 != 2);
    cluster.write("stuck", batch(&[1]));
    cluster.until_in_sync("stuck", 2);
    Some((cluster, disk))
}

#[test]
fn rest_and_the_console_say_why_a_reassignment_waits() {
    let Some((cluster, _disk)) = start() else { return };
    cluster.reassign("stuck", &[2, 3]);
    let (node, reason) = (&cluster.nodes[0], "2 has a full disk");
    let path = format!("{}/reassignment-progress", cluster_path(node));
    until("the reason in REST", || {
        let progress = &call(node, "GET", &path, "").json()["data"][0];
        progress["is_blocked"] == true && progress["wait_reason"].to_string().contains(reason)
    });
    until("the reason in the console", || {
        call(node, "GET", "/console/moves", "").body.contains(reason)
    });
}

#[test]
fn the_console_plans_around_a_full_broker() {
    let Some((cluster, _disk)) = start() else { return };
    let node = &cluster.nodes[0];
    until("a drain to broker 3", || {
        call(node, "GET", "/console/nodes/1/drain?fewer=yes", "").body.contains(": 1 to node 3")
    });
    let form = "topic=orders&partition=&nodes=2%2C3&rate=";
    assert_response(&send_form(node, "/console/moves", form), 303, "");
    until("the move to broker 3", || cluster.replicas("orders") == [[3]]);
}

#[test]
fn a_move_to_several_brokers_avoids_a_full_one() {
    let Some((cluster, _disk)) = start() else { return };
    let _command = cluster.spawn("topic move orders --to 2,3");
    until("the move to broker 3", || cluster.replicas("orders") == [[3]]);
}
