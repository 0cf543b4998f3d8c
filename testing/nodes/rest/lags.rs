//! Consumer lag in offsets and in seconds, over HTTP and in the metrics.

use bytes::Bytes;
use milena_harness::command::{assert_contains, milena_at, stdout_of};
use milena_harness::group_client::{
    commit_each, commit_without_membership, find, init_producer, join_classic, join_consumers,
    write_in_open_transaction,
};
use milena_harness::process::broker::{batch, batch_with, now_ms, produce};
use milena_harness::rest_client::Rest;
use milena_protocol::api::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::{BatchOptions, Compression};
use serde_json::Value;

use crate::rest::fixture::{HOUR_MS, add_acl, resource, start, start_with_authorizer};

/// Returns the group's lag in partition 0 of `t`.
fn lag(rest: &Rest, query: &str) -> Value {
    resource(rest, &format!("/consumer-groups/g/lags/t/partitions/0{query}"))
}

/// Compares a lag in seconds with the time of the group's next record.
fn check_age(rest: &Rest, query: &str, written_at: i64) {
    let before = now_ms();
    let lag = lag(rest, query);
    let after = now_ms();
    let seconds = lag["lag_seconds"].as_f64().expect("a number");
    let bounds = [before, after].map(|now| (now - written_at) as f64 / 1000.0);
    assert!(bounds[0] <= seconds && seconds <= bounds[1], "{seconds} is not in {bounds:?}");
}

#[test]
fn lag_is_exact_in_offsets_and_in_seconds() {
    let rest = start("t", 1);
    let mut connection = rest.process.connect();
    let now = now_ms();
    let times = [5, 4, 3, 2, 1].map(|hours| now - hours * HOUR_MS);
    let zstd = BatchOptions { compression: Compression::Zstd, ..Default::default() };
    produce(&mut connection, "t", batch(&times[..1]), -1);
    produce(&mut connection, "t", batch(&times[1..3]), -1);
    produce(&mut connection, "t", batch_with(zstd, &times[3..]), -1);
    for (offset, written_at) in (0..).zip(times) {
        commit_without_membership(&mut connection, "g", ("t", 0, offset));
        assert_eq!(lag(&rest, "")["lag"], 5 - offset);
        check_age(&rest, "", written_at);
    }
    commit_without_membership(&mut connection, "g", ("t", 0, 5));
    let output = lag(&rest, "");
    assert_eq!((&output["lag"], &output["lag_seconds"]), (&0.into(), &0.0.into()));
    // An offset after the end of the log gives no negative lag.
    commit_without_membership(&mut connection, "g", ("t", 0, 9));
    assert_eq!(lag(&rest, "")["lag"], 0);
    // A record without a timestamp has no age, and one from the future has age 0.
    produce(&mut connection, "t", batch(&[-1]), -1);
    produce(&mut connection, "t", batch(&[now_ms() + HOUR_MS]), -1);
    commit_without_membership(&mut connection, "g", ("t", 0, 5));
    assert_eq!(lag(&rest, "")["lag_seconds"], Value::Null);
    commit_without_membership(&mut connection, "g", ("t", 0, 6));
    assert_eq!(lag(&rest, "")["lag_seconds"], 0.0);
}

