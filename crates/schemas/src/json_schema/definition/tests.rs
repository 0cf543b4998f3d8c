use milena_seeds::{Rng, quick_or_long};
use serde_json::{Value, json};

use super::JsonDefinition;
use crate::json_schema::{JsonSchema, Names};
use crate::language::CompatibilityPolicy::{self, Lenient, Strict};
use crate::language::Direction::{self, Backward, Forward};
use crate::language::{Incompatibility, TooComplex, WorkBudget};
use crate::sources::Source;

const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

fn sources(text: &str) -> [Source; 1] {
    [Source { text: text.to_owned(), references: Vec::new() }]
}

fn check(
    old: &Value,
    new: &Value,
    direction: Direction,
    policy: CompatibilityPolicy,
) -> Result<Vec<Incompatibility>, TooComplex> {
    let [old, new] = [old, new].map(|it| JsonDefinition::parse(&sources(&it.to_string())).unwrap());
    new.incompatibilities(&old, direction, policy, &mut WorkBudget::default())
}

fn kinds(old: &Value, new: &Value, direction: Direction) -> Vec<&'static str> {
    check(old, new, direction, Strict).unwrap().iter().map(|found| found.kind).collect()
}

/// In each case, the first schema accepts less than the second.
fn assert_widens(cases: &[(Value, Value, &str)]) {
    for (narrow, wide, kind) in cases {
        assert_eq!(kinds(narrow, wide, Backward), [""; 0], "{narrow} to {wide}");
        assert_eq!(kinds(narrow, wide, Forward).first(), Some(kind), "{narrow} to {wide}");
        assert_eq!(kinds(wide, narrow, Backward).first(), Some(kind), "{wide} to {narrow}");
    }
}

fn typed(name: &str) -> Value {
    json!({"type": name})
}

fn object(properties: Value, additional: impl Into<Value>) -> Value {
    json!({"type": "object", "properties": properties, "additionalProperties": additional.into()})
}

