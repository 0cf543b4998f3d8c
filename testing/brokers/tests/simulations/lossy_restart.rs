//! A leader loses an acknowledged record, and returns long before the only replica that has it.

use std::ops::Range;
use std::time::Duration;

use milena_brokers::host::{ClusterSetup, SimulatedHost};
use milena_brokers::planted::PlantedBug;
use milena_client::admin::NewTopic;
use milena_protocol::ids::NodeId;
use tokio::time::sleep;

use crate::machines::{Machines, connect, until};
use crate::sync_order::{create, produce, record_count, upgrade};

const TOPIC: &str = "orders";
/// The third node has no replica, and forms a quorum with the leader.
const NODES: Range<usize> = 0..3;
const LEADER: Range<usize> = 0..1;
const FOLLOWER: Range<usize> = 1..2;
/// Longer than a leader that doubts its log waits for a better one, so that only its removal from
/// the eligible replicas saves the record.
const FOLLOWER_DOWNTIME: Duration = Duration::from_secs(45);

#[test]
fn a_lossy_restart_waits_for_the_replica_that_has_the_record() {
    restart_leader(|_| {}, true);
}

#[test]
fn a_lossy_restart_that_keeps_its_place_loses_the_record() {
    restart_leader(|setup| setup.bug = Some(PlantedBug::LossyRestartStaysInIsr), false);
}

fn restart_leader(adjust: fn(&mut ClusterSetup), keeps_all: bool) {
    Machines::simulate_with(&[NODES], adjust, async move |machines| {
        let (admin, mut topic) = (connect(NODES).await, NewTopic::new(TOPIC));
        topic.assignment = vec![vec![NodeId(1), NodeId(2)]];
        upgrade(&admin, "eligible.leader.replicas.version", 1).await;
        create(&admin, topic).await;
        // A log whose directory is lost would be noticed anyway.
        produce(&admin, TOPIC).await;
        machines.await_periodic_sync(LEADER.start).await;
        produce(&admin, TOPIC).await;
        machines.with_each(FOLLOWER, SimulatedHost::kill).await;
        machines.cut_power(LEADER).await;

        machines.start(LEADER).await;
        sleep(FOLLOWER_DOWNTIME).await;
        machines.start(FOLLOWER).await;
        until("both replicas are in sync", async || {
            let sizes = machines.with_each(LEADER, |host, _| host.isr_size(TOPIC)).await;
            sizes[0].filter(|size| *size == 2)
        })
        .await;
        let count = record_count(&connect(NODES).await, TOPIC).await;
        assert_eq!(count == 2, keeps_all, "{count} of 2 records are left");
    });
}
