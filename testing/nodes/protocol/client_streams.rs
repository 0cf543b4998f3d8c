//! The consumers of the client crate as streams.

use std::time::Duration;

use futures_util::{Stream, StreamExt, TryStreamExt};
use milena_client::client::Client;
use milena_client::consumer::{ConsumedRecord, Consumer, ConsumerOptions, Reset, Start};
use milena_client::group::{GroupConsumer, GroupEvent, GroupOptions, GroupProtocol, Subscription};
use milena_client::producer::NewRecord;
use milena_client::{ClientError, Offset, PartitionIndex};
use milena_harness::TIMEOUT;
use milena_harness::client::{connect, transactional_producer, write_each};
use milena_harness::group_client::NO_DELAY;
use milena_harness::process::broker::Broker;
use tokio::time::timeout;

const P0: PartitionIndex = PartitionIndex(0);

/// Starts a broker with ten records of five bytes in the first of two partitions.
async fn start() -> (Broker, Client) {
    let broker = Broker::start(&[NO_DELAY, "num.partitions=2"]);
    let client = connect(&broker.process.address).await;
    write_each(&client, (0..10).map(|_| NewRecord::new("t").partition(P0).value("value"))).await;
    (broker, client)
}

fn join(client: &Client, options: GroupOptions) -> GroupConsumer {
    let reading = ConsumerOptions { reset: Reset::Beginning, ..ConsumerOptions::default() };
    GroupConsumer::join(client, Subscription::topics(["t"]), options, reading)
}

async fn offsets(
    stream: impl Stream<Item = Result<ConsumedRecord, ClientError>>,
    count: usize,
) -> Vec<i64> {
    let offsets = stream.take(count).map_ok(|record| record.offset.0).try_collect();
    timeout(TIMEOUT, offsets).await.expect("the records come").unwrap()
}

#[tokio::test]
async fn a_dropped_stream_leaves_its_other_records_to_the_consumer() {
    let (_broker, client) = start().await;
    let mut consumer = Consumer::new(&client, ConsumerOptions::default());
    consumer.assign("t", P0, Start::Beginning);
    assert_eq!(offsets(consumer.stream(), 3).await, [0, 1, 2]);
    let statistics = consumer.statistics();
    assert_eq!((statistics.returned_records, statistics.returned_bytes), (3, 15));
    assert_eq!(statistics.lag, [(("t".into(), P0), 7)].into());
    assert_eq!(offsets(consumer.into_stream(), 2).await, [3, 4]);
}

#[tokio::test]
async fn a_member_commits_only_what_its_stream_has_yielded() {
    let (_broker, client) = start().await;
    for expected in [[0, 1, 2], [3, 4, 5]] {
        let mut consumer = join(&client, GroupOptions::new("g"));
        assert_eq!(offsets(consumer.stream(), 3).await, expected);
        consumer.commit().await.unwrap();
        consumer.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_close_does_not_commit_the_records_whose_processing_may_have_failed() {
    let (_broker, client) = start().await;
    let mut first = join(&client, GroupOptions::new("g"));
    assert_eq!(offsets(first.stream(), 3).await, [0, 1, 2]);
    first.close().await.unwrap();
    let mut second = join(&client, GroupOptions::new("g"));
    while !matches!(second.poll(TIMEOUT).await.unwrap(), GroupEvent::Records(_)) {}
    second.close().await.unwrap();
    assert_eq!(offsets(join(&client, GroupOptions::new("g")).stream(), 1).await, [2]);
}

#[tokio::test]
async fn aborted_records_are_not_read_by_default() {
    let (_broker, client) = start().await;
    let producer = transactional_producer(&client, "id").await;
    producer.begin_transaction().unwrap();
    producer.send(NewRecord::new("t").partition(P0)).await.unwrap();
    producer.flush().await.unwrap();
    producer.abort_transaction().await.unwrap();
    write_each(&client, [NewRecord::new("t").partition(P0).value("after")]).await;
    let mut consumer = Consumer::new(&client, ConsumerOptions::default());
    consumer.assign("t", P0, Start::Offset(Offset(10)));
    let record = timeout(TIMEOUT, consumer.recv()).await.expect("a record comes").unwrap();
    assert_eq!(record.value.as_deref(), Some(b"after".as_slice()));
}

#[tokio::test]
async fn a_partition_moves_between_streams_without_a_gap_or_a_duplicate() {
    let (_broker, client) = start().await;
    let (protocol, heartbeat_interval) = (GroupProtocol::Classic, Duration::from_millis(50));
    let options = GroupOptions { protocol, heartbeat_interval, ..GroupOptions::new("g") };
    let mut first = join(&client, options.clone());
    assert_eq!(offsets(first.stream(), 3).await, [0, 1, 2]);
    let mut second = join(&client, options);
    let mut next_offsets = [3, 0];
    let until_moved = async {
        while second.statistics().returned_records == 0 {
            let inputs = [0, 1].map(|index| NewRecord::new("t").partition(PartitionIndex(index)));
            write_each(&client, inputs).await;
            let record = tokio::select! {
                record = first.recv() => record.unwrap(),
                record = second.recv() => record.unwrap(),
            };
            let next = &mut next_offsets[usize::from(record.partition != P0)];
            assert_eq!(record.offset.0, *next, "partition {}", record.partition);
            *next += 1;
        }
    };
    timeout(TIMEOUT, until_moved).await.expect("the second member gets a record");
}

#[tokio::test]
async fn a_stream_ends_after_the_error_that_ends_the_membership() {
    let (_broker, client) = start().await;
    let (protocol, server_assignor) = (GroupProtocol::Consumer, Some("missing".to_owned()));
    let options = GroupOptions { protocol, server_assignor, ..GroupOptions::new("g") };
    let mut consumer = join(&client, options);
    let items: Vec<_> = timeout(TIMEOUT, consumer.stream().collect()).await.expect("it ends");
    assert!(matches!(&*items, [Err(ClientError::Refused { .. })]), "{items:?}");
}
