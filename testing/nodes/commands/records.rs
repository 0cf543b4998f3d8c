//! The input formats of `topic produce`, transactions in `topic consume`, and lag in lists.

use milena_client::producer::NewRecord;
use milena_harness::client::{block_on, connect, transactional_producer};
use milena_harness::command::{CommandLine, assert_exit, milena_line, stdout_of, succeeded};
use milena_harness::group_client::{init_producer, write_in_open_transaction};
use milena_harness::process::broker::{now_ms, until};
use milena_harness::process::shell::Shell;
use serde_json::{Value, json};

/// Returns a text with CRLF and a byte-order mark, in UTF-8 and both byte orders of UTF-16.
pub fn windows_files(text: &str) -> [Vec<u8>; 3] {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    [text.into_bytes(), little, big]
}

fn three_records() -> Shell {
    let shell = Shell::with_topic("t");
    write_three_records(&shell);
    shell
}

/// Writes the values a, b and c to `t-0`, from 1, 2 and 3 January 2100.
pub fn write_three_records(shell: &impl CommandLine) {
    let lines = r#"{"key":"ann","payload":"a","ts":4102444800000,"headers":["via","web"]}
        {"key":"anna","payload":"b","ts":4102531200000,"headers":["via","app","new",null]}
        {"key":"ann","payload":"c","ts":4102617600000}"#;
    shell.run("topic alter t --set message.timestamp.after.max.ms=9223372036854775807");
    until("the setting applies", || shell.run("topic describe t").contains("after.max.ms"));
    shell.run_with_input("topic produce t -p 0 --input json", lines);
}

#[test]
fn windows_files_give_the_same_records() {
    let shell = Shell::with_topic("t");
    for file in windows_files("k:grün 🦀\nk:a\rb\n") {
        shell.run_with_input("topic produce t -K :", file);
    }
    assert_eq!(shell.run("topic consume t -e -f %k=%s;"), "k=grün 🦀;k=a\rb;".repeat(3));
}

#[test]
fn raw_input_and_an_explicit_delimiter_keep_every_byte() {
    let shell = Shell::with_topic("t");
    for option in ["--input raw", "-D \\n"] {
        shell.run_with_input(&format!("topic produce t {option}"), b"\xff\xfea\r\n");
    }
    assert_eq!(shell.output("topic consume t -e").stdout, b"\xff\xfea\r\n".repeat(2));
}

#[test]
fn json_copies_records_without_loss() {
    let shell = Shell::with_topic("source copy -p 3 -c retention.ms=-1");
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
    shell.run_with_input("topic produce source --input json", expected.concat());
    let consumed = shell.run("topic consume source -e --json");
    shell.run_with_input("topic produce copy --input json", consumed);
    let copied = shell.run("topic consume copy -e --json");
    assert!(copied == expected.concat(), "{copied:.1000}");
}

#[test]
fn invalid_json_lines_are_reported_and_the_others_are_written() {
    let shell = Shell::with_topic("t");
    let lines = "oops\n{\"value\":\"a\"}\n\n{\"payload\":{\"age\":1}}\n{\"payload\":\"b\"}\n";
    let output = shell.output_with_input("topic produce t --input json", lines);
    assert_exit(&output, 1, &["record 1:", "record 2:", "record 4:", "1 written, 3 rejected"]);
    assert_exit(&output, 1, &["write one on each line"]);
    let elsewhere = r#"{"payload":"c","partition":7}"#;
    let output = shell.output_with_input("topic produce t --input json", elsewhere);
    assert_exit(&output, 1, &["--repartition"]);
    shell.run_with_input("topic produce t --input json --repartition", elsewhere);
    assert_eq!(shell.run("topic consume t -e"), "b\nc\n");
}

#[test]
fn consumed_json_without_its_input_format_gets_a_warning() {
    let shell = three_records();
    let consumed = shell.run("topic consume t -e --json");
    let output = shell.output_with_input("topic produce t --json", &consumed);
    assert_exit(&output, 0, &["use --input json"]);
    assert_eq!(shell.run("topic consume t -e -o 3"), consumed);
}

#[test]
fn the_group_list_shows_lag_only_for_permitted_topics() {
    let shell = three_records();
    shell.run("group seek early --topic t --to 1");
    shell.run("group seek late --topic t --to end");
    let lags = |text: String| -> Value {
        let groups: Vec<Value> = serde_json::from_str(&text).unwrap();
        groups.iter().map(|group| group["lag"].clone()).collect()
    };
    assert_eq!(lags(shell.run("group list --json")), json!([2, 0]));
    shell.run("acl add bob describe --group early");
    until("bob sees the group without its lag", || {
        lags(succeeded(shell.output_as("bob", "group list --json"))) == json!([null])
    });
}

