//! What a cluster does about broken links and a wrong clock, in virtual time.

use std::time::Duration;

use milena_brokers::host::ClusterSetup;
use milena_brokers::plan::{Fault, Remote};
use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_client::producer::{Producer, ProducerOptions};
use milena_protocol::ids::PartitionIndex;
use tokio::time::{sleep, timeout};

use crate::machines::{POLL_PAUSE, servers, until};
use crate::written_partition::{NORMAL_LATENCY, Scenario, TOPIC, only};

const LONGEST_PAUSE: Duration = Duration::from_secs(5);
const LONGEST_REDIRECT: Duration = Duration::from_secs(10);
const EIGHT_DAYS_MS: i64 = 8 * 86_400_000;

/// The shorter timeouts of other simulations would end a pause without any detection.
fn default_timeouts(setup: &mut ClusterSetup) {
    setup.has_early_failover = true;
    setup.settings.push("replica.socket.timeout.ms=30000".to_owned());
}

fn frequent_retention(setup: &mut ClusterSetup) {
    setup.settings.push("log.retention.check.interval.ms=500".to_owned());
}

/// Breaks the link between the leader and a follower, which both still reach the controller.
fn require_short_pause(fault: fn(usize, usize) -> Fault) {
    Scenario::run_with_following_controller(default_timeouts, async move |it| {
        it.machines.inflict(fault(it.leader, it.followers[0])).await;
        let pause = it.write_for(5).await;
        assert!(pause > NORMAL_LATENCY, "the fault has no effect");
        assert!(pause <= LONGEST_PAUSE, "a write took {pause:?}; ISR sizes: {:?}", it.isr_sizes);
        it.require_latency(5, NORMAL_LATENCY).await;
    });
}

#[test]
fn a_broken_link_pauses_writes_for_at_most_five_seconds() {
    require_short_pause(Fault::Drop);
}

#[test]
fn a_link_that_breaks_in_either_direction_pauses_writes_for_at_most_five_seconds() {
    require_short_pause(Fault::DropOneWay);
    require_short_pause(|leader, follower| Fault::DropOneWay(follower, leader));
}

#[test]
fn silent_connections_pause_writes_for_at_most_five_seconds() {
    require_short_pause(|leader, follower| Fault::Silence(leader, Remote::Node(follower)));
}

#[test]
fn a_broker_whose_connections_to_the_controller_go_silent_keeps_its_session() {
    Scenario::run_with_following_controller(default_timeouts, async |it| {
        it.machines.inflict(Fault::Silence(it.leader, Remote::Controller)).await;
        it.require_latency(12, LONGEST_PAUSE).await;
        assert_eq!(it.isr_sizes, [3]);
    });
}

#[test]
fn a_consumer_leaves_a_cut_off_leader_within_ten_seconds() {
    for remote in [Remote::Peers, Remote::Controller] {
        Scenario::run_with_following_controller(default_timeouts, async move |it| {
            let mut consumer = Consumer::new(it.admin.client(), ConsumerOptions::default());
            consumer.assign(TOPIC, PartitionIndex(0), Start::Beginning);
            until("the first records", async || {
                consumer.poll(POLL_PAUSE).await.ok()?;
                consumer.is_at_end().then_some(())
            })
            .await;
            it.machines.inflict(Fault::Sever(it.leader, remote)).await;
            let read = until("a new record", async || consumer.poll(POLL_PAUSE).await.ok()?.pop());
            // Another client writes, so that the consumer cannot learn from the producer.
            let write = async {
                sleep(LONGEST_REDIRECT - Duration::from_secs(2)).await;
                let options = ClientOptions::new(&servers(only(it.followers[1])));
                let client = Client::connect(options).await.unwrap();
                it.producer = Producer::new(client.clone(), ProducerOptions::default());
                it.admin = Admin::new(client);
                it.write_for(1).await;
            };
            let (read, ()) = tokio::join!(timeout(LONGEST_REDIRECT, read), write);
            assert!(read.is_ok(), "the consumer stays with a leader that has lost {remote:?}");
            assert_eq!(it.isr_sizes, [3, 2]);
        });
    }
}

#[test]
fn a_leader_whose_clock_is_eight_days_ahead_deletes_nothing() {
    Scenario::run(frequent_retention, async |it| {
        it.machines.inflict(Fault::Jump(it.leader, EIGHT_DAYS_MS)).await;
        it.write_for(10).await;
        it.machines.inflict(Fault::Jump(it.leader, -EIGHT_DAYS_MS)).await;
    });
}
