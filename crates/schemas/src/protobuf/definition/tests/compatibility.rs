//! Which changes are compatible, and what is reported for the others.

use super::samples::{parse, try_parse};
use crate::language::Direction::{Backward, Forward};
use crate::language::{Direction, MAX_INCOMPATIBILITIES, TooComplex, WorkBudget};

fn report(old: &[&str], new: &[&str], direction: Direction) -> Vec<String> {
    let (old, new) = (try_parse(old).unwrap(), try_parse(new).unwrap());
    let found = new.incompatibilities(&old, direction, &mut WorkBudget::default()).unwrap();
    found.iter().map(ToString::to_string).collect()
}

/// Checks changes to the body of a message, and that the reverse change fails in the other
/// direction.
#[track_caller]
fn assert_changes(header: &str, changes: &[(&str, &str, &str)]) {
    let file =
        |body| format!("{header}; message M {{ {body} }} message N {{}} enum E {{ A = 0; }}");
    for (old, new, expected) in changes {
        let (old, new) = (file(old), file(new));
        for found in [report(&[&old], &[&new], Backward), report(&[&new], &[&old], Forward)] {
            let kinds: Vec<_> = found.iter().filter_map(|line| line.split(' ').next()).collect();
            assert_eq!(kinds.join(" "), *expected, "{old} to {new}");
        }
    }
}

#[test]
fn types_can_change_within_their_family() {
    let changes = [
        ("int32 a = 1; M b = 2;", "int32 renamed = 1; N c = 3;", ""),
        ("int32 a = 1; bool b = 2;", "E a = 1; uint64 b = 2;", ""),
        ("string a = 1; sint32 b = 2;", "repeated bytes a = 1; sint64 b = 2;", ""),
        ("fixed32 a = 1; fixed64 b = 2;", "sfixed32 a = 1; sfixed64 b = 2;", ""),
        ("enum F { B = 0; } F a = 1;", "E a = 1;", ""),
        ("N a = 1;", "repeated .N a = 1;", ""),
        ("map<int32, N> a = 1;", "map<int64, N> renamed = 1;", ""),
        ("map<int32, N> a = 1;", "", ""),
        ("int32 a = 1;", "sint32 a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("int64 a = 1;", "int32 a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("bytes a = 1;", "string a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("repeated int32 a = 1;", "int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"),
        ("float a = 1;", "double a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("map<int32, bool> a = 1;", "map<int32, bytes> a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("bytes a = 1;", "N a = 1;", "FIELD_KIND_CHANGED"),
        ("repeated N a = 1;", "map<int32, N> a = 1;", "FIELD_KIND_CHANGED"),
        ("N a = 1;", "M a = 1;", "FIELD_NAMED_TYPE_CHANGED"),
        ("int32 a = 1;", "optional int32 a = 1;", ""),
        ("optional int32 a = 1;", "repeated int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"),
    ];
    assert_changes("syntax = 'proto3'", &changes);
}

#[test]
fn messages_can_be_added_and_moved_but_not_removed() {
    let changes = [
        ("message P {} message Q {}", "message R {} message Q {} message P {}", ""),
        ("message P { message Q {} }", "", "MESSAGE_REMOVED"),
    ];
    assert_changes("syntax = 'proto3'", &changes);
}

#[test]
fn fields_that_were_apart_cannot_join_a_oneof() {
    let (apart, both) = ("M a = 1; M b = 2;", "oneof o { M a = 1; M b = 2; }");
    let (one, one_moved) = ("oneof o { M a = 1; }", "oneof o { M a = 1; } M b = 2;");
    let changes = [
        (one, both, ""),
        (apart, one_moved, ""),
        (both, one_moved, ""),
        (both, "", ""),
        (both, "oneof renamed { M a = 1; M b = 2; }", ""),
        (both, one, "ONEOF_FIELD_REMOVED"),
        (apart, both, "MULTIPLE_FIELDS_MOVED_TO_ONEOF"),
        (one_moved, both, "FIELD_MOVED_TO_EXISTING_ONEOF"),
    ];
    assert_changes("syntax = 'proto3'", &changes);
}

#[test]
fn required_fields_and_delimiters_stay() {
    let changes = [
        ("", "required M a = 1;", "REQUIRED_FIELD_ADDED"),
        ("optional string a = 1;", "required string a = 1;", "REQUIRED_FIELD_ADDED"),
        ("required string a = 1;", "optional string a = 1;", ""),
        (
            "extensions 1; extend M { optional M a = 1; }",
            "optional bool a = 1;",
            "FIELD_KIND_CHANGED",
        ),
        ("required M a = 1;", "", "REQUIRED_FIELD_REMOVED"),
        ("optional group G = 1 {}", "", ""),
        ("optional group G = 1 {}", "optional G g = 1; message G {}", "FIELD_KIND_CHANGED"),
    ];
    assert_changes("syntax = 'proto2'", &changes);
    let changes = [
        ("", "M a = 1 [features.field_presence = LEGACY_REQUIRED];", "REQUIRED_FIELD_ADDED"),
        ("M a = 1;", "M a = 1 [features.message_encoding = DELIMITED];", "FIELD_KIND_CHANGED"),
    ];
    assert_changes("edition = '2023'", &changes);
}

#[test]
fn a_changed_package_is_reported_once() {
    let file = |package| format!("package {package}; message M {{ optional M m = 1; }}");
    let expected = "PACKAGE_CHANGED at package: The package is \"a\" in the old schema and \"b\" \
                    in the new schema. Keep the package a in the new schema.";
    for direction in [Backward, Forward] {
        assert_eq!(report(&[&file("a")], &[&file("b")], direction), [expected]);
    }
}

#[test]
fn the_messages_of_references_are_compared_where_they_are_used() {
    let text = "import '1.proto'; message M { optional p.Used u = 1; }";
    let old = "package p; message Used { optional string s = 1; } message Unused {}";
    let new = "package p; message Used { optional int32 n = 1; }";
    let expected = "FIELD_SCALAR_KIND_CHANGED at p.Used.n: Field 1 has the type string in the old \
                    schema and int32 in the new schema. Keep the type string, or reserve its \
                    number and add a field with another number.";
    for direction in [Backward, Forward] {
        assert_eq!(report(&[text, old], &[text, new], direction), [expected]);
    }
}

#[test]
fn the_remedy_is_a_change_to_the_new_schema_in_both_directions() {
    let (small, large) = (["message M {}"], ["message M {} message N {}"]);
    let removed = "MESSAGE_REMOVED at N: The old schema has this message, and the new schema does \
                   not. Keep the message in the new schema.";
    let added = "MESSAGE_REMOVED at N: The new schema has this message, and the old schema does \
                 not. Remove the message from the new schema, or move it to a reference.";
    assert_eq!(report(&large, &small, Backward), [removed]);
    assert_eq!(report(&small, &large, Forward), [added]);
}

#[test]
fn the_report_and_the_work_are_bounded() {
    let many: Vec<_> = (0..200).map(|index| format!("message M{index} {{}}")).collect();
    assert_eq!(report(&[&many.concat()], &["message M {}"], Backward).len(), MAX_INCOMPATIBILITIES);
    let (definition, mut budget) = (parse("message M {}"), WorkBudget::default());
    assert_eq!(budget.spend(usize::MAX), Err(TooComplex));
    assert_eq!(definition.incompatibilities(&definition, Backward, &mut budget), Err(TooComplex));
}
