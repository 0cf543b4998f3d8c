//! Every kind of reader gets the records that have left the disk.

use std::time::{Duration, Instant};

use milena_harness::group_client::{
    commit_without_membership, find, init_producer, join_share_group, write_in_open_transaction,
};
use milena_harness::process::broker::{
    BROKER, GROUP, alter, batch, fetch_committed, fetch_request, large, now_ms, records_of, until,
};
use milena_harness::process::cluster::topic;
use milena_harness::rest_client::{call, cluster_path};
use milena_protocol::api::share_fetch::{ShareFetchPartition, ShareFetchRequest, ShareFetchTopic};
use milena_protocol::error_code::ErrorCode;

use super::fixture::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, OFFLOADED, Tiered, consume};

fn offloaded(timestamps: &[i64]) -> Tiered {
    let tiered = Tiered::with_topic(&OFFLOADED);
    for timestamp in timestamps {
        tiered.write(batch(&[*timestamp]));
    }
    tiered.until_offloaded();
    tiered
}

#[test]
fn both_tiers_serve_the_same_bytes_also_after_a_restart() {
    let mut tiered = Tiered::with_topic(&[("retention.ms", "-1"), ("segment.bytes", "1048576")]);
    for _ in 0..12 {
        tiered.write(large(300_000));
    }
    let written = consume(&mut tiered.connect(), 0);
    tiered.set(&OFFLOADED);
    tiered.until_offloaded();
    assert!(consume(&mut tiered.connect(), 0) == written);
    let served = "kafka_server_brokertopicmetrics_remotefetchbytes_total{topic=\"t\"}";
    assert!(tiered.metric(served) >= 3_600_000.0);
    tiered.cluster.node(1).restart();
    assert_eq!((tiered.offset(EARLIEST), tiered.offset(EARLIEST_LOCAL)), (0, 12));
    assert_eq!(tiered.write(large(10)), 12);
    assert!(consume(&mut tiered.connect(), 5)[..7] == written[5..]);
}

#[test]
fn sizes_are_reported_as_percentages_of_retention() {
    let tiered = Tiered::with_topic(&[("retention.ms", "-1"), ("retention.bytes", "1000000")]);
    tiered.write(large(300_000));
    let percent = |name: &str| {
        let series = format!("kafka_log_{name}sizeinpercent{{topic=\"t\",partition=\"0\"}}");
        tiered.metric(&series) as i64
    };
    assert_eq!(percent("log_retention"), 30);
    let tiering = [("remote.storage.enable", "true"), ("local.retention.bytes", "500000")];
    tiered.set(&tiering);
    tiered.until_uploaded(0);
    let remote = ["retention", "localretention"];
    assert_eq!(remote.map(|name| percent(&format!("remote_remotelogmanager_{name}"))), [30, 60]);
    assert_eq!(percent("log_retention"), 0);
}

#[test]
fn a_read_that_waits_for_the_store_is_reported_as_queued() {
    let tiered = offloaded(&[1]);
    tiered.set_store_away(true);
    let mut connection = tiered.connect();
    let consumer = std::thread::spawn(move || consume(&mut connection, 0));
    let queued = "kafka_log_remote_remotestoragethreadpool_remotelogreadertaskqueuesize";
    until("a queued read", || tiered.metric(queued) > 0.0);
    tiered.set_store_away(false);
    consumer.join().unwrap();
    until("an empty queue", || tiered.metric(queued) < 1.0);
}

#[test]
fn offsets_are_listed_in_both_tiers() {
    let tiered = offloaded(&[100, 900, 300]);
    let stop = [("remote.log.copy.disable", "true"), ("local.retention.bytes", "-2")];
    tiered.set(&stop);
    tiered.write(batch(&[500]));
    let queries = [EARLIEST, -3, EARLIEST_LOCAL, LATEST_TIERED, -6, 0, 200, 901];
    assert_eq!(queries.map(|timestamp| tiered.offset(timestamp)), [0, 1, 3, 2, 3, 0, 1, -1]);
    tiered.write(batch(&[1000]));
    assert_eq!([-3, 901].map(|timestamp| tiered.offset(timestamp)), [4, 4]);
}