#[test]
fn a_negative_offset_counts_records() {
    let shell = Shell::with_topic("t");
    shell.run_with_input("topic produce t", "a\nb\nc\n");
    let mut connection = shell.node.connect();
    for id in ["first", "second"] {
        write_in_open_transaction(&mut connection, id, "t", now_ms());
        // The returning producer aborts its open transaction.
        init_producer(&mut connection, id);
    }
    for (options, expected) in [
        ("-o -1 --uncommitted", "5"),
        ("-o -3 --uncommitted", "235"),
        ("-o -6 --uncommitted", "01235"),
        ("-o -0", ""),
        ("-o -1", "2"),
        ("-o -2 --committed", "12"),
    ] {
        let offsets = shell.run(&format!("topic consume t -e -f %o {options}"));
        assert_eq!(offsets, expected, "{options}");
    }
}

#[test]
fn keys_are_hashed_as_other_clients_do_on_request() {
    let shell = Shell::with_topic("t -p 12");
    for hash in ["murmur2", "crc32", "fnv1a"] {
        shell.run_with_input(&format!("topic produce t -k ann --partitioner {hash}"), hash);
    }
    let consumed = shell.run("topic consume t -e -f %s=%p;");
    for expected in ["murmur2=2;", "crc32=3;", "fnv1a=8;"] {
        assert!(consumed.contains(expected), "{consumed}");
    }
}

#[test]
fn a_line_that_the_topic_rejects_does_not_cost_the_others() {
    let shell = Shell::with_topic("t -c cleanup.policy=compact");
    let line = |number| if number == 100 { "no key\n".to_owned() } else { format!("{number}:v\n") };
    let output =
        shell.output_with_input("topic produce t -K :", String::from_iter((1..=200).map(line)));
    assert_exit(&output, 1, &["record 100:", "199 written, 1 rejected"]);
    let keys = (1..=200).filter(|number| *number != 100).map(|number| format!("{number},"));
    assert_eq!(shell.run("topic consume t -e -f %k,"), String::from_iter(keys));

    let lines = r#"{"key":"a","payload":"v"}
        {"key":"b","payload":"v","ts":4102444800000}
        {"key":"c","payload":"v"}"#;
    let output = shell.output_with_input("topic produce t --input json", lines);
    assert_exit(&output, 1, &["record 2:", "2 written, 1 rejected"]);
}

#[test]
fn the_topic_decides_how_large_a_record_may_be() {
    let shell = Shell::with_topic("t -c max.message.bytes=3000000");
    let lines = format!("a\n{}\n{}\nbb\n", "x".repeat(2_000_000), "x".repeat(4_000_000));
    let output = shell.output_with_input("topic produce t", lines);
    assert_exit(&output, 1, &["record 3:", "3 written, 1 rejected"]);
    assert_eq!(shell.run("topic consume t -e -f %S,"), "1,2000000,2,");
}

#[test]
fn carriage_returns_end_records_and_unmarked_utf16_is_rejected() {
    let shell = Shell::with_topic("t");
    shell.run_with_input("topic produce t -K :", "k:grün 🦀\rk:b\r");
    let [_, little, big] = windows_files("k:grün 🦀\nk:b\n");
    let [_, japanese, _] = windows_files("日本語の文\n");
    for file in [little, big, japanese] {
        let output = shell.output_with_input("topic produce t", &file[2..]);
        assert_exit(&output, 1, &["UTF-16 without a byte-order mark", "iconv"]);
    }
    assert_eq!(shell.run("topic consume t -e -f %k=%s;"), "k=grün 🦀;k=b;");
    shell.run_with_input("topic produce t -K \\x00", "k1\0\n");
}

