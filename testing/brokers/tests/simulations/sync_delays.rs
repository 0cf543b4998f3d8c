//! A sync delays only what needs it, and syncs that do not depend on each other overlap. The
//! scenarios abort their transactions, because every transaction version syncs an abort marker.

use std::ops::Range;
use std::time::Duration;

use milena_brokers::disk_speed::DiskSpeed::SlowSyncs;
use milena_brokers::host::ClusterSetup;
use milena_client::admin::{Admin, NewTopic, OffsetSpec};
use milena_client::consumer::Isolation;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::ids::{NodeId, PartitionIndex};
use tokio::time::{Instant, sleep};

use crate::machines::{Machines, POLL_PAUSE, connect, until};
use crate::sync_order::create;
use crate::written_partition::{NODES, only};

/// Many ticks of the simulation, and less than half of a follower's wait at its leader.
const SYNC: Duration = Duration::from_millis(200);
const TRANSACTIONAL_ID: &str = "first";

fn one_coordinator(setup: &mut ClusterSetup) {
    let settings = ["num.partitions=1", "replication.factor=1", "min.isr=1"];
    setup.settings.extend(settings.map(|it| format!("transaction.state.log.{it}")));
}

async fn slow_down(machines: &Machines, hosts: Range<usize>) {
    let speed = SlowSyncs(SYNC.as_millis() as u64);
    machines.with_each(hosts, move |host, sim| host.set_disk_speed(sim, speed)).await;
}

async fn create_on(admin: &Admin, name: &str, replicas: &[&[i32]]) {
    let mut topic = NewTopic::new(name);
    topic.assignment = replicas.iter().map(|it| it.iter().copied().map(NodeId).collect()).collect();
    create(admin, topic).await;
}

/// Returns a producer with connections of its own.
async fn producer(transactional_id: Option<&str>) -> Producer {
    let options = ProducerOptions {
        linger: Duration::ZERO,
        transactional_id: transactional_id.map(str::to_owned),
        ..ProducerOptions::default()
    };
    let producer = Producer::new(connect(NODES).await.client().clone(), options);
    if transactional_id.is_some() {
        producer.init_transactions().await.unwrap();
    }
    producer
}

async fn write(producer: &Producer, topic: &str, partition: i32) {
    let record = NewRecord::new(topic).partition(PartitionIndex(partition)).value("record");
    producer.send(record).await.unwrap().wait().await.unwrap();
}

async fn open_transaction(producer: &Producer, topic: &str, partitions: i32) {
    producer.begin_transaction().unwrap();
    for partition in 0..partitions {
        write(producer, topic, partition).await;
    }
}

/// Returns how long it takes until a record and its marker are committed in every partition.
async fn time_until_marked(admin: &Admin, topic: &str) -> Duration {
    let began_at = Instant::now();
    until("the markers", async || {
        let ends = admin.list_offsets(topic, OffsetSpec::Latest, Isolation::ReadCommitted).await;
        ends.ok()?.iter().all(|end| end.offset.0 == 2).then_some(())
    })
    .await;
    began_at.elapsed()
}

#[test]
fn the_sync_of_a_marker_delays_no_other_partition_of_its_followers() {
    Machines::simulate_with(&[NODES], one_coordinator, async |machines| {
        let admin = connect(NODES).await;
        create_on(&admin, "aborted", &[&[1, 2, 3]]).await;
        create_on(&admin, "plain", &[&[1, 2, 3]]).await;
        let (transactional, plain) = (producer(Some(TRANSACTIONAL_ID)).await, producer(None).await);
        write(&plain, "plain", 0).await;
        open_transaction(&transactional, "aborted", 1).await;
        slow_down(&machines, NODES).await;
        transactional.abort_transaction().await.unwrap();
        let writes = async {
            loop {
                let sent_at = Instant::now();
                write(&plain, "plain", 0).await;
                assert!(sent_at.elapsed() < SYNC / 4, "a write took {:?}", sent_at.elapsed());
                sleep(POLL_PAUSE).await;
            }
        };
        tokio::select! {
            time = time_until_marked(&admin, "aborted") => assert!(time > SYNC / 2, "no slow sync"),
            () = writes => {}
        }
    });
}

#[test]
fn all_replicas_sync_all_markers_of_a_transaction_at_the_same_time() {
    Machines::simulate_with(&[NODES], one_coordinator, async |machines| {
        let admin = connect(NODES).await;
        let replicas: [&[i32]; 3] = [&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
        create_on(&admin, "aborted", &replicas.repeat(3)).await;
        // Its partitions keep a fetch of each follower waiting at each leader.
        create_on(&admin, "idle", &replicas).await;
        let producer = producer(Some(TRANSACTIONAL_ID)).await;
        open_transaction(&producer, "aborted", 9).await;
        slow_down(&machines, NODES).await;
        producer.abort_transaction().await.unwrap();
        let time = time_until_marked(&admin, "aborted").await;
        assert!(SYNC / 2 < time && time < SYNC * 3 / 2, "the markers took {time:?}");
    });
}

#[test]
fn the_sync_of_a_marker_delays_no_other_transaction_at_its_leader() {
    Machines::simulate_with(&[NODES], one_coordinator, async |machines| {
        let admin = connect(NODES).await;
        let (first, second) =
            (producer(Some(TRANSACTIONAL_ID)).await, producer(Some("second")).await);
        let coordinator = admin.client().transaction_coordinator(TRANSACTIONAL_ID).await.unwrap().0;
        let leader = coordinator.0 % 3 + 1;
        for (producer, topic) in [(&first, "aborted"), (&second, "committed")] {
            create_on(&admin, topic, &[&[leader]]).await;
            open_transaction(producer, topic, 1).await;
        }
        slow_down(&machines, only(leader as usize - 1)).await;
        first.abort_transaction().await.unwrap();
        second.commit_transaction().await.unwrap();
        let time = time_until_marked(&admin, "committed").await;
        assert!(time < SYNC / 4, "a marker without a sync took {time:?}");
        assert!(time_until_marked(&admin, "aborted").await > SYNC / 4, "no slow sync");
    });
}
