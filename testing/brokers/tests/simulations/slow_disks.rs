//! What a cluster does about slow and hung disks, in virtual time. Each scenario writes synced
//! records throughout, and ends by reading all of them.

use std::ops::Range;
use std::time::Duration;

use milena_brokers::disk_speed::DiskSpeed::{self, Hung, Normal, SeemsHung, SlowSyncs};
use milena_brokers::host::ClusterSetup;
use milena_client::admin::{Admin, NewTopic};
use milena_client::client::{Client, ClientOptions};
use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::ids::{NodeId, PartitionIndex};
use tokio::time::{Instant, sleep};

use crate::machines::{Machines, connect, servers, until};

const NODES: Range<usize> = 0..3;
const TOPIC: &str = "orders";
const PACE: Duration = Duration::from_millis(200);
/// Far less than any slow sync.
const NORMAL_LATENCY: Duration = Duration::from_millis(100);

/// A partition on three nodes, which the active controller leads.
struct Scenario {
    machines: Machines,
    admin: Admin,
    producer: Producer,
    leader: usize,
    followers: [usize; 2],
    written: usize,
    /// The size of the ISR after each change.
    isr_sizes: Vec<usize>,
}

impl Scenario {
    fn run(disks: fn(&mut ClusterSetup), steps: impl AsyncFnOnce(&mut Self) + Send + 'static) {
        Machines::simulate_with(&[NODES], disks, async move |machines| {
            let mut scenario = Self::start(machines).await;
            scenario.write_for(1).await;
            steps(&mut scenario).await;
            scenario.check_records().await;
        });
    }

    async fn start(machines: Machines) -> Self {
        let admin = connect(NODES).await;
        let controller = admin.describe_quorum().await.unwrap().leader_id.0 as usize - 1;
        let hosts = [0, 1, 2].map(|step| (controller + step) % NODES.end);
        let mut topic = NewTopic::new(TOPIC).config("flush.messages", "1");
        topic.assignment = vec![hosts.map(|host| NodeId(host as i32 + 1)).into()];
        admin.create_topics(&[topic], false).await.unwrap().remove(0).1.unwrap();
        let producer = Producer::new(admin.client().clone(), ProducerOptions::default());
        let [leader, followers @ ..] = hosts;
        Self { machines, admin, producer, leader, followers, written: 0, isr_sizes: vec![3] }
    }

    async fn set_speed(&self, hosts: Range<usize>, speed: DiskSpeed) {
        self.machines.with_each(hosts, move |host, sim| host.set_disk_speed(sim, speed)).await;
    }

    /// Returns the highest latency.
    async fn write_for(&mut self, seconds: u64) -> Duration {
        let (end, mut highest) = (Instant::now() + Duration::from_secs(seconds), Duration::ZERO);
        while Instant::now() < end {
            let (record, sent_at) = (NewRecord::new(TOPIC), Instant::now());
            let delivery = self.producer.send(record.value(self.written.to_string())).await;
            assert_eq!(delivery.unwrap().wait().await.unwrap().offset.0, self.written as i64);
            highest = highest.max(sent_at.elapsed());
            self.written += 1;
            // No scenario slows or stops only this node, so its metadata is current.
            let sizes =
                self.machines.with_each(only(self.followers[1]), |host, _| host.isr_size(TOPIC));
            self.isr_sizes.extend(sizes.await[0]);
            self.isr_sizes.dedup();
            sleep(PACE).await;
        }
        highest
    }

    async fn require_latency(&mut self, seconds: u64, limit: Duration) {
        let highest = self.write_for(seconds).await;
        assert!(highest <= limit, "a write took {highest:?}; ISR sizes: {:?}", self.isr_sizes);
    }

    async fn check_records(&self) {
        let mut consumer = Consumer::new(self.admin.client(), ConsumerOptions::default());
        consumer.assign(TOPIC, PartitionIndex(0), Start::Beginning);
        let mut values = Vec::new();
        until("all records", async || {
            values.extend(consumer.poll(PACE).await.ok()?.into_iter().flat_map(|it| it.value));
            (values.len() >= self.written).then_some(())
        })
        .await;
        assert_eq!(values, Vec::from_iter((0..self.written).map(|number| number.to_string())));
    }
}

fn one_disk(setup: &mut ClusterSetup) {
    setup.has_early_failover = true;
}

fn two_disks(setup: &mut ClusterSetup) {
    (setup.has_early_failover, setup.has_metadata_disk) = (true, true);
}

fn only(host: usize) -> Range<usize> {
    host..host + 1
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
