//! Resetting and deleting the offsets of groups over HTTP.

use milena_harness::command::assert_contains;
use milena_harness::group_client::{commit_without_membership, join_classic, join_consumers};
use milena_harness::process::broker::{batch, now_ms, produce};
use milena_harness::rest_client::Rest;
use serde_json::{Value, json};

use crate::rest::fixture::{HOUR_MS, each, post, resource, start};

/// Returns the group's committed offset in each partition of `t`.
fn committed(rest: &Rest) -> Vec<Value> {
    let (_, lags) = rest.get(&rest.at("/consumer-groups/g/lags"));
    let mut lags = lags["data"].as_array().cloned().unwrap_or_default();
    lags.sort_by_key(|lag| lag["partition_id"].as_i64());
    lags.iter().map(|lag| lag["current_offset"].clone()).collect()
}

fn alter(rest: &Rest, body: &Value) -> (u16, Value) {
    post(rest, "/consumer-groups/g/offsets:alter", body)
}

#[test]
fn a_group_resumes_at_the_reset_offset() {
    let rest = start("t", 2);
    let mut connection = rest.process.connect();
    let now = now_ms();
    for hours in [5, 4, 3, 2, 1] {
        produce(&mut connection, "t", batch(&[now - hours * HOUR_MS]), -1);
    }
    let long_ago = "1970-01-01T00:00:00Z";
    for (to, partition_0, partition_1) in [
        (json!({ "type": "LATEST" }), 5, 0),
        (json!({ "type": "SHIFT", "offsets": -2 }), 3, 0),
        (json!({ "type": "SHIFT", "offsets": 1 }), 4, 0),
        (json!({ "type": "SHIFT", "offsets": 100 }), 5, 0),
        (json!({ "type": "EARLIEST" }), 0, 0),
        (json!({ "type": "OFFSET", "offset": 2 }), 2, 0),
        (json!({ "type": "OFFSET", "offset": 5 }), 5, 0),
        (json!({ "type": "TIMESTAMP", "timestamp": long_ago }), 0, 0),
        (json!({ "type": "TIMESTAMP", "timestamp": "2999-01-01T00:00:00Z" }), 5, 0),
        (json!({ "type": "DURATION", "duration_ms": HOUR_MS * 5 / 2 }), 3, 0),
        (json!({ "type": "DURATION", "duration_ms": 0 }), 5, 0),
    ] {
        let body = json!({ "topic_name": "t", "to": to });
        let (status, altered) = alter(&rest, &body);
        assert_eq!((status, &altered["kind"]), (200, &json!("KafkaConsumerGroupOffsetList")));
        let reported = each(&altered["data"], "current_offset");
        assert_eq!(reported, [json!(partition_0), json!(partition_1)], "{to}");
        assert_eq!(committed(&rest), reported, "{to}");
    }
    let body = json!({
        "topic_name": "t", "partition_id": 0, "to": { "type": "EARLIEST" }, "validate_only": true,
    });
    let (status, imagined) = alter(&rest, &body);
    let offsets =
        ["previous_offset", "current_offset"].map(|name| imagined["data"][0][name].clone());
    assert_eq!((status, offsets), (200, [json!(5), json!(0)]));
    assert_eq!(committed(&rest), [json!(5), json!(0)], "validation changes nothing");
}

#[test]
fn share_groups_are_moved_and_deleted() {
    let rest = start("t", 1);
    produce(&mut rest.process.connect(), "t", batch(&[now_ms(); 5]), -1);
    let path = |end: &str| rest.at(&format!("/share-groups/g{end}"));
    assert_eq!(rest.get(&path("")).0, 404);
    let body = json!({ "topic_name": "t", "to": { "type": "OFFSET", "offset": 2 } });
    let (status, altered) = rest.json("POST", &path("/offsets:alter"), &body.to_string());
    assert_eq!((status, &altered["data"][0]["current_offset"]), (200, &json!(2)), "{altered}");
    let (_, lags) = rest.get(&path("/lags"));
    assert_eq!((&lags["data"][0]["start_offset"], &lags["data"][0]["lag"]), (&json!(2), &json!(3)));
    let groups = resource(&rest, "/share-groups");
    assert_eq!(groups["data"][0]["share_group_id"], "g");
    let others = resource(&rest, "/consumer-groups");
    assert_eq!(others["data"], json!([]));
    assert_eq!(rest.json("DELETE", &path(""), "").0, 204);
    assert_eq!(rest.get(&path("/lags")).0, 404);
}

