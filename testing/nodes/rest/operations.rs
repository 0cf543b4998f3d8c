//! Operations that the command line and the REST API share give the same result through both.

use milena_harness::command::CommandLine;
use milena_harness::group_client::{
    commit_without_membership, init_producer, join_classic, write_in_open_transaction,
};
use milena_harness::process::broker::{batch, now_ms, produce};
use milena_harness::rest_client::Rest;
use serde_json::{Value, json};

use crate::rest::fixture::{HOUR_MS, each, post, resource, start};

/// The values of one field in the items of a list.
fn column(list: &Value, field: &str) -> Value {
    each(&list["data"], field).into()
}

/// Starts a node whose topic `t` has records that are 3, 2 and 1 hours old in the first of its two
/// partitions.
fn start_with_records() -> Rest {
    let rest = start("t", 2);
    let mut connection = rest.process.connect();
    for hours in [3, 2, 1] {
        produce(&mut connection, "t", batch(&[now_ms() - hours * HOUR_MS]), -1);
    }
    rest
}

/// The lag of a partition, and its age in whole hours.
fn lag_and_hours(lag: &Value) -> (i64, i64) {
    let hours = lag["lag_seconds"].as_f64().unwrap_or_else(|| panic!("{lag}")) / 3600.0;
    (lag["lag"].as_i64().unwrap(), hours.round() as i64)
}

#[test]
fn lag_agrees_at_both_isolation_levels() {
    let rest = start_with_records();
    let mut connection = rest.process.connect();
    write_in_open_transaction(&mut connection, "x", "t", now_ms() - 5 * HOUR_MS);
    commit_without_membership(&mut connection, "g", ("t", 0, 3));
    let check = |committed, uncommitted| {
        for (level, flag, expected) in [
            ("read_committed", " --read-committed", committed),
            ("read_uncommitted", "", uncommitted),
        ] {
            let lags = resource(&rest, &format!("/consumer-groups/g/lags?isolation_level={level}"));
            assert_eq!(lag_and_hours(&lags["data"][0]), expected, "REST, {level}");
            let described = rest.process.json(&format!("group describe g{flag}"));
            assert_eq!(lag_and_hours(&described["partitions"][0]), expected, "command, {level}");
        }
    };
    check((0, 0), (1, 5));
    // The abort adds a marker, and hides the record from `read_committed`.
    init_producer(&mut connection, "x");
    produce(&mut connection, "t", batch(&[now_ms() - HOUR_MS]), -1);
    check((3, 1), (3, 5));
}

#[test]
fn trimmed_records_are_no_lag_of_a_share_group() {
    let rest = start_with_records();
    rest.process.json("group seek workers --share --topic t -p 0 --to beginning");
    rest.process.json("topic trim t --before 2");
    assert_eq!(rest.get(&rest.at("/share-groups/workers/lags")).1["data"][0]["lag"], 1);
    assert_eq!(rest.process.json("group describe workers")["partitions"][0]["lag"], 1);
    let groups = resource(&rest, "/share-groups?include_lag=true");
    assert_eq!(groups["data"][0]["lag"]["total_lag"], 1);
}

#[test]
fn the_group_list_has_the_lag_on_request() {
    let rest = start_with_records();
    let mut connection = rest.process.connect();
    commit_without_membership(&mut connection, "g", ("t", 0, 1));
    join_classic(&mut connection, "new", "instance", ("t", 2));
    assert_eq!(column(&rest.get(&rest.at("/consumer-groups")).1, "lag"), json!([null, null]));
    let lags = column(&rest.get(&rest.at("/consumer-groups?include_lag=true")).1, "lag");
    assert_eq!((&lags[0]["total_lag"], &lags[1]["total_lag"]), (&json!(2), &json!(3)));
    assert_eq!(lags[1]["lag_is_upper_bound"], true);
    assert_eq!(lags[0]["max_lag_seconds"].as_f64().map(|it| (it / 3600.0).round()), Some(2.0));
}

#[test]
fn a_reset_of_an_active_group_is_rejected_for_the_same_reason() {
    let rest = start_with_records();
    join_classic(&mut rest.process.connect(), "g", "instance", ("t", 2));
    let body = json!({"topic_name": "t", "to": {"type": "EARLIEST"}});
    let (status, failure) = post(&rest, "/consumer-groups/g/offsets:alter", &body);
    assert_eq!(status, 400);
    let output = rest.process.output("group seek g --topic t --to beginning");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && errors.contains(failure["message"].as_str().unwrap()),
        "{errors}"
    );
    assert_eq!(errors.matches("consumers first").count(), 1, "{errors}");
    let preview = rest.process.output("group seek g --topic t --to beginning --dry-run");
    let warning = String::from_utf8_lossy(&preview.stderr);
    assert!(preview.status.success() && warning.contains("has members"), "{warning}");
}

