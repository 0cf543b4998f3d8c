//! Different schemas that look alike are told apart.

use serde_json::{Value, json};

use super::fixture::{Fixture, parse, schema, with};
use crate::registry::{Step, Work};

#[test]
fn an_alias_leads_a_lookup_by_id_to_its_context() {
    let mut it = Fixture::default();
    it.register("a", schema(1));
    it.send("PUT /config/short", json!({"alias": ":.x:long"}));
    assert_eq!(it.register("short", schema(2)), 1);
    assert_eq!(it.call("GET /schemas/ids/1?subject=short"), schema(2));
}

#[test]
fn schemas_whose_parts_hash_alike_get_different_guids() {
    let mut it = Fixture::default();
    let ruled = |list: &str| with(schema(1), json!({"ruleSet": {list: [{"name": "r"}]}}));
    it.register("a", ruled("domainRules"));
    let second = it.send("POST /subjects/b/versions", ruled("encodingRules"));
    it.compact_and_restart();
    let by_guid = format!("GET /schemas/guids/{}", second["guid"].as_str().unwrap());
    assert_eq!(it.call(&by_guid), ruled("encodingRules"));
    it.call("DELETE /subjects/a");
    it.call("DELETE /subjects/a?permanent=true");
    assert_eq!(it.send("POST /subjects/c/versions", ruled("encodingRules")), second);
}

#[test]
fn metadata_that_a_guid_does_not_cover_counts_towards_the_size() {
    let mut it = Fixture::default();
    for letter in ["x", "y", "z"] {
        it.register("a", with(schema(1), json!({"metadata": {"note": letter.repeat(10_000)}})));
    }
    assert!(it.registry.bytes() > 30_000, "{}", it.registry.bytes());
}

#[test]
fn a_text_is_compared_with_the_references_of_its_own_context() {
    let mut it = Fixture::default();
    let file = |text: &str| json!({"schemaType": "PROTOBUF", "schema": text});
    let outer = |name: &str| {
        let text = format!("package p; import 'b'; message A {{ optional {name} b = 1; }}");
        with(file(&text), json!({"references": [{"name": "b", "subject": "b", "version": 1}]}))
    };
    for (context, inner, full_name) in
        [("x", "message B {}", ".B"), ("y", "package p; message B {}", ".p.B")]
    {
        it.register(&format!(":.{context}:b"), file(inner));
        it.register(&format!(":.{context}:a"), outer("B"));
        let found = it.send(&format!("POST /subjects/:.{context}:a"), outer(full_name));
        assert_eq!(found["version"], 1, "{found}");
    }
}

#[test]
fn a_subject_cannot_keep_the_prefix_of_the_default_context() {
    assert_eq!(Fixture::default().register(":.::.:a", schema(1))["error_code"], 42208);
}

#[test]
fn large_metadata_is_not_searched_on_a_thread_that_must_not_block() {
    let mut it = Fixture::default();
    let owner = |name: &str| with(schema(1), json!({"metadata": {"properties": {"owner": name}}}));
    it.register("a", owner(&"x".repeat(100_000)));
    for (line, body) in [
        ("GET /subjects/a/metadata?key=owner&value=y", Value::Null),
        ("POST /subjects/a/versions", owner("y")),
    ] {
        let request = parse(line, &body).unwrap();
        let step = it.registry.respond(&request, &|_, _| true, &mut Work::inline(&it.memo));
        assert!(matches!(step, Ok(Step::Block)), "{line}");
    }
}
