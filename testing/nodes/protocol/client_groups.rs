//! Consumer groups of the client crate against a real broker process, with both protocols.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_client::admin::{Admin, NewTopic};
use milena_client::client::Client;
use milena_client::consumer::{ConsumerOptions, Reset};
use milena_client::error::ClientError;
use milena_client::group::{
    ClassicAssignor, CommittedOffset, GroupConsumer, GroupEvent, GroupOptions, GroupProtocol,
    Subscription,
};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_harness::TIMEOUT;
use milena_harness::client::connect;
use milena_harness::group_client::NO_DELAY;
use milena_harness::process::broker::Broker;
use milena_harness::process::cluster::free_ports;
use milena_protocol::api::leave_group::{LeaveGroupMember, LeaveGroupRequest};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};

/// How long one poll waits for records.
const POLL: Duration = Duration::from_millis(50);

struct GroupFixture {
    broker: Broker,
    client: Client,
}

impl GroupFixture {
    /// Starts a broker with a topic of four partitions with ten records each.
    async fn start() -> Self {
        Self::on(Broker::start(&[NO_DELAY])).await
    }

    async fn on(broker: Broker) -> Self {
        let world = Self { client: connect(&broker.process.address).await, broker };
        world.topic("t", 4).await;
        world
    }

    async fn topic(&self, name: &str, partitions: i32) {
        let admin = Admin::new(self.client.clone());
        let topic = NewTopic::new(name).partitions(partitions);
        admin.create_topics(&[topic], false).await.unwrap()[0].1.as_ref().unwrap();
        self.write(name, partitions).await;
    }

    async fn write(&self, topic: &str, partitions: i32) {
        let producer = Producer::new(self.client.clone(), ProducerOptions::default());
        for partition in 0..partitions {
            for number in 0..10 {
                let record = NewRecord::new(topic).partition(PartitionIndex(partition));
                producer.send(record.value(format!("{partition}-{number}"))).await.unwrap();
            }
        }
        producer.close().await.unwrap();
    }

    fn member(&self, options: GroupOptions, wanted: Subscription) -> GroupReader {
        let reading = ConsumerOptions { reset: Reset::Beginning, ..Default::default() };
        GroupReader {
            consumer: GroupConsumer::join(&self.client, wanted, options, reading),
            values: Vec::new(),
            news: Vec::new(),
        }
    }

    fn reader(&self, options: GroupOptions) -> GroupReader {
        self.member(options, Subscription::topics(["t"]))
    }

    async fn committed(&self, group: &str) -> Vec<i64> {
        let offsets = Admin::new(self.client.clone()).group_offsets(group).await.unwrap();
        offsets.values().map(|offset| offset.0).collect()
    }
}

/// A member, with the records and events that it received.
struct GroupReader {
    consumer: GroupConsumer,
    values: Vec<String>,
    news: Vec<&'static str>,
}

impl GroupReader {
    async fn turn(&mut self) -> Result<(), ClientError> {
        match self.consumer.poll(POLL).await? {
            GroupEvent::Records(records) => self.values.extend(records.iter().map(|record| {
                String::from_utf8(record.value.as_deref().unwrap().to_vec()).unwrap()
            })),
            GroupEvent::Assigned(_) => self.news.push("assigned"),
            GroupEvent::Revoking(_) => self.news.push("revoking"),
            GroupEvent::Lost(_) => self.news.push("lost"),
            GroupEvent::Nothing => {}
        }
        Ok(())
    }

    /// Returns the number of assigned partitions.
    fn share(&self) -> usize {
        self.consumer.assignment().len()
    }
}

/// Polls all members until a condition holds.
async fn until(
    readers: &mut [&mut GroupReader],
    what: &str,
    holds: impl Fn(&[&mut GroupReader]) -> bool,
) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds(readers) {
        let shares: Vec<usize> = readers.iter().map(|reader| reader.share()).collect();
        let read: Vec<usize> = readers.iter().map(|reader| reader.values.len()).collect();
        assert!(Instant::now() < deadline, "{what}: shares {shares:?}, read {read:?}");
        for reader in readers.iter_mut() {
            reader.turn().await.unwrap();
        }
    }
}

fn is_even(readers: &[&mut GroupReader]) -> bool {
    readers.iter().all(|reader| reader.share() == 2)
}

