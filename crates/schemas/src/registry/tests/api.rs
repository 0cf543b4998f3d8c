//! The routes and their rules.

use serde_json::{Value, json};

use super::fixture::{Fixture, parse, referrer, schema, text, with};
use crate::payload::SchemaId;
use crate::registry::{MAX_SCHEMA_BYTES, Operation, Step, Work};

const NONE: Value = Value::Null;

#[test]
fn a_schema_has_one_id_in_all_subjects_of_a_context() {
    let mut it = Fixture::default();
    let ids = [("a", 1), ("a", 2), ("b", 2), ("a", 1), (":.x:a", 2), (":.:b", 2)]
        .map(|(subject, index)| it.register(subject, schema(index)));
    assert_eq!(ids, [1, 2, 2, 1, 1, 2]);
    assert_eq!(it.call("GET /subjects"), json!([":.x:a", "a", "b"]));
    assert_eq!(it.call("GET /subjects?subjectPrefix=&offset=1&limit=5"), json!(["b"]));
    assert_eq!(it.call("GET /contexts/.x/subjects"), json!([":.x:a"]));
    assert_eq!(it.call("GET /contexts"), json!([".", ".x"]));
    assert_eq!(it.call("GET /schemas/ids/2/subjects"), json!(["a", "b"]));
    assert_eq!(it.call("GET /schemas/ids/1?fetchMaxId=True"), with(schema(1), json!({"maxId": 2})));
    assert_eq!(it.call("GET /contexts/x/schemas/ids/1"), schema(2));
    assert_eq!(it.call("GET /schemas?latestOnly=true").as_array().unwrap().len(), 3);
    let guid = it.call("GET /subjects/a/versions/latest")["guid"].as_str().unwrap().to_owned();
    assert_eq!(it.call(&format!("GET /schemas/guids/{guid}")), schema(2));
    let ids = json!([{"context": ".", "id": 2}, {"context": ".x", "id": 1}]);
    assert_eq!(it.call(&format!("GET /schemas/guids/{guid}/ids")), ids);
    assert!(it.registry.find_in_subject(SchemaId::Number(2), "b").is_some());
    assert!(it.registry.find_in_subject(SchemaId::Number(1), "b").is_none());
}

#[test]
fn a_plain_subject_finds_its_id_in_another_context() {
    let mut it = Fixture::default();
    it.register("a", schema(1));
    it.register(":.x:b", schema(2));
    assert_eq!(it.call("GET /schemas/ids/1?subject=b"), schema(2));
    assert_eq!(it.call("GET /schemas/ids/1?subject=c"), schema(1));
}

#[test]
fn requests_for_what_does_not_exist_or_is_malformed_get_their_codes() {
    let mut it = Fixture::default();
    it.register("a%2Fb", schema(1));
    let large = json!({"schema": "x".repeat(MAX_SCHEMA_BYTES + 1)});
    let (register, types) = ("POST /subjects/a/versions", json!({"schemaType": "XML"}));
    for (line, body, code) in [
        ("GET /subjects/a/versions", NONE, 40401),
        ("GET /subjects/a%2Fb/versions/2", NONE, 40402),
        ("GET /subjects/a%2Fb/versions/0", NONE, 42202),
        ("POST /subjects/a%2Fb", schema(2), 40403),
        ("GET /schemas/ids/2", NONE, 40403),
        ("GET /schemas/ids/two", NONE, 404),
        ("PUT /subjects", NONE, 405),
        ("GET /config/a", NONE, 40408),
        ("GET /mode/a", NONE, 40409),
        ("PUT /config", json!({"compatibility": "SOME"}), 42203),
        ("PUT /mode", json!({"mode": "SOME"}), 42204),
        (register, json!("text"), 422),
        (register, json!({}), 42201),
        (register, with(schema(1), types), 42201),
        (register, with(schema(1), json!({"metadata": {"properties": 1}})), 42201),
        (register, referrer("none", 1), 42201),
        (register, large, 42209),
        ("POST /subjects/a%0A/versions", schema(1), 42208),
        ("POST /subjects/__milena_highest_id/versions", schema(1), 42208),
    ] {
        assert_eq!(it.code(line, body), code, "{line}");
    }
    assert_eq!(it.log.end, 1);
}

