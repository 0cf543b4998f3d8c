//! Transactions and groups over three real nodes with librdkafka. Records are spread over all
//! nodes, and each node may be killed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use milena_harness::process::broker::{create_replicated, until};
use milena_harness::process::cluster::{Cluster, topic};
use milena_harness::process::moment;
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::error_code::ErrorCode;
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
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
const ROUNDS: i32 = 6;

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

/// Returns all values that read-committed consumers see, by partition and in order.
fn committed(cluster: &Cluster, topic: &str) -> Vec<Vec<String>> {
    let consumer = consumer(cluster, "nobody");
    let mut list = TopicPartitionList::new();
    let mut ends = Vec::new();
    for partition in 0..PARTITIONS {
        list.add_partition_offset(topic, partition, Offset::Beginning).unwrap();
        let end = || consumer.fetch_watermarks(topic, partition, TIMEOUT);
        let mut found = end();
        until("the end of the partition", || {
            found = end();
            found.is_ok()
        });
        ends.push(found.unwrap().1);
    }
    consumer.assign(&list).unwrap();
    let mut values = vec![Vec::new(); PARTITIONS as usize];
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let positions = consumer.position().unwrap();
        let is_read = (0..PARTITIONS).all(|partition| {
            let position = positions.find_partition(topic, partition).map(|at| at.offset());
            let end = ends[partition as usize];
            matches!(position, Some(Offset::Offset(at)) if at >= end) || end == 0
        });
        if is_read {
            return values;
        }
        assert!(Instant::now() < deadline, "not everything is decided: {positions:?} of {ends:?}");
        // If a partition ends with a marker, the position moves with the next record or not at all.
        if let Some(Ok(message)) = consumer.poll(POLL) {
            let value = String::from_utf8(message.payload().unwrap().to_vec()).unwrap();
            values[message.partition() as usize].push(value);
        }
    }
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

/// Ends a transaction, and retries while the client allows it.
fn end(mut ask: impl FnMut() -> KafkaResult<()>) -> KafkaResult<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match ask() {
            Err(KafkaError::Transaction(error)) if error.is_retriable() => {
                assert!(Instant::now() < deadline, "never ended: {error}");
            }
            ended => return ended,
        }
    }
}

/// Commits a value to all partitions of a topic, in as many transactions as it takes.
fn commit(producer: &BaseProducer, topic: &str, value: &str) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        producer.begin_transaction().unwrap();
        let written = write(producer, topic, value);
        let ended = written.and_then(|()| end(|| producer.commit_transaction(TIMEOUT)));
        let Err(error) = ended else { return };
        assert!(Instant::now() < deadline, "never committed: {error}");
        end(|| producer.abort_transaction(TIMEOUT)).unwrap();
    }
}

/// Markers must reach partitions that the coordinator does not lead, or consumers would wait for
/// ever.
#[test]
fn what_is_committed_on_all_nodes_is_read_and_what_is_aborted_is_not() {
    let cluster = cluster();
    // Whichever node coordinates, the other nodes lead some of the partitions.
    for node in [1, 2, 3] {
        let producer = transactional(&cluster, &key_of(&cluster, TRANSACTION, node));
        for (value, is_commit) in [("aborted", false), ("committed", true), ("aborted", false)] {
            producer.begin_transaction().unwrap();
            write(&producer, "t", value).unwrap();
            match is_commit {
                true => producer.commit_transaction(TIMEOUT).unwrap(),
                false => producer.abort_transaction(TIMEOUT).unwrap(),
            }
        }
        commit(&producer, "t", "last");
    }
    let once = ["committed", "last"].repeat(3);
    assert_eq!(committed(&cluster, "t"), vec![once; PARTITIONS as usize]);
}

/// A commit decision survives its coordinator and reaches all partitions.
#[test]
fn transactions_are_whole_though_their_coordinator_is_killed() {
    let mut cluster = cluster();
    let producer = transactional(&cluster, "x");
    let mut expected = Vec::new();
    for round in 0..ROUNDS {
        let value = format!("{round} before");
        commit(&producer, "t", &value);
        expected.push(value);
        let value = format!("{round} through");
        let victim = coordinator(&cluster, TRANSACTION, "x");
        producer.begin_transaction().unwrap();
        write(&producer, "t", &value).unwrap();
        // The kill comes before the request, or while the coordinator decides or sends markers.
        let after = Duration::from_millis(u64::try_from(round).unwrap());
        let ended = std::thread::scope(|scope| {
            let victim = cluster.node(victim);
            scope.spawn(move || {
                moment(after);
                victim.kill();
            });
            end(|| producer.commit_transaction(TIMEOUT))
        });
        match ended {
            Ok(()) => expected.push(value),
            Err(error) => {
                eprintln!("round {round}: {error}");
                end(|| producer.abort_transaction(TIMEOUT)).unwrap();
            }
        }
        let value = format!("{round} after");
        commit(&producer, "t", &value);
        expected.push(value);
        cluster.node(victim).start();
        cluster.until_live(&[1, 2, 3]);
    }
    assert_eq!(committed(&cluster, "t"), vec![expected; PARTITIONS as usize]);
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

/// Members neither wait for the dead coordinator nor reread committed records.
#[test]
fn a_group_goes_on_after_its_coordinator_is_killed() {
    let mut cluster = cluster();
    let writer = producer(&cluster, &[]);
    let reader = consumer(&cluster, "g");
    reader.subscribe(&["t"]).unwrap();
    for round in 0..3 {
        let value = format!("{round}");
        write(&writer, "t", &value).unwrap();
        let deadline = Instant::now() + TIMEOUT;
        let mut seen = BTreeSet::new();
        while seen.len() < PARTITIONS as usize {
            assert!(Instant::now() < deadline, "round {round}: the group reads");
            if let Some(Ok(message)) = reader.poll(POLL) {
                assert_eq!(message.payload().unwrap(), value.as_bytes(), "the next record");
                assert!(seen.insert(message.partition()), "once");
            }
        }
        until("the offsets are committed", || {
            reader.commit_consumer_state(CommitMode::Sync).is_ok()
        });
        let victim = coordinator(&cluster, GROUP, "g");
        cluster.node(victim).kill();
        assert_ne!(coordinator(&cluster, GROUP, "g"), victim);
        until("the next coordinator knows the offsets", || {
            let found = reader.committed(POLL);
            found.is_ok_and(|list| {
                list.count() > 0
                    && list.elements().iter().all(|at| at.offset() == Offset::Offset(round + 1))
            })
        });
        cluster.node(victim).start();
        cluster.until_live(&[1, 2, 3]);
    }
}
