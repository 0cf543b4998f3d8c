//! Records over HTTP: batches, streams, and the result of each record.

use std::io::{BufRead, BufReader, Read, Write};

use milena_harness::process::broker::{batch, now_ms, produce};
use milena_harness::rest_client::{Reply, Rest};
use serde_json::{Value, json};

use crate::rest::fixture::{resource, start, text};

fn codes(lines: &[Value]) -> Vec<u64> {
    lines.iter().map(|line| line["error_code"].as_u64().expect("a code")).collect()
}

fn chunk(text: &str) -> Vec<u8> {
    format!("{:x}\r\n{text}\r\n", text.len()).into_bytes()
}

fn chunked_head(path: &str) -> String {
    format!(
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
         Content-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n"
    )
}

/// An invalid record neither fails the others nor counts as valid.
#[test]
fn every_record_has_a_report_of_its_own() {
    let rest = start("t", 1);
    let cases = [
        (r#"{"value":{"type":"STRING","data":"good"}}"#, 200),
        (r#"{"value":{"type":"STRING","data":5}}"#, 400),
        (r#"{"value":{"type":"BINARY","data":"%"}}"#, 400),
        (r#"{"value":{"type":"XML","data":"x"}}"#, 400),
        (r#"{"value":{"type":"AVRO","data":"x","schema":"{}"}}"#, 422),
        (r#"{"value":{"data":"x"}}"#, 422),
        (r#"{"records":[]}"#, 400),
        (r#"{"partition_id":-1}"#, 40402),
        (r#"{"partition_id":1}"#, 40402),
        (r#"{"timestamp":"yesterday"}"#, 400),
        (r#"{"timestamp":1612552482000}"#, 400),
        (r#"{"headers":[{"name":"h","value":"%"}]}"#, 400),
        (r#"{"key":null,"value":{"type":"JSON","data":null},"headers":null}"#, 200),
        ("{}", 200),
    ];
    let body: String = cases.iter().map(|(record, _)| format!("{record}\n")).collect();
    let response = rest.call("POST", &rest.at("/topics/t/records"), &body);
    assert_eq!(response.status, 200);
    let lines = response.lines();
    let expected: Vec<u64> = cases.iter().map(|(_, code)| *code).collect();
    assert_eq!(codes(&lines), expected, "{lines:#?}");
    let offsets = resource(&rest, "/topics/t/partitions/0/offset");
    assert_eq!(offsets["latest_offset"], 3);
}

#[test]
fn a_single_record_that_fails_fails_its_request() {
    let rest = start("t", 1);
    for (body, status) in [(r#"{"partition_id":1}"#, 404), (r#"{"key": "#, 400), ("{}\n", 200)] {
        assert_eq!(rest.call("POST", &rest.at("/topics/t/records"), body).status, status, "{body}");
    }
}

/// After invalid JSON, the start of the next record cannot be found reliably.
#[test]
fn a_stream_ends_where_it_is_no_json() {
    let rest = start("t", 1);
    let send = |body: &str| {
        let response = rest.call("POST", &rest.at("/topics/t/records"), body);
        (response.status, codes(&response.lines()))
    };
    assert_eq!(send("{} [1] {}"), (200, vec![200, 400]));
    assert_eq!(send(r#"{} {"key": tru} {}"#), (200, vec![200, 400]));
    assert_eq!(send(r#"{} {"key": "#), (200, vec![200, 400]));
}

#[test]
fn records_come_out_as_they_went_in() {
    let rest = start("t", 1);
    let sent = r#"{"key":{"type":"BINARY","data":"AP8="},
        "value":{"type":"JSON","data":{"z":1.50,"a":[12345678901234567890123]}},
        "headers":[{"name":"h","value":"AA=="},{"name":"h"},{"name":"h","value":""}],
        "timestamp":"2021-02-05T20:14:42.123+01:00"}"#;
    let lines = rest.call("POST", &rest.at("/topics/t/records"), sent).lines();
    let report = &lines[0];
    assert_eq!(report["timestamp"], "2021-02-05T19:14:42.123Z");
    assert_eq!(report["key"], json!({ "type": "BINARY", "size": 2 }));
    assert_eq!(report["value"], json!({ "type": "JSON", "size": 40 }));
    let page = rest.call("GET", &rest.at("/topics/t/partitions/0/records"), "");
    let stored = r#""data":{"z":1.50,"a":[12345678901234567890123]}"#;
    assert!(page.body.contains(stored), "{}", page.body);
    let record = &page.json()["data"][0];
    assert_eq!(record["timestamp"], report["timestamp"]);
    assert_eq!(record["key"], json!({ "type": "BINARY", "data": "AP8=" }));
    let headers = json!([
        { "name": "h", "value": "AA==" },
        { "name": "h", "value": null },
        { "name": "h", "value": "" },
    ]);
    assert_eq!(record["headers"], headers);
    // Records can be produced in the form in which they are returned.
    let again = json!({
        "key": record["key"], "value": { "type": "STRING", "data": "v" },
        "headers": record["headers"], "timestamp": record["timestamp"],
    });
    let lines = rest.call("POST", &rest.at("/topics/t/records"), &again.to_string()).lines();
    assert_eq!(codes(&lines), [200]);
}

#[test]
fn keys_decide_and_the_rest_goes_round() {
    let rest = start("t", 3);
    let keyed = r#"{"key":{"type":"STRING","data":"test"}}"#.repeat(3);
    let partitions = |body: &str| -> Vec<i64> {
        let lines = rest.call("POST", &rest.at("/topics/t/records"), body).lines();
        lines.iter().map(|line| line["partition_id"].as_i64().expect("a partition")).collect()
    };
    // Java's default partitioner: murmur2("test") is 716234879.
    assert_eq!(partitions(&keyed), [716_234_879 % 3; 3]);
    let mut round = partitions(&"{}".repeat(3));
    round.sort_unstable();
    assert_eq!(round, [0, 1, 2]);
    assert_eq!(partitions(r#"{"partition_id":2}"#), [2]);
}

/// A streaming client gets reports before its stream ends, so that it can react to them.
#[test]
fn a_stream_gets_responses_while_it_is_sent() {
    let rest = start("t", 1);
    let mut stream = rest.connect();
    stream.write_all(chunked_head(&rest.at("/topics/t/records")).as_bytes()).unwrap();
    let mut responses = BufReader::new(stream.try_clone().unwrap());
    let mut report = || loop {
        let mut line = String::new();
        assert!(responses.read_line(&mut line).unwrap() > 0, "the stream ended");
        if line.starts_with('{') {
            break serde_json::from_str::<Value>(&line).unwrap();
        }
    };
    for offset in 0..3 {
        // A record in two chunks, the second with the first half of the next record.
        stream.write_all(&chunk(r#"{"value":{"type":"STR"#)).unwrap();
        stream.write_all(&chunk(r#"ING","data":"v"}}"#)).unwrap();
        assert_eq!(report()["offset"], offset);
    }
    stream.write_all(&chunk(r#"{}{"partition_id":7}{"#)).unwrap();
    assert_eq!(
        (report()["offset"].clone(), report()["error_code"].clone()),
        (3.into(), 40402.into())
    );
    stream.write_all(&chunk("}")).unwrap();
    assert_eq!(report()["offset"], 4);
    stream.write_all(b"0\r\n\r\n").unwrap();
    let mut rest_of_answer = String::new();
    responses.read_to_string(&mut rest_of_answer).unwrap();
    assert_eq!(rest_of_answer.trim(), "0");
}

/// Otherwise, a client that sends `Expect: 100-continue`, as curl does, would wait for a second.
#[test]
fn expect_100_continue_is_honoured() {
    let rest = start("t", 1);
    let mut stream = rest.connect();
    let head = chunked_head(&rest.at("/topics/t/records"));
    let head = head.replace("\r\n\r\n", "\r\nExpect: 100-continue\r\n\r\n");
    stream.write_all(head.as_bytes()).unwrap();
    let mut reported = [0; 25];
    stream.read_exact(&mut reported).unwrap();
    assert_eq!(&reported, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(&chunk("{}")).unwrap();
    stream.write_all(b"0\r\n\r\n").unwrap();
    assert_eq!(codes(&Reply::read(stream).lines()), [200]);
}

/// A client that reads nothing until it has sent everything must not deadlock.
#[test]
fn a_body_of_known_length_is_read_whole() {
    let rest = start("t", 1);
    let count = 30_000;
    let body = "{}".repeat(count);
    let response = rest.call("POST", &rest.at("/topics/t/records"), &body);
    assert_eq!(response.lines().len(), count);
    let offsets = resource(&rest, "/topics/t/partitions/0/offset");
    assert_eq!(offsets["latest_offset"], count);
}

#[test]
fn a_batch_says_what_became_of_each_entry() {
    let rest = Rest::start_with(&["message.max.bytes=1000"]);
    rest.create("t", 1);
    let batch = json!({ "entries": [
        { "id": "first", "value": text("v"), "timestamp": "2021-02-05T19:14:42Z" },
        { "id": "no-partition", "partition_id": 7 },
        { "id": "large", "value": text(&"x".repeat(2000)) },
        { "id": "not_base64", "key": { "type": "BINARY", "data": "%" } },
        { "id": "0", "value": text("w") },
    ]});
    let path = rest.at("/topics/t/records:batch");
    let (status, report) = rest.json("POST", &path, &batch.to_string());
    assert_eq!(status, 207, "{report}");
    let success = &report["successes"][0];
    assert_eq!(success["id"], "first");
    assert_eq!((&success["offset"], &success["partition_id"]), (&json!(0), &json!(0)));
    assert_eq!(success["timestamp"], "2021-02-05T19:14:42Z");
    assert_eq!(success["error_code"], Value::Null);
    assert_eq!(report["successes"][1]["id"], "0");
    assert_eq!(report["successes"][1]["offset"], 1);
    let failures = report["failures"].as_array().expect("failures");
    let failed: Vec<_> =
        failures.iter().map(|entry| (entry["id"].as_str(), entry["error_code"].as_u64())).collect();
    let expected = [
        (Some("no-partition"), Some(40402)),
        (Some("large"), Some(413)),
        (Some("not_base64"), Some(400)),
    ];
    assert_eq!(failed, expected);
}

/// The results of a batch with duplicate ids could not be matched to its records.
#[test]
fn a_batch_without_a_valid_response_is_rejected_as_a_whole() {
    let rest = start("t", 1);
    let many: Vec<Value> = (0..1001).map(|id| json!({ "id": id.to_string() })).collect();
    let cases = [
        (json!({ "entries": [] }), 422),
        (json!({ "entries": many }), 422),
        (json!({ "entries": [{ "id": "a" }, { "id": "a" }] }), 422),
        (json!({ "entries": [{ "id": 1 }] }), 422),
        (json!({ "entries": [{ "id": "" }] }), 422),
        (json!({ "entries": [{ "id": "a b" }] }), 422),
        (json!({ "entries": [{ "id": "x".repeat(81) }] }), 422),
        (json!({ "entries": [{}] }), 400),
        (json!({ "records": [] }), 400),
        (json!({}), 400),
    ];
    for (batch, code) in cases {
        let path = rest.at("/topics/t/records:batch");
        let (status, body) = rest.json("POST", &path, &batch.to_string());
        assert_eq!((status, &body["error_code"]), (code, &json!(code)), "{batch}");
    }
    let offsets = resource(&rest, "/topics/t/partitions/0/offset");
    assert_eq!(offsets["latest_offset"], 0);
}

/// With `flush.messages=1`, records are acknowledged only once on disk, without each waiting for
/// its own sync.
#[test]
fn durable_batches_are_acknowledged() {
    let rest = Rest::start_with(&["log.flush.interval.messages=1"]);
    rest.create("t", 1);
    let entries: Vec<Value> = (0..100).map(|id| json!({ "id": id.to_string() })).collect();
    let batch = json!({ "entries": entries });
    let path = rest.at("/topics/t/records:batch");
    let (_, report) = rest.json("POST", &path, &batch.to_string());
    assert_eq!(report["successes"].as_array().map(Vec::len), Some(100), "{report}");
}

/// A client that streams a deleted partition gets the reason instead of waiting for ever.
#[test]
fn a_watcher_is_notified_when_there_is_nothing_to_watch() {
    let rest = start("t", 1);
    let mut stream = rest.connect();
    let path = rest.at("/topics/t/partitions/0/records:stream");
    let head = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).unwrap();
    let mut head = [0; 15];
    stream.read_exact(&mut head).unwrap();
    assert_eq!(&head, b"HTTP/1.1 200 OK");
    assert_eq!(rest.call("DELETE", &rest.at("/topics/t"), "").status, 204);
    let mut events = String::new();
    stream.read_to_string(&mut events).unwrap();
    assert!(events.contains("id: -1\n"), "a client could not resume at its start: {events}");
    assert!(events.contains("event: error\ndata: {\"error_code\":40403"), "{events}");
}

#[test]
fn pages_are_bounded() {
    let rest = start("t", 1);
    let large = json!({ "value": { "type": "STRING", "data": "x".repeat(400_000) } }).to_string();
    let response: Reply = rest.call("POST", &rest.at("/topics/t/records"), &large.repeat(6));
    assert_eq!(codes(&response.lines()), [200; 6]);
    let mut path = rest.at("/topics/t/partitions/0/records");
    let mut seen = Vec::new();
    while seen.len() < 6 {
        let page = rest.call("GET", &path, "");
        assert!(page.body.len() < 2 << 20, "{}", page.body.len());
        let page = page.json();
        let data = page["data"].as_array().expect("records");
        assert!(!data.is_empty(), "a page without progress");
        seen.extend(data.iter().map(|record| record["offset"].as_i64().expect("an offset")));
        let next = page["metadata"]["next"].as_str().expect("a next page");
        path = next.strip_prefix(&format!("http://{}", rest.address)).unwrap().to_owned();
    }
    assert_eq!(seen, [0, 1, 2, 3, 4, 5]);
}

#[test]
fn a_page_has_100_records_by_default_and_at_most_1000() {
    let rest = start("t", 1);
    produce(&mut rest.process.connect(), "t", batch(&[now_ms(); 1001]), -1);
    for (query, count) in [("", 100), ("?limit=7", 7), ("?limit=5000", 1000)] {
        let page = resource(&rest, &format!("/topics/t/partitions/0/records{query}"));
        assert_eq!(page["data"].as_array().map(Vec::len), Some(count), "{query}");
    }
}

#[test]
fn a_stream_is_not_read_further_while_its_reports_are_unread() {
    let rest = Rest::start();
    let topic = "t".repeat(200);
    rest.create(&topic, 1);
    let mut stream = rest.connect();
    let head = chunked_head(&rest.at(&format!("/topics/{topic}/records")));
    stream.write_all(head.as_bytes()).unwrap();
    stream.set_write_timeout(Some(std::time::Duration::from_millis(500))).unwrap();
    // Together they are several times as large as the buffers of the sockets.
    let records = chunk(&format!("{:1000}", "{}").repeat(100));
    let error = (0..3_000).find_map(|_| stream.write_all(&records).err());
    assert_eq!(error.map(|error| error.kind()), Some(std::io::ErrorKind::WouldBlock));
}