/// Alerts rely on these metrics.
#[test]
fn metrics_are_those_of_the_groups() {
    let rest = start("t", 2);
    let mut connection = rest.process.connect();
    let written_at = now_ms() - HOUR_MS;
    produce(&mut connection, "t", batch(&[written_at; 3]), -1);
    commit_without_membership(&mut connection, "g", ("t", 0, 1));
    commit_without_membership(&mut connection, "g", ("t", 1, 0));
    join_classic(&mut connection, "members", "instance", ("t", 2));
    let before = now_ms();
    let page = rest.call("GET", "/metrics", "").body;
    let after = now_ms();
    for line in [
        "members{consumergroup=\"g\"} 0",
        "members{consumergroup=\"members\"} 1",
        "current_offset{consumergroup=\"g\",topic=\"t\",partition=\"0\"} 1",
        "current_offset_sum{consumergroup=\"g\",topic=\"t\"} 1",
        "lag{consumergroup=\"g\",topic=\"t\",partition=\"0\"} 2",
        "lag{consumergroup=\"g\",topic=\"t\",partition=\"1\"} 0",
        "lag_sum{consumergroup=\"g\",topic=\"t\"} 2",
        "lag_seconds{consumergroup=\"g\",topic=\"t\",partition=\"1\"} 0.0",
    ] {
        let line = format!("kafka_consumergroup_{line}");
        assert!(page.lines().any(|other| other == line), "{line}\n{page}");
    }
    let bounds = [before, after].map(|now| (now - written_at) as f64 / 1000.0);
    for labels in [
        "lag_seconds{consumergroup=\"g\",topic=\"t\",partition=\"0\"} ",
        "max_lag_seconds{consumergroup=\"g\"} ",
    ] {
        let name = format!("kafka_consumergroup_{labels}");
        let value = page.lines().find_map(|line| line.strip_prefix(&name)).expect(labels);
        let seconds: f64 = value.parse().expect("a number");
        assert!(bounds[0] <= seconds && seconds <= bounds[1], "{seconds} is not in {bounds:?}");
    }
    for what in ["rows", "coordinators", "lag_seconds"] {
        let line = format!("milena_consumergroup_{what}_left_out 0");
        assert!(page.lines().any(|other| other == line), "{line}\n{page}");
    }
}

/// Many groups must not make the page too large to scrape, or keep the node busy.
#[test]
fn metrics_of_groups_are_bounded() {
    let rest = start("t", 100);
    let mut connection = rest.process.connect();
    find(&mut connection, "g", 0);
    for number in 0..101 {
        let group = format!("g{number}");
        commit_each(&mut connection, &group, ("t", 0..100, 0), ("", -1));
    }
    let page = rest.call("GET", "/metrics", "").body;
    let reported = page.lines().filter(|line| line.starts_with("kafka_consumergroup_lag{")).count();
    assert_eq!(reported, 10_000);
    let left_out = "milena_consumergroup_rows_left_out 100";
    assert!(page.lines().any(|line| line == left_out), "{left_out} is missing");
}

/// Deleted records do not count as lag.
#[test]
fn records_and_topics_that_are_gone_are_no_lag() {
    let rest = start("t", 1);
    let mut connection = rest.process.connect();
    let now = now_ms();
    for hours in [3, 2, 1] {
        produce(&mut connection, "t", batch(&[now - hours * HOUR_MS]), -1);
    }
    commit_without_membership(&mut connection, "g", ("t", 0, 0));
    let before = DeleteRecordsPartition { partition_index: PartitionIndex(0), offset: Offset(2) };
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: "t".into(),
            partitions: vec![before],
            ..Default::default()
        }],
        timeout_ms: 10_000,
    };
    assert!(connection.ask(&request, 2).topics[0].partitions[0].error_code.is_none());
    let output = lag(&rest, "");
    assert_eq!((&output["current_offset"], &output["lag"]), (&0.into(), &1.into()));
    check_age(&rest, "", now - HOUR_MS);
    assert_eq!(rest.call("DELETE", &rest.at("/topics/t"), "").status, 204);
    assert_eq!(rest.get(&rest.at("/consumer-groups/g/lags")).0, 404);
}

/// Markers and aborted records, which a group never receives, are no lag on their own.
/// Neither do records of open transactions.
#[test]
fn transactions_count_as_groups_see_them() {
    let rest = start("t", 1);
    let mut connection = rest.process.connect();
    let now = now_ms();
    produce(&mut connection, "t", batch(&[now - 2 * HOUR_MS]), -1);
    write_in_open_transaction(&mut connection, "transaction", "t", now - HOUR_MS);
    commit_without_membership(&mut connection, "g", ("t", 0, 1));
    let uncommitted = "?isolation_level=read_uncommitted";
    assert_eq!(lag(&rest, "")["lag"], 0);
    assert_eq!(lag(&rest, "")["lag_seconds"], 0.0);
    assert_eq!(lag(&rest, uncommitted)["lag"], 1);
    check_age(&rest, uncommitted, now - HOUR_MS);
    // The returning producer aborts its open transaction.
    init_producer(&mut connection, "transaction");
    assert_eq!(lag(&rest, "")["lag"], 0);
    assert_eq!(lag(&rest, "")["lag_seconds"], 0.0);
    check_age(&rest, uncommitted, now - HOUR_MS);
    // Only the transaction marker is left after it.
    commit_without_membership(&mut connection, "g", ("t", 0, 2));
    assert_eq!(lag(&rest, uncommitted)["lag"], 0);
    assert_eq!(lag(&rest, uncommitted)["lag_seconds"], 0.0);
    // A compressed record after both is visible in every isolation level.
    let lz4 = BatchOptions { compression: Compression::Lz4, ..Default::default() };
    let young: Bytes = batch_with(lz4, &[now]);
    produce(&mut connection, "t", young, -1);
    check_age(&rest, "", now);
}

