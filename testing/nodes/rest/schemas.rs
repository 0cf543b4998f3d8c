//! Records with a schema, when `_schemas` changes and in the produce form.

use std::io::{BufRead, BufReader, Read};
use std::net::TcpListener;
use std::process::Stdio;

use milena_harness::command::{CommandLine, assert_contains};
use milena_harness::process::broker::until;
use milena_harness::rest_client::{Reply, Rest, send_http};
use serde_json::json;

use crate::rest::fixture::{produce_json, resource};

const RECORDS: &str = "/console/topics/people/records";

fn produce_value(rest: &Rest) {
    produce_json(rest, "people", &json!({"value": {"type": "BINARY", "data": "AAAAAAFU"}}));
}

/// Creates `_schemas` with one schema, which has the id 1 and one int field.
fn create_schemas(rest: &Rest, field: &str) {
    rest.create("_schemas", 1);
    let schema = json!({"type": "record", "name": "R", "fields": [{"name": field, "type": "int"}]});
    let key = json!({"keytype": "SCHEMA", "subject": "people-value", "version": 1});
    let value = json!({"id": 1, "schema": schema.to_string()});
    let typed = |data| json!({"type": "JSON", "data": data});
    produce_json(rest, "_schemas", &json!({"key": typed(key), "value": typed(value)}));
}

fn recreate_schemas(rest: &Rest, field: &str) {
    rest.process.run("topic alter _schemas --set milena.deletion.protection=false");
    assert_eq!(rest.call("DELETE", &rest.at("/topics/_schemas"), "").status, 204);
    create_schemas(rest, field);
}

fn start_with_schema() -> Rest {
    let rest = Rest::start();
    rest.create("people", 1);
    create_schemas(&rest, "price");
    produce_value(&rest);
    rest
}

#[test]
fn a_node_forgets_the_schemas_of_a_recreated_topic() {
    let rest = start_with_schema();
    assert!(rest.page(RECORDS).contains("{&quot;price&quot;:42}"));
    recreate_schemas(&rest, "age");
    assert_contains(&rest.page(RECORDS), &["{&quot;age&quot;:42}"]);
}

#[test]
fn a_running_command_forgets_the_schemas_of_a_recreated_topic() {
    let rest = start_with_schema();
    let mut command = rest.process.command("topic consume people --decode");
    let mut consumer = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), r#"{"price":42}"#);
    recreate_schemas(&rest, "age");
    until("the new schema is used", || {
        produce_value(&rest);
        lines.next().unwrap() == r#"{"age":42}"#
    });
    consumer.kill().unwrap();
    consumer.wait().unwrap();
}

fn submit(rest: &Rest, fields: &str) -> Reply {
    rest.submit(RECORDS, fields)
}

