//! Offsets in a transaction of librdkafka, whose group has another node as its coordinator.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use milena_harness::process::broker::{create_replicated, until};
use milena_harness::process::cluster::{Cluster, topic};
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::error_code::ErrorCode;
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaResult;
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

const PARTITIONS: i32 = 3;
/// The timeout for each condition.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);
/// The key types of coordinator lookups.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

const SETTINGS: [&str; 5] = [
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=6",
    "transaction.state.log.num.partitions=6",
    "transaction.state.log.min.isr=2",
    "min.insync.replicas=2",
];

fn cluster() -> Cluster {
    let cluster = Cluster::start(3, &SETTINGS);
    cluster.until_live(&[1, 2, 3]);
    for name in ["t", "out"] {
        until("a topic is created", || {
            let mut connection = cluster.connect();
            let code = create_replicated(&mut connection, name, PARTITIONS, 3, &[]);
            matches!(code, ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS)
        });
        for node in &cluster.nodes {
            let mut connection = node.connect();
            until("the topic is led", || {
                let found = topic(&mut connection, name);
                let leaders: BTreeSet<i32> =
                    found.partitions.iter().map(|p| p.leader_id.0).collect();
                leaders == BTreeSet::from([1, 2, 3])
            });
        }
    }
    cluster
}

fn config(cluster: &Cluster, settings: &[(&str, &str)]) -> ClientConfig {
    let servers: Vec<&str> = cluster.up().map(|node| node.process().address.as_str()).collect();
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", servers.join(","));
    config.set("reconnect.backoff.max.ms", "500");
    config.set("topic.metadata.refresh.interval.ms", "2000");
    for (name, value) in settings {
        config.set(*name, *value);
    }
    config
}

fn producer(cluster: &Cluster, settings: &[(&str, &str)]) -> BaseProducer {
    config(cluster, settings).set("linger.ms", "0").create().unwrap()
}

fn transactional(cluster: &Cluster, id: &str) -> BaseProducer {
    let settings = [("transactional.id", id), ("transaction.timeout.ms", "60000")];
    let producer = producer(cluster, &settings);
    producer.init_transactions(TIMEOUT).unwrap();
    producer
}

fn consumer(cluster: &Cluster, group: &str) -> BaseConsumer {
    let settings = [("group.id", group), ("isolation.level", "read_committed")];
    config(cluster, &settings)
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .set("session.timeout.ms", "10000")
        .create()
        .unwrap()
}

/// Writes a value to each partition, and waits until all of them are acknowledged.
fn write(producer: &BaseProducer, topic: &str, value: &str) -> KafkaResult<()> {
    for partition in 0..PARTITIONS {
        let record = BaseRecord::<(), str>::to(topic).partition(partition).payload(value);
        producer.send(record).map_err(|(error, _)| error)?;
    }
    producer.flush(TIMEOUT)
}

/// Returns the coordinator of a group or a transactional id, according to a running node.
fn coordinator(cluster: &Cluster, key_type: i8, key: &str) -> i32 {
    let mut found = -1;
    until("a live coordinator", || {
        let request = FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec![key.into()],
            ..Default::default()
        };
        let response = cluster.connect().ask(&request, 4).coordinators.remove(0);
        found = response.node_id.0;
        let at = format!("{}:{}", &*response.host, response.port);
        cluster.up().any(|node| node.id == found && node.process().address == at)
    });
    found
}

/// Finds a key of the given type that this node coordinates.
fn key_of(cluster: &Cluster, key_type: i8, node: i32) -> String {
    let keys = (0..100).map(|number| format!("key-{number}"));
    let mut of_node = keys.filter(|key| coordinator(cluster, key_type, key) == node);
    of_node.next().expect("a key of each node")
}

/// Offsets must not stay pending when the group and the transaction have different coordinators.
#[test]
fn offsets_count_with_a_transaction_that_another_node_coordinates() {
    let cluster = cluster();
    write(&producer(&cluster, &[]), "t", "0").unwrap();
    for (of_group, of_transaction) in [(1, 2), (2, 3), (3, 1)] {
        let group = key_of(&cluster, GROUP, of_group);
        let reader = consumer(&cluster, &group);
        reader.subscribe(&["t"]).unwrap();
        let deadline = Instant::now() + TIMEOUT;
        let mut offsets = TopicPartitionList::new();
        while offsets.count() < PARTITIONS as usize {
            assert!(Instant::now() < deadline, "the group reads");
            if let Some(Ok(message)) = reader.poll(POLL) {
                let next = Offset::Offset(message.offset() + 1);
                offsets.add_partition_offset("t", message.partition(), next).unwrap();
            }
        }
        let producer = transactional(&cluster, &key_of(&cluster, TRANSACTION, of_transaction));
        let metadata = reader.group_metadata().unwrap();
        for is_commit in [false, true] {
            producer.begin_transaction().unwrap();
            write(&producer, "out", &group).unwrap();
            producer.send_offsets_to_transaction(&offsets, &metadata, TIMEOUT).unwrap();
            let expected = if is_commit {
                producer.commit_transaction(TIMEOUT).unwrap();
                Offset::Offset(1)
            } else {
                producer.abort_transaction(TIMEOUT).unwrap();
                Offset::Invalid
            };
            let list = reader.committed(TIMEOUT).unwrap();
            assert!(list.elements().iter().all(|at| at.offset() == expected), "{list:?}");
        }
    }
}
