//! Mistaken offsets and times change nothing.

use crate::shell::{Shell, assert_failed, succeeded};

/// Starts a node whose topic `t` has partitions with three records, one record and none.
fn uneven_partitions() -> Shell {
    let shell = Shell::start();
    shell.out("topic create t -p 3");
    succeeded(shell.run_with_input("topic produce t -p 0", "a\nb\nc\n"));
    succeeded(shell.run_with_input("topic produce t -p 1", "d\n"));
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
        ("--before-time 1765000000", 2, "another unit"),
        ("--before-time 1765000000000000", 2, "another unit"),
        ("--before-time 1765000000000000000", 2, "another unit"),
    ] {
        assert_failed(&shell.run(&format!("topic trim t {position}")), code, &[message]);
    }
    assert_eq!(shell.out("topic consume t -e").lines().count(), 4);
    shell.out("topic trim t --before 1");
    assert_eq!(shell.out("topic consume t -e"), "b\nc\n");
}

#[test]
fn a_mistaken_reset_skips_no_records() {
    let shell = uneven_partitions();
    shell.out("group seek g --topic t --to 2");
    let offsets = || shell.out("group seek g --topic t --by 0 --dry-run");
    let before = offsets();
    for (position, code, message) in [
        ("--to 1765000000000", 1, "looks like the time"),
        ("--to 4", 1, "beyond the end"),
        ("-p 1 --to 2", 1, "beyond the end"),
        ("--to @1765000000", 2, "another unit"),
    ] {
        assert_failed(&shell.run(&format!("group seek g --topic t {position}")), code, &[message]);
    }
    assert_eq!(offsets(), before);
}

#[test]
fn a_start_offset_that_looks_like_a_time_gets_a_hint() {
    let shell = uneven_partitions();
    let hint = "--offset s@2025-12-06T05:46:40Z";
    for number in ["1765000000", "1765000000000"] {
        assert_failed(&shell.run(&format!("topic consume t -o {number}")), 1, &[hint]);
    }
    assert_eq!(shell.out(&format!("topic consume t -e -p 1 {hint}")), "d\n");
}

#[test]
fn a_default_retention_without_its_unit_gets_a_warning() {
    let output = Shell::start().run("cluster config set log.retention.ms=7 --dry-run");
    assert_failed(&output, 0, &["means 7 milliseconds"]);
}