#[test]
fn edited_json_is_encoded_with_the_schema_of_its_record() {
    let rest = start_with_schema();
    let form = rest.page(&format!("{RECORDS}/new?partition=0&offset=0"));
    assert_contains(
        &form,
        &["  &quot;price&quot;: 42\n", r#"name="value_prefix" value="0000000001""#],
    );
    let resend = |json: &str| {
        submit(&rest, &format!("value_format=schema&value_prefix=0000000001&value={json}"))
    };
    let rejected = resend(r#"{"prize":43}"#);
    assert!(rejected.status == 400 && rejected.body.contains("has no field"), "{rejected:?}");
    assert_eq!(resend(r#"{"price":43}"#).status, 303);
    let records = rest.get(&rest.at("/topics/people/partitions/0/records?offset=1")).1;
    assert_eq!(records["data"][0]["value"]["data"], "AAAAAAFW");
}

/// Starts with a second record, which ends after its schema id.
fn start_with_truncated_record() -> Rest {
    let rest = start_with_schema();
    produce_json(&rest, "people", &json!({"value": {"type": "BINARY", "data": "AAAAAAE="}}));
    rest
}

#[test]
fn a_filtered_live_tail_reports_a_record_that_cannot_be_decoded() {
    let rest = start_with_truncated_record();
    let tail = rest.submit(&format!("{RECORDS}/tail"), "cursor=&where=price%3D7").body;
    assert!(tail.contains("offset 1 of partition 0") && tail.contains("truncated"), "{tail}");
}

#[test]
fn a_filtered_stream_reports_a_record_that_cannot_be_decoded() {
    let rest = start_with_truncated_record();
    produce_value(&rest);
    let query = "offset=1&decode=true&where=price%3D42";
    let path = rest.at(&format!("/topics/people/partitions/0/records:stream?{query}"));
    let stream = send_http(&rest.process, "", ("GET", &path), "");
    let lines = BufReader::new(stream).lines().map(Result::unwrap);
    let before: String = lines.take_while(|line| line != "event: record").collect();
    assert_contains(&before, &["event: skipped", r#""offset":1"#, "it is truncated"]);
}

#[test]
fn a_csv_export_says_why_a_row_is_not_decoded() {
    let rest = start_with_truncated_record();
    let csv = rest.page(&format!("{RECORDS}/export?format=csv"));
    let rows: Vec<&str> = csv.lines().collect();
    assert!(rows[1].ends_with(",\"\",") && rows[2].contains("Value: It does not match"), "{csv}");
}

#[test]
fn an_export_has_the_stored_bytes_of_decoded_records() {
    let rest = start_with_truncated_record();
    let exported = rest.call("GET", &format!("{RECORDS}/export"), "").lines();
    let topic = exported[0]["topic_name"].as_str().unwrap();
    let page = resource(&rest, &format!("/topics/{topic}/partitions/0/records"));
    assert_eq!(exported[0]["value"]["type"], "JSON");
    assert_eq!(exported[0]["value"]["stored"], page["data"][0]["value"]["data"]);
}

#[test]
fn an_edit_of_a_decoded_export_is_not_dropped() {
    let rest = start_with_schema();
    let exported = rest.page(&format!("{RECORDS}/export"));
    let copy = "topic produce copy --input json";
    rest.process.run_with_input(copy, exported.replace("\"price\":", "\"price\": "));
    let edited =
        rest.process.output_with_input(copy, exported.replace("\"price\":42", "\"price\":0"));
    milena_harness::command::assert_exit(&edited, 1, &["the value was edited"]);
}

#[test]
fn a_search_warns_while_there_is_no_schemas_topic() {
    let rest = start_with_schema();
    rest.process.run("topic alter _schemas --set milena.deletion.protection=false");
    assert_eq!(rest.call("DELETE", &rest.at("/topics/_schemas"), "").status, 204);
    let page = rest.page(&format!("{RECORDS}?where=price%3D42"));
    assert!(page.contains("This search may miss records"), "{page}");
}

#[test]
fn resending_stored_bytes_warns_of_a_value_that_no_longer_decodes() {
    let rest = start_with_schema();
    let path = format!("{RECORDS}/new?partition=0&offset=0&bytes=yes");
    let form = rest.page(&path);
    assert_contains(
        &form,
        &["The value is encoded with a schema", "value_schema", "000000000154<"],
    );
    for (fields, expected) in [
        ("value_format=hex&value=0000000001", "it is truncated"),
        ("value_format=json&value=%7B%7D", "It has no schema id"),
    ] {
        let warned = submit(&rest, &format!("value_schema=s&{fields}"));
        assert!(warned.status == 400 && warned.body.contains(expected), "{warned:?}");
    }
    for fields in ["value_format=hex&value=000000000156", "value=x&confirm.value=x"] {
        assert_eq!(submit(&rest, &format!("value_schema=s&{fields}")).status, 303, "{fields}");
    }
}

/// Returns whether an export ends with the last chunk of a complete response.
fn is_exported(rest: &Rest, query: &str) -> bool {
    let path = format!("{RECORDS}/export?{query}");
    let mut stream = send_http(&rest.process, "", ("GET", &path), "");
    let mut response = Vec::new();
    stream.read_to_end(&mut response).is_ok() && response.ends_with(b"\r\n0\r\n\r\n")
}

#[test]
fn filters_do_not_silently_omit_records_while_the_registry_is_unavailable() {
    // It never responds.
    let registry = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("milena.schema.registry.url=http://{}", registry.local_addr().unwrap());
    let rest = Rest::start_with(&[url.as_str()]);
    rest.create("people", 1);
    produce_value(&rest);
    let page = rest.page(&format!("{RECORDS}?where=price%3D42"));
    assert!(page.contains("This search may miss records"), "{page}");
    assert!(!is_exported(&rest, "where=price%3D42"), "matches may be missing");
    assert!(is_exported(&rest, "format=jsonl"), "without filters, no record is missing");
}

#[test]
fn a_command_without_schemas_names_the_property_of_a_registry() {
    let rest = Rest::start();
    rest.create("people", 1);
    produce_value(&rest);
    let output = rest.process.output("topic consume people --exit --decode");
    assert_contains(&String::from_utf8(output.stderr).unwrap(), &["schema.registry.url"]);
}
