//! Compacted topics are compacted in the bucket.

use bytes::Bytes;
use milena_harness::group_client::{init_producer, write_in_open_transaction};
use milena_harness::process::broker::{now_ms, until};
use milena_protocol::ids::Timestamp;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use milena_protocol::record::{BatchBuilder, BatchOptions};

use super::fixture::{OFFLOADED, Tiered, consume, fetch};

fn compacted(delete_retention_ms: &str) -> Tiered {
    let tiered = Tiered::start(1, &[]);
    let configs = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", delete_retention_ms),
    ];
    tiered.create(&[&OFFLOADED[..], &configs].concat());
    tiered
}

/// Builds a batch from `key=value`, or from `key` for a tombstone.
fn keyed(records: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for record in records {
        let mut parts = record.split('=').map(str::as_bytes);
        builder.append(Timestamp(now_ms()), parts.next(), parts.next(), &[]);
    }
    builder.build().unwrap()
}

/// All records as `offset:key=value`, and markers as `offset:marker`.
fn content(tiered: &Tiered) -> Vec<String> {
    let mut found = Vec::new();
    for bytes in consume(&mut tiered.connect(), 0) {
        let batch = Batches::new(&bytes).next().unwrap();
        for record in Records::new(batch.records_bytes(), batch.record_count()).flatten() {
            let offset = batch.base_offset().0 + i64::from(record.offset_delta);
            let parts: Vec<_> = record.key.into_iter().chain(record.value).collect();
            let text = String::from_utf8_lossy(&parts.join(&b'=')).into_owned();
            let text = if batch.attributes().is_control() { "marker" } else { &text };
            found.push(format!("{offset}:{text}"));
        }
    }
    found
}

#[test]
fn old_values_go_and_tombstones_stay_for_their_retention() {
    let tiered = compacted("3600000");
    for records in [&["a=1", "b=1", "c=1"][..], &["a=2"], &["b", "d=1"]] {
        tiered.write(keyed(records));
        tiered.until_offloaded();
    }
    until("compaction", || content(&tiered) == ["2:c=1", "3:a=2", "4:b", "5:d=1"]);
    until("merged objects", || tiered.objects().len() == 1);
}

#[test]
fn a_deleted_key_never_returns() {
    let mut tiered = compacted("300");
    tiered.write(keyed(&["a=1", "b=1"]));
    tiered.until_offloaded();
    tiered.write(keyed(&["a", "c=1"]));
    until("the tombstone's removal", || content(&tiered) == ["1:b=1", "3:c=1"]);
    tiered.cluster.node(1).kill();
    tiered.cluster.node(1).start();
    assert_eq!(content(&tiered), ["1:b=1", "3:c=1"]);
}

#[test]
fn an_aborted_value_replaces_nothing_and_goes_before_its_marker() {
    let tiered = compacted("3600000");
    tiered.write(keyed(&["key=kept"]));
    write_in_open_transaction(&mut tiered.connect(), "id", "t", now_ms());
    init_producer(&mut tiered.connect(), "id");
    until("the marker", || tiered.offset(-1) == 3);
    tiered.write(keyed(&["other=1"]));
    until("compaction", || content(&tiered) == ["0:key=kept", "2:marker", "3:other=1"]);
    assert_eq!(fetch(&mut tiered.connect(), 0, 1).aborted_transactions, Some(Vec::new()));
}