#[test]
fn each_partition_is_reset_to_its_own_position() {
    let rest = start_with_records();
    let path = "/consumer-groups/g/offsets:alter";
    let target = |index: i32, to: Value| json!({"partition_id": index, "to": to});
    let latest = || json!({"type": "LATEST"});
    let recent = json!({"type": "DURATION", "duration_ms": HOUR_MS * 5 / 2});
    let body = json!({"topic_name": "t", "partitions": [target(1, latest()), target(0, recent)]});
    assert_eq!(column(&post(&rest, path, &body).1, "current_offset"), json!([1, 0]));
    let previewed = rest.process.json("group seek g --topic t -p 0 --ago 150m --dry-run");
    assert_eq!(previewed[0]["offset"], 1);
    for (body, status) in [
        (json!({"topic_name": "t", "partitions": [target(0, latest()), target(0, latest())]}), 400),
        (json!({"topic_name": "t", "partitions": [target(0, latest())], "to": latest()}), 400),
        (json!({"topic_name": "t", "partitions": [target(0, latest()), target(2, latest())]}), 404),
    ] {
        assert_eq!(post(&rest, path, &body).0, status, "{body}");
    }
    let lags = resource(&rest, "/consumer-groups/g/lags");
    assert_eq!(column(&lags, "current_offset"), json!([1, 0]), "a rejected reset changes nothing");
}

#[test]
fn records_are_trimmed_after_a_preview() {
    let rest = start_with_records();
    let path = "/topics/t/records:trim";
    let first = || rest.get(&rest.at("/topics/t/partitions/0/offset")).1["earliest_offset"].clone();
    let older = json!({"type": "DURATION", "duration_ms": HOUR_MS * 3 / 2});
    let (_, preview) = post(&rest, path, &json!({"before": older, "validate_only": true}));
    assert_eq!((column(&preview, "earliest_offset"), first()), (json!([2, 0]), json!(0)));
    let (status, trimmed) = post(&rest, path, &json!({"before": older}));
    assert_eq!(
        (status, column(&trimmed, "earliest_offset"), first()),
        (200, json!([2, 0]), json!(2))
    );
    let beyond = json!({"type": "OFFSET", "offset": 9});
    for (body, status) in [
        (json!({"partition_id": 0, "before": beyond}), 400),
        (json!({"before": beyond}), 400),
        (json!({"before": beyond, "validate_only": true}), 400),
        (json!({"partition_id": 2, "before": beyond}), 404),
        (json!({"before": {"type": "SHIFT", "offsets": 1}}), 400),
    ] {
        assert_eq!(post(&rest, path, &body).0, status, "{body}");
    }
    assert!(!rest.process.succeeds("topic trim t -p 0 --before 9"));
    // As a timestamp in ListOffsets, -1 would mean the end of the log.
    rest.process.json("topic trim t --before-time=-1");
    assert_eq!(first(), 2);
    let (_, trimmed) = post(&rest, path, &json!({"before": {"type": "OFFSET", "offset": 3}}));
    assert_eq!(column(&trimmed, "earliest_offset"), json!([3, 0]));
}

#[test]
fn group_settings_agree() {
    let rest = Rest::start();
    let name = "share.auto.offset.reset";
    let path = rest.at(&format!("/groups/workers/configs/{name}"));
    assert_eq!(rest.json("PUT", &path, r#"{"value": "earliest"}"#).0, 204);
    let (_, config) = rest.get(&path);
    assert_eq!(
        (&config["group_id"], &config["source"]),
        (&json!("workers"), &json!("DYNAMIC_GROUP_CONFIG"))
    );
    let listed = rest.process.json("group config workers");
    let expected = json!({"name": name, "value": "earliest", "source": "group"});
    assert!(listed.as_array().unwrap().contains(&expected), "{listed}");
    assert_eq!(rest.json("PUT", &path, r#"{"value": "soon"}"#).0, 400);
    let unknown = json!({"data": [{"name": "colour", "value": "red"}]});
    assert_eq!(post(&rest, "/groups/workers/configs:alter", &unknown).0, 404);
    assert_eq!(rest.json("DELETE", &path, "").0, 204);
    assert_eq!(rest.get(&path).1["is_default"], true);
}
