//! Produce and Fetch.

use bytes::Bytes;
use milena_harness::process::broker::{
    batch_with, fetch_partition, fetch_request, now_ms, produce_request,
};
use milena_protocol::api::write_txn_markers::*;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp};
use milena_protocol::record::{BatchBuilder, BatchOptions, Compression};

use super::capped::{CappedNode, long_name};

/// Builds a Zstandard batch of identical records.
pub fn compressed(records: usize, value: &[u8], headers: &[(&str, Option<&[u8]>)]) -> Bytes {
    let options = BatchOptions { compression: Compression::Zstd, ..Default::default() };
    let mut builder = BatchBuilder::new(options);
    for _ in 0..records {
        builder.append(Timestamp(1), None, Some(value), headers);
    }
    builder.build().unwrap()
}

#[test]
fn the_batches_of_a_request_share_a_limit_on_decompression() {
    let mut request = produce_request("t", compressed(1, &vec![0; 100 << 20], &[]), 1);
    let batches = &mut request.topic_data[0].partition_data;
    *batches = vec![batches[0].clone(); 300];
    let response = CappedNode::start(&[]).request_cheaply(&request, 12);
    let results = &response.responses[0].partition_responses;
    assert!(results[..2].iter().all(|result| result.error_code.is_none()));
    assert!(results[2..].iter().all(|result| result.error_code == ErrorCode::MESSAGE_TOO_LARGE));
}

#[test]
fn fetch_sessions_keep_a_topic_name_once() {
    let mut request = fetch_request(&long_name(), 0, 0);
    request.session_epoch = 0;
    request.topics[0].partitions = (0..500).map(|index| fetch_partition(index, 0)).collect();
    let mut node = CappedNode::start(&[]);
    let before_kib = node.peak_kib();
    for _ in 0..3 {
        assert_ne!(node.ask(&request, 12).session_id, 0);
    }
    // A copy for each partition would take 16 MB in each session.
    let grown_kib = node.peak_kib().saturating_sub(before_kib);
    assert!(grown_kib < 20 << 10, "{grown_kib} KiB");
}

#[test]
fn a_fetch_lists_only_the_aborted_transactions_of_its_records() {
    let mut node = CappedNode::start(&["transaction.partition.verification.enable=false"]);
    for producer_id in (1..=20).map(ProducerId) {
        let options = BatchOptions {
            producer_id,
            producer_epoch: ProducerEpoch(0),
            base_sequence: Sequence(0),
            is_transactional: true,
            ..Default::default()
        };
        let mut write = produce_request("t", batch_with(options, &[now_ms()]), -1);
        write.transactional_id = Some("id".into());
        assert!(node.ask(&write, 11).responses[0].partition_responses[0].error_code.is_none());
        let partition_indexes = vec![PartitionIndex(0)];
        let abort = WriteTxnMarkersMarker {
            producer_id,
            producer_epoch: ProducerEpoch(0),
            topics: vec![WriteTxnMarkersTopic { name: "t".into(), partition_indexes }],
            ..Default::default()
        };
        node.ask(&WriteTxnMarkersRequest { markers: vec![abort] }, 1);
    }
    for (max_bytes, expected) in [(1, 1), (1 << 20, 20)] {
        let mut request = fetch_request("t", 0, 0);
        (request.isolation_level, request.max_bytes) = (1, max_bytes);
        let response = node.ask(&request, 12);
        let aborted = response.responses[0].partitions[0].aborted_transactions.as_ref();
        assert_eq!(aborted.map(Vec::len), Some(expected));
    }
}
