//! A slip gets a message that names its cause.

use milena_harness::command::{CommandLine, assert_exit, stderr};
use milena_harness::process::shell::Shell;

#[test]
fn a_misspelt_topic_leads_to_the_near_one() {
    let shell = Shell::with_topic("orders");
    for line in [
        "topic describe ordres",
        "topic alter ordres --config retention.ms=1d",
        "topic alter ordres --partitions 2",
        "topic alter ordres --replicas 1",
        "topic move ordres --to 1",
        "topic delete ordres",
        "topic consume ordres -e",
        "topic trim ordres --all",
        "group seek g --topic ordres --to end",
    ] {
        let error = shell.error(line);
        assert!(error.contains("did you mean orders?"), "{line}: {error}");
    }
}

#[test]
fn a_misspelt_group_leads_to_the_near_one() {
    let shell = Shell::with_topic("t");
    shell.run("group reset billing -t t --to start");
    for (command, code) in
        [("describe", 1), ("delete", 1), ("config", 0), ("seek -t t --to end", 0)]
    {
        let output = shell.output(&format!("group {command} biling"));
        assert_exit(&output, code, &["did you mean billing?"]);
    }
}

#[test]
fn a_misspelt_setting_leads_to_the_near_one() {
    let shell = Shell::with_topic("t");
    for (line, meant) in [
        ("topic create u -c retension.ms=1", "retention.ms"),
        ("topic alter t --unset retension.ms", "retention.ms"),
        ("config explain retension.ms", "retention.ms"),
        ("group config g --set share.auto.ofset.reset=latest", "share.auto.offset.reset"),
        ("cluster config get log.retension.ms", "log.retention.ms"),
        ("cluster config set log.retension.ms=1", "log.retention.ms"),
    ] {
        let error = stderr(&shell.output(line));
        assert!(error.contains(&format!("did you mean {meant}?")), "{line}: {error}");
    }
}
