//! Invalid schemas, and those that exceed a limit.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::samples::{parse, serialized, try_parse};
use crate::protobuf::wire::WireValue;

#[track_caller]
fn assert_rejected(text: &str, expected: &str) {
    let reason = try_parse(&[text]).map(|definition| definition.text()).unwrap_err();
    assert!(reason.contains(expected), "{reason}");
}

#[test]
fn an_error_has_its_line_and_column() {
    for (text, expected) in [
        ("\u{feff}/* é */ massage", "line 1, column 9: expected message, enum, service"),
        (
            "message M {\r\n  optional int32 a = 1\r\n}",
            r#"line 3, column 1: expected ";", found "}""#,
        ),
        ("message M {\n optional N n = 1; }", r#"line 2, column 11: type "N" is not defined"#),
        ("message M {}\nenum M { A = 0; }", r#"line 2, column 6: the schema declares "M" more"#),
        ("message M {", r#"line 1, column 12: expected "}", found the end of the schema"#),
    ] {
        assert_rejected(text, expected);
    }
}

#[test]
fn an_error_in_a_reference_names_it() {
    let reason = try_parse(&["import '1.proto';", "\nmessage {}"]).unwrap_err();
    assert!(reason.starts_with(r#"in the reference "1.proto", line 2, column 9: "#), "{reason}");
}

#[test]
fn a_name_of_an_import_cannot_be_declared_again() {
    let reason = try_parse(&["import '1.proto'; message M {}", "message M {}"]).unwrap_err();
    assert!(reason.ends_with(r#""M" is already declared in "1.proto""#), "{reason}");
}

#[test]
fn invalid_proto3_is_rejected() {
    for (body, expected) in [
        ("int32 a = 1; int32 a = 2;", r#""M.a" is declared more than once"#),
        ("int32 a = 1; int32 b = 1;", r#""M.b" has the number 1, as "a" has"#),
        ("int32 a = 0;", "needs a number from 1 to 536870911"),
        ("int32 a = 19000;", "except 19000 to 19999"),
        ("int32 a = 4294967297;", "expected an integer of 32 bits"),
        ("int32 a = 3; reserved 2 to max;", "has the reserved number 3"),
        ("int32 a = 1; reserved 'a';", "has a reserved name"),
        ("reserved 1 to 5, 5;", "overlaps another range"),
        ("reserved 5 to 1;", "must ascend"),
        ("int32 a_b = 1; int32 aB = 2;", "has the same JSON name"),
        ("required int32 a = 1;", "cannot be required"),
        ("int32 a = 1 [default = 1];", "cannot have a default"),
        ("repeated string a = 1 [packed = true];", "cannot be packed"),
        ("optional group G = 1 {}", "needs proto2"),
        ("extensions 5;", "cannot have extension ranges"),
        ("map<float, M> m = 1;", "for the keys of its map"),
        ("repeated map<int32, M> m = 1;", "a map cannot have a label"),
        ("oneof o {}", "needs at least one field"),
        ("oneof o { repeated int32 a = 1; }", "is in a oneof"),
        ("enum E {}", "needs at least one value"),
        ("enum E { option allow_alias = true; A = 0; }", "has no aliases"),
        ("enum E { A = 1; }", "its number must be 0"),
        ("enum E { A = 0; B = 0; }", r#"has the number 0, as "A" has"#),
        ("enum E { A = 0; } enum F { A = 0; }", "enum values share the scope"),
        ("google.protobuf.FieldOptions o = 1;", "is not defined: declare it, or import its file"),
    ] {
        assert_rejected(&format!("syntax = 'proto3'; message M {{ {body} }}"), expected);
    }
}

#[test]
fn other_invalid_schemas_are_rejected() {
    for (text, expected) in [
        (" \n", "it is empty"),
        ("string", "neither Protobuf text nor a FileDescriptorProto"),
        ("syntax = 'proto4';", r#"expected "proto2" or "proto3""#),
        ("edition = '1999';", "the edition 1999 is unknown"),
        ("edition = '2023'; message M { optional M m = 1; }", "the feature field_presence"),
        (
            "edition = '2023'; option features = { field_presence: IMPLICIT };
            message M { int32 a = 1 [default = 1]; }",
            "cannot have a default in proto3 or without presence",
        ),
        ("import option 'a';", "needs edition 2024"),
        ("import 'a'; import 'a';", "is imported twice"),
        ("import 'a'; message M { optional A a = 1; }", r#"add a reference for the import "a""#),
        ("message M { int32 a = 1; }", "needs the label"),
        ("message M { optional uint32 a = 1 [default = -1]; }", "not a value of its type"),
        ("message M {} extend M { optional M m = 1; }", "in no extension range"),
        ("enum E { A = 0; } service S { rpc R (E) returns (E); }", "is not a message"),
    ] {
        assert_rejected(text, expected);
    }
}

fn field(number: u32, bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    WireValue::Bytes(bytes.to_vec()).put_field(number, &mut out);
    out
}

#[test]
fn a_name_in_a_descriptor_cannot_inject_declarations() {
    let descriptor = STANDARD.encode(field(4, &field(1, b"A {} message B")));
    assert_rejected(&descriptor, "is not a valid name");
}

#[test]
fn sizes_and_nesting_are_limited() {
    let nested = (0..1_000).fold(Vec::new(), |inner, _| field(3, &inner));
    for (text, expected) in [
        ("message M {".repeat(1_000), "messages are nested more than 48 levels deep"),
        ("message M {".to_owned() + &"optional group G = 1 {".repeat(1_000), "48 levels deep"),
        (STANDARD.encode(field(4, &nested)), "messages are nested more than 48 levels deep"),
        (format!("option (a) = {}", "{a:[".repeat(1_000)), "an option is nested more than 48"),
        (format!("option {}a = 1;", "a.".repeat(100)), "an option is nested more than 48"),
        (format!("option ({}a) = [{}];", "a.".repeat(200), "1,".repeat(3_000)), "more than 400000"),
        (format!("message M {{ extensions {}1 [(a) = 1]; }}", "1,".repeat(8)), "8 ranges"),
    ] {
        assert_rejected(&text, expected);
    }
}

#[test]
fn the_deepest_schema_fits_the_stack_in_every_form() {
    let option = format!("option (r) = {}{{}}{};", "{r:[".repeat(47), "]}".repeat(47));
    let text = format!(
        "import 'google/protobuf/descriptor.proto'; message R {{ repeated R r = 1; }}
        extend google.protobuf.MessageOptions {{ optional R r = 5000; }} {}{option}{}",
        "message M {".repeat(48),
        "}".repeat(48),
    );
    let definition = parse(&text);
    assert_eq!(parse(&serialized(&definition)).normalized_text(), definition.normalized_text());
}
