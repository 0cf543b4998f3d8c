//! Replicas that move between the data directories of a node, while clients write and read.

#![expect(clippy::disallowed_methods, reason = "a client of the node, not one of its own")]

use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_broker::embedded::EmbeddedNode;
use milena_client::admin::{Admin, ConfigChange, DirectoryMove, LogDirStatus, NewTopic, Resource};
use milena_client::client::{Client, ClientOptions};
use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};

const POLL_PAUSE: Duration = Duration::from_millis(2);

const NODE: NodeId = NodeId(1);

struct Fixture {
    root: tempfile::TempDir,
    node: Option<EmbeddedNode>,
}

impl Fixture {
    fn start(settings: &[&str]) -> Self {
        let mut fixture = Self { root: tempfile::tempdir().unwrap(), node: None };
        fixture.restart(settings);
        fixture
    }

    fn restart(&mut self, settings: &[&str]) {
        if let Some(node) = self.node.take() {
            node.stop().unwrap();
        }
        let paths = ["a", "b", "c"].map(|name| self.path(name).display().to_string());
        let directories = format!("log.dirs={}", paths.join(","));
        let first = ["node.id=1", &directories, "log.segment.bytes=1048576"];
        let settings: Vec<&str> = first.into_iter().chain(settings.iter().copied()).collect();
        self.node = Some(EmbeddedNode::start(self.root.path(), &settings).unwrap());
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    async fn client(&self) -> Client {
        let servers = self.node.as_ref().unwrap().bootstrap_servers();
        Client::connect(ClientOptions::new(servers)).await.unwrap()
    }

    /// Lists a partition's log directories on disk.
    fn logs(&self, partition: &str) -> Vec<String> {
        let mut found = Vec::new();
        for directory in ["a", "b", "c"] {
            for entry in std::fs::read_dir(self.path(directory)).unwrap() {
                let name = entry.unwrap().file_name().into_string().unwrap();
                if name.starts_with(partition) && !name.ends_with("-delete") {
                    found.push(format!("{directory}/{name}"));
                }
            }
        }
        found
    }
}

/// Requests a replica's move to a directory and returns the error code.
async fn ask(admin: &Admin, topic: &str, path: &Path) -> ErrorCode {
    let path = path.display().to_string();
    let one = DirectoryMove { topic: topic.to_owned(), partition: PartitionIndex(0), path };
    let response = admin.move_between_log_dirs(NODE, &[one]).await.unwrap();
    response[0].1.as_ref().err().map_or(ErrorCode::NONE, |rejected| rejected.code)
}

/// The directory that has a replica, and the one to which it moves.
async fn place(admin: &Admin, topic: &str) -> (PathBuf, Option<PathBuf>) {
    let directories = admin.all_log_dirs(NODE).await.unwrap();
    let find = |is_future: bool| {
        let has = |it: &&LogDirStatus| {
            let replicas = if is_future { &it.future_replicas } else { &it.replicas };
            replicas.iter().any(|one| one.topic == topic)
        };
        directories.iter().find(has).map(|found| PathBuf::from(&found.path))
    };
    (find(false).unwrap(), find(true))
}

async fn until_settled(admin: &Admin, topic: &str, expected: &Path) {
    let settled = async {
        while place(admin, topic).await != (expected.to_owned(), None) {
            tokio::time::sleep(POLL_PAUSE).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), settled).await.expect("it moves");
}

/// The directories without the one that has the replica.
async fn others(fixture: &Fixture, admin: &Admin, topic: &str) -> [PathBuf; 2] {
    let (current, _) = place(admin, topic).await;
    let mut paths = ["a", "b", "c"].map(|name| fixture.path(name)).to_vec();
    paths.retain(|path| *path != current);
    paths.try_into().unwrap()
}

async fn create(admin: &Admin, topic: &str) {
    let created = admin.create_topics(&[NewTopic::new(topic)], false).await.unwrap();
    assert!(created.iter().all(|(_, result)| result.is_ok()), "{created:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_do_not_notice_a_move() {
    let mut fixture = Fixture::start(&[]);
    let client = fixture.client().await;
    let admin = Admin::new(client.clone());
    create(&admin, "t").await;
    let producer = Producer::new(client.clone(), ProducerOptions::default());
    let mut consumer = Consumer::new(&client, ConsumerOptions::default());
    consumer.assign("t", 0.into(), Start::Beginning);
    let (mut sent, mut read) = (0_u32, 0_u32);
    for _ in 0..4 {
        let [target, _] = others(&fixture, &admin, "t").await;
        assert_eq!(ask(&admin, "t", &target).await, ErrorCode::NONE);
        let mut is_settled = false;
        while !is_settled || read < sent {
            if !is_settled {
                let mut deliveries = Vec::new();
                for _ in 0..100 {
                    let value = format!("{sent:08}").repeat(100);
                    deliveries.push(producer.send(NewRecord::new("t").value(value)).await.unwrap());
                    sent += 1;
                }
                for delivery in deliveries {
                    delivery.wait().await.unwrap();
                }
            }
            for record in consumer.poll(Duration::from_millis(20)).await.unwrap() {
                let value = record.value.unwrap();
                assert_eq!(&value[..8], format!("{read:08}").as_bytes());
                read += 1;
            }
            is_settled = place(&admin, "t").await == (target.clone(), None);
        }
        assert_eq!(fixture.logs("t-0").len(), 1);
    }
    let (last, _) = place(&admin, "t").await;
    fixture.restart(&[]);
    let admin = Admin::new(fixture.client().await);
    assert_eq!(place(&admin, "t").await, (last, None));
}

/// A move can be cancelled or redirected, and a rejection gives the correct reason.
#[tokio::test(flavor = "multi_thread")]
async fn a_move_can_be_taken_back_and_redirected() {
    let slow = "replica.alter.log.dirs.io.max.bytes.per.second=1";
    let mut fixture = Fixture::start(&[slow]);
    let client = fixture.client().await;
    let admin = Admin::new(client.clone());
    create(&admin, "t").await;
    let producer = Producer::new(client, ProducerOptions::default());
    for _ in 0..30 {
        let record = NewRecord::new("t").value(vec![7; 100_000]);
        producer.send(record).await.unwrap().wait().await.unwrap();
    }
    let (first, _) = place(&admin, "t").await;
    let [second, third] = others(&fixture, &admin, "t").await;
    let unknown = fixture.path("nowhere");
    assert_eq!(ask(&admin, "t", &unknown).await, ErrorCode::LOG_DIR_NOT_FOUND);
    assert_eq!(ask(&admin, "missing", &second).await, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    for target in [&second, &third] {
        assert_eq!(ask(&admin, "t", target).await, ErrorCode::NONE);
        assert_eq!(place(&admin, "t").await, (first.clone(), Some(target.clone())));
    }
    assert_eq!(ask(&admin, "t", &first).await, ErrorCode::NONE);
    assert_eq!(place(&admin, "t").await, (first.clone(), None));
    assert_eq!(fixture.logs("t-0").len(), 1);
    // After a restart the move resumes where it was.
    assert_eq!(ask(&admin, "t", &second).await, ErrorCode::NONE);
    while fixture.logs("t-0").len() < 2 {
        tokio::time::sleep(POLL_PAUSE).await;
    }
    fixture.restart(&[]);
    let admin = Admin::new(fixture.client().await);
    until_settled(&admin, "t", &second).await;
    assert_eq!(fixture.logs("t-0").len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raised_throttle_applies_to_a_running_move() {
    let key = "replica.alter.log.dirs.io.max.bytes.per.second";
    let fixture = Fixture::start(&[&format!("{key}=1")]);
    let client = fixture.client().await;
    let admin = Admin::new(client.clone());
    create(&admin, "t").await;
    let producer = Producer::new(client, ProducerOptions::default());
    for _ in 0..3 {
        let record = NewRecord::new("t").value(vec![7; 100_000]);
        producer.send(record).await.unwrap().wait().await.unwrap();
    }
    let [target, _] = others(&fixture, &admin, "t").await;
    assert_eq!(ask(&admin, "t", &target).await, ErrorCode::NONE);
    let has_copy = |it: &LogDirStatus| it.future_replicas.iter().any(|one| one.bytes > 0);
    while !admin.all_log_dirs(NODE).await.unwrap().iter().any(has_copy) {
        tokio::time::sleep(POLL_PAUSE).await;
    }
    let raised = ConfigChange::Set(key.to_owned(), "100000000".to_owned());
    admin.alter_configs(&Resource::Broker(NODE), &[raised], false).await.unwrap();
    until_settled(&admin, "t", &target).await;
}

/// Queued moves survive a restart, and the space of the old logs is freed promptly.
#[tokio::test(flavor = "multi_thread")]
async fn moves_that_wait_for_their_turn_survive_a_restart() {
    let slow = "replica.alter.log.dirs.io.max.bytes.per.second=1";
    let mut fixture = Fixture::start(&[slow, "num.replica.alter.log.dirs.threads=1"]);
    let client = fixture.client().await;
    let admin = Admin::new(client.clone());
    let producer = Producer::new(client, ProducerOptions::default());
    let mut targets = Vec::new();
    for topic in ["first", "second", "taken-back"] {
        create(&admin, topic).await;
        let record = NewRecord::new(topic).value(vec![7; 100_000]);
        producer.send(record).await.unwrap().wait().await.unwrap();
        let (source, _) = place(&admin, topic).await;
        let [target, _] = others(&fixture, &admin, topic).await;
        assert_eq!(ask(&admin, topic, &target).await, ErrorCode::NONE);
        targets.push((topic, if topic == "taken-back" { source } else { target }));
    }
    assert_eq!(ask(&admin, "taken-back", &targets[2].1).await, ErrorCode::NONE);
    fixture.restart(&["log.segment.delete.delay.ms=3600000"]);
    let admin = Admin::new(fixture.client().await);
    for (topic, target) in &targets {
        until_settled(&admin, topic, target).await;
    }
    let has_old_log = |name| {
        let entries = std::fs::read_dir(fixture.path(name)).unwrap();
        entries.flatten().any(|entry| entry.file_name().to_string_lossy().ends_with("-delete"))
    };
    let deadline = std::time::Instant::now() + Duration::from_secs(60);
    while ["a", "b", "c"].into_iter().any(has_old_log) {
        assert!(std::time::Instant::now() < deadline, "the old logs are still there");
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_partitions_are_spread_over_the_directories() {
    let fixture = Fixture::start(&[]);
    let admin = Admin::new(fixture.client().await);
    let wide = NewTopic::new("wide").partitions(9);
    admin.create_topics(&[wide], false).await.unwrap()[0].1.as_ref().unwrap();
    for topic in ["one", "two", "three"] {
        create(&admin, topic).await;
    }
    let directories = admin.describe_log_dirs(NODE).await.unwrap();
    let counts: Vec<usize> = directories.iter().map(|it| it.replicas.len()).collect();
    assert!(counts.iter().all(|count| (3..=5).contains(count)), "{counts:?}");
}