#[test]
fn an_open_transaction_stops_uploads_and_its_abort_reaches_the_bucket() {
    let tiered = offloaded(&[1]);
    write_in_open_transaction(&mut tiered.connect(), "id", "t", 2);
    tiered.write(batch(&[3]));
    let lag = "milena_tier_upload_lag_seconds{topic=\"t\"}";
    until("an overdue upload", || tiered.metric(lag) > 2.0);
    assert_eq!(tiered.offset(LATEST_TIERED), 0);
    init_producer(&mut tiered.connect(), "id");
    until("the marker", || tiered.offset(-1) == 4);
    tiered.until_offloaded();
    let aborted = fetch_committed(&mut tiered.connect(), "t", 1).aborted_transactions.unwrap();
    assert_eq!(aborted.iter().map(|it| it.first_offset.0).collect::<Vec<_>>(), [1]);
}

#[test]
fn a_fetch_with_a_large_minimum_does_not_wait_for_remote_records() {
    let tiered = offloaded(&[1]);
    let mut request = fetch_request("t", 0, 60_000);
    request.min_bytes = 1 << 20;
    let response = tiered.connect().ask(&request, 12);
    assert!(!records_of(&response.responses[0].partitions[0]).is_empty());
}

#[test]
fn unread_remote_records_count_towards_the_response_budget() {
    let tiered = Tiered::start(1, &["milena.queued.max.response.bytes=20000000"]);
    tiered.create(&[OFFLOADED.as_slice(), &[("max.message.bytes", "16000000")]].concat());
    tiered.offload(large(12_000_000));
    let [mut older, mut newer] = [(); 2].map(|()| {
        let mut connection = tiered.connect();
        connection.send(&fetch_request("t", 0, 60_000), 12);
        until("the response begins", || !connection.is_silent());
        connection
    });
    assert!(newer.frame().is_some_and(|frame| frame.len() > 12_000_000));
    assert!(older.frame().is_none());
}

#[test]
fn http_reads_records_and_their_age_from_the_bucket() {
    let hour_ago = now_ms() - 3_600_000;
    let tiered = offloaded(&[hour_ago, hour_ago + 1_800_000]);
    let get = |path: &str| {
        let node = tiered.elected();
        call(node, "GET", &format!("{}{path}", cluster_path(node)), "").json()
    };
    commit_without_membership(&mut tiered.connect(), "g", ("t", 0, 0));
    until("the exact age", || {
        let age = get("/consumer-groups/g/lags/t/partitions/0")["lag_seconds"].as_f64();
        age.is_some_and(|seconds| (3600.0..3700.0).contains(&seconds))
    });
    assert_eq!(get("/topics/t/partitions/0/records")["data"][0]["offset"], 0);
}

#[test]
fn a_share_group_gets_the_records_from_the_bucket() {
    let tiered = offloaded(&[1]);
    let mut connection = tiered.connect();
    let earliest = [("share.auto.offset.reset", "earliest")];
    assert_eq!(alter(&mut connection, GROUP, "queue", &earliest), ErrorCode::NONE);
    find(&mut connection, "queue", 0);
    join_share_group(&mut connection, "queue", "t");
    let topic_id = topic(&mut connection, "t").topic_id;
    let request = ShareFetchRequest {
        group_id: Some("queue".into()),
        member_id: Some("member".into()),
        // The connection times out unless the load wakes the fetch.
        max_wait_ms: 3_600_000,
        max_records: 10,
        batch_size: 10,
        topics: vec![ShareFetchTopic {
            topic_id,
            partitions: vec![ShareFetchPartition::default()],
        }],
        ..Default::default()
    };
    let response = connection.ask(&request, 1);
    assert_eq!(response.responses[0].partitions[0].acquired_records[0].first_offset.0, 0);
}

#[test]
fn quotas_limit_uploads_and_remote_reads() {
    let tiered = Tiered::start(1, &[]);
    let limit = |direction: &str| {
        let key = format!("remote.log.manager.{direction}.max.bytes.per.second");
        assert_eq!(alter(&mut tiered.connect(), BROKER, "", &[(&key, "1000000")]), ErrorCode::NONE);
        Instant::now()
    };
    tiered.create(&[("retention.ms", "-1")]);
    for _ in 0..4 {
        tiered.write(large(1_000_000));
    }
    let limited_at = limit("copy");
    tiered.set(&OFFLOADED);
    tiered.until_offloaded();
    assert!(limited_at.elapsed() >= Duration::from_millis(2900));
    let limited_at = limit("fetch");
    assert_eq!(tiered.offsets_from(0), [0, 1, 2, 3]);
    assert!(limited_at.elapsed() >= Duration::from_millis(2900));
}
