//! `milena topic produce --expect-offset`. The manual's examples cover the successful cases.

use milena_harness::command::{CommandLine, assert_exit, succeeded};
use milena_harness::process::shell::Shell;

#[test]
fn input_that_cannot_be_appended_as_a_whole_is_not_written() {
    let shell = Shell::with_topic("t --partitions 2 --config milena.conditional.append=required");
    shell.run("topic create plain --config milena.conditional.append=off");
    let produce = |options: &str, input: &str| {
        shell.output_with_input(&format!("topic produce {options} --expect-offset 0"), input)
    };
    assert_exit(&produce("plain", "a\n"), 1, &["does not check expected offsets"]);
    assert_exit(&produce("t", "a\n"), 2, &["needs --partition"]);
    assert_exit(&produce("t -p 1 --input json", "{\"payload\":\"a\"}\n{\n"), 1, &["record 2"]);
    let large = format!("{}\n", "x".repeat(1000)).repeat(5000);
    assert_exit(&produce("t -p 1", &large), 1, &["must fit into one batch"]);
    assert_eq!(succeeded(produce("t -p 1 --verbose", "a\n")), "partition 1 offset 0\n");
    assert_exit(&produce("t -p 1", "b\n"), 3, &["the next offset is 1", "nothing was written"]);
}

#[test]
fn a_default_topic_has_one_winner_whose_record_can_be_copied() {
    let shell = Shell::with_topic("t");
    let produce =
        |options: &str| shell.output_with_input(&format!("topic produce t {options}"), "a");
    succeeded(produce("-H milena.expected.offset=0"));
    assert_exit(&produce("-H milena.expected.offset=0"), 1, &["offset conflict"]);
    assert_exit(&produce("--expect-offset 0"), 3, &["the next offset is 1"]);
    shell
        .run_with_input("topic produce t --input json", shell.run("topic consume t --exit --json"));
    assert_eq!(shell.run("topic consume t --exit"), "a\na\n");
}

#[test]
fn a_node_that_reads_no_records_gets_no_condition_that_it_would_miss() {
    let shell = Shell::start_with(&["milena.record.validation=batch"]);
    shell.run("topic create t");
    let output = shell.output_with_input("topic produce t --expect-offset 0", "a");
    assert_exit(&output, 1, &["does not check expected offsets"]);
}
