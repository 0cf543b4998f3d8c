//! `milena schema …`.

use milena_harness::command::{CommandLine, assert_contains, assert_exit, stdout};
use serde_json::json;

use super::fixture::{ORDER, start, url_option};
use crate::commands::confirmation::on_terminal;
use crate::commands::records::windows_files;

#[test]
fn a_subject_is_managed_through_a_broker_and_through_a_url() {
    let shell = start();
    for (subject, option) in [(":.a:b/c?d", String::new()), ("..", url_option(&shell))] {
        let line =
            |command: &str, rest: &str| format!("schema {command} {subject} {rest} {option}");
        shell.assert_prints(&line("check", "order.avsc"), &["has no versions"]);
        shell.assert_prints(&line("register", "order.avsc"), &["version 1 registered, with id 1"]);
        shell.assert_prints(&line("check", "next.avsc"), &["is compatible"]);
        shell.assert_prints(&line("diff", "order.avsc"), &["are the same"]);
        assert_eq!(shell.json(&line("register", "next.avsc"))["version"], 2);
        shell.assert_prints(&line("diff", ""), &["+      \"name\": \"count\",", "…"]);
        shell.assert_prints(&line("get", "--version 1"), &["  \"doc\": \"Käse\",\n"]);
        assert_eq!(shell.json(&line("get", "--id 2"))["version"], 2);
        shell.assert_prints(&line("config", "--compatibility full"), &["FULL\n"]);
        shell.assert_prints(&line("config", "--reset"), &["BACKWARD  (inherited)"]);
        assert_eq!(shell.run(&line("mode", "--set readonly")), "READONLY\n");
        shell.assert_fails(&line("delete", ""), &["read-only", "milena schema mode"]);
        assert_eq!(shell.run(&line("mode", "--reset")), "READWRITE (inherited)\n");
        shell.run(&line("delete", "--version 1"));
        shell.assert_prints(&line("describe", ""), &["BACKWARD", "deleted", "live"]);
        assert_eq!(shell.json(&format!("schema list {option}"))[0]["subject"], subject);
        shell.run(&line("delete", "--permanent"));
        shell.assert_fails(&line("describe", ""), &["not found", "milena schema list"]);
        shell.assert_prints(&line("delete", "--if-exists"), &["did not exist"]);
    }
}

#[test]
fn a_failed_check_names_the_field_and_the_remedy() {
    let shell = start();
    shell.run("schema register t-value order.avsc");
    let output = shell.output("schema check t-value breaking.avsc");
    assert_exit(&output, 1, &[]);
    assert_contains(&stdout(&output), &["Order.price", "default", "version 1"]);
    assert_exit(&shell.output_with_input("schema check new --type avro", "{}"), 1, &[]);
    shell.assert_fails("schema register t-value breaking.avsc", &["Order.price", "schema check"]);
}

#[test]
fn windows_files_have_the_same_schema() {
    let shell = start();
    shell.run("schema register t-value order.avsc");
    for file in windows_files(ORDER) {
        let output = shell.run_with_input("schema register t-value", file);
        assert_eq!(output, "t-value version 1 already has this schema, with id 1\n");
    }
}

#[test]
fn invalid_arguments_change_nothing() {
    let shell = start();
    for (line, input, expected) in [
        ("schema register t", r#"{"type": "string"}"#, "set --type"),
        ("schema register t", " \n", "is empty"),
        ("schema register t missing.avsc", "", "cannot read missing.avsc"),
        ("schema config --set normalise=true", "", "unknown setting"),
        ("schema list --schema-registry http://a:hush@127.0.0.1:1", "", "without user"),
    ] {
        assert_exit(&shell.output_with_input(line, input), 2, &[expected]);
    }
    assert_exit(&shell.command("schema config --reset").arg("").output().unwrap(), 2, &[]);
    assert_eq!(shell.json("schema list"), json!([]));
}

#[test]
fn a_delete_stops_unless_the_user_agrees() {
    let shell = start();
    shell.run("schema register t-value order.avsc");
    let (has_succeeded, shown) = on_terminal(&shell, "schema delete t-value --permanent", "n\n");
    assert!(!has_succeeded && shown.contains("Permanently delete subject t-value on"), "{shown}");
    shell.run("schema get t-value");
}

#[test]
fn the_topics_of_a_subject_are_listed() {
    let shell = start();
    shell.run("topic create t t-2 u");
    shell.run("schema register t-value order.avsc");
    let usage = json!({ "topic": "t", "part": "value", "strategy": "TopicNameStrategy",
        "validation": "none" });
    assert_eq!(shell.json("schema topics t-value"), json!([usage]));
}

#[test]
fn a_topic_with_another_strategy_is_listed_with_its_validation() {
    let shell = start();
    let strategy = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
    shell.run(&format!(
        "topic create t -c milena.value.schema.validation=full \
         -c confluent.value.subject.name.strategy={strategy}"
    ));
    shell.run("schema register t-Order order.avsc");
    shell.assert_prints("schema topics t-Order", &["value  TopicRecordNameStrategy  full"]);
}