#[test]
fn assigned_partitions_without_an_offset_have_an_upper_bound_everywhere() {
    let rest = start("t", 3);
    let mut connection = rest.process.connect();
    produce(&mut connection, "t", batch(&[now_ms(); 7]), -1);
    for group in ["classic", "consumer"] {
        commit_without_membership(&mut connection, group, ("t", 1, 0));
    }
    join_classic(&mut connection, "classic", "instance", ("t", 3));
    join_consumers(&mut connection, "consumer", "member", "t");
    let run = |line: &str| stdout_of(&mut milena_at(&rest.process.address, line));
    for group in ["classic", "consumer"] {
        let lags = resource(&rest, &format!("/consumer-groups/{group}/lags"));
        assert_eq!(lags["data"].as_array().unwrap().len(), 3, "{lags}");
        let summary = resource(&rest, &format!("/consumer-groups/{group}/lag-summary"));
        assert_eq!(summary["total_lag"], 7, "{summary}");
        assert_eq!(summary["lag_is_upper_bound"], true, "{summary}");
        let page = rest.page(&format!("/console/groups/{group}"));
        assert_contains(&page, &["≤ 7", "counts all records of 1 partition"]);
        assert_contains(&run(&format!("group describe {group}")), &["lag at most 7 records"]);
        let labels = format!("consumergroup=\"{group}\",topic=\"t\"");
        let sum = format!("_lag_sum{{{labels}}} 0\n");
        let bound = format!("_lag_upper_bound{{{labels},partition=\"0\"}} 7\n");
        assert_contains(&rest.call("GET", "/metrics", "").body, &[&sum, &bound]);
    }
    let pages = ["/console/groups", "/console/topics/t/groups"].map(|path| rest.page(path));
    for list in pages.into_iter().chain([run("group list")]) {
        assert_eq!(list.matches("≤ 7").count(), 2, "{list}");
    }
}

#[test]
fn a_total_that_omits_partitions_is_marked_everywhere() {
    let rest = start("t", 2);
    let mut connection = rest.process.connect();
    produce(&mut connection, "t", batch(&[now_ms(); 7]), -1);
    let run = |line: &str| stdout_of(&mut milena_at(&rest.process.address, line));
    for (partition, is_partial) in [(1, true), (0, false)] {
        commit_without_membership(&mut connection, "g", ("t", partition, 0));
        let summary = resource(&rest, "/consumer-groups/g/lag-summary");
        assert_eq!(summary.get("lag_is_partial").is_some(), is_partial, "{summary}");
        let paths = ["/console/groups", "/console/groups/g", "/console/topics/t/groups"];
        let pages = paths.map(|path| rest.page(path));
        for text in pages.into_iter().chain([run("group list"), run("group describe g")]) {
            assert_eq!(text.contains("(partial)"), is_partial, "{text}");
        }
    }
}

#[test]
fn a_scrape_lists_each_assigned_partition_once_across_pages() {
    let rest = start("t", 600);
    let mut connection = rest.process.connect();
    find(&mut connection, "g", 0);
    commit_each(&mut connection, "g", ("t", 450..550, 0), ("", -1));
    join_consumers(&mut connection, "g", "member", "t");
    let page = rest.call("GET", "/metrics", "").body;
    assert_eq!(page.matches("kafka_consumergroup_current_offset{").count(), 600);
}

#[test]
fn an_assignment_does_not_reveal_the_offsets_of_a_hidden_topic() {
    let rest = start_with_authorizer();
    rest.create("hidden", 1);
    produce(&mut rest.process.connect(), "hidden", batch(&[now_ms()]), -1);
    join_classic(&mut rest.process.connect(), "g", "instance", ("hidden", 1));
    let status = || rest.get(&rest.at("/consumer-groups/g/lags")).0;
    assert_eq!(status(), 200);
    add_acl(&rest, "User:other ALLOW READ TOPIC hidden");
    assert_eq!(status(), 404);
}