/// Writes each value to topic `t` in a transaction of its own, which ends as the value says.
fn write_transactions(shell: &Shell, values: &[&'static str]) {
    block_on(async {
        let producer = transactional_producer(&connect(&shell.node.address).await, "id").await;
        for value in values {
            producer.begin_transaction().unwrap();
            producer.send(NewRecord::new("t").value(*value)).await.unwrap().wait().await.unwrap();
            match *value {
                "committed" => producer.commit_transaction().await.unwrap(),
                _ => producer.abort_transaction().await.unwrap(),
            }
        }
    });
    until("the last marker is written", || {
        let offsets = format!("{} between first and end", 2 * values.len());
        shell.run("topic describe t").contains(&offsets)
    });
}

#[test]
fn consume_prints_uncommitted_records_only_on_request_and_a_copy_omits_them() {
    let shell = Shell::with_topic("t copy");
    write_transactions(&shell, &["committed", "aborted", "committed"]);
    write_in_open_transaction(&mut shell.node.connect(), "open", "t", now_ms());
    shell.run_with_input("topic produce t", "plain\n");
    for options in ["", " --group readers"] {
        let lines = shell.run(&format!("topic consume t -e --json --uncommitted{options}"));
        let mark = |line| serde_json::from_str::<Value>(line).unwrap()["transaction"].clone();
        let marks: Value = lines.lines().map(mark).collect();
        assert_eq!(marks, json!([null, "aborted", null, "pending", null]), "{options}");
    }
    for options in ["", " --group careful"] {
        let default = shell.output(&format!("topic consume t -e -f %o{options}"));
        assert_exit(&default, 0, &["ends at offset 6 of t-0, where a transaction is still open"]);
        assert_eq!(default.stdout, b"04");
    }
    let text = shell.output("topic consume t -e -f %o --uncommitted");
    assert_exit(&text, 0, &["aborted transactions, first at offset 2 of t-0", "offset 6 of t-0"]);
    assert_eq!(text.stdout, b"02467");
    let committed = shell.output("topic consume t -e -f %o --committed");
    assert_eq!((committed.stdout, committed.stderr), (b"04".to_vec(), Vec::new()));
    let consumed = shell.run("topic consume t -e --json --uncommitted");
    let copied = shell.output_with_input("topic produce copy --input json", consumed);
    assert_exit(&copied, 1, &["1 record of aborted transactions skipped", "3 written, 1 rejected"]);
}

#[test]
fn a_member_that_has_read_everything_commits_the_end_of_the_log() {
    let shell = Shell::with_topic("t");
    write_transactions(&shell, &["committed", "committed", "aborted"]);
    let next = |options: &str| {
        shell.run(&format!("topic consume t --group g --committed {options}"));
        shell.json("group seek g --topic t --by 0 --dry-run")[0]["offset"].clone()
    };
    assert_eq!(next("-c 1"), 1, "the second record is not printed");
    assert_eq!(next("-e"), 6);
}

/// Returns the partition of each tombstone in topic `t`, as `KEY@PARTITION`.
fn tombstones(shell: &Shell) -> Vec<String> {
    let records = shell.run("topic consume t -e -Z -f %k@%p=%s;");
    let found = records.split(';').filter_map(|record| record.strip_suffix("=NULL"));
    let mut found: Vec<String> = found.map(str::to_owned).collect();
    found.sort();
    found
}

#[test]
fn a_tombstone_goes_to_the_partitions_that_hold_its_key() {
    let shell = Shell::with_topic("t -p 12 -c cleanup.policy=compact");
    // Java clients put `ann` in 2, and librdkafka in 3.
    shell.run_with_input("topic produce t -K : --partitioner crc32", "ann:a\n");
    shell.run_with_input("topic produce t -K : -p 7", "bob:b\n");
    let produce = |options: &str, lines: &str| {
        let line = format!("topic produce t -K : -Z --timeout 60{options}");
        shell.run_with_input(&line, lines);
    };
    produce("", "bob:\nann:\n");
    assert_eq!(tombstones(&shell), ["ann@3", "bob@7"]);
    produce("", "bob:\nann:again\nann:\n");
    assert_eq!(tombstones(&shell), ["ann@2", "ann@3", "ann@3", "bob@7", "bob@7"]);
    produce(" --partitioner fnv1a", "ann:\n");
    assert_eq!(tombstones(&shell), ["ann@2", "ann@3", "ann@3", "ann@8", "bob@7", "bob@7"]);
}

#[test]
fn a_tombstone_of_a_user_who_may_not_read_needs_a_partition() {
    let shell = Shell::with_topic("t -p 12 -c cleanup.policy=compact");
    shell.run_with_input("topic produce t -K : --partitioner crc32", "ann:a\n");
    shell.run("acl add bob --producer --topic t");
    until("bob may write", || shell.output_as("bob", "topic produce t -k other").status.success());
    // Bob's input is `from bob`, which is then an empty value.
    let output = shell.output_as("bob", "topic produce t -k ann -Z -D from\\x20bob\\n");
    assert_exit(&output, 1, &["could miss its key", "--partitioner"]);
    assert_eq!(tombstones(&shell), [""; 0]);
}

#[test]
fn a_filter_in_the_syntax_of_another_tool_is_rejected() {
    let shell = Shell::with_topic("t");
    shell.run_with_input("topic produce t", r#"{"s":"A*","a:b":1}"#);
    let consume = |filter: &str| {
        shell.command("topic consume t -e -f %o").args(["--where", filter]).output().unwrap()
    };
    for filter in ["s:A", "s=A*", "s~%A%", "s=A;", "s=A | B", "s=A LIMIT 5", "s=A order by s"] {
        assert_exit(&consume(filter), 2, &["the filter is invalid"]);
    }
    assert_eq!(succeeded(consume("s = 'A*' and s ~ * and a:b = 1 and 'a:b'")), "0");
}

#[test]
fn a_dump_prints_each_record_from_the_batch_of_an_offset() {
    let shell = Shell::with_topic("t");
    for lines in ["a\n", "b\nc\n"] {
        shell.run_with_input("topic produce t", lines);
    }
    let segment = shell.write("input", "").with_file_name("data/t-0/00000000000000000000.log");
    let dump = stdout_of(milena_line("log dump --records --from 1").arg(segment));
    assert_eq!(["value a", "value b", "value c"].map(|it| dump.contains(it)), [false, true, true]);
}
