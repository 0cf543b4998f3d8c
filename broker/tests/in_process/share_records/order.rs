//! Key order and delivery times: what the leader reads, and what its responses contain.

use bytes::Bytes;
use milena_client::admin::Admin;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::api::produce::{ProducePartitionData, ProduceRequest, ProduceTopicData};
use milena_protocol::api::share_fetch::ShareFetchRequest;
use milena_protocol::codec::Records;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use milena_protocol::record::batch::{ATTRIBUTES_POSITION, CRC_POSITION, HEADER_BYTES, crc32c};
use milena_protocol::record::deliver_at::{DELIVER_AT_HEADER, SCHEDULE_MAX_CONFIG};
use milena_protocol::record::rebuild::stream::visit_records;
use milena_protocol::record::rebuild::timestamp_of;
use milena_protocol::record::run::Batches;
use milena_protocol::record::{BatchBuilder, BatchOptions, Compression};
use milena_runtime::system::clock::WallClock;

use super::member::{ACCEPT, Member, acquired, configure, configure_resource, request};
use super::{QueueNode, TOPIC};

const GROUP: &str = "workers";
/// In the future, so that retention deletes nothing.
const BASE_TIMESTAMP: i64 = 9_000_000_000_000;

async fn ordered(settings: &[&str]) -> (QueueNode, Member) {
    let settings = [settings, &["log.message.timestamp.after.max.ms=9000000000000"]].concat();
    let node = QueueNode::with_group(GROUP, &settings).await;
    configure(&node.servers(), GROUP, "milena.share.ordering", "key").await;
    let member = node.join(GROUP, "one").await;
    (node, member)
}

fn value(offset: i64) -> Vec<u8> {
    format!("{offset:100}").into_bytes()
}

/// Builds a batch of keys and delivery times. Values and timestamps follow from the offsets.
fn batch(compression: Compression, first: i64, records: &[(i64, i64)]) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
    for (offset, (key, time)) in (first..).zip(records) {
        let (key, text) = (key.to_be_bytes(), time.to_string());
        let header = (*time > 0).then_some((DELIVER_AT_HEADER, Some(text.as_bytes())));
        let timestamp = Timestamp(BASE_TIMESTAMP + offset);
        builder.append(timestamp, Some(&key), Some(&value(offset)), header.as_slice());
    }
    builder.build().unwrap()
}

async fn write(member: &Member, batch: Bytes) {
    let records = Some(Records(batch));
    let partition_data = vec![ProducePartitionData { index: PartitionIndex(0), records }];
    let topic = ProduceTopicData { name: TOPIC.into(), topic_id: member.topic_id, partition_data };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
        transactional_id: None,
    };
    let response = member.connection.ask(&request).await.unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
}

/// Fetches and accepts records. Returns their offsets, and the number of records in the response.
async fn take(member: &mut Member, request: ShareFetchRequest) -> (Vec<i64>, usize) {
    let response = member.fetch_with(request, &[]).await;
    let (ranges, bytes, mut sent) = (acquired(&response), response.records.unwrap().0, Vec::new());
    for batch in Batches::new(&bytes) {
        batch.verify_crc().unwrap();
        let visited = visit_records(&batch, 1 << 20, |record| {
            let offset = batch.base_offset().0 + i64::from(record.offset_delta);
            assert_eq!(record.value.unwrap(), value(offset));
            assert_eq!(timestamp_of(&batch, record).0, BASE_TIMESTAMP + offset);
            sent.push(offset);
        });
        visited.unwrap();
    }
    let offsets: Vec<i64> = ranges.iter().flat_map(|it| it.0..=it.1).collect();
    assert!(sent.is_sorted_by(|a, b| a < b), "{sent:?}");
    assert!(offsets.iter().all(|it| sent.contains(it)), "acquired {offsets:?}, sent {sent:?}");
    let accepted: Vec<_> = ranges.iter().map(|it| (it.0, it.1, &[ACCEPT][..])).collect();
    assert_eq!(member.acknowledge(&accepted).await, ErrorCode::NONE);
    (offsets, sent.len())
}

