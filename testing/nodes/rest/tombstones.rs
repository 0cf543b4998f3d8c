//! Tombstones reach their keys, whichever client has written them.

use milena_harness::process::broker::until;
use milena_harness::rest_client::Rest;
use serde_json::{Value, json};

use crate::rest::fixture::{add_acl, post, resource, start_with_authorizer, text};

/// Starts a node whose topic `t` has the key `ann` in partition 3, where librdkafka puts it. Java
/// clients put it in 2.
fn start(policy: &str) -> Rest {
    let rest = start_with_authorizer();
    let configs = json!([{"name": "cleanup.policy", "value": policy}]);
    let topic = json!({"topic_name": "t", "partitions_count": 12, "configs": configs});
    assert_eq!(rest.call("POST", &rest.at("/topics"), &topic.to_string()).status, 201);
    produce(&rest, &[json!({"partition_id": 3, "key": text("ann"), "value": text("a")})]);
    rest
}

fn produce(rest: &Rest, records: &[Value]) -> Vec<Value> {
    let body: String = records.iter().map(Value::to_string).collect();
    let reports = rest.call("POST", &rest.at("/topics/t/records"), &body).lines();
    assert_eq!(reports.len(), records.len());
    assert!(reports.iter().all(|report| report["error_code"] == 200), "{reports:?}");
    reports
}

/// Returns all partitions that a report names.
fn partitions(report: &Value) -> Value {
    let others = report["also_written_to"].as_array().into_iter().flatten();
    [report].into_iter().chain(others).map(|it| it["partition_id"].clone()).collect()
}

#[test]
fn a_tombstone_over_rest_goes_to_the_partitions_that_hold_its_key() {
    let rest = start("compact");
    let tombstone = || json!({"key": text("ann")});
    let value = json!({"key": text("ann"), "value": text("b")});
    let reports = produce(&rest, &[tombstone(), value, tombstone()]);
    assert_eq!(reports.iter().map(partitions).collect::<Value>(), json!([[3], [2], [2, 3]]));
    let page = resource(&rest, "/topics/t/partitions/3/records?offset=2");
    assert_eq!((&page["data"][0]["key"], &page["data"][0]["value"]), (&text("ann"), &Value::Null));

    let entries = json!({"entries": [
        {"id": "found", "key": text("ann"), "value": {"type": "STRING", "data": null}},
        {"id": "chosen", "key": text("ann"), "partition_id": 5},
    ]});
    let (_, report) = post(&rest, "/topics/t/records:batch", &entries);
    let successes = report["successes"].as_array().expect("a list");
    assert_eq!(successes.iter().map(partitions).collect::<Value>(), json!([[2, 3], [5]]));
}

#[test]
fn a_record_without_a_value_follows_its_hash_in_a_topic_that_is_not_compacted() {
    let reports = produce(&start("delete"), &[json!({"key": text("ann")})]);
    assert_eq!(partitions(&reports[0]), json!([2]));
}

#[test]
fn a_tombstone_whose_key_cannot_be_searched_needs_a_partition() {
    let rest = start("compact");
    add_acl(&rest, "User:* ALLOW WRITE TOPIC t");
    until("reading is denied", || rest.get(&rest.at("/topics/t/partitions/3/records")).0 == 403);
    let (status, error) = post(&rest, "/topics/t/records", &json!({"key": text("ann")}));
    assert!(status == 422 && error.to_string().contains("needs READ"), "{error}");
    produce(&rest, &[json!({"key": text("ann"), "partition_id": 3})]);
}
