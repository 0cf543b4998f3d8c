//! A broken path between the only two replicas of a partition, in virtual time.

use std::ops::Range;
use std::time::Duration;

use milena_brokers::host::{ClusterSetup, name};
use milena_client::admin::NewTopic;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::ids::NodeId;
use tokio::time::{Instant, sleep};

use crate::machines::{Machines, connect, until};

const NODES: Range<usize> = 0..3;
const TOPIC: &str = "orders";
const PACE: Duration = Duration::from_millis(500);

/// Returns the highest latency.
async fn write_records(producer: &Producer, count: usize) -> Duration {
    let mut highest = Duration::ZERO;
    for index in 0..count {
        let (record, sent_at) = (NewRecord::new(TOPIC).value(index.to_string()), Instant::now());
        producer.send(record).await.unwrap().wait().await.unwrap();
        highest = highest.max(sent_at.elapsed());
        sleep(PACE).await;
    }
    highest
}

#[test]
fn a_single_topic_with_two_replicas_continues_within_five_seconds() {
    let detect = |setup: &mut ClusterSetup| setup.has_early_failover = true;
    Machines::simulate_with(&[NODES], detect, async move |machines| {
        let admin = connect(NODES).await;
        let controller = admin.describe_quorum().await.unwrap().leader_id.0 as usize - 1;
        let hosts = [1, 2].map(|step| (controller + step) % NODES.end);
        let mut topic = NewTopic::new(TOPIC).config("min.insync.replicas", "1");
        topic.assignment = vec![hosts.map(|host| NodeId(host as i32 + 1)).to_vec()];
        admin.create_topics(&[topic], false).await.unwrap().remove(0).1.unwrap();
        let producer = Producer::new(admin.client().clone(), ProducerOptions::default());
        write_records(&producer, 2).await;

        turmoil::hold(name(hosts[0]), name(hosts[1]));
        for (count, limit) in [(1, Duration::from_secs(5)), (20, PACE)] {
            let highest = write_records(&producer, count).await;
            assert!(highest <= limit, "a write took {highest:?}");
        }

        turmoil::release(name(hosts[0]), name(hosts[1]));
        until("all replicas are in sync", async || {
            let sizes = machines.with_each(NODES, |host, _| host.isr_size(TOPIC)).await;
            (sizes[hosts[0]] == Some(2)).then_some(())
        })
        .await;
    });
}
