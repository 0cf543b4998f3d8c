//! `topic produce` and `topic consume` with schemas.

use milena_harness::command::{CommandLine, assert_exit};

use super::fixture::{start, url_option};

#[test]
fn a_bad_line_is_named_with_its_field_and_the_others_are_written() {
    let shell = start();
    shell.run("topic create t");
    shell.run("schema register t-value order.avsc");
    shell.run("schema register t-value next.avsc");
    let lines = "{\"item\": \"tea\"}\r\n\r\n{\"item\": \"jam\", \"count\": \"two\"}\r\n";
    let output = shell.output_with_input("topic produce t --encode", lines);
    assert_exit(&output, 1, &["line 3: the value does not match version 2 of t-value", "count"]);
    for option in ["--value-version 1", "--value-schema-id 1"] {
        shell.run_with_input(&format!("topic produce t {option}"), r#"{"item": "pie"}"#);
    }
    let expected = "{\"item\":\"tea\",\"count\":1}\n{\"item\":\"pie\"}\n{\"item\":\"pie\"}\n";
    for option in [String::new(), url_option(&shell)] {
        assert_eq!(shell.run(&format!("topic consume t -e --decode {option}")), expected);
    }
}

#[test]
fn only_plain_values_in_a_topic_with_a_subject_get_a_warning() {
    let shell = start();
    shell.run("topic create t");
    shell.run("schema register t-value order.avsc");
    let produce = |line| shell.output_with_input(line, r#"{"item": "pie"}"#);
    assert_exit(&produce("topic produce t"), 0, &["subject t-value", "add --encode"]);
    assert_eq!(produce("topic produce t -k a --encode").stderr, b"1 record written to t\n");
}

#[test]
fn keys_and_protobuf_messages_are_encoded_and_can_be_copied() {
    let shell = start();
    shell.run("topic create t copy");
    shell.run("schema register t-key key.json");
    shell.run("schema register z/money.proto money.proto");
    shell.run("schema register t-value bill.proto --reference z/money.proto");
    let produce = "topic produce t -Z -K | --encode-keys --value-message";
    assert_exit(&shell.output(&format!("{produce} Bil")), 2, &["shop.Bill, shop.Refund"]);
    let input = "{\"id\":1}|{\"reason\":\"late\"}\n{\"id\":2}|\n";
    shell.run_with_input(&format!("{produce} Refund"), input);
    let output = shell.output_with_input(&format!("{produce} Bill"), "{}|{}");
    assert_exit(&output, 1, &["the key does not match", "id"]);
    assert_eq!(shell.run("topic consume t -e --decode -f %k|%s\\n"), input);
    let options = "--input json --key-subject t-key --value-subject t-value --value-message Refund";
    let decoded = shell.run("topic consume t -e --decode --json");
    shell.run_with_input(&format!("topic produce copy {options}"), decoded);
    let bytes = |topic: &str| shell.run(&format!("topic consume {topic} -e -Z -f %k%s"));
    assert_eq!(bytes("copy"), bytes("t"));
}

#[test]
fn an_id_that_two_contexts_share_is_reported_until_one_is_chosen() {
    let shell = start();
    shell.run("topic create t other");
    shell.run("schema register t-value order.avsc");
    shell.run("schema register :.eu:t-value next.avsc");
    for (topic, outcome) in [("t", "is not decoded"), ("other", "decoded in the default context")] {
        let produce = format!("topic produce {topic} --value-subject :.eu:t-value");
        shell.run_with_input(&produce, r#"{"item": "tea"}"#);
        let consume = format!("topic consume {topic} -e --decode");
        assert_exit(&shell.output(&consume), 0, &[outcome, ":.eu:t-value", "--schema-context"]);
        let decoded = shell.run(&format!("{consume} --schema-context eu"));
        assert_eq!(decoded, "{\"item\":\"tea\",\"count\":1}\n");
    }
}

#[test]
fn a_value_may_have_several_lines_and_an_error_names_its_first() {
    let shell = start();
    shell.run("topic create t");
    shell.run("schema register t-value order.avsc");
    let input = "{\r\n  \"item\": \"tea\"\r\n}\n{\n  \"item\": 1\n}\n{\"item\": \"jam\"}";
    let output = shell.output_with_input("topic produce t --encode", input);
    assert_exit(&output, 1, &["line 4: the value does not match", "2 written, 1 rejected"]);
}
