use milena_seeds::{Rng, quick_or_long};

use super::{JsonSchema, Names, uri};
use crate::json::{Document, Number, Style};
use crate::sources::Source;

const DRAFT_4: &str = r#""$schema":"http://json-schema.org/draft-04/schema#""#;
const DRAFT_2020: &str = r#""$schema":"https://json-schema.org/draft/2020-12/schema""#;

fn source(text: &str, references: &[(&str, usize)]) -> Source {
    let references = references.iter().map(|(name, index)| ((*name).to_owned(), *index)).collect();
    Source { text: text.to_owned(), references }
}

fn parse(text: &str) -> Result<JsonSchema, String> {
    JsonSchema::parse(&[source(text, &[])]).map_err(|error| error.to_string())
}

fn check(schema: &str, document: &str) -> Result<(), String> {
    let schema = parse(schema).unwrap();
    schema.check(document.as_bytes(), Names::Declared).map_err(|error| error.to_string())
}

/// Each case has the keywords of a schema, a valid document and an invalid one.
fn assert_separates(cases: &[(&str, &str, &str)]) {
    for (keywords, valid, invalid) in cases {
        let schema = format!("{{{keywords}}}");
        assert_eq!(check(&schema, valid), Ok(()), "{schema} {valid}");
        let reason = check(&schema, invalid).expect_err(&schema);
        assert!(!reason.contains("not JSON"), "{schema}: {reason}");
    }
}

