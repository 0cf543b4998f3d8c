//! Without a terminal, a loss that the arguments do not name needs `--yes`, or is rejected.

use milena_harness::command::{CommandLine, assert_exit};
use milena_harness::process::shell::Shell;

#[test]
fn a_lower_inherited_retention_needs_consent() {
    let shell = Shell::with_topic("t -c retention.ms=30d");
    let losses = ["the default of retention.ms (604800000) can delete records", "--yes"];
    shell.assert_fails("topic alter t --unset retention.ms", &losses);
    let pruned = shell.output_with_input("apply -f - --prune configs", "[[topic]]\nname = 't'");
    assert_exit(&pruned, 1, &losses);
    shell.run("topic alter t --set retention.ms=1d");
    shell.run("topic alter t --unset retention.ms");

    shell.run("cluster config set log.retention.ms=30d");
    shell.assert_fails("cluster config unset log.retention.ms", &["(604800000)", "--yes"]);
    shell.run("cluster config unset log.retention.ms --yes");
}

#[test]
fn a_tiny_retention_and_a_trim_in_the_future_are_rejected() {
    let shell = Shell::with_topic("t");
    for line in ["topic alter t -s retention.ms=7 --yes", "topic create u -c retention.bytes=500"] {
        assert_exit(&shell.output(line), 2, &["needs its unit"]);
    }
    shell.run("topic alter t -s retention.ms=7ms");
    assert_exit(&shell.output("topic trim t --before-time 2100-01-01"), 2, &["future", "--all"]);
}

#[test]
fn more_partitions_need_consent_where_keys_must_not_move() {
    let shell = Shell::with_topic("t -p 1 -c cleanup.policy=compact");
    shell.run("topic alter t -p 2");
    shell.run_with_input("topic produce t -k ann", "tea\n");
    shell.assert_fails("topic alter t -p 3", &["compacted topic t", "--yes"]);
    let grown = shell.output_with_input("apply -f -", "[[topic]]\nname = 't'\npartitions = 3");
    assert_exit(&grown, 1, &["compacted topic t", "--yes"]);
    shell.run("topic alter t -p 3 --yes");

    shell.run("queue create jobs --group workers --partitions 1 --ordering key");
    shell.run_with_input("topic produce jobs -k ann", "first\n");
    shell.assert_fails("topic alter jobs -p 2", &["group workers has not finished"]);
    shell.run("topic consume jobs --share workers --count 1");
    shell.until_success("topic alter jobs -p 2");
}

#[test]
fn a_copy_rejects_the_records_that_have_expired_already() {
    let shell = Shell::start();
    let lines = "{\"payload\":\"old\",\"ts\":1600000000000}\n{\"payload\":\"new\"}";
    let copy = || shell.output_with_input("topic produce t --input json", lines);
    assert_exit(&copy(), 1, &["record 1: it is older than the topic's retention.ms of 7d"]);
    assert_eq!(shell.run("topic consume t -e"), "new\n");
    shell.run("topic alter t --set retention.ms=-1");
    assert_exit(&copy(), 0, &["2 records written"]);
}