/// Returns every group protocol and assignor that the client supports.
fn kinds() -> [(&'static str, GroupOptions); 3] {
    let with = |name: &'static str, protocol, assignors: &[ClassicAssignor]| {
        let options = GroupOptions {
            protocol,
            classic_assignors: assignors.to_vec(),
            heartbeat_interval: Duration::from_millis(50),
            ..GroupOptions::new(name)
        };
        (name, options)
    };
    let both = [ClassicAssignor::Range, ClassicAssignor::CooperativeSticky];
    [
        with("consumer", GroupProtocol::Auto, &both),
        with("eager", GroupProtocol::Classic, &both),
        with("cooperative", GroupProtocol::Classic, &[ClassicAssignor::CooperativeSticky]),
    ]
}

/// Members get distinct, non-empty assignments, and no record is reread when a member joins or
/// leaves.
#[tokio::test]
async fn members_share_and_take_over() {
    let world = GroupFixture::start().await;
    for (name, options) in kinds() {
        let mut first = world.reader(options.clone());
        until(&mut [&mut first], name, |all| all[0].values.len() == 40).await;
        assert_eq!(first.share(), 4, "{name}");
        let mut second = world.reader(options.clone());
        until(&mut [&mut first, &mut second], name, is_even).await;
        let (one, two) = (first.consumer.assignment(), second.consumer.assignment());
        assert!(one.is_disjoint(two), "{name}: {one:?} {two:?}");
        assert!(first.news.contains(&"revoking"), "{name}: {:?}", first.news);
        world.write("t", 4).await;
        let all = |all: &[&mut GroupReader]| all[0].values.len() + all[1].values.len() >= 80;
        until(&mut [&mut first, &mut second], name, all).await;
        first.consumer.commit().await.unwrap();
        first.consumer.close().await.unwrap();
        until(&mut [&mut second], name, |all| all[0].share() == 4).await;
        world.write("t", 4).await;
        until(&mut [&mut second], name, |all| all[0].values.len() >= 60).await;
        second.consumer.commit().await.unwrap();
        second.consumer.close().await.unwrap();
        assert_eq!(first.values.len() + second.values.len(), 120, "{name}: no record came twice");
        let values: BTreeSet<String> = first.values.into_iter().chain(second.values).collect();
        assert_eq!(values.len(), 40, "{name}");
        assert_eq!(world.committed(name).await, [30; 4], "{name}");
        // The next variant starts with the same number of records.
        let admin = Admin::new(world.client.clone());
        admin.delete_topics(&["t"]).await.unwrap();
        world.topic("t", 4).await;
    }
}

#[tokio::test]
async fn offsets_are_committed_periodically() {
    let world = GroupFixture::start().await;
    let options = GroupOptions::new("g");
    assert_eq!(options.auto_commit, Some(Duration::from_secs(5)));
    let mut reader = world.reader(GroupOptions { auto_commit: Some(POLL), ..options });
    until(&mut [&mut reader], "all records", |all| all[0].values.len() == 40).await;
    let deadline = Instant::now() + TIMEOUT;
    while world.committed("g").await != [10; 4] {
        assert!(Instant::now() < deadline, "the offsets are not committed");
        reader.turn().await.unwrap();
    }
}

