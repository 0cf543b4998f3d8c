//! Mistaken offsets and times change nothing.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use milena_admin::offsets::{Position, trim};
use milena_client::admin::Admin;
use milena_harness::client::connect;
use milena_harness::command::{CommandLine, assert_contains, assert_exit};
use milena_harness::process::shell::Shell;

/// Starts a node whose topic `t` has partitions with three records, one record and none.
fn uneven_partitions() -> Shell {
    let shell = Shell::with_topic("t -p 3");
    shell.run_with_input("topic produce t -p 0", "a\nb\nc\n");
    shell.run_with_input("topic produce t -p 1", "d\n");
    shell
}

#[test]
fn a_mistaken_trim_deletes_nothing() {
    let shell = uneven_partitions();
    for (position, code, message) in [
        ("--before 1765000000000", 1, "looks like the time 2025-12-06T05:46:40Z"),
        ("-p 0 --before 1765000000", 1, "looks like the time 2025-12-06T05:46:40Z"),
        ("--before 4", 1, "beyond the end of partition 0 (3)"),
        ("--before 2", 1, "beyond the end of partition 1 (1)"),
        ("--before-time 20260205191442", 2, "looks like 2026-02-05T19:14:42Z"),
        ("--before-time 20260205", 2, "looks like 2026-02-05T00:00:00Z"),
        ("--before-time 1765000000", 2, "another unit"),
        ("--before-time 1765000000000000", 2, "another unit"),
        ("--before-time 1765000000000000000", 2, "another unit"),
    ] {
        assert_exit(&shell.output(&format!("topic trim t {position}")), code, &[message]);
    }
    assert_eq!(shell.run("topic consume t -e").lines().count(), 4);
    shell.run("topic trim t --before 1");
    assert_eq!(shell.run("topic consume t -e"), "b\nc\n");
}

#[test]
fn a_mistaken_reset_skips_no_records() {
    let shell = uneven_partitions();
    shell.run("group seek g --topic t --to 2");
    let offsets = || shell.run("group seek g --topic t --by 0 --dry-run");
    let before = offsets();
    for (position, code, message) in [
        ("--to 1765000000000", 1, "looks like the time"),
        ("--to 4", 1, "beyond the end"),
        ("-p 1 --to 2", 1, "beyond the end"),
        ("--to @1765000000", 2, "another unit"),
    ] {
        assert_exit(&shell.output(&format!("group seek g --topic t {position}")), code, &[message]);
    }
    assert_eq!(offsets(), before);
}

#[test]
fn a_start_offset_that_looks_like_a_time_gets_a_hint() {
    let shell = uneven_partitions();
    let hint = "--offset s@2025-12-06T05:46:40Z";
    for number in ["1765000000", "1765000000000"] {
        assert_exit(&shell.output(&format!("topic consume t -o {number}")), 1, &[hint]);
    }
    assert_eq!(shell.run(&format!("topic consume t -e -p 1 {hint}")), "d\n");
}

#[test]
fn a_default_retention_without_its_unit_is_rejected() {
    let output = Shell::start().output("cluster config set log.retention.ms=7 --dry-run");
    assert_exit(&output, 2, &["means 7 milliseconds"]);
}

/// Retention would delete it at once, as a record of 1970.
#[test]
fn a_timestamp_in_seconds_is_written_only_in_a_copy() {
    let shell = Shell::with_topic("t -c retention.ms=-1");
    let lines = r#"{"payload":"typed","ts":1765000000}
        {"payload":"copied","ts":1765000000,"tstype":"create"}"#;
    let output = shell.output_with_input("topic produce t --input json", lines);
    assert_exit(&output, 1, &["record 1:", "looks like 2025-12-06T05:46:40Z"]);
    assert_eq!(shell.run("topic consume t -e"), "copied\n");
}

#[tokio::test]
async fn a_trim_does_not_continue_in_a_recreated_topic() {
    let shell = Shell::start();
    let client = connect(&shell.node.address).await;
    let admin = Admin::new(client.clone());
    shell.run("topic create t");
    let mut planning = pin!(trim::plan(&admin, "t", None, Position::Latest));
    // Suspends it once it has found the topic, as a frozen leader would.
    poll_fn(|context| {
        assert!(planning.as_mut().poll(context).is_pending());
        if client.metadata().topic("t").is_some() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    shell.run("topic delete t");
    shell.run("topic create t");
    shell.run_with_input("topic produce t", "new\n");
    assert_contains(&planning.await.unwrap_err().to_string(), &["deleted and recreated"]);
}
