//! What a cluster does about slow and hung disks, in virtual time.

use std::ops::Range;
use std::time::Duration;

use milena_brokers::disk_speed::DiskSpeed::{self, Hung, Normal, SeemsHung, SlowSyncs};
use milena_brokers::host::ClusterSetup;
use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_client::producer::{Producer, ProducerOptions};
use tokio::time::sleep;

use crate::machines::servers;
use crate::written_partition::{NODES, NORMAL_LATENCY, Scenario, only};

impl Scenario {
    async fn set_speed(&self, hosts: Range<usize>, speed: DiskSpeed) {
        self.machines.with_each(hosts, move |host, sim| host.set_disk_speed(sim, speed)).await;
    }
}

fn one_disk(setup: &mut ClusterSetup) {
    setup.has_early_failover = true;
}

fn two_disks(setup: &mut ClusterSetup) {
    (setup.has_early_failover, setup.has_metadata_disk) = (true, true);
}

#[test]
fn a_hung_data_disk_pauses_writes_for_at_most_two_seconds() {
    for is_leader in [false, true] {
        Scenario::run(two_disks, async move |it| {
            it.set_speed(only(if is_leader { it.leader } else { it.followers[0] }), Hung).await;
            it.require_latency(3, Duration::from_secs(2)).await;
            assert_eq!(it.isr_sizes, [3, 2]);
        });
    }
}

/// Only the node tests cover existing clients: a simulated socket cannot be shut down from outside.
#[test]
fn new_clients_avoid_a_hung_leader_and_controller_within_seven_seconds() {
    Scenario::run(one_disk, async |it| {
        it.set_speed(only(it.leader), Hung).await;
        sleep(Duration::from_secs(6)).await;
        let hung_first = [servers(only(it.leader)), servers(only(it.followers[0]))].join(",");
        let client = Client::connect(ClientOptions::new(&hung_first)).await.unwrap();
        it.producer = Producer::new(client.clone(), ProducerOptions::default());
        it.admin = Admin::new(client);
        it.require_latency(2, Duration::from_secs(1)).await;
        assert_eq!(it.isr_sizes, [3, 2]);
    });
}

#[test]
fn a_wrong_verdict_loses_no_record() {
    Scenario::run(one_disk, async |it| {
        it.set_speed(only(it.leader), SeemsHung).await;
        it.write_for(8).await;
        assert_eq!(it.isr_sizes, [3, 2]);
        it.machines.cut_power(NODES).await;
        it.set_speed(NODES, Normal).await;
        it.machines.start(NODES).await;
    });
}

#[test]
fn a_slow_node_returns_to_a_partition_that_needs_it() {
    Scenario::run(two_disks, async |it| {
        it.set_speed(only(it.followers[0]), SlowSyncs(1_500)).await;
        it.write_for(5).await;
        assert_eq!(it.isr_sizes, [3, 2]);
        it.machines.with_each(only(it.leader), |host, sim| host.kill(sim)).await;
        it.require_latency(10, Duration::from_secs(20)).await;
    });
}

#[test]
fn equally_slow_nodes_all_stay_in_sync() {
    Scenario::run(two_disks, async |it| {
        it.set_speed(NODES, SlowSyncs(1_500)).await;
        assert!(it.write_for(15).await >= Duration::from_millis(1_500), "the fault has no effect");
        it.set_speed(NODES, Normal).await;
        it.write_for(2).await;
        assert_eq!(it.isr_sizes, [3]);
    });
}

#[test]
fn a_lasting_fault_and_its_relapse_cause_one_demotion() {
    Scenario::run(one_disk, async |it| {
        let slow = only(it.followers[0]);
        it.set_speed(slow.clone(), SlowSyncs(700)).await;
        it.write_for(15).await;
        for speed in [SlowSyncs(700), Normal, SlowSyncs(2_000), Normal] {
            it.set_speed(slow.clone(), speed).await;
            it.require_latency(4, NORMAL_LATENCY).await;
        }
        assert_eq!(it.isr_sizes, [3, 2]);
        sleep(Duration::from_secs(65)).await;
        it.require_latency(1, NORMAL_LATENCY).await;
        assert_eq!(it.isr_sizes, [3, 2, 3], "the hold has ended");
    });
}