#[test]
fn a_schema_in_the_wrong_form_or_of_another_type_gets_advice() {
    let mut it = Fixture::default();
    for (body, advice) in [
        (json!({"schema": {"type": "string"}}), "as a string"),
        (json!({"type": "string"}), "as a string"),
        (json!({"schema": "message A {}"}), "schemaType PROTOBUF"),
        (json!({"schema": r#"{"type":"object","properties":{}}"#}), "schemaType JSON"),
        (with(schema(1), json!({"schemaType": "JSON"})), "schemaType AVRO"),
    ] {
        let error = it.register("a", body);
        assert!(error["message"].as_str().unwrap().contains(advice), "{error}");
    }
}

#[test]
fn a_soft_deleted_schema_keeps_its_id_and_a_hard_deleted_one_never_passes_it_on() {
    let mut it = Fixture::default();
    it.register("a", schema(1));
    it.send("PUT /config/a", json!({"compatibility": "full"}));
    assert_eq!(it.code("DELETE /subjects/a?permanent=true", NONE), 40405);
    assert_eq!(it.call("DELETE /subjects/a"), json!([1]));
    assert_eq!(it.code("DELETE /subjects/a", NONE), 40404);
    assert_eq!(it.call("GET /schemas/ids/1"), schema(1));
    assert_eq!(it.call("GET /subjects?deletedOnly=true"), json!(["a"]));
    assert_eq!(it.register("a", schema(1)), 1);
    assert_eq!(it.call("GET /subjects/a/versions"), json!([2]));
    assert_eq!(it.code("DELETE /subjects/a/versions/2?permanent=true", NONE), 40407);
    assert_eq!(it.call("DELETE /subjects/a/versions/latest"), 2);
    assert_eq!(it.code("DELETE /subjects/a/versions/2", NONE), 40406);
    assert_eq!(it.call("DELETE /subjects/a?permanent=true"), json!([1, 2]));
    it.compact_and_restart();
    assert_eq!((it.code("GET /config/a", NONE), it.registry.bytes()), (json!(40408), 0));
    // The reserved subject has the id 2.
    assert_eq!(it.register("a", schema(2)), 3);
    assert_eq!(it.call("GET /subjects?deleted=true"), json!(["a"]));
    assert_eq!(it.call("GET /subjects/a/versions"), json!([1]));
}

#[test]
fn a_reference_is_pinned_and_outlives_its_referrer() {
    let mut it = Fixture::default();
    it.register("inner", schema(1));
    assert_eq!(it.register("outer", referrer("inner", -1)), 2);
    assert_eq!(it.call("GET /schemas/ids/2")["references"][0]["version"], 1);
    assert_eq!(it.call("GET /subjects/inner/versions/1/referencedby"), json!([2]));
    assert_eq!(it.code("DELETE /subjects/inner", NONE), 42206);
    it.call("DELETE /subjects/outer");
    assert_eq!(it.call("DELETE /subjects/inner/versions/1"), 1);
    assert_eq!(it.code("DELETE /subjects/inner?permanent=true", NONE), 42206);
    assert_eq!(it.register("other", referrer("inner", 1))["error_code"], 42201);
}

#[test]
fn settings_are_inherited_from_the_context_and_then_from_all_contexts() {
    let mut it = Fixture::default();
    let level = |name: &str| json!({"compatibility": name});
    assert_eq!(it.send("PUT /config", level("NONE")), level("NONE"));
    it.send("PUT /config/:.__GLOBAL:", level("FULL"));
    it.send("PUT /contexts/.y/config", level("FORWARD"));
    it.send("PUT /config/a", json!({"normalize": true}));
    for (subject, expected) in [("a", "NONE"), (":.x:a", "FULL"), (":.y:a", "FORWARD")] {
        let config = it.call(&format!("GET /config/{subject}?defaultToGlobal=true"));
        assert_eq!(config["compatibilityLevel"], expected, "{subject}");
    }
    assert_eq!(it.call("DELETE /config"), json!({"compatibilityLevel": "NONE"}));
    assert_eq!(it.call("GET /config/a"), json!({"normalize": true, "compatibilityLevel": "FULL"}));
}

#[test]
fn an_alias_stands_for_its_subject() {
    let mut it = Fixture::default();
    it.send("PUT /config/short", json!({"alias": "long"}));
    it.register("short", schema(1));
    assert_eq!(it.call("GET /subjects/short/versions/1")["subject"], "long");
    assert_eq!(it.call("GET /subjects"), json!(["long"]));
}

#[test]
fn a_read_only_subject_still_returns_the_ids_of_its_schemas() {
    let mut it = Fixture::default();
    it.register("a", schema(1));
    it.send("PUT /mode", json!({"mode": "readonly"}));
    assert_eq!(it.register("a", schema(1)), 1);
    assert_eq!(it.register("a", schema(2))["error_code"], 42205);
    assert_eq!(it.code("DELETE /subjects/a", NONE), 42205);
    it.send("PUT /mode/a", json!({"mode": "READWRITE"}));
    assert_eq!(it.register("a", schema(2)), 2);
}

#[test]
fn only_an_import_chooses_ids_and_it_cannot_replace_a_schema() {
    let mut it = Fixture::default();
    let placed = |index, id, version| with(schema(index), json!({"id": id, "version": version}));
    it.register("a", schema(1));
    assert_eq!(it.register("a", placed(2, 9, 2))["error_code"], 42205);
    assert_eq!(it.register("a", placed(1, 9, -1))["error_code"], 42207);
    assert_eq!(it.code("PUT /mode", json!({"mode": "IMPORT"})), 42205);
    it.send("PUT /mode?force=true", json!({"mode": "IMPORT"}));
    assert_eq!(it.register("b", placed(2, 9, 5)), 9);
    assert_eq!(it.register("c", placed(2, 9, 1)), 9);
    for body in [placed(3, 9, 6), placed(3, 10, 5), schema(3)] {
        assert_eq!(it.register("b", body)["error_code"], 42205);
    }
    it.call("DELETE /mode");
    assert_eq!(it.register("b", schema(3)), 10);
    assert_eq!(it.call("GET /subjects/b/versions"), json!([5, 6]));
}

#[test]
fn metadata_and_rules_make_a_version_and_pass_to_the_next() {
    let mut it = Fixture::default();
    let owner = |name: &str| json!({"metadata": {"properties": {"owner": name}}});
    let rules = json!({"ruleSet": {"domainRules": [{"name": "r", "kind": "CONDITION"}]}});
    assert_eq!(it.register("a", with(schema(1), owner("x"))), 1);
    assert_eq!(it.register("a", schema(1)), 1);
    assert_eq!(it.register("a", owner("y")), 2);
    assert_eq!(it.register("a", rules.clone()), 3);
    it.send("PUT /config", json!({"overrideMetadata": {"properties": {"zone": "z"}}}));
    let registered = it.send("POST /subjects/a/versions", schema(2));
    assert_eq!(registered["metadata"], json!({"properties": {"owner": "y", "zone": "z"}}));
    assert_eq!(registered["ruleSet"], rules["ruleSet"]);
    assert_eq!(it.call("GET /subjects/a/metadata?key=owner&value=x")["version"], 1);
}

#[test]
fn only_the_versions_of_a_compatibility_group_are_compared() {
    let mut it = Fixture::default();
    let major = |value: &str| json!({"metadata": {"properties": {"major": value}}});
    let other_type = json!({"schema": r#"{"type":"string"}"#, "schemaType": "JSON"});
    it.register("a", with(schema(1), major("1")));
    let rejected = it.register("a", with(other_type.clone(), major("2")));
    assert_eq!(rejected["error_code"], 409);
    let checked = it.send("POST /compatibility/subjects/a/versions/1", other_type.clone());
    assert_eq!(checked, json!({"is_compatible": false}));
    it.send("PUT /config/a", json!({"compatibilityGroup": "major"}));
    assert_eq!(it.register("a", with(other_type, major("2"))), 2);
    assert_eq!(it.register("a", with(schema(2), major("1"))), 3);
}

#[test]
fn a_transitive_level_checks_every_live_version() {
    let mut it = Fixture::default();
    let record = |field: &str| format!(r#"{{"type":"record","name":"R","fields":[{field}]}}"#);
    let with_field = |field: &str| json!({"schema": record(field)});
    it.register("a", with_field(""));
    it.register("a", with_field(r#"{"name":"total","type":"int","default":0}"#));
    let required = with_field(r#"{"name":"total","type":"int"}"#);
    let check = "POST /compatibility/subjects/a/versions?verbose=true";
    assert_eq!(it.send(check, required.clone()), json!({"is_compatible": true, "messages": []}));
    it.send("PUT /config/a", json!({"compatibility": "BACKWARD_TRANSITIVE"}));
    let rejected = it.register("a", required.clone()).to_string();
    assert!(["409", "total", "version 1"].iter().all(|it| rejected.contains(it)), "{rejected}");
    it.call("DELETE /subjects/a/versions/1");
    assert_eq!(it.register("a", required), 3);
    assert_eq!(it.code("POST /subjects/a", json!({"schema": "{"})), 42201);
}

#[test]
fn a_protobuf_text_and_its_descriptor_find_the_same_version() {
    let mut it = Fixture::default();
    let protobuf = |text: &Value| json!({"schema": text, "schemaType": "PROTOBUF"});
    let text = json!("syntax = \"proto3\"; package p; message A { B b = 1; } message B {}");
    assert_eq!(it.register("a", protobuf(&text)), 1);
    let descriptor = it.call("GET /schemas/ids/1?format=serialized")["schema"].clone();
    assert_eq!(it.register("a", protobuf(&descriptor)), 1);
    let id = it.register("b", protobuf(&descriptor));
    assert_eq!(it.send("POST /subjects/b", protobuf(&text))["id"], id);
}

#[test]
fn a_full_registry_rejects_new_schemas_and_serves_the_rest() {
    let mut it = Fixture { max_bytes: Some(1), ..Fixture::default() };
    it.register("a", schema(1));
    assert_eq!(it.register("a", schema(2))["error_code"], 42209);
    assert_eq!(it.register("a", schema(1)), 1);
    it.call("DELETE /subjects/a");
    it.call("DELETE /subjects/a?permanent=true");
    assert_eq!(it.register("a", schema(2)), 3);
}

#[test]
fn an_invalid_default_is_rejected_only_in_a_new_version_and_on_request() {
    let mut it = Fixture::default();
    let invalid = |index| json!({"schema": text(index).replace(":0", ":null")});
    assert_eq!(it.register("a", invalid(1)), 1);
    it.send("PUT /config", json!({"validateNewSchemas": true}));
    it.compact_and_restart();
    assert_eq!(it.register("a", invalid(1)), 1);
    assert_eq!(it.code("POST /subjects/a/versions", invalid(2)), 42201);
    assert_eq!(it.code("POST /compatibility/subjects/a/versions", invalid(2)), 42201);
    assert_eq!(it.register("a", schema(2)), 2);
}

#[test]
fn an_invalid_name_is_accepted_only_in_a_subject_that_already_has_one() {
    let mut it = Fixture::default();
    let invalid = |index| json!({"schema": text(index).replace("\"R\"", "\"my-type\"")});
    assert_eq!(it.code("POST /subjects/a/versions", invalid(1)), 42201);
    it.send("PUT /mode/a", json!({"mode": "IMPORT"}));
    assert_eq!(it.register("a", with(invalid(1), json!({"id": 1}))), 1);
    it.call("DELETE /mode/a");
    assert_eq!(it.register("a", invalid(2)), 2);
    it.register("b", schema(1));
    assert_eq!(it.code("POST /subjects/b/versions", invalid(2)), 42201);
}

#[test]
fn a_text_that_was_seen_before_is_not_parsed_again() {
    let mut it = Fixture::default();
    let spaced = json!({"schema": text(1).replace(',', ", ")});
    let line = "POST /subjects/a/versions";
    it.send(line, spaced.clone());
    it.send(line, spaced.clone());
    let step = |body: &Value| {
        let request = parse(line, body).unwrap();
        it.registry.respond(&request, &|_, _| true, &mut Work::inline(&it.memo)).unwrap()
    };
    assert!(matches!(step(&spaced), Step::Done(_)));
    assert!(matches!(step(&schema(2)), Step::Block));
}

#[test]
fn only_readable_referrers_are_listed() {
    let mut it = Fixture::default();
    it.register("inner", schema(1));
    it.register("secret", referrer("inner", 1));
    let line = "GET /subjects/inner/versions/1/referencedby";
    assert_eq!(it.call_as(&|_, topic| topic == Some("inner"), line, &NONE), json!([]));
}

#[test]
fn the_permissions_for_a_topic_cover_its_subjects_and_their_references() {
    let mut it = Fixture::default();
    it.register("inner", schema(1));
    it.register("secret", schema(2));
    it.register("orders-value", referrer("inner", 1));
    let producer = |operation, topic: Option<&str>| {
        topic == Some("orders") && matches!(operation, Operation::Describe | Operation::Write)
    };
    assert_eq!(it.call_as(&producer, "GET /subjects", &NONE), json!(["orders-value"]));
    assert_eq!(it.call_as(&producer, "GET /schemas/ids/1/subjects", &NONE), json!([]));
    for (line, body, is_allowed) in [
        ("GET /schemas/ids/3", NONE, true),
        ("GET /subjects/inner/versions/1?deleted=true", NONE, true),
        ("POST /subjects/inner/versions", schema(1), true),
        ("POST /subjects/inner", schema(1), true),
        ("POST /subjects/orders-key/versions", schema(3), true),
        ("GET /config", NONE, true),
        ("GET /schemas/ids/2", NONE, false),
        ("GET /subjects/secret/versions/1", NONE, false),
        ("GET /subjects/absent/versions/1", NONE, false),
        ("POST /subjects/secret", schema(2), false),
        ("POST /subjects/inner/versions", schema(3), false),
        ("POST /subjects/orders-key/versions", referrer("secret", 1), false),
        ("DELETE /subjects/orders-value", NONE, false),
        ("PUT /config/orders-value", json!({}), false),
        ("PUT /mode", json!({"mode": "READONLY"}), false),
    ] {
        let code = it.call_as(&producer, line, &body)["error_code"].clone();
        assert_eq!(code, if is_allowed { NONE } else { json!(40301) }, "{line}");
    }
}
