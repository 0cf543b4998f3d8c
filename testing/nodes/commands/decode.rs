//! `milena topic consume --decode` when `_schemas` is missing or damaged.

use std::fs::File;
use std::os::unix::fs::FileExt;

use milena_harness::command::{CommandLine, assert_exit};
use milena_harness::process::shell::Shell;
use serde_json::json;

/// The schema id 1, as the start of a value.
const ID_1: &str = "\0\0\0\0\x01";

fn produce(shell: &Shell, topic: &str, key: &str, value: &str) {
    let line = json!({ "key": key, "payload": value }).to_string();
    shell.run_with_input(&format!("topic produce {topic} --input json"), line);
}

/// Starts a node with JSON schemas that have the ids 1 to 3, and this document in the topic `t`.
fn with_document(document: &str) -> Shell {
    let shell = Shell::start();
    // Each schema gets a segment of its own.
    let unprotected = "-c milena.deletion.protection=false -c cleanup.policy=delete";
    shell.run(&format!("topic create t _schemas -c segment.ms=1 {unprotected}"));
    for id in 1..=3 {
        let key = json!({ "keytype": "SCHEMA", "subject": "t-value", "version": id });
        let value = json!({ "id": id, "schemaType": "JSON", "schema": "{}" });
        produce(&shell, "_schemas", &key.to_string(), &value.to_string());
    }
    produce(&shell, "t", "k", &format!("{ID_1}{document}"));
    shell
}

#[test]
fn integers_need_no_schemas() {
    let shell = Shell::with_topic("t");
    let values = ["\0\0\0\0\0\0\0\x07", "\0\0\0\0\x01abc"];
    for value in values {
        produce(&shell, "t", "k", value);
    }
    assert_eq!(shell.run("topic consume t -e --decode -f %s"), values.concat());
}

#[test]
fn json_output_keeps_the_digits_of_a_decoded_value() {
    let document = r#"{"z":1.10,"a":123456789012345678901234567890}"#;
    let line = with_document(document).run("topic consume t -e --decode --json");
    assert!(line.contains(&format!("\"payload\":{document},")), "{line}");
}

#[test]
fn a_trimmed_schema_topic_is_named_as_the_cause() {
    let shell = with_document("{}");
    shell.run("topic trim _schemas --before 1");
    let output = shell.output("topic consume t -e --decode");
    assert_exit(&output, 0, &["the records of _schemas before offset 1 have been deleted"]);
}

#[test]
fn a_damaged_segment_of_the_schema_topic_ends_the_command() {
    let shell = with_document("{}").restart(|data| {
        let segment = data.join("_schemas-0/00000000000000000000.log");
        File::options().write(true).open(segment).unwrap().write_all_at(b"XXXX", 100).unwrap();
    });
    let output = shell.output("topic consume t -e --decode --timeout 3");
    assert_exit(&output, 1, &["_schemas-0 could not be read", "milena cluster health"]);
}
