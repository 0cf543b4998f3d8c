//! Produce and Fetch.

use milena_harness::process::broker::{
    batch_with, compressed, fetch_partition, fetch_request, now_ms, produce_in_transaction,
    produce_request, transactional_options, write_abort_marker,
};
use milena_protocol::error_code::ErrorCode;

use super::capped::{CappedNode, long_name};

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
    for producer in 1..=20 {
        let batch = batch_with(transactional_options(producer, 0, 0), &[now_ms()]);
        assert!(produce_in_transaction(&mut node.connection, ("id", "t"), batch, 11).is_none());
        write_abort_marker(&mut node.connection, "t", producer, 0);
    }
    for (max_bytes, expected) in [(1, 1), (1 << 20, 20)] {
        let mut request = fetch_request("t", 0, 0);
        (request.isolation_level, request.max_bytes) = (1, max_bytes);
        let response = node.ask(&request, 12);
        let aborted = response.responses[0].partitions[0].aborted_transactions.as_ref();
        assert_eq!(aborted.map(Vec::len), Some(expected));
    }
}