/// Writes a batch of 50 records in each codec. Ten consecutive records share a key.
async fn write_all_codecs(member: &Member) {
    for id in 0..5 {
        let first = i64::from(id) * 50;
        let records: Vec<_> = (first..first + 50).map(|offset| (offset / 10, 0)).collect();
        write(member, batch(Compression::from_id(id).unwrap(), first, &records)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_has_only_the_oldest_record_of_each_key() {
    let (_node, mut member) = ordered(&[]).await;
    write_all_codecs(&member).await;
    for round in 0..10 {
        let request = ShareFetchRequest { share_acquire_mode: round % 2, ..request() };
        let expected: Vec<i64> = (i64::from(round)..250).step_by(10).collect();
        assert_eq!(take(&mut member, request).await, (expected, 25));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_records_that_fit_into_the_response_are_acquired() {
    let (_node, mut member) = ordered(&[]).await;
    write_all_codecs(&member).await;
    let within = |max_bytes| ShareFetchRequest { max_bytes, ..request() };
    assert_eq!(take(&mut member, within(1)).await.0, [0]);
    assert_eq!(take(&mut member, within(450)).await.0, [1, 10, 20]);
    assert_eq!(take(&mut member, within(900)).await.0, [2, 11, 21, 30, 40, 50]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_found_behind_a_long_backlog_of_another() {
    let (node, mut member) = ordered(&[]).await;
    // More batches than one round scans, and one with more records than a scan takes.
    for first in (0..12_000).step_by(600) {
        write(&member, batch(Compression::None, first, &[(1, 0); 600])).await;
    }
    let records = [vec![(1, 0); 10_500], vec![(2, 0)]].concat();
    write(&member, batch(Compression::Zstd, 12_000, &records)).await;
    let mut other = node.join(GROUP, "other").await;
    assert_eq!(member.fetch().await, [(0, 0, 1)]);
    assert_eq!(take(&mut other, request()).await, (vec![22_500], 1));

    let waiting = tokio::spawn(async move { other.fetch().await });
    assert_eq!(member.acknowledge(&[(0, 0, &[ACCEPT])]).await, ErrorCode::NONE);
    assert_eq!(waiting.await.unwrap(), [(1, 1, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_fetch_gets_a_record_once_it_is_due() {
    let (node, mut member) = ordered(&[]).await;
    configure_resource(&node.servers(), (2, TOPIC), SCHEDULE_MAX_CONFIG, "7200000").await;
    let soon = WallClock.now().0 + 300;
    let records = [(1, soon + 3_600_000), (1, 0), (2, soon)];
    write(&member, batch(Compression::Lz4, 0, &records)).await;
    assert_eq!(take(&mut member, request()).await.0, [2]);
    assert!(WallClock.now().0 >= soon, "the delivery is early");

    // Deleting the scheduled record unblocks its key.
    let waiting = tokio::spawn(async move { member.fetch().await });
    let admin = Admin::new(node.client().await);
    admin.delete_records(TOPIC, PartitionIndex(0), Some(Offset(1))).await.unwrap();
    assert_eq!(waiting.await.unwrap(), [(1, 1, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_aborted_record_does_not_block_its_key() {
    let (node, mut member) = ordered(&[]).await;
    configure(&node.servers(), GROUP, "share.isolation.level", "read_committed").await;
    let options =
        ProducerOptions { transactional_id: Some("writer".to_owned()), ..Default::default() };
    let writer = Producer::new(node.client().await, options);
    writer.init_transactions().await.unwrap();
    for is_committed in [false, true, true] {
        writer.begin_transaction().unwrap();
        writer.send(NewRecord::new(TOPIC).key("k")).await.unwrap().wait().await.unwrap();
        match is_committed {
            true => writer.commit_transaction().await.unwrap(),
            false => writer.abort_transaction().await.unwrap(),
        }
    }
    assert_eq!(member.fetch().await, [(2, 2, 1)]);
    assert_eq!(member.acknowledge(&[(2, 2, &[ACCEPT])]).await, ErrorCode::NONE);
    assert_eq!(member.fetch().await, [(4, 4, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_batch_is_reported_and_not_overtaken() {
    let (node, mut member) = ordered(&["milena.record.validation=batch"]).await;
    let mut invalid = batch(Compression::None, 2, &[(2, 0)]).to_vec();
    invalid[HEADER_BYTES..].fill(0xff);
    let crc = crc32c(&invalid[ATTRIBUTES_POSITION..]);
    invalid[CRC_POSITION..ATTRIBUTES_POSITION].copy_from_slice(&crc.to_be_bytes());
    write(&member, batch(Compression::None, 0, &[(1, 0); 2])).await;
    write(&member, invalid.into()).await;
    write(&member, batch(Compression::None, 3, &[(2, 0)])).await;
    for offset in 0..2 {
        assert_eq!(take(&mut member, request()).await.0, [offset]);
    }
    let response = member.send(request(), &[]).await;
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::CORRUPT_MESSAGE);
    let admin = Admin::new(node.client().await);
    admin.delete_records(TOPIC, PartitionIndex(0), Some(Offset(3))).await.unwrap();
    assert_eq!(take(&mut member, request()).await.0, [3]);
}