/// With manual commits, processed records are not reread and unprocessed ones are not skipped.
#[tokio::test]
async fn commits_are_the_callers() {
    let world = GroupFixture::start().await;
    for (name, options) in kinds() {
        let options = GroupOptions { auto_commit: None, ..options };
        let mut first = world.reader(options.clone());
        until(&mut [&mut first], name, |all| all[0].values.len() == 40).await;
        assert!(world.committed(name).await.is_empty(), "{name}: there are no automatic commits");
        let key = |partition| ("t".into(), PartitionIndex(partition));
        let offset =
            CommittedOffset { metadata: "half".to_owned(), ..CommittedOffset::at(Offset(5)) };
        first.consumer.commit_offsets([(key(0), offset.clone())].into()).await.unwrap();
        let committed = first.consumer.committed(&[key(0), key(1)]).await.unwrap();
        assert_eq!(committed, [(key(0), offset)].into(), "{name}");
        first.consumer.close().await.unwrap();
        let mut second = world.reader(options.clone());
        until(&mut [&mut second], name, |all| all[0].values.len() == 35).await;
        second.consumer.commit().await.unwrap();
        assert_eq!(world.committed(name).await, [10; 4], "{name}");
        let known = second.consumer.committed(&[key(0)]).await.unwrap();
        assert!(known[&key(0)].leader_epoch.0 >= 0, "{name}: the leader epoch is committed");
        second.consumer.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_removed_member_is_notified_and_rejoins() {
    let world = GroupFixture::start().await;
    for (name, options) in kinds() {
        let mut reader = world.reader(options);
        until(&mut [&mut reader], name, |all| all[0].share() == 4).await;
        let before = reader.consumer.metadata();
        let (_, coordinator) = world.client.coordinator(name).await.unwrap();
        let member =
            LeaveGroupMember { member_id: before.member_id.as_str().into(), ..Default::default() };
        let request = LeaveGroupRequest {
            group_id: name.into(),
            members: vec![member],
            ..Default::default()
        };
        let response = coordinator.ask(&request).await.unwrap();
        assert_eq!(response.members[0].error_code, ErrorCode::NONE, "{name}");
        match reader.consumer.commit_offsets([any_offset()].into()).await {
            Err(error) => assert!(!error.is_retriable(), "{name}: {error}"),
            // Its heartbeats run in the background, and may have rejoined already.
            Ok(()) => assert_ne!(reader.consumer.metadata(), before, "{name}"),
        }
        until(&mut [&mut reader], name, |all| all[0].news.contains(&"lost")).await;
        until(&mut [&mut reader], name, |all| all[0].share() == 4).await;
        reader.consumer.commit().await.unwrap();
        reader.consumer.close().await.unwrap();
    }
}

fn any_offset() -> ((Arc<str>, PartitionIndex), CommittedOffset) {
    (("t".into(), PartitionIndex(0)), CommittedOffset::at(Offset(1)))
}

/// A static member keeps its partitions across a restart, and never exists twice.
#[tokio::test]
async fn static_members_find_their_partitions_again() {
    let world = GroupFixture::start().await;
    for (name, options) in kinds() {
        let named = |instance: &str| GroupOptions {
            instance_id: Some(instance.to_owned()),
            ..options.clone()
        };
        let (mut one, mut two) = (world.reader(named("one")), world.reader(named("two")));
        until(&mut [&mut one, &mut two], name, is_even).await;
        let before = one.consumer.assignment().clone();
        one.consumer.close().await.unwrap();
        let news = two.news.len();
        let mut again = world.reader(named("one"));
        until(&mut [&mut again, &mut two], name, is_even).await;
        assert_eq!(*again.consumer.assignment(), before, "{name}");
        assert_eq!(two.news.len(), news, "{name}: the other member has not noticed");
        let described = Admin::new(world.client.clone()).describe_group(name).await.unwrap();
        let mut names: Vec<_> =
            described.members.iter().filter_map(|member| member.instance_id.clone()).collect();
        names.sort();
        assert_eq!(names, ["one", "two"], "{name}");
    }
}

/// A regex subscription picks up topics created later, and only those that match.
#[tokio::test]
async fn expressions_follow_topics() {
    let world = GroupFixture::start().await;
    let wanted = Subscription::pattern("logs-.*");
    let mut reader = world.member(GroupOptions::new("g"), wanted.clone());
    world.topic("logs-a", 1).await;
    until(&mut [&mut reader], "the first topic", |all| all[0].values.len() == 10).await;
    reader.consumer.subscribe(Subscription::topics(["t"]));
    until(&mut [&mut reader], "another subscription", |all| all[0].values.len() == 50).await;
    let topics: BTreeSet<&str> = reader.consumer.assignment().iter().map(|key| &*key.0).collect();
    assert_eq!(topics, BTreeSet::from(["t"]));
    let classic = GroupOptions { protocol: GroupProtocol::Classic, ..GroupOptions::new("c") };
    let mut rejected = world.member(classic, wanted);
    let error = loop {
        if let Err(error) = rejected.turn().await {
            break error;
        }
    };
    assert!(error.to_string().contains("consumer protocol"), "{error}");
}

/// Members keep their partitions and read no record twice when their coordinator restarts.
#[tokio::test]
async fn members_live_through_a_restart_of_the_broker() {
    for (name, options) in kinds() {
        let listener = format!("listeners=PLAINTEXT://127.0.0.1:{}", free_ports(1)[0]);
        let mut world = GroupFixture::on(Broker::start(&[NO_DELAY, &listener])).await;
        let mut reader = world.reader(options);
        until(&mut [&mut reader], name, |all| all[0].values.len() == 40).await;
        reader.consumer.commit().await.unwrap();
        world.broker = world.broker.restart(&[NO_DELAY, &listener]);
        world.write("t", 4).await;
        until(&mut [&mut reader], name, |all| all[0].values.len() == 80).await;
        reader.consumer.commit().await.unwrap();
        assert_eq!(world.committed(name).await, [20; 4], "{name}");
        assert!(!reader.news.contains(&"lost"), "{name}: its session survived");
    }
}

/// A consumer without a reset policy must fail instead of silently skipping or repeating records.
#[tokio::test]
async fn a_partition_without_offset_is_reported() {
    let world = GroupFixture::start().await;
    let reading = ConsumerOptions { reset: Reset::Fail, ..Default::default() };
    let wanted = Subscription::topics(["t"]);
    let mut consumer = GroupConsumer::join(&world.client, wanted, GroupOptions::new("g"), reading);
    let deadline = Instant::now() + TIMEOUT;
    let error = loop {
        assert!(Instant::now() < deadline, "no error was reported");
        if let Err(error) = consumer.poll(POLL).await {
            break error;
        }
    };
    assert!(matches!(error, ClientError::NoOffset { .. }), "{error}");
}

#[tokio::test]
async fn groups_are_described_with_their_members() {
    let world = GroupFixture::start().await;
    let admin = Admin::new(world.client.clone());
    for (name, options) in kinds() {
        let (mut one, mut two) = (world.reader(options.clone()), world.reader(options));
        until(&mut [&mut one, &mut two], name, is_even).await;
        let deadline = Instant::now() + TIMEOUT;
        let described = loop {
            let described = admin.describe_group(name).await.unwrap();
            one.turn().await.unwrap();
            two.turn().await.unwrap();
            if described.state == "Stable" {
                break described;
            }
            assert!(Instant::now() < deadline, "{described:?}");
        };
        let (kind, assignor) = match name {
            "consumer" => ("consumer", "uniform"),
            "eager" => ("classic", "range"),
            _ => ("classic", "cooperative-sticky"),
        };
        assert_eq!((described.kind, described.assignor.as_str()), (kind, assignor));
        for reader in [&one, &two] {
            let id = reader.consumer.metadata().member_id;
            let member = described.members.iter().find(|member| member.member_id == id).unwrap();
            let assigned =
                member.assigned.iter().map(|(topic, index)| (Arc::from(&**topic), *index));
            let assigned: BTreeSet<_> = assigned.collect();
            assert_eq!(assigned, *reader.consumer.assignment(), "{name}");
            assert_eq!(member.client_id, "milena", "{name}");
            assert!(member.host.contains("127.0.0.1"), "{name}: {}", member.host);
        }
    }
}

/// A consumer dropped without `close` must not keep its partitions until its session expires.
#[tokio::test]
async fn a_dropped_consumer_leaves_its_group() {
    let world = GroupFixture::start().await;
    for (name, options) in kinds() {
        let (mut one, mut two) = (world.reader(options.clone()), world.reader(options));
        until(&mut [&mut one, &mut two], name, is_even).await;
        drop(one);
        until(&mut [&mut two], name, |all| all[0].share() == 4).await;
    }
}

/// Closing one member must not hang on a rebalance that needs the others.
#[tokio::test]
async fn members_close_one_after_the_other() {
    let world = GroupFixture::start().await;
    for (name, options) in kinds() {
        let mut readers: Vec<GroupReader> = (0..3).map(|_| world.reader(options.clone())).collect();
        let mut all: Vec<&mut GroupReader> = readers.iter_mut().collect();
        until(&mut all, name, |all| all.iter().all(|reader| reader.share() > 0)).await;
        // From here on only one of them is polled: it rejoins and waits for the others.
        let mut last = readers.pop().unwrap();
        readers.pop().unwrap().consumer.close().await.unwrap();
        let deadline = Instant::now() + Duration::from_millis(500);
        while Instant::now() < deadline {
            last.turn().await.unwrap();
        }
        let began = Instant::now();
        last.consumer.close().await.unwrap();
        assert!(began.elapsed() < Duration::from_secs(10), "{name}: {:?}", began.elapsed());
    }
}
