//! The REST resources of a real broker process, over a raw socket.

use std::io::{BufRead, BufReader, Write};

use milena_harness::rest_client::Rest;
use serde_json::json;

use crate::rest::fixture::{post, resource};

/// Scripts written for Confluent's REST API rely on these routes.
#[test]
fn topics_are_made_described_grown_and_deleted() {
    let rest = Rest::start();
    let new = json!({
        "topic_name": "orders", "partitions_count": 2,
        "configs": [{ "name": "retention.ms", "value": "1000" }],
    });
    let (status, made) = post(&rest, "/topics", &new);
    assert_eq!((status, &made["kind"]), (201, &json!("KafkaTopic")), "{made}");
    assert_eq!(made["partitions_count"], 2);
    let (status, again) = post(&rest, "/topics", &new);
    assert_eq!((status, &again["error_code"]), (400, &json!(40002)));
    let list = resource(&rest, "/topics");
    assert_eq!(list["kind"], "KafkaTopicList");
    assert_eq!(list["data"][0]["topic_name"], "orders");
    let config = resource(&rest, "/topics/orders/configs/retention.ms");
    assert_eq!(config["value"], "1000");
    assert_eq!(config["source"], "DYNAMIC_TOPIC_CONFIG");
    let alter = json!({ "data": [{ "name": "retention.ms", "operation": "DELETE" }] });
    let path = rest.at("/topics/orders/configs:alter");
    assert_eq!(rest.json("POST", &path, &alter.to_string()).0, 204);
    let config = resource(&rest, "/topics/orders/configs/retention.ms");
    assert_eq!(config["is_default"], true);
    let (status, grown) =
        rest.json("PATCH", &rest.at("/topics/orders"), r#"{"partitions_count":5}"#);
    assert_eq!((status, &grown["partitions_count"]), (200, &json!(5)));
    let partitions = resource(&rest, "/topics/orders/partitions");
    assert_eq!(partitions["data"].as_array().map(Vec::len), Some(5));
    assert_eq!(rest.call("DELETE", &rest.at("/topics/orders"), "").status, 204);
    let (status, gone) = rest.get(&rest.at("/topics/orders"));
    assert_eq!((status, &gone["error_code"]), (404, &json!(40403)));
}

#[test]
fn records_go_in_and_come_out() {
    let rest = Rest::start();
    rest.json("POST", &rest.at("/topics"), r#"{"topic_name":"t"}"#);
    let record = json!({
        "key": { "type": "STRING", "data": "k" },
        "value": { "type": "JSON", "data": { "n": 1 } },
        "headers": [{ "name": "h", "value": "aGVhZGVy" }],
    });
    let (status, report) = post(&rest, "/topics/t/records", &record);
    assert_eq!((status, &report["offset"]), (200, &json!(0)), "{report}");
    let two = format!("{record}{record}");
    let reports = rest.call("POST", &rest.at("/topics/t/records"), &two);
    let offsets: Vec<_> = reports.lines().iter().map(|line| line["offset"].clone()).collect();
    assert_eq!((reports.status, offsets), (200, vec![json!(1), json!(2)]));
    let path = rest.at("/topics/t/partitions/0/records?offset=1&limit=1");
    let (_, page) = rest.get(&path);
    assert_eq!(page["data"][0]["offset"], 1);
    assert_eq!(page["data"][0]["value"]["data"]["n"], 1);
    assert_eq!(page["data"][0]["headers"][0]["value"], "aGVhZGVy");
    assert_eq!(page["next_offset"], 2);
    let (status, _) = rest.get(&rest.at("/topics/t/partitions/0/records?offset=99"));
    assert_eq!(status, 400);
    let (status, _) = post(&rest, "/topics/none/records", &record);
    assert_eq!(status, 404);
}

/// A live view misses no records and resumes at the right offset after a reconnect.
#[test]
fn a_stream_resumes_after_the_last_event() {
    let rest = Rest::start();
    rest.json("POST", &rest.at("/topics"), r#"{"topic_name":"t"}"#);
    for _ in 0..3 {
        let record = r#"{"value":{"type":"STRING","data":"v"}}"#;
        assert_eq!(rest.json("POST", &rest.at("/topics/t/records"), record).0, 200);
    }
    let mut stream = rest.connect();
    let path = rest.at("/topics/t/partitions/0/records:stream");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nLast-Event-ID: 0\r\n\r\n").unwrap();
    let ids: Vec<String> = BufReader::new(stream)
        .lines()
        .map_while(Result::ok)
        .filter_map(|line| line.strip_prefix("id: ").map(str::to_owned))
        .take(2)
        .collect();
    assert_eq!(ids, ["1", "2"]);
}

/// Tools that read only the text format get it, and Prometheus gets the right content type.
#[test]
fn metrics_come_in_the_requested_format() {
    let rest = Rest::start();
    let text = ("text/plain; version=0.0.4; charset=utf-8", false);
    let open_metrics = ("application/openmetrics-text; version=1.0.0; charset=utf-8", true);
    for (header, (kind, has_mark)) in [
        ("", text),
        ("Accept: text/plain\r\n", text),
        ("Accept: */*\r\n", text),
        ("Accept: application/openmetrics-text\r\n", open_metrics),
        ("Accept: text/plain;q=0.5\r\nAccept: application/openmetrics-text\r\n", open_metrics),
    ] {
        let head = format!("GET /metrics HTTP/1.1\r\nHost: {}\r\n", rest.address);
        let request = format!("{head}{header}Connection: close\r\n\r\n");
        let response = rest.raw(request.as_bytes());
        assert_eq!(response.header("content-type"), Some(kind), "{header}");
        assert_eq!(response.body.ends_with("# EOF\n"), has_mark, "{header}");
    }
}

/// Dashboards and probes get their data, and a foreign web page cannot control the broker.
#[test]
fn health_metrics_and_foreign_hosts() {
    let rest = Rest::start();
    assert_eq!(rest.get("/healthz").0, 200);
    assert_eq!(rest.get("/readyz").0, 200);
    let metrics = rest.call("GET", "/metrics", "");
    assert_eq!(metrics.status, 200);
    for name in ["kafka_server_brokertopicmetrics_messagesin_total", "activecontrollercount"] {
        assert!(metrics.body.contains(name), "{name} is missing");
    }
    let kafka = format!("kafka_broker_info{{id=\"1\",address=\"{}\"}} 1", rest.process.address);
    assert!(metrics.body.contains(&kafka), "{kafka} is missing: {}", metrics.body);
    let foreign = "GET /v3/clusters HTTP/1.1\r\nHost: evil.example\r\nConnection: close\r\n\r\n";
    assert_eq!(rest.raw(foreign.as_bytes()).status, 421);
}
