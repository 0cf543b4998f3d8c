//! Dead letters (KIP-1191) for records that are rejected or delivered too often.

use std::collections::BTreeMap;

use milena_client::consumer::{Consumer, ConsumerOptions, Start};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;

use super::QueueNode;
use super::member::{ACCEPT, Member, REJECT, RELEASE, configure, configure_resource};

const POLL_PAUSE: std::time::Duration = std::time::Duration::from_millis(2);

const LETTERS: &str = "dlq.jobs";
const TOPICS: i8 = 2;
const BROKERS: i8 = 4;

/// The headers, key and value of a dead-letter record.
type Letter = (BTreeMap<String, String>, Option<String>, Option<String>);

/// A node with dead letters, and a group that names their topic.
async fn start(group: &str, settings: &[&str]) -> QueueNode {
    let node = QueueNode::with_group(group, settings).await;

    configure(&node.servers(), group, "errors.deadletterqueue.topic.name", LETTERS).await;
    node
}

/// Waits for `count` dead-letter records.
async fn letters(node: &QueueNode, count: usize) -> Vec<Letter> {
    let client = node.client().await;
    while client.topic(LETTERS, false).await.is_err() {
        tokio::time::sleep(POLL_PAUSE).await;
    }
    let mut consumer = Consumer::new(&client, ConsumerOptions::default());
    consumer.assign(LETTERS, PartitionIndex(0), Start::Beginning);
    let mut found = Vec::new();
    while found.len() < count {
        for record in consumer.poll(std::time::Duration::from_secs(1)).await.unwrap() {
            let text = |bytes: Option<bytes::Bytes>| {
                bytes.map(|bytes| String::from_utf8(bytes.to_vec()).unwrap())
            };
            let headers = record.headers.iter();
            let headers = headers.map(|(name, value)| {
                (name.replace("__dlq.errors.", ""), text(value.clone()).unwrap())
            });
            found.push((headers.collect(), text(record.key), text(record.value)));
        }
    }
    found
}

fn display(letter: &Letter) -> String {
    let (headers, key, value) = letter;
    let headers: Vec<_> = headers.iter().map(|(name, value)| format!("{name}={value}")).collect();
    format!("{} {key:?} {value:?}", headers.join(" "))
}

/// Fetches all available records and acknowledges them with `kind`.
async fn respond(member: &mut Member, kind: i8) {
    for (first, last, _) in member.fetch().await {
        assert_eq!(member.acknowledge(&[(first, last, &[kind])]).await, ErrorCode::NONE);
    }
}

/// Abandoned records must not be lost without a trace.
#[tokio::test(flavor = "multi_thread")]
async fn records_that_are_given_up_get_a_letter() {
    let create = "errors.deadletterqueue.auto.create.topics.enable=true";
    let node = start("strict", &[create]).await;
    configure(&node.servers(), "strict", "share.delivery.count.limit", "2").await;
    node.produce(3).await;
    let mut member = node.join("strict", "one").await;
    assert_eq!(member.fetch().await, [(0, 2, 1)]);
    let types = [REJECT, ACCEPT, RELEASE];
    assert_eq!(member.acknowledge(&[(0, 2, &types)]).await, ErrorCode::NONE);
    respond(&mut member, RELEASE).await;
    let found: Vec<_> = letters(&node, 2).await.iter().map(display).collect();
    let expected = [
        "delivery.count=1 group=strict message=Offset rejected by client. offset=0 partition=0 \
         topic=jobs None None",
        "delivery.count=2 group=strict message=Offset delivery count exceeded the threshold. \
         offset=2 partition=0 topic=jobs None None",
    ];
    assert_eq!(found, expected);

    let copies = "errors.deadletterqueue.copy.record.enable";
    configure(&node.servers(), "strict", copies, "true").await;
    node.produce(1).await;
    respond(&mut member, REJECT).await;
    let found = letters(&node, 3).await;
    assert_eq!((&found[2].0["offset"], &found[2].2), (&"3".to_owned(), &Some("0".to_owned())));
    while member.stored_start().await.0 != 4 {}
}

/// A wrong topic name in a setting must not lose the records that a consumer rejects.
#[tokio::test(flavor = "multi_thread")]
async fn letters_wait_until_their_topic_is_fit_for_them() {
    let node = start("waiting", &[]).await;
    node.produce(2).await;
    let mut member = node.join("waiting", "one").await;
    respond(&mut member, REJECT).await;
    let node = node.restart().await;

    // The next leader knows that they have not been dead-lettered.
    let mut member = node.join("waiting", "one").await;
    assert_eq!(member.look().await, []);
    node.client().await.topic(LETTERS, true).await.unwrap();
    let enable = "errors.deadletterqueue.group.enable";
    configure_resource(&node.servers(), (TOPICS, LETTERS), enable, "true").await;
    assert_eq!(letters(&node, 2).await.len(), 2);
    while member.stored_start().await.0 != 2 {}

    // An operator can do without dead letters.
    let prefix = "errors.deadletterqueue.topic.name.prefix";
    configure_resource(&node.servers(), (BROKERS, ""), prefix, "other.").await;
    node.produce(1).await;
    respond(&mut member, REJECT).await;
    assert_eq!(member.look().await, []);
    assert_eq!(member.stored_start().await.0, 2);
    configure(&node.servers(), "waiting", "errors.deadletterqueue.topic.name", "").await;
    while member.stored_start().await.0 != 3 {}
}

#[tokio::test(flavor = "multi_thread")]
async fn letters_that_a_broker_has_left_need_no_member() {
    let node = start("gone", &[]).await;
    node.produce(2).await;
    let mut member = node.join("gone", "one").await;
    respond(&mut member, REJECT).await;
    let node = node.restart().await;

    node.client().await.topic(LETTERS, true).await.unwrap();
    let enable = "errors.deadletterqueue.group.enable";
    configure_resource(&node.servers(), (TOPICS, LETTERS), enable, "true").await;
    assert_eq!(letters(&node, 2).await.len(), 2);
}
