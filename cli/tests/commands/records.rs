//! The input formats of `topic produce`, the filters of `topic consume`, times, and lag in lists.

use milena_harness::process::broker::until;
use serde_json::{Value, json};

use crate::shell::{Shell, assert_failed, succeeded, windows_files};

/// Starts a node whose topic `t` has the values a, b and c, from 1, 2 and 3 January 2100.
fn three_records() -> Shell {
    let shell = Shell::start();
    shell.out("topic create t");
    let lines = r#"{"key":"ann","payload":"a","ts":4102444800000,"headers":["via","web"]}
        {"key":"anna","payload":"b","ts":4102531200000,"headers":["via","app","new",null]}
        {"key":"ann","payload":"c","ts":4102617600000}"#;
    shell.out("topic alter t --set message.timestamp.after.max.ms=9223372036854775807");
    until("the setting applies", || shell.out("topic describe t").contains("after.max.ms"));
    succeeded(shell.run_with_input("topic produce t --input json", lines));
    shell
}

#[test]
fn windows_files_give_the_same_records() {
    let shell = Shell::start();
    shell.out("topic create t");
    for file in windows_files("k:grün 🦀\nk:a\rb\n") {
        succeeded(shell.run_with_input("topic produce t -K :", file));
    }
    assert_eq!(shell.out("topic consume t -e -f %k=%s;"), "k=grün 🦀;k=a\rb;".repeat(3));
}

#[test]
fn raw_input_and_an_explicit_delimiter_keep_every_byte() {
    let shell = Shell::start();
    shell.out("topic create t");
    for option in ["--input raw", "-D \\n"] {
        succeeded(shell.run_with_input(&format!("topic produce t {option}"), b"\xff\xfea\r\n"));
    }
    assert_eq!(shell.run("topic consume t -e").stdout, b"\xff\xfea\r\n".repeat(2));
}

#[test]
fn json_copies_records_without_loss() {
    let shell = Shell::start();
    shell.out("topic create source copy -p 3 -c retention.ms=-1");
    let binary = json!({ "base64": "/wAK" });
    let records = [
        json!({ "key": binary, "payload": binary, "headers": ["h", binary, "h", null, "", ""] }),
        json!({ "key": "gone", "payload": null, "headers": [] }),
        json!({ "key": "", "payload": "{\"base64\":\"AA==\"}\r\n", "headers": [] }),
        json!({ "key": null, "payload": "\0".repeat(500_000), "headers": [] }),
    ];
    let mut expected = Vec::new();
    for (offset, mut record) in (0_i64..).zip(records) {
        record["partition"] = json!(2);
        record["offset"] = json!(offset);
        record["ts"] = json!(1_700_000_000_000 - offset);
        record["tstype"] = json!("create");
        record["topic"] = json!("copy");
        expected.push(record.to_string() + "\n");
    }
    succeeded(shell.run_with_input("topic produce source --input json", expected.concat()));
    let consumed = shell.out("topic consume source -e --json");
    succeeded(shell.run_with_input("topic produce copy --input json", consumed));
    let copied = shell.out("topic consume copy -e --json");
    assert!(copied == expected.concat(), "{copied:.1000}");
}

#[test]
fn invalid_json_lines_are_reported_and_the_others_are_written() {
    let shell = Shell::start();
    shell.out("topic create t");
    let lines = "oops\n{\"value\":\"a\"}\n\n{\"payload\":{\"age\":1}}\n{\"payload\":\"b\"}\n";
    let output = shell.run_with_input("topic produce t --input json", lines);
    assert_failed(&output, 1, &["record 1:", "record 2:", "record 4:", "1 written, 3 rejected"]);
    assert_failed(&output, 1, &["write one on each line"]);
    let elsewhere = r#"{"payload":"c","partition":7}"#;
    let output = shell.run_with_input("topic produce t --input json", elsewhere);
    assert_failed(&output, 1, &["--repartition"]);
    succeeded(shell.run_with_input("topic produce t --input json --repartition", elsewhere));
    assert_eq!(shell.out("topic consume t -e"), "b\nc\n");
}

#[test]
fn consumed_json_without_its_input_format_gets_a_warning() {
    let shell = three_records();
    let consumed = shell.out("topic consume t -e --json");
    let output = shell.run_with_input("topic produce t --json", &consumed);
    assert_failed(&output, 0, &["use --input json"]);
    assert_eq!(shell.out("topic consume t -e -o 3"), consumed);
}

#[test]
fn consume_filters_by_key_and_header() {
    let shell = three_records();
    for (filter, expected) in [
        ("-k ann", "ac"),
        ("-k ann -k anna", "abc"),
        ("-k anna -c 1", "b"),
        ("-H via", "ab"),
        ("-H via=web", "a"),
        ("-H via -H new", "b"),
        ("-k ann -H via=app", ""),
    ] {
        assert_eq!(shell.out(&format!("topic consume t -e -f %s {filter}")), expected, "{filter}");
    }
    assert_failed(&shell.run("topic consume t -e -k ann -g readers"), 2, &["cannot be used"]);
}

#[test]
fn commands_take_iso_times_and_durations() {
    let shell = three_records();
    let between = "-o s@2100-01-02 -o e@2100-01-03T01:00:00+01:00";
    assert_eq!(shell.out(&format!("topic consume t -f %s {between}")), "b");
    assert_eq!(shell.out("topic consume t -e -f %s -o s@2h --timeout 1m"), "abc");
    assert!(shell.out("group seek g --topic t --to 2100-01-03 --json").contains("\"offset\": 2"));
    shell.out("topic trim t --before-time 2100-01-02T00:00:00Z");
    assert_eq!(shell.out("topic consume t -e -f %s"), "bc");
}

#[test]
fn the_group_list_shows_lag_only_for_permitted_topics() {
    let shell = three_records();
    shell.out("group seek early --topic t --to 1");
    shell.out("group seek late --topic t --to end");
    let lags = |text: String| -> Value {
        let groups: Vec<Value> = serde_json::from_str(&text).unwrap();
        groups.iter().map(|group| group["lag"].clone()).collect()
    };
    assert_eq!(lags(shell.out("group list --json")), json!([2, 0]));
    shell.out("acl add bob describe --group early");
    until("bob sees the group without its lag", || {
        lags(succeeded(shell.run_as_bob("group list --json"))) == json!([null])
    });
}
