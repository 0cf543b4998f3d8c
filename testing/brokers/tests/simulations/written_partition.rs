//! The frame of the scenarios that write synced records to one partition throughout, and end by
//! reading all of them.

use std::ops::Range;
use std::time::Duration;

use milena_brokers::host::ClusterSetup;
use milena_client::admin::{Admin, NewTopic};
use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::ids::{NodeId, PartitionIndex};
use tokio::time::{Instant, sleep};

use crate::machines::{Machines, connect, until};

pub const NODES: Range<usize> = 0..3;
pub const TOPIC: &str = "orders";
const PACE: Duration = Duration::from_millis(200);
/// Far less than any slow sync or timeout.
pub const NORMAL_LATENCY: Duration = Duration::from_millis(100);

/// A partition on three nodes.
pub struct Scenario {
    pub machines: Machines,
    pub admin: Admin,
    pub producer: Producer,
    pub leader: usize,
    pub followers: [usize; 2],
    written: usize,
    /// The size of the ISR after each change.
    pub isr_sizes: Vec<usize>,
}

impl Scenario {
    /// The active controller leads the partition.
    pub fn run(adjust: fn(&mut ClusterSetup), steps: impl AsyncFnOnce(&mut Self) + Send + 'static) {
        Self::run_on([0, 1, 2], adjust, steps);
    }

    /// The active controller is the second follower.
    pub fn run_with_following_controller(
        adjust: fn(&mut ClusterSetup),
        steps: impl AsyncFnOnce(&mut Self) + Send + 'static,
    ) {
        Self::run_on([1, 2, 0], adjust, steps);
    }

    /// `replicas` counts hosts from the active controller.
    fn run_on(
        replicas: [usize; 3],
        adjust: fn(&mut ClusterSetup),
        steps: impl AsyncFnOnce(&mut Self) + Send + 'static,
    ) {
        Machines::simulate_with(&[NODES], adjust, async move |machines| {
            let mut scenario = Self::start(machines, replicas).await;
            scenario.write_for(1).await;
            steps(&mut scenario).await;
            scenario.check_records().await;
        });
    }

    async fn start(machines: Machines, replicas: [usize; 3]) -> Self {
        let admin = connect(NODES).await;
        let controller = admin.describe_quorum().await.unwrap().leader_id.0 as usize - 1;
        let hosts = replicas.map(|step| (controller + step) % NODES.end);
        let mut topic = NewTopic::new(TOPIC).config("flush.messages", "1");
        topic.assignment = vec![hosts.map(|host| NodeId(host as i32 + 1)).into()];
        admin.create_topics(&[topic], false).await.unwrap().remove(0).1.unwrap();
        let producer = Producer::new(admin.client().clone(), ProducerOptions::default());
        let [leader, followers @ ..] = hosts;
        Self { machines, admin, producer, leader, followers, written: 0, isr_sizes: vec![3] }
    }

    /// Returns the highest latency.
    pub async fn write_for(&mut self, seconds: u64) -> Duration {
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

    pub async fn require_latency(&mut self, seconds: u64, limit: Duration) {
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

pub fn only(host: usize) -> Range<usize> {
    host..host + 1
}