#[test]
fn the_text_keeps_order_and_digits_and_the_normalized_text_sorts() {
    let text =
        "\u{feff}{ \"z\": 1, \"enum\": [2.50, {\"b\":1, \"a\":\"\\u00e9\\/\"}],\r\n\"z\": 2 }";
    let schema = JsonDefinition::parse(&sources(text)).unwrap();
    assert_eq!(schema.text(), r#"{"z":2,"enum":[2.50,{"b":1,"a":"é/"}]}"#);
    assert_eq!(schema.normalized_text(), r#"{"enum":[2.50,{"a":"é/","b":1}],"z":2}"#);
}

#[test]
fn a_malformed_annotation_only_prevents_a_new_version() {
    let schema = JsonDefinition::parse(&sources(r#"{"items":{"title":null}}"#)).unwrap();
    let reason = "\"title\" at #/items must be a string in draft 7";
    assert_eq!(schema.validate_new().unwrap_err().0, reason);
}

#[test]
fn scalars_may_widen() {
    let string = typed("string");
    assert_widens(&[
        (typed("integer"), typed("number"), "TYPE_NARROWED"),
        (typed("string"), json!({"type": ["string", "null"]}), "SUM_TYPE_NARROWED"),
        (typed("string"), json!(true), "TYPE_CHANGED"),
        (json!({"type": "string", "maxLength": 3}), string.clone(), "MAX_LENGTH_ADDED"),
        (json!({"minimum": 2}), json!({"minimum": 1.5}), "MINIMUM_INCREASED"),
        (json!({"exclusiveMaximum": 2}), json!({"maximum": 2}), "EXCLUSIVE_MAXIMUM_DECREASED"),
        (json!({"multipleOf": 0.3}), json!({"multipleOf": 0.1}), "MULTIPLE_OF_EXPANDED"),
        (json!({"type": "string", "pattern": "^(?!a)"}), string.clone(), "PATTERN_ADDED"),
        (json!({"const": "A"}), json!({"enum": ["B", "A"]}), "ENUM_ARRAY_NARROWED"),
        (json!({"enum": ["A"]}), string, "ENUM_ARRAY_NARROWED"),
    ]);
}

#[test]
fn properties_follow_the_content_model() {
    let (a, none) = (|| json!({"a": {"type": "integer"}}), || json!({}));
    let pattern = json!({"type": "object", "patternProperties": {"^a": {"type": "number"}}});
    assert_widens(&[
        (object(a(), true), object(none(), true), "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"),
        (object(none(), false), object(a(), false), "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
        (object(a(), false), object(a(), true), "ADDITIONAL_PROPERTIES_REMOVED"),
        (object(a(), typed("null")), object(a(), true), "ADDITIONAL_PROPERTIES_NARROWED"),
        (
            object(a(), typed("number")),
            object(none(), typed("number")),
            "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        ),
        (object(a(), false), pattern, "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"),
        (json!({"required": ["a"]}), json!({}), "REQUIRED_ATTRIBUTE_ADDED"),
        (json!({"dependencies": {"a": ["b"]}}), json!({}), "DEPENDENCY_ARRAY_ADDED"),
        (json!({"dependencies": {"a": {"required": ["b"]}}}), json!({}), "DEPENDENCY_SCHEMA_ADDED"),
    ]);
    assert!(
        kinds(&typed("object"), &object(json!({"a": {"title": "A"}}), true), Backward).is_empty()
    );
}

#[test]
fn a_new_required_property_needs_a_default_and_the_lenient_policy() {
    let old = object(json!({}), false);
    let mut new = object(json!({"a": {"type": "integer"}}), false);
    new["required"] = json!(["a"]);
    assert_eq!(kinds(&old, &new, Backward), ["REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL"]);
    new["properties"]["a"]["default"] = json!(0);
    assert_eq!(kinds(&old, &new, Backward), ["REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL"]);
    assert_eq!(check(&old, &new, Backward, Lenient), Ok(Vec::new()));
}

#[test]
fn unevaluated_properties_close_an_object_with_its_subschemas() {
    let closed = |properties| {
        json!({"$schema": "https://json-schema.org/draft/2020-12/schema",
            "allOf": [{"properties": properties}], "unevaluatedProperties": false})
    };
    let (narrow, wide) = (closed(json!({"a": {}})), closed(json!({"a": {}, "b": typed("null")})));
    assert_widens(&[(narrow, wide, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL")]);
}

#[test]
fn a_branch_may_be_widened_beside_unevaluated_properties() {
    let closed = |properties| {
        json!({"$schema": DRAFT_2020, "anyOf": [{"properties": properties}, {"required": ["b"]}],
            "unevaluatedProperties": false})
    };
    let [narrow, wide] = ["integer", "number"].map(|name| closed(json!({"a": typed(name)})));
    assert_eq!(kinds(&narrow, &wide, Backward), [""; 0]);
    assert!(!kinds(&wide, &narrow, Backward).is_empty());
    assert!(!kinds(&narrow, &closed(json!({})), Backward).is_empty());
}

#[test]
fn a_property_may_be_added_beside_unchanged_branches_and_unevaluated_properties() {
    let [x, y] = ["x", "y"].map(|name| json!({"required": [name], "properties": {name: {}}}));
    let closed = |properties| {
        json!({"$schema": DRAFT_2020, "properties": properties, "oneOf": [x, y],
            "unevaluatedProperties": false})
    };
    let (narrow, wide) = (closed(json!({})), closed(json!({"b": typed("null")})));
    assert_widens(&[(narrow, wide, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL")]);
}

#[test]
fn the_lenient_policy_allows_adding_and_removing_only_optional_properties() {
    for (is_open, direction) in [(true, Backward), (false, Forward)] {
        let old = object(json!({"a": typed("null")}), is_open);
        let mut new = object(json!({"b": typed("null")}), is_open);
        assert_eq!(check(&old, &new, Backward, Lenient), Ok(Vec::new()));
        assert_eq!(check(&old, &new, Forward, Lenient), Ok(Vec::new()));
        new["required"] = json!(["b"]);
        assert_ne!(check(&old, &new, direction, Lenient), Ok(Vec::new()));
        let retyped = object(json!({"a": typed("string")}), is_open);
        assert_ne!(check(&old, &retyped, direction, Lenient), Ok(Vec::new()));
    }
}

#[test]
fn arrays_may_widen() {
    let tuple = |count, is_open| {
        let items = vec![typed("null"); count];
        json!({"items": items, "additionalItems": is_open})
    };
    assert_widens(&[
        (json!({"items": typed("integer")}), json!({"items": typed("number")}), "TYPE_NARROWED"),
        (tuple(2, true), tuple(1, true), "ITEM_ADDED_TO_OPEN_CONTENT_MODEL"),
        (tuple(1, false), tuple(2, false), "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
        (tuple(1, false), tuple(1, true), "ADDITIONAL_ITEMS_REMOVED"),
        (json!({"uniqueItems": true}), json!({}), "UNIQUE_ITEMS_ADDED"),
        (json!({"contains": typed("null")}), json!({}), "CONTAINS_NARROWED"),
    ]);
}

#[test]
fn combinations_may_widen() {
    let [none, string, integer, number] = ["null", "string", "integer", "number"].map(typed);
    let [a, b, c] = ["a", "b", "c"].map(|name| json!({"type": "object", "required": [name]}));
    let rule = json!({"type": "object", "if": a, "then": b});
    assert_widens(&[
        (string.clone(), json!({"oneOf": [none, string]}), "TYPE_CHANGED"),
        (json!({"anyOf": [a, b]}), json!({"anyOf": [c, b, a]}), "SUM_TYPE_NARROWED"),
        (json!({"oneOf": [none, integer]}), json!({"type": ["number", "null"]}), "TYPE_NARROWED"),
        (json!({"oneOf": [a, b]}), json!({"anyOf": [a, b]}), "COMBINED_TYPE_CHANGED"),
        (
            json!({"anyOf": [a, {"allOf": [b, c]}]}),
            json!({"anyOf": [a, b]}),
            "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
        ),
        (json!({"not": number}), json!({"not": integer}), "NOT_TYPE_EXTENDED"),
        (rule, typed("object"), "CONDITION_ADDED"),
    ]);
}

#[test]
fn a_change_that_invalidates_an_old_record_needs_the_lenient_policy() {
    let [a, b] = ["a", "b"].map(|name| json!({"type": "object", "required": [name]}));
    let patterns = |all| json!({"patternProperties": all, "additionalProperties": false});
    let sealed = |branch| {
        json!({"$schema": DRAFT_2020, "anyOf": [{"properties": {"a": branch}}, true],
            "unevaluatedProperties": false})
    };
    let list = |item| {
        json!({"$schema": DRAFT_2020, "$ref": "urn:list", "$defs": {
            "item": {"$dynamicAnchor": "item", "type": item},
            "list": {"$id": "urn:list", "items": {"$dynamicRef": "#item"},
                "$defs": {"any": {"$dynamicAnchor": "item"}}}}})
    };
    for (old, new, record) in [
        (json!({"required": ["a"]}), a.clone(), "1"),
        (json!({"oneOf": [a]}), json!({"oneOf": [a, b]}), r#"{"a":1,"b":1}"#),
        (json!({}), json!({"propertyNames": {"maxLength": 1}}), r#"{"ab":1}"#),
        (patterns(json!({"^a": {}})), patterns(json!({"^a": {}, "b$": a})), r#"{"ab":1}"#),
        (patterns(json!({"(?=a)": a})), json!({"additionalProperties": a}), r#"{"a":1}"#),
        (sealed(typed("number")), sealed(typed("null")), r#"{"a":1}"#),
        (list("number"), list("null"), "[1]"),
    ] {
        let schemas = [&old, &new].map(|it| JsonSchema::parse(&sources(&it.to_string())).unwrap());
        assert_eq!(
            schemas.map(|it| it.check(record.as_bytes(), Names::All).is_ok()),
            [true, false]
        );
        assert_ne!(kinds(&old, &new, Backward), [""; 0], "{new}");
        assert_eq!(check(&old, &new, Backward, Lenient), Ok(Vec::new()), "{new}");
    }
}

#[test]
fn a_one_of_may_gain_a_branch_that_no_old_record_matches() {
    let branches: [fn(usize) -> Value; 3] = [
        |tag| json!({"const": tag}),
        |tag| json!({"type": "object", "required": ["t"], "properties": {"t": {"const": tag}}}),
        |tag| {
            json!({"type": "object", "required": [tag.to_string()],
                "properties": {tag.to_string(): {}}, "additionalProperties": false})
        },
    ];
    for branch in branches {
        let [old, new] = [200, 201].map(|count| {
            json!({"$schema": DRAFT_2020, "oneOf": Value::from_iter((0..count).map(branch))})
        });
        assert_eq!(kinds(&old, &new, Backward), [""; 0], "{}", branch(0));
    }
}

#[test]
fn all_branches_of_a_large_one_of_may_change_if_their_tags_differ() {
    let events = |count: usize, tags: usize, length: usize| {
        let branches = (0..count).map(|index| {
            json!({"type": "object", "required": ["id", "t"],
                "properties": {"id": {"maxLength": length}, "t": {"const": index % tags}}})
        });
        json!({"oneOf": Value::from_iter(branches)})
    };
    assert_eq!(kinds(&events(500, 500, 1), &events(500, 500, 2), Backward), [""; 0]);
    assert_ne!(kinds(&events(2, 2, 1), &events(3, 2, 1), Backward), [""; 0]);
}

#[test]
fn a_condition_for_a_new_tag_is_compatible() {
    let tagged = |tags| json!({"type": "object", "properties": {"t": {"enum": tags}}});
    let mut new = tagged(json!([1, 2]));
    new["if"] = json!({"required": ["t"], "properties": {"t": {"const": 2}}});
    new["then"] = json!({"required": ["b"]});
    assert_eq!(kinds(&tagged(json!([1])), &new, Backward), [""; 0]);
}

#[test]
fn a_recursive_type_is_reported_once_with_its_path_and_a_remedy_for_the_direction() {
    let list = |value| {
        let next = json!({"oneOf": [{"type": "null"}, {"$ref": "#/definitions/list"}]});
        let list = object(json!({"value": typed(value), "next": next}), false);
        json!({"$ref": "#/definitions/list", "definitions": {"list": list}})
    };
    let messages = |old, new, direction| -> Vec<String> {
        let found = check(&list(old), &list(new), direction, Strict).unwrap();
        found.iter().map(ToString::to_string).collect()
    };
    let start = "TYPE_NARROWED at #/definitions/list/properties/value: The";
    let backward = "new schema allows the type integer, but the old schema allows the type number. \
        Keep allowing the type number.";
    let forward = "old schema allows the type integer, but the new schema allows the type number. \
        Allow only the type integer.";
    assert_eq!(messages("number", "integer", Backward), [format!("{start} {backward}")]);
    assert_eq!(messages("integer", "number", Forward), [format!("{start} {forward}")]);
}

#[test]
fn work_stack_and_reports_are_bounded() {
    let chain = |length: usize, other: &str, is_open: bool| {
        let link = |index: usize| {
            let next = json!({"$ref": format!("#/list/{}", (index + 1) % length)});
            json!({"anyOf": [object(json!({"next": next}), is_open), typed(other)]})
        };
        json!({"$ref": "#/list/0", "list": (0..length).map(link).collect::<Vec<_>>()})
    };
    assert_eq!(
        check(&chain(500, "null", false), &chain(500, "null", true), Backward, Strict),
        Ok(Vec::new())
    );
    assert_eq!(
        check(&chain(300, "object", false), &chain(300, "object", true), Backward, Strict),
        Err(TooComplex)
    );
    let wide = object((0..150).map(|index| (format!("p{index}"), typed("null"))).collect(), true);
    assert_eq!(kinds(&typed("object"), &wide, Backward).len(), 100);
    let schema = JsonDefinition::parse(&sources(&wide.to_string())).unwrap();
    let mut budget = WorkBudget::default();
    budget.spend(budget.steps_left() - 1_000).unwrap();
    assert_eq!(schema.incompatibilities(&schema, Backward, Strict, &mut budget), Err(TooComplex));
}

fn random_value(rng: &mut Rng, depth: usize) -> Value {
    let count = rng.index(3);
    match rng.below(if depth == 0 { 5 } else { 9 }) {
        0 => json!(null),
        1 => json!(rng.one_in(2)),
        2 => json!(count),
        3 => json!(1.5),
        4 => json!(["a", "b", "ab"][count]),
        5 => (0..count).map(|_| random_value(rng, depth - 1)).collect(),
        _ => (0..count)
            .map(|_| (["a", "b", "c", "ab"][rng.index(4)], random_value(rng, depth - 1)))
            .collect(),
    }
}

/// Changing `edit` changes one subschema.
fn random_schema(rng: &mut Rng, depth: usize, edit: &mut u64) -> Value {
    *edit = edit.wrapping_sub(1);
    let seed = rng.draw() ^ u64::from(*edit == 0);
    let (rng, count) = (&mut Rng::new(seed), seed % 3);
    let (shape, value) = (rng.below(if depth == 0 { 7 } else { 26 }), random_value(rng, 0));
    let mut sub = || random_schema(rng, depth - 1, edit);
    let name = ["a", "b", "c"][count as usize];
    match shape {
        0 => json!(count > 0),
        1 => json!({"type": (["null", "object", "array"][count as usize])}),
        2 => json!({"type": ["integer", "string"], "minimum": count, "maxLength": count}),
        3 => json!({"type": "number", "exclusiveMaximum": count}),
        4 => json!({"enum": [value, count]}),
        5 => json!({"type": "object", "required": [name], "dependencies": {"a": ["b"]}}),
        6 => json!({"type": "array", "items": {"$ref": "#"}, "maxItems": count}),
        7 => object(json!({name: sub(), "b": sub()}), count == 0),
        8 => object(json!({name: sub()}), sub()),
        9 => json!({"type": "object", "patternProperties": {format!("^{name}"): sub()}}),
        10 => json!({"type": "array", "items": [sub()], "additionalItems": sub()}),
        11 => json!({"type": "array", "items": sub(), "contains": sub()}),
        12 | 13 => json!({"anyOf": [sub(), sub()]}),
        14 => json!({"allOf": [sub(), sub()]}),
        15 => json!({"not": sub()}),
        16 | 17 => json!({"oneOf": [sub(), sub()]}),
        18 => json!({"required": [name], "properties": {name: {"default": 1, "allOf": [sub()]}}}),
        19 => json!({"propertyNames": sub()}),
        20 => {
            json!({"patternProperties": {"^a": sub(), name: sub()}, "additionalProperties": sub()})
        }
        21 => {
            json!({"anyOf": [{"properties": {name: sub()}}, sub()], "unevaluatedProperties": sub()})
        }
        22 => json!({"anyOf": [{"items": [sub()]}, sub()], "unevaluatedItems": sub()}),
        23 => json!({"dependentSchemas": {name: sub()}, "minimum": count}),
        24 => json!({"contains": sub(), "maxContains": count}),
        _ => json!({"if": sub(), "then": sub(), "else": sub()}),
    }
}

#[test]
fn a_schema_reads_itself_and_a_compatible_one_accepts_all_its_values() {
    for seed in 0..quick_or_long(400, 20_000) {
        let rng = &mut Rng::new(seed);
        let edit = rng.within(1, 6);
        let [old, new] = [0, edit].map(|mut edit| {
            json!({"$schema": "https://json-schema.org/draft/2019-09/schema",
                "allOf": [random_schema(&mut rng.clone(), 3, &mut edit)]})
        });
        assert_eq!(kinds(&old, &old, Backward), [""; 0], "seed {seed}: {old}");
        if !kinds(&old, &new, Backward).is_empty() {
            continue;
        }
        let schemas = [&old, &new].map(|it| JsonSchema::parse(&sources(&it.to_string())).unwrap());
        for _ in 0..40 {
            let value = random_value(rng, 2).to_string();
            let valid = schemas.each_ref().map(|it| it.check(value.as_bytes(), Names::All).is_ok());
            assert_ne!(valid, [true, false], "seed {seed}: {value} with {old} and {new}");
        }
    }
}

#[test]
fn mutated_schemas_never_panic_and_printing_is_a_fixed_point() {
    let original = r##"{"$schema":"https://json-schema.org/draft/2019-09/schema","$id":"a:/b/c",
        "$defs":{"n":{"$anchor":"n","minimum":-1.5e1,"multipleOf":0.5}},"required":["é\n"],
        "properties":{"é\n":{"$ref":"#n"},"b":{"oneOf":[{"$ref":"../b/c#/$defs/n"},{"$ref":"#"}]}},
        "patternProperties":{"^[a-c]\\d{1,2}":{"enum":[1,[]]}},"unevaluatedProperties":false}"##;
    let first = JsonDefinition::parse(&sources(original)).unwrap();
    for seed in 0..quick_or_long(500, 100_000) {
        let (rng, mut text) = (&mut Rng::new(seed), original.chars().collect::<Vec<_>>());
        let (at, other) = (rng.index(text.len()), text[rng.index(text.len())]);
        text.splice(at..at + rng.index(2), rng.one_in(2).then_some(other));
        let Ok(schema) = JsonDefinition::parse(&sources(&String::from_iter(text))) else {
            continue;
        };
        for print in [JsonDefinition::text, JsonDefinition::normalized_text] {
            let again = JsonDefinition::parse(&sources(&print(&schema))).unwrap();
            assert_eq!(print(&again), print(&schema), "seed {seed}");
        }
        let direction = if rng.one_in(2) { Backward } else { Forward };
        let _ = schema.incompatibilities(&first, direction, Strict, &mut WorkBudget::default());
    }
}