#[test]
fn places_that_make_no_sense_are_rejected() {
    let rest = start("t", 1);
    let earliest = json!({ "type": "EARLIEST" });
    let cases = [
        (json!({}), 400, 400),
        (json!({ "topic_name": "t" }), 400, 400),
        (json!({ "topic_name": "t", "to": "EARLIEST" }), 400, 400),
        (json!({ "topic_name": "t", "to": { "type": "MIDDLE" } }), 400, 400),
        (json!({ "topic_name": "t", "to": { "type": "OFFSET" } }), 400, 400),
        (json!({ "topic_name": "t", "to": { "type": "OFFSET", "offset": 99 } }), 400, 40002),
        (json!({ "topic_name": "t", "to": { "type": "OFFSET", "offset": -1 } }), 400, 400),
        (json!({ "topic_name": "t", "to": { "type": "LATEST", "offset": 1 } }), 400, 400),
        (json!({ "topic_name": "t", "to": { "type": "DURATION", "duration_ms": -1 } }), 400, 400),
        (
            json!({ "topic_name": "t", "to": { "type": "TIMESTAMP", "timestamp": "soon" } }),
            400,
            400,
        ),
        (json!({ "topic_name": "t", "to": { "type": "SHIFT", "offsets": 1 } }), 400, 40002),
        (json!({ "topic_name": "t", "partition_id": 1, "to": earliest }), 404, 40402),
        (json!({ "topic_name": "none", "to": earliest }), 404, 40403),
    ];
    for (body, status, error_code) in cases {
        let (found, failure) = alter(&rest, &body);
        assert_eq!((found, &failure["error_code"]), (status, &json!(error_code)), "{body}");
    }
    assert_eq!(rest.get(&rest.at("/consumer-groups/g")).0, 404, "no group was created");
    let dry = json!({ "topic_name": "t", "to": earliest, "validate_only": true });
    assert_eq!(alter(&rest, &dry).0, 200);
    let topics = resource(&rest, "/topics");
    assert_eq!(topics["data"].as_array().map(Vec::len), Some(1), "no internal topic was created");
}

#[test]
fn a_group_with_members_stays_as_it_is() {
    let rest = start("t", 1);
    let mut connection = rest.process.connect();
    join_classic(&mut connection, "classic", "instance", ("t", 1));
    join_consumers(&mut connection, "consumer", "member", "t");
    for group in ["classic", "consumer"] {
        let at = |path: &str| rest.at(&format!("/consumer-groups/{group}{path}"));
        for validate_only in [true, false] {
            let to = json!({ "type": "EARLIEST" });
            let body = json!({ "topic_name": "t", "to": to, "validate_only": validate_only });
            let (status, failure) = rest.json("POST", &at("/offsets:alter"), &body.to_string());
            assert_eq!((status, &failure["error_code"]), (400, &json!(40002)), "{group}");
            assert_contains(failure["message"].as_str().expect("a message"), &["has members"]);
        }
        let (status, failure) = rest.json("DELETE", &at(""), "");
        assert_eq!((status, &failure["error_code"]), (400, &json!(40002)), "{group}");
        assert_eq!(rest.get(&at("")).0, 200);
    }
}

#[test]
fn offsets_and_groups_are_forgotten() {
    let rest = start("t", 3);
    rest.create("u", 1);
    let mut connection = rest.process.connect();
    for place in [("t", 0, 0), ("t", 1, 0), ("t", 2, 0), ("u", 0, 0)] {
        commit_without_membership(&mut connection, "g", place);
    }
    let left = || {
        let (_, lags) = rest.get(&rest.at("/consumer-groups/g/lags"));
        lags["data"].as_array().map_or(0, Vec::len)
    };
    let delete = |path: &str| rest.call("DELETE", &rest.at(path), "").status;
    assert_eq!(delete("/consumer-groups/g/offsets/t/partitions/1"), 204);
    assert_eq!(left(), 3);
    assert_eq!(delete("/consumer-groups/g/offsets/t/partitions/1"), 404);
    assert_eq!(delete("/consumer-groups/g/offsets/t"), 204);
    assert_eq!(left(), 1);
    assert_eq!(delete("/consumer-groups/g/offsets/t"), 404);
    assert_eq!(delete("/consumer-groups/g"), 204);
    assert_eq!(rest.get(&rest.at("/consumer-groups/g")).0, 404);
    assert_eq!(delete("/consumer-groups/g"), 404);
    assert_eq!(delete("/consumer-groups/g/offsets/u"), 404);
}