#[test]
fn assertions_separate_values() {
    assert_separates(&[
        (r#""type":["integer","null"]"#, "1.50e1", "1.5"),
        (r#""enum":[{"a":1,"b":[10]}]"#, r#"{"b":[1e1],"\u0061":1.0}"#, r#"{"a":1}"#),
        (r#""const":9007199254740993"#, "9007199254740993", "9007199254740992"),
        (r#""exclusiveMaximum":-0.5"#, "-0.51", "-5e-1"),
        (r#""multipleOf":0.01"#, "0.07", "0.075"),
        (r#""maxLength":1"#, r#""\ud83d\ude00""#, r#""ab""#),
        (r#""format":"date","minLength":1"#, r#""x""#, r#""""#),
        (r#""uniqueItems":true"#, r#"[1,"1"]"#, "[1,1.0]"),
        (r#""items":[{"type":"null"}],"additionalItems":false"#, "[null]", "[null,1]"),
        (r#""contains":{"const":2}"#, "[1,2]", "[1]"),
        (r#""required":["a","b"]"#, r#"{"b":1,"a":1}"#, r#"{"a":1,"a":1}"#),
        (r#""properties":{"a":{"const":1}}"#, r#"{"a":1}"#, r#"{"a":2,"a":1}"#),
        (
            r#""patternProperties":{"^x":{}},"additionalProperties":false"#,
            r#"{"xa":1}"#,
            r#"{"a":1}"#,
        ),
        (r#""propertyNames":{"maxLength":1}"#, r#"{"a":1}"#, r#"{"ab":1}"#),
        (r#""dependencies":{"a":["b"]}"#, r#"{"b":1}"#, r#"{"a":1}"#),
        (r#""oneOf":[{"minimum":2},{"maximum":4}]"#, "5", "3"),
        (r#""if":{"minimum":0},"then":{"const":1},"else":{"not":{"const":-1}}"#, "-2", "-1"),
    ]);
}

#[test]
fn the_draft_decides_what_keywords_mean() {
    let beside_reference = r##""$ref":"#/$defs/a","$defs":{"a":{"minimum":1}},"maximum":2"##;
    let unevaluated = r#""anyOf":[{"properties":{"a":{"const":1}}},true],
        "unevaluatedProperties":false"#;
    let dynamic = r##""$id":"urn:a","$ref":"urn:list","$defs":{
        "item":{"$dynamicAnchor":"item","type":"null"},
        "list":{"$id":"urn:list","items":{"$dynamicRef":"#item"},
            "$defs":{"any":{"$dynamicAnchor":"item"}}}}"##;
    assert_separates(&[
        (&format!(r#"{DRAFT_4},"minimum":1,"exclusiveMinimum":true,"const":0"#), "2", "1"),
        (beside_reference, "3", "0"),
        (&format!("{DRAFT_2020},{beside_reference}"), "2", "3"),
        (&format!(r#"{DRAFT_2020},"prefixItems":[true],"items":false"#), "[1]", "[1,2]"),
        (&format!("{DRAFT_2020},{unevaluated}"), r#"{"a":1}"#, r#"{"a":2}"#),
        (&format!("{DRAFT_2020},{dynamic}"), "[null]", "[1]"),
    ]);
}

#[test]
fn patterns_have_the_meaning_of_ecma_262() {
    assert_separates(&[
        (r#""pattern":"^\\d+$""#, r#""12""#, r#""١٢""#),
        (r#""pattern":"^[\\w-.]+@[^[\\]]{2}$""#, r#""a-.@é!""#, r#""a@[]""#),
        (r#""pattern":"\\bb\\/{""#, r#""a b/{""#, r#""ab/{""#),
        (r#""pattern":"^(?<all>\\p{L}|\\u0031){1,20}$""#, r#""ж1""#, r#""2""#),
    ]);
}

#[test]
fn long_repetitions_are_enforced() {
    let letters = |letter: &str, count| format!("\"{}\"", letter.repeat(count));
    assert_separates(&[
        (r#""pattern":"^.{1,2000}$""#, &letters("é", 2_000), &letters("é", 2_001)),
        (r#""pattern":"^[\\p{L} ]{20,65535}$""#, &letters("ж", 20), &letters("ж", 19)),
        (r#""pattern":"[a-z0-9]{1,255}$""#, &letters("a", 5_000), &letters("a!", 100)),
        (r#""pattern":"([a-z]+-?){1,255}$""#, &letters("a", 200), &letters("a!", 100)),
        (r#""pattern":"^(\\p{L}\\d){0,2000}$""#, &letters("a1", 2_000), &letters("a1", 2_001)),
    ]);
}

#[test]
fn every_item_may_choose_among_hundreds_of_branches() {
    for (branch, item) in [
        (r#"{"const":N}"#, "N"),
        (r#"{"const":"code-N"}"#, r#""code-N""#),
        (r#"{"required":["t"],"properties":{"t":{"const":N}}}"#, r#"{"a":0,"t":N}"#),
    ] {
        let list = |text: &str, count: usize| {
            (0..count).map(|it| text.replace('N', &it.to_string())).collect::<Vec<_>>().join(",")
        };
        let schema = format!(r#"{{"items":{{"oneOf":[{}]}}}}"#, list(branch, 500));
        assert_eq!(check(&schema, &format!("[{}]", list(item, 200))), Ok(()), "{branch}");
    }
}

#[test]
fn an_unchecked_pattern_rejects_nothing() {
    for pattern in ["^(?!a)", r"(a)\\1", "[", "(.{1000}){1000}"] {
        let string = format!(r#"{{"pattern":"{pattern}"}}"#);
        for schema in [
            format!(r#"{{"additionalProperties":{string}}}"#),
            format!(r#"{{"not":{{"propertyNames":{string}}}}}"#),
            format!(r#"{{"oneOf":[{{"propertyNames":{string}}},true]}}"#),
            format!(
                r#"{{"patternProperties":{{"{pattern}":false}},"additionalProperties":false}}"#
            ),
        ] {
            assert_eq!(check(&schema, r#"{"a":"a"}"#), Ok(()), "{schema}");
        }
    }
}

#[test]
fn a_rule_that_is_not_enforced_has_a_warning() {
    for (schema, expected) in [
        (r#"{"items":{"pattern":"^(?!a)"}}"#, r#"#/items: The pattern "^(?!a)" is not enforced"#),
        (r#"{"patternProperties":{"a)":{}}}"#, "cannot be parsed"),
        (r#"{"pattern":"((ab){1000}){1000}"}"#, "size limit"),
        (r#"{"prefixItems":[false]}"#, "draft 7 lacks it"),
        (r##"{"items":{"$ref":"#","maxItems":1,"title":""}}"##, "beside \"$ref\""),
        (r#"{"$schema":"urn:mine"}"#, "the rules of draft 7 apply"),
        (r#"{"$ref":"http://json-schema.org/draft-07/schema#"}"#, "meta-schema"),
        (r#"{"format":"date","items":{"format":"uri"}}"#, "\"format\" is not enforced"),
        (r#"{"schema":"\"string\""}"#, "a request's body"),
    ] {
        let warnings = parse(schema).unwrap().warnings();
        assert!(matches!(&warnings[..], [it] if it.to_string().contains(expected)), "{warnings:?}");
    }
    assert_eq!(parse(r#"{"pattern":"^.{1,2000}$","$defs":{},"x-a":1}"#).unwrap().warnings(), []);
}

#[test]
fn an_invalid_schema_is_rejected_with_the_position() {
    for (schema, reason) in [
        ("{\n \"a\" 1}", "it is not JSON: expected a colon at line 2 column 6"),
        ("[]", "the schema at # must be an object or a boolean"),
        (r#"{"items":{"type":"int"}}"#, "\"type\" at #/items must be null, boolean, integer"),
        (r#"{"properties":{"a/b":{"required":true}}}"#, "\"required\" at #/properties/a~1b must"),
        (r#"{"minLength":-1}"#, "\"minLength\" at # must be a non-negative integer in draft 7"),
        (r#"{"exclusiveMinimum":true}"#, "must be a number in draft 7"),
        (r#"{"multipleOf":0}"#, "must be greater than 0"),
        (r#"{"oneOf":[]}"#, "at least one schema"),
        (&format!(r#"{{{DRAFT_4},"items":true}}"#), "#/items must be an object in draft 4"),
        (&format!(r#"{{{DRAFT_2020},"items":[]}}"#), "#/items must be an object or a boolean"),
        (r##"{"$ref":"#/definitions/a"}"##, "of the $ref at # is missing"),
        (r#"{"$ref":"https://example.com/a.json"}"#, "URLs are not fetched"),
        (&"[".repeat(129), "more than 128 levels"),
        (&format!(r#"{{"allOf":[{}true]}}"#, "true,".repeat(50_000)), "50000 subschemas"),
    ] {
        let error = parse(schema).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn each_file_has_its_own_references() {
    let main = r#"{"$id":"https://example.com/x/main.json","properties":{
        "a":{"$ref":"https://example.com/x/a.json#/components/a"},"b":{"$ref":"b.json"},
        "c":{"$ref":"http://json-schema.org/draft-07/schema#"}}}"#;
    let schema = JsonSchema::parse(&[
        source(main, &[("a.json", 1), ("https://example.com/x/b.json", 2)]),
        source(r#"{"components":{"a":{"$ref":"b.json"}}}"#, &[("b.json", 3)]),
        source(r#"{"const":2}"#, &[]),
        source(r#"{"const":3}"#, &[]),
    ]);
    let is_valid = |json: &str| schema.as_ref().unwrap().check(json.as_bytes(), Names::All).is_ok();
    assert!(is_valid(r#"{"a":3,"b":2,"c":{}}"#));
    assert!(!is_valid(r#"{"a":2}"#) && !is_valid(r#"{"b":3}"#) && !is_valid(r#"{"c":1}"#));
}

#[test]
fn uris_resolve_against_absolute_and_relative_bases() {
    for (base, reference, expected) in [
        ("http://h/a/b.json?q", "../c/./d.json", "http://h/c/d.json"),
        ("http://h", "a", "http://h/a"),
        ("http://h/a", "//g/b", "http://g/b"),
        ("urn:a:b", "urn:c", "urn:c"),
        ("a/b.json", "c.json", "a/c.json"),
        ("", "./c.json", "c.json"),
    ] {
        assert_eq!(uri::resolve(base, reference), expected);
    }
}

#[test]
fn validation_has_bounded_work_and_stack() {
    let endless = r##"{"oneOf":[{"not":{"anyOf":[{"$ref":"#"}]}}]}"##;
    assert!(check(endless, "1").unwrap_err().contains("too many nested subschemas"));
    let doubling = r##"{"allOf":[{"items":{"$ref":"#"}},{"items":{"$ref":"#"}}]}"##;
    let nested = format!("{}{}", "[".repeat(128), "]".repeat(128));
    assert!(check(doubling, &nested).unwrap_err().contains("too many steps"));
    assert_eq!(
        check(r##"{"anyOf":[{"items":{"$ref":"#"}}],"uniqueItems":true}"##, &nested),
        Ok(())
    );
    let long = format!("\"{}\"", "a".repeat(2_000));
    assert!(check(r#"{"pattern":"(aa?){3000}b"}"#, &long).unwrap_err().contains("too many steps"));
}

#[test]
fn a_large_schema_does_not_multiply_the_steps_of_a_large_document() {
    let limit = |schema: &str| parse(schema).unwrap().step_limit(1 << 20);
    assert!(limit(r#"{"pattern":"(aa?){3000}b"}"#) < 2 * limit("{}"));
}

#[test]
fn numbers_agree_with_integer_arithmetic() {
    let rng = &mut Rng::new(1);
    let mut draw = || {
        let thousandths = (rng.below(200) as i64 - 100) * 10_i64.pow(rng.below(5) as u32);
        let plain = format!("{:.3}", thousandths as f64 / 1_000.0);
        (thousandths, if rng.one_in(2) { plain } else { format!("{thousandths}E-3") })
    };
    for _ in 0..2_000 {
        let ((a, a_text), (b, b_text)) = (draw(), draw());
        let (one, other) = (Number::parse(&a_text), Number::parse(&b_text));
        assert_eq!(one.compare(&other), a.cmp(&b), "{a_text} {b_text}");
        assert_eq!(one.to_string(), (a as f64 / 1_000.0).to_string());
        assert_eq!(one.is_integer(), a % 1_000 == 0, "{a_text}");
        assert!(b <= 0 || one.is_multiple_of(&other) == (a % b == 0), "{a_text} {b_text}");
    }
}

#[test]
fn the_reader_agrees_with_serde_on_mutated_texts() {
    let original = r#" {"b":[1,-0.5e+1,true,null,{}],"é\n":"\u00e9\"\\/\t\u0001","b":[ ]} "#;
    for seed in 0..quick_or_long(3_000, 300_000) {
        let (rng, mut text) = (&mut Rng::new(seed), original.chars().collect::<Vec<_>>());
        for _ in 0..rng.within(1, 2) {
            let (at, other) = (rng.index(text.len()), text[rng.index(text.len())]);
            text.splice(at..at + rng.index(2), rng.one_in(2).then_some(other));
        }
        let text = String::from_iter(text);
        let printed = Document::parse(&text).map(|it| it.root().to_json(Style::AsGiven));
        let read = |text: &str| serde_json::from_str::<serde_json::Value>(text).ok();
        let is_json = serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok();
        assert_eq!(printed.is_ok(), is_json, "{text}");
        // A number beyond the range of `f64` is JSON, but not a `Value`.
        if let Some(value) = read(&text) {
            assert_eq!(read(&printed.unwrap()), Some(value), "{text}");
        }
    }
}
