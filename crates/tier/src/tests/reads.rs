use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use milena_cluster::tier::{AbortedRange, Change};
use milena_protocol::ids::{Offset, ProducerId, Timestamp};
use tokio::time::Instant;

use super::fixture::{PARTITION, append, batch, claimed, content, read_all};
use crate::format::object::ObjectContent;
use crate::layout::object_key;
use crate::read::TierReader;
use crate::store::{CountedStore, Fault};

const MIB: u64 = 1 << 20;
/// Four batches fill a block.
const QUARTER_BLOCK: usize = 260_000;

#[tokio::test]
async fn a_read_returns_whole_batches_within_its_limit_but_at_least_one() {
    let (store, mut writer) = claimed().await;
    append(&mut writer, content(0..10, 100)).await.unwrap();
    let reader = TierReader::new(store, MIB);
    let size = batch(0, 100).len();
    for (max_bytes, end) in [(0, 4), (2 * size + 1, 5), (usize::MAX, 10)] {
        let slice = reader.read(writer.manifest(), Offset(3), max_bytes).await.unwrap().unwrap();
        assert_eq!(slice.records, content(3..end, 100).records.concat());
        assert_eq!((slice.first_offset, slice.end_offset), (Offset(3), Offset(end)));
    }
    let cached = reader.read(writer.manifest(), Offset(9), 0).now_or_never();
    assert!(cached.is_some(), "a cached block needs no wait");
}

#[tokio::test]
async fn a_read_skips_compacted_objects_and_stops_at_a_cut() {
    let (store, mut writer) = claimed().await;
    append(&mut writer, ObjectContent { records: Vec::new(), ..content(0..5, 0) }).await.unwrap();
    append(&mut writer, content(5..10, 10)).await.unwrap();
    writer.commit(&Change::Cut { end_offset: Offset(8) }).await.unwrap();
    let bytes = read_all(&TierReader::new(store, MIB), writer.manifest()).await.unwrap();
    assert_eq!(bytes, content(5..8, 10).records.concat());
}

#[tokio::test]
async fn a_read_lists_the_aborted_transactions_of_index_and_manifest() {
    let aborted = |producer, first, last| AbortedRange {
        producer_id: ProducerId(producer),
        first_offset: Offset(first),
        last_offset: Offset(last),
    };
    let (store, mut writer) = claimed().await;
    let listed = vec![aborted(1, 0, 2), aborted(2, 3, 500)];
    append(&mut writer, ObjectContent { aborted: listed, ..content(0..10, 10) }).await.unwrap();
    writer.commit(&Change::Abort { transactions: vec![aborted(3, 8, 10)] }).await.unwrap();
    let slice = TierReader::new(store, MIB).read(writer.manifest(), Offset(4), 1000).await;
    assert_eq!(slice.unwrap().unwrap().aborted, [aborted(2, 3, 500), aborted(3, 8, 10)]);
}

#[tokio::test]
async fn a_timestamp_is_found_at_or_after_the_log_start() {
    let (store, mut writer) = claimed().await;
    append(&mut writer, content(0..5, 10)).await.unwrap();
    append(&mut writer, content(5..10, 10)).await.unwrap();
    let reader = TierReader::new(store, MIB);
    for (from, timestamp, expected) in [(0, 61, Some(7)), (3, 0, Some(3)), (0, 91, None)] {
        let found =
            reader.batch_for_timestamp(writer.manifest(), Offset(from), Timestamp(timestamp));
        assert_eq!(found.await.unwrap(), expected.map(|offset| batch(offset, 10)));
    }
}

