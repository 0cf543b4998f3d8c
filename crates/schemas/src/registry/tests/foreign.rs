//! Logs that other registries have written, or will read.

use serde_json::{Value, json};

use super::fixture::{Fixture, schema, text};

fn key(subject: &str, version: i32) -> String {
    format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1}}"#)
}

fn value(id: u32, text: &str) -> String {
    json!({"id": id, "schema": text}).to_string()
}

#[test]
fn records_have_confluents_form() {
    let mut it = Fixture::default();
    it.register("a", json!({"schema": r#""int""#}));
    it.send("PUT /config", json!({"compatibility": "NONE"}));
    it.call("DELETE /subjects/a");
    let written = it.log.records.iter().map(|(_, record)| {
        let parts = [record.key.clone(), record.value.clone().unwrap()];
        String::from_utf8(parts.join(&b' ')).unwrap()
    });
    let checkpoint = concat!(
        r#"{"keytype":"NOOP","subject":"__milena_ids","magic":0} "#,
        r#"{"highestIds":{".":1},"floor":0,"restores":0}"#
    );
    let expected = [
        concat!(
            r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1} "#,
            r#"{"subject":"a","version":1,"id":1,"schema":"\"int\"","deleted":false}"#
        ),
        r#"{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"NONE"}"#,
        checkpoint,
        r#"{"keytype":"DELETE_SUBJECT","subject":"a","magic":0} {"subject":"a","version":1}"#,
        checkpoint,
    ];
    assert_eq!(written.collect::<Vec<_>>(), expected);
}

#[test]
fn every_form_of_a_key_gets_a_tombstone() {
    let mut it = Fixture::default();
    it.write(r#"{"subject":"a","version":1,"magic":0,"keytype":"SCHEMA"}"#, Some(&value(1, "1")));
    it.write(r#"{"keytype":"SCHEMA","subject":"a","version":1,"seq":1}"#, Some(&value(1, "1")));
    it.write(r#"{"magic":0,"keytype":"CONFIG"}"#, Some(r#"{"compatibilityLevel":"NONE"}"#));
    it.call("DELETE /subjects/a/versions/1");
    it.call("DELETE /subjects/a/versions/1?permanent=true");
    it.call("DELETE /config");
    it.compact_and_restart();
    assert_eq!(it.call("GET /subjects?deleted=true"), json!([]));
    assert_eq!(it.call("GET /config")["compatibilityLevel"], "BACKWARD");
}

#[test]
fn deletions_without_a_target_and_unknown_records_are_skipped() {
    let mut it = Fixture::default();
    it.write(r#"{"keytype":"DELETE_SUBJECT","subject":"a"}"#, Some(r#"{"version":3}"#));
    it.write(&key("b", 1), None);
    it.write(r#"{"keytype":"ASSOC","resourceName":"t"}"#, Some("?"));
    it.write(r#"{"keytype":"NOOP","magic":0}"#, None);
    it.write(&key("a", 1), Some(&value(5, &text(1))));
    assert_eq!(it.call("GET /subjects"), json!(["a"]));
    assert_eq!(it.registry.damaged_offsets().count(), 0);
    // The deleted version of `b` may have had the id 6.
    assert_eq!(it.register("a", schema(2)), 7);
}

#[test]
fn a_schema_in_the_formatting_of_another_registry_is_found() {
    let mut it = Fixture::default();
    let sorted = serde_json::from_str::<Value>(&text(1)).unwrap().to_string();
    it.write(&key("a", 1), Some(&value(7, &sorted.replace(',', ", "))));
    assert_eq!(it.register("a", schema(1)), 7);
    assert_eq!(it.log.end, 1);
    assert_eq!(it.register("b", schema(1)), 7);
}

#[test]
fn a_schema_that_cannot_be_parsed_is_served_and_found() {
    let mut it = Fixture::default();
    it.write(&key("a", 1), Some(&value(1, "{")));
    it.write(&key("b", 1), Some(r#"{"id":2,"schemaType":"XML","schema":"<a/>"}"#));
    assert_eq!(it.call("GET /schemas/ids/1?format=resolved"), json!({"schema": "{"}));
    assert_eq!(it.register("a", json!({"schema": "{"})), 1);
    assert_eq!(it.call("GET /schemas/ids/2")["schemaType"], "XML");
}

#[test]
fn a_damaged_version_is_reported_until_it_is_deleted_and_its_id_is_not_reused() {
    let mut it = Fixture::default();
    it.register("a", schema(1));
    it.write(&key("a", 2), Some(r#"{"id":2,"sch"#));
    assert_eq!(it.code("GET /subjects/a/versions/latest", Value::Null), 50001);
    assert_eq!(it.register("a", schema(3))["error_code"], 50001);
    assert!(it.call("GET /schemas/ids/2")["message"].as_str().unwrap().contains("offset 1"));
    assert_eq!(it.call("DELETE /subjects/a/versions/2"), 2);
    it.compact_and_restart();
    assert_eq!(it.registry.damaged_offsets().count(), 0);
    assert!(it.register("a", schema(3)).as_u64() > Some(2));
}

#[test]
fn compaction_cannot_pass_an_id_to_the_second_schema_that_claims_it() {
    let mut it = Fixture::default();
    it.write(&key("a", 1), Some(&value(1, &text(1))));
    it.write(&key("b", 1), Some(&value(1, &text(2))));
    assert_eq!(it.code("DELETE /subjects/a/versions/1", Value::Null), 42205);
    assert_eq!(it.call("DELETE /subjects/b/versions/1"), 1);
    assert_eq!(it.call("DELETE /subjects/a/versions/1"), 1);
    it.compact_and_restart();
    assert_eq!(it.call("GET /schemas/ids/1"), schema(1));
}

#[test]
fn of_two_redpanda_nodes_that_write_at_once_the_first_counts() {
    let mut it = Fixture::default();
    for node in [1, 2] {
        let key =
            json!({"keytype": "SCHEMA", "subject": "a", "version": 1, "seq": 0, "node": node});
        it.write(&key.to_string(), Some(&value(1, &text(node))));
    }
    assert_eq!(it.call("GET /schemas/ids/1"), schema(1));
}

#[test]
fn a_deletion_without_a_version_deletes_the_whole_subject() {
    let mut it = Fixture::default();
    it.register("a", schema(1));
    it.write(r#"{"keytype":"DELETE_SUBJECT","subject":"a"}"#, Some(r#"{"subject":"a"}"#));
    assert_eq!(it.call("GET /subjects"), json!([]));
}

#[test]
fn a_second_schema_under_an_id_is_ignored_unless_only_its_format_differs() {
    let mut it = Fixture::default();
    it.write(&key("a", 1), Some(&value(1, &text(1))));
    it.write(&key("b", 1), Some(&value(1, &text(1).replace(',', ", "))));
    it.write(&key("c", 1), Some(&value(1, &text(2))));
    assert_eq!(it.call("GET /schemas/ids/1"), schema(1));
    assert_eq!(it.call("GET /subjects"), json!(["a", "b"]));
    assert_eq!(it.registry.damaged_offsets().collect::<Vec<_>>(), [2]);
}

#[test]
fn versions_start_at_one_after_a_record_with_a_negative_version() {
    for negative in [-1, -2, i32::MIN] {
        let mut it = Fixture::default();
        it.write(&key("a", negative), Some(&value(1, &text(0))));
        it.send("PUT /config", json!({"compatibility": "NONE"}));
        let id = it.register("a", schema(1));
        assert!(id.is_number(), "{id}");
        assert_eq!(it.call("GET /subjects/a/versions/1")["id"], id);
    }
}
