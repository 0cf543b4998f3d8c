//! `milena schema …`.

use milena_harness::command::{CommandLine, assert_contains, assert_exit, stdout};
use milena_harness::process::broker::until;
use milena_harness::process::shell::Shell;
use milena_harness::registry_client::REGISTRY;
use milena_harness::rest_client::http_get;
use milena_harness::settings::HTTP;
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
        ("schema register t", r#"{"id": 7}"#, "nothing marks it as a schema; set --type"),
        ("schema register t", "// An order.\n{}", "line 1 has a comment"),
        ("schema register t", "{\n\"a\": 1 /* b */}", "line 2 has a comment"),
        ("schema register t", "```json\n{}\n```", "Markdown fence"),
        ("schema register t --type avro", r#"{"schema":"{}","schemaType":"JSON"}"#, "is JSON"),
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

#[test]
fn the_body_of_a_request_or_a_response_is_unwrapped() {
    let shell = start();
    shell.run_with_input("schema register a", r#"{"schema":"\"string\""}"#);
    assert_eq!(shell.run("schema get a"), "\"string\"\n");
    shell.run("schema register b money.proto");
    shell.run_with_input("schema register c", shell.run("schema get b --json"));
    assert_eq!(shell.json("schema get c")["id"], 2);
}

#[test]
fn a_misspelled_subject_gets_a_suggestion_and_fails_a_strict_check() {
    let shell = start();
    shell.run("schema register orders-value order.avsc");
    let hint = ["did you mean orders-value?"];
    shell.assert_prints("schema check order-value next.avsc", &hint);
    assert_exit(&shell.output("schema check order-value next.avsc --strict"), 1, &hint);
    shell.run("schema check orders-value next.avsc --strict");
    shell.assert_fails("schema get orders", &hint);
    for command in ["get", "describe", "diff", "delete", "topics"] {
        shell.assert_fails(&format!("schema {command} order-value"), &hint);
    }
    for command in ["config order-value --compatibility full", "mode order-value"] {
        assert_exit(&shell.output(&format!("schema {command}")), 0, &hint);
    }
}

#[test]
fn local_imports_become_references_only_if_all_files_are_compatible() {
    let shell = start();
    let write = |name: &str, import: &str, fields: &str| {
        let text = format!("syntax = 'proto3'; import '{import}'; message {name} {{ {fields} }}");
        shell.write(&format!("{name}.proto"), text);
    };
    write("Line", "money.proto", "shop.Money price = 1;");
    write("Cart", "Line.proto", "Line line = 1;");
    let line = "schema register t Cart.proto";
    assert_exit(&shell.output(line), 0, &["import money.proto will be version 1 of money.proto"]);
    shell.assert_prints(line, &["already has this schema"]);
    write("Line", "money.proto", "shop.Money price = 1; int32 count = 2;");
    shell.assert_prints("schema check t Cart.proto", &["is compatible"]);
    write("Cart", "Line.proto", "int32 line = 1;");
    shell.assert_fails(line, &["nothing was registered", "version 1 of t"]);
    assert_eq!(shell.json("schema get Line.proto")["version"], 1);
    write("Line", "Cart.proto", "");
    assert_exit(&shell.output(line), 2, &["lead back"]);
    shell.write("list.json", r#"{"items": {"$ref": "./key.json"}}"#);
    assert_eq!(shell.json("schema register u list.json")["references"][0]["subject"], "key.json");
}

#[test]
fn a_json_reference_is_relative_to_its_file_within_the_import_path() {
    let shell = start();
    std::fs::create_dir(shell.write("top.json", "false").with_file_name("shop")).unwrap();
    shell.write("shop/key.json", "true");
    shell.write("shop/pair.json", r#"{"items": [{"$ref": "key.json"}, {"$ref": "../top.json"}]}"#);
    shell.assert_fails("schema register t shop/pair.json", &["set --import-path"]);
    let references = &shell.json("schema register t shop/pair.json -I .")["references"];
    assert_eq!(references[0]["subject"], "shop/key.json");
    assert_eq!(references[1]["subject"], "top.json");
}

#[test]
fn an_unenforced_rule_is_reported_at_registration_and_when_validation_is_enabled() {
    let shell = Shell::start_with(&[REGISTRY, HTTP, "http.allow.unauthenticated=true"]);
    shell.run("cluster loggers set root=warn");
    shell.write("name.json", r#"{"pattern": "^(?!x)"}"#);
    for line in [
        "schema check t-value name.json",
        "schema register t-value name.json",
        "topic create t --config milena.value.schema.validation=full",
        "topic alter t --set milena.value.schema.validation=full",
    ] {
        assert_exit(&shell.output(line), 0, &["warning: t-value", "is not enforced"]);
    }
    for path in ["/console/schemas/t-value", "/console/topics/t/settings"] {
        assert_contains(&http_get(&shell.node, path).body, &["is not enforced"]);
    }
    until("the node logs it", || shell.log().contains("is not enforced"));
}

#[test]
fn an_invalid_default_gets_a_warning_and_fails_a_strict_check() {
    let shell = start();
    shell.run("schema register s order.avsc");
    let check = |options: &str, kind: &str, default: &str| {
        let field = format!(r#"}}, {{"name": "n", "type": {kind}, "default": {default}}}]"#);
        shell.output_with_input(&format!("schema check s {options}"), ORDER.replace("}]", &field))
    };
    for (kind, invalid, valid) in [
        (r#""int""#, "null", "0"),
        (r#"["null", "int"]"#, r#""null""#, "null"),
        (r#"{"type": "array", "items": "int"}"#, r#"["1"]"#, "[]"),
        (r#"{"type": "enum", "name": "E", "symbols": ["A"]}"#, r#""a""#, r#""A""#),
        (r#"{"type": "fixed", "name": "F", "size": 2}"#, r#""a""#, r#""aÿ""#),
        (r#""bytes""#, r#""€""#, r#""""#),
    ] {
        for (options, code) in [("--strict", 1), ("", 0)] {
            assert_exit(&check(options, kind, invalid), code, &["Order.n: The default is not"]);
        }
        assert_exit(&check("--strict", kind, valid), 0, &[]);
    }
    assert_exit(&check("--strict", r#"["int", "null"]"#, "null"), 0, &["union's first branch"]);
}