#[tokio::test]
async fn every_flipped_bit_and_every_truncation_is_detected_and_names_the_object() {
    let (store, mut writer) = claimed().await;
    append(&mut writer, content(0..2, 5)).await.unwrap();
    let object = writer.manifest().objects[0];
    let key = object_key(PARTITION, object.id);
    let intact = store.objects()[&key].to_vec();
    let served_bytes = intact.len() - object.producers_bytes as usize;
    for position in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[position] ^= 1;
        for damaged in [flipped, intact[..position].to_vec()] {
            store.overwrite(&key, Some(damaged.into()));
            let reader = TierReader::new(store.clone(), MIB);
            let error = reader.verify(PARTITION, &object).await.unwrap_err();
            assert!(error.to_string().starts_with(&key), "{error}");
            let read = read_all(&reader, writer.manifest()).await;
            assert_eq!(read.is_err(), position < served_bytes, "byte {position}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn read_ahead_hides_the_latency_and_reads_each_block_once() {
    let (store, mut writer) = claimed().await;
    for start in (0..768).step_by(128) {
        append(&mut writer, content(start..start + 128, QUARTER_BLOCK)).await.unwrap();
    }
    store.inject(|_, _| Some(Fault::Delay(Duration::from_millis(50))));
    let counted = Arc::new(CountedStore::new(store));
    let reader = TierReader::new(counted.clone(), 64 * MIB);
    let (began, mut offset) = (Instant::now(), Offset::ZERO);
    while let Some(slice) = reader.read(writer.manifest(), offset, 1 << 20).await.unwrap() {
        offset = slice.end_offset;
    }
    let rate = writer.manifest().records_bytes() as f64 / began.elapsed().as_secs_f64() / 1e6;
    assert!(rate >= 200.0, "{rate} MB/s in simulated time");
    assert_eq!(counted.counts().get.requests, 192 + 6);
}

#[tokio::test(start_paused = true)]
async fn a_reader_of_a_fast_store_holds_few_blocks() {
    let (store, mut writer) = claimed().await;
    append(&mut writer, content(0..128, QUARTER_BLOCK)).await.unwrap();
    let (reader, mut offset) = (TierReader::new(store, 64 * MIB), Offset::ZERO);
    while let Some(slice) = reader.read(writer.manifest(), offset, 1 << 20).await.unwrap() {
        offset = slice.end_offset;
        assert!(reader.used_bytes() < 5 * MIB, "{} bytes", reader.used_bytes());
    }
}

#[tokio::test(start_paused = true)]
async fn many_readers_all_finish_within_a_small_budget() {
    let (store, mut writer) = claimed().await;
    append(&mut writer, content(0..128, QUARTER_BLOCK)).await.unwrap();
    store.inject(|_, _| Some(Fault::Delay(Duration::from_millis(50))));
    let reader = TierReader::new(store, 4 * MIB);
    let read = async |number: i64| {
        let offset = number * 7 % 128;
        let slice = reader.read(writer.manifest(), Offset(offset), 1).await.unwrap().unwrap();
        assert_eq!(slice.first_offset, Offset(offset));
    };
    futures_util::future::join_all((0..1000).map(read)).await;
}

#[tokio::test(start_paused = true)]
async fn a_preloaded_block_waits_for_its_reader_while_others_need_memory() {
    let (store, mut writer) = claimed().await;
    append(&mut writer, content(0..64, QUARTER_BLOCK)).await.unwrap();
    store.inject(|_, _| Some(Fault::Delay(Duration::from_millis(50))));
    let counted = Arc::new(CountedStore::new(store));
    let reader = TierReader::new(counted.clone(), 4 * MIB);
    let read = async |block: i64| {
        reader.offer(writer.manifest(), Offset(block * 4), 1, 0).await.unwrap();
        tokio::time::sleep(Duration::from_millis(300)).await;
        reader.read(writer.manifest(), Offset(block * 4), 1).await.unwrap();
    };
    futures_util::future::join_all((0..16).map(read)).await;
    assert_eq!(counted.counts().get.requests, 16 + 1, "each block and the index once");
}

#[tokio::test(start_paused = true)]
async fn a_slice_holds_its_memory_until_it_is_dropped() {
    let (store, mut writer) = claimed().await;
    append(&mut writer, content(0..4, QUARTER_BLOCK)).await.unwrap();
    let reader = TierReader::new(store, 4 * MIB);
    let slice = reader.read(writer.manifest(), Offset::ZERO, 1).await.unwrap();
    tokio::time::advance(Duration::from_secs(31)).await;
    reader.drop_idle();
    assert!(reader.used_bytes() > 4 * QUARTER_BLOCK as u64);
    drop(slice);
    assert_eq!(reader.used_bytes(), 0);
}
