//! Tests of parsing and decoding together.

mod properties;

use super::{ProtobufSchema, built_in};
use crate::sources::Source;

/// Parses files, each of which can import the others as `0.proto`, `1.proto` and so on.
fn parse(texts: &[&str]) -> Result<ProtobufSchema, String> {
    let references = || (0..texts.len()).map(|index| (format!("{index}.proto"), index)).collect();
    let source = |text: &&str| Source { text: (*text).to_owned(), references: references() };
    let sources: Vec<_> = texts.iter().map(source).collect();
    ProtobufSchema::parse(&sources).map_err(|why| why.to_string())
}

/// Returns the JSON, or else the error.
fn display(text: &str, path: &[i64], bytes: &[u8]) -> String {
    let json = parse(&[text]).and_then(|it| it.json(path, bytes, 1_000).map_err(|e| e.to_string()));
    json.unwrap_or_else(|why| why)
}

fn sized(number: u8, bytes: &[u8]) -> Vec<u8> {
    let length = [(bytes.len() & 0x7f) as u8 | 0x80, (bytes.len() >> 7) as u8];
    [&[number << 3 | 2][..], &length, bytes].concat()
}

const ORDER: &str = r#"
    syntax = "proto3"; // of orders
    package shop.v1;
    import "google/protobuf/timestamp.proto";
    option java_package = "com.example"; /* not
    needed */
    message Order {
      option (note) = { text: "}" };
      reserved 20 to 30, 40; reserved "old";
      int64 id = 1 [json_name = "number", (rule) = { max: 7 }];
      repeated Item items = 2;
      repeated sint32 steps = 3;
      map<string, Status> states = 4;
      oneof payment { string card = 5; bytes cash = 6; }
      google.protobuf.Timestamp at = 7;
      optional bool paid = 8;
      Status status = 9;
      enum Status { option allow_alias = true; NEW = 0; DONE = 0x1; OVER = 1; BAD = -1; }
      message Item { string sku = 1; Order parent = 2; message Size { float width = 1; } }
    }
    message Other { .shop.v1.Order.Item.Size size = 1; }
    service Shop { rpc Buy (Order) returns (stream Other) { option (x) = 1; } }
"#;

#[test]
fn fields_have_names_and_order() {
    let empty = r#"{"id":0,"items":[],"steps":[],"states":{},"status":"NEW"}"#;
    assert_eq!(display(ORDER, &[], &[]), empty);
    let bytes = [
        &[0x48, 1][..],                                                   // status
        &[0x12, 3, 0x0a, 1, b'a'],                                        // an item
        &[0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1], // id −1
        &[0x1a, 2, 1, 2, 0x18, 3],                                        // packed steps, and one
        &[0x22, 5, 0x0a, 1, b'k', 0x10, 7],                               // a state without a name
        &[0x2a, 1, b'x', 0xa2, 6, 0],                                     // card, an unknown field
        &[0x3a, 2, 0x08, 1, 0x3a, 2, 0x10, 10],                           // a time in two parts
        &[0x40, 0],                                                       // paid
    ];
    let expected = [
        r#"{"id":-1,"items":[{"sku":"a"}],"steps":[-1,1,-2],"states":{"k":7},"card":"x","#,
        r#""at":"1970-01-01T00:00:01.000000010Z","paid":false,"status":"DONE"}"#,
    ];
    assert_eq!(display(ORDER, &[0], &bytes.concat()), expected.concat());
    let size = [0x0a, 5, 0x0d, 0, 0, 0x20, 0x40];
    assert_eq!(display(ORDER, &[1], &size), r#"{"size":{"width":2.5}}"#);
    assert_eq!(display(ORDER, &[0, 0, 0], &size[2..]), r#"{"width":2.5}"#);
    assert_eq!(display(ORDER, &[2], &[]), "the schema has no message [2]");
}

#[test]
fn the_last_member_of_a_oneof_and_the_last_value_of_a_key_count() {
    let entry = |value| sized(4, &[0x0a, 1, b'k', 0x10, value]);
    let bytes = [sized(6, b"a"), sized(5, b"x"), entry(0), entry(1)].concat();
    let json = display(ORDER, &[], &bytes);
    assert!(json.contains(r#""states":{"k":"DONE"},"card":"x","status""#), "{json}");
}

#[test]
fn a_message_index_after_a_map_is_decided_by_the_bytes_or_rejected() {
    let text = r#"syntax = "proto3"; message M { map<int32, int32> m = 1;
        message A { int32 a = 1; int32 only_a = 2; } message B { int32 b = 1; } }"#;
    assert_eq!(display(text, &[0, 1], &[0x10, 7]), r#"{"a":0,"only_a":7}"#);
    assert_eq!(display(text, &[0, 2], &[0x08, 7]), r#"{"b":7}"#);
    assert!(display(text, &[0, 1], &[0x08, 7]).contains("is ambiguous"));
}

#[test]
fn groups_and_extensions_are_read() {
    let text = "message M {
        optional int32 a = 1 [default = 5];
        repeated group Part = 2 { optional string b = 3; }
        extensions 10 to max;
    }
    extend M { optional int32 c = 10; }";
    let bytes = [0x13, 0x1a, 1, b'x', 0x14, 0x50, 1];
    assert_eq!(display(text, &[], &bytes), r#"{"part":[{"b":"x"}],"[c]":1}"#);
}

#[test]
fn editions_follow_their_field_presence() {
    let text = r#"edition = "2023"; option features.field_presence = IMPLICIT;
        message M { int32 a = 1; int32 b = 2 [default = 1, features.field_presence = EXPLICIT]; }"#;
    assert_eq!(display(text, &[], &[]), r#"{"a":0}"#);
}

#[test]
fn well_known_types_follow_protojson() {
    let files = ["any", "duration", "field_mask", "struct", "timestamp", "wrappers"];
    let imports = files.map(|name| format!("import \"google/protobuf/{name}.proto\";")).concat();
    let any = |name: &str, value: &[u8]| {
        sized(1, &[sized(1, format!("t/{name}").as_bytes()), sized(2, value)].concat())
    };
    let double = |tag: u8, number: f64| sized(1, &[&[tag][..], &number.to_le_bytes()].concat());
    let paths = [sized(1, b"user.display_name"), sized(1, b"photo")].concat();
    for (kind, bytes, expected) in [
        ("FieldMask", sized(1, &paths), r#""user.displayName,photo""#),
        ("FieldMask", sized(1, &sized(1, b"aB")), r#"{"paths":["aB"]}"#),
        ("NullValue", vec![], "null"),
        ("Value", sized(1, &[0x08, 0]), "null"),
        ("Value", double(0x11, f64::NAN), r#"{"number_value":"NaN"}"#),
        ("DoubleValue", double(0x09, f64::NEG_INFINITY), r#""-Infinity""#),
        ("Int32Value", sized(1, &[]), "0"),
        ("Duration", sized(1, &[0x08, 1, 0x10, 0xc0, 0x84, 0x3d]), r#""1.001s""#),
        ("Any", any("N", &[0x08, 1]), r#"{"@type":"t/N","n":1}"#),
        ("Any", any("X", &[0x08, 1]), r#"{"type_url":"t/X","value":"CAE="}"#),
        (
            "Any",
            any("google.protobuf.Duration", &[0x08, 1]),
            r#"{"@type":"t/google.protobuf.Duration","value":"1s"}"#,
        ),
    ] {
        let text = format!(
            "syntax = 'proto3'; {imports} message M {{ google.protobuf.{kind} f = 1; }}
            message N {{ int32 n = 1; }}"
        );
        assert_eq!(display(&text, &[], &bytes), format!(r#"{{"f":{expected}}}"#), "{kind}");
    }
}

#[test]
fn every_built_in_file_can_be_imported() {
    for (path, _) in built_in::FILES {
        let schema = parse(&[&format!("import \"{path}\";")]).unwrap();
        assert!(!schema.messages.is_empty() || !schema.enums.is_empty(), "{path}");
        assert_eq!(schema.messages.iter().find_map(|it| it.problem.as_ref()), None, "{path}");
    }
}

#[test]
fn a_missing_import_affects_only_the_messages_that_need_it() {
    let text = r#"syntax = "proto3"; import "buf/validate/validate.proto";
        message M { string a = 1 [(buf.validate.field).string = { in: ["]", "b"] }]; }
        message N { buf.validate.Rule rule = 1; }"#;
    assert_eq!(display(text, &[0], &[]), r#"{"a":""}"#);
    assert_eq!(display(text, &[1], &[]), "the schema has no type \"buf.validate.Rule\"");
}

#[test]
fn a_type_of_a_file_that_is_not_imported_hides_nothing() {
    let main = r#"package a.b; import "1.proto"; message M { optional T t = 1; }"#;
    let right = r#"package a; import "2.proto"; message T { optional int32 right = 1; }"#;
    let wrong = "package a.b; message T { optional int32 wrong = 1; }";
    let json = parse(&[main, right, wrong]).unwrap().json(&[], &sized(1, &[0x08, 1]), 100);
    assert_eq!(json.unwrap(), r#"{"t":{"right":1}}"#);
}

/// A few bytes must not exhaust the broker's memory or stack.
#[test]
fn a_message_cannot_grow() {
    let text = "message M { optional M m = 1; repeated M n = 2; optional int32 i = 3; }";
    let deep = (0..100).fold(Vec::new(), |inner, _| sized(1, &inner));
    let copied = (0..50).fold(sized(9, &[0; 999]), |it, _| [sized(1, &it), sized(1, &[])].concat());
    let long = vec![0x12, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
    for (bytes, expected) in [
        (deep, "it is nested more than 64 levels deep"),
        (copied, "it has too many parts"),
        ([0x18, 0].repeat(5_000), "it has too many parts"),
        ([0x12, 0].repeat(500), "its JSON has more than 1000 bytes"),
        (long, "it is truncated"),
        ([0x0b].repeat(1_000), "its groups are nested too deeply"),
    ] {
        let reported = display(text, &[], &bytes);
        assert!(reported.starts_with(expected), "{reported}");
    }
}

#[test]
fn malformed_and_oversized_schemas_are_rejected() {
    for (text, expected) in [
        ("message M {".repeat(10_000), "not valid Protobuf"),
        ("message M {}".repeat(60_000), "too many declarations"),
        ("message M {}".repeat(2), "more than once"),
        (format!("package {};", "p".repeat(600)), "more than 512 bytes"),
        (format!("package {}p;", "p.".repeat(100)), "nested too deeply"),
        ("/*\n*/\nmessage M { optional int32 a }".to_owned(), "line 3 of the schema"),
        ("/*".to_owned(), "not closed"),
    ] {
        let reported = parse(&[&text]).unwrap_err();
        assert!(reported.contains(expected), "{reported}");
    }
}

/// A copy of the option for each range would be 10 GB here.
#[test]
fn extension_ranges_do_not_multiply_their_options() {
    let (ranges, option) = ("2 to 3,".repeat(50_000), "x".repeat(200_000));
    let text = format!("message M {{ extensions {ranges} 4 to 5 [(o) = \"{option}\"]; }}");
    assert_eq!(display(&text, &[], &[]), "{}");
}

fn encode(text: &str, json: &str) -> Result<Vec<u8>, String> {
    parse(&[text])?.encode(&[], json).map_err(|why| why.to_string())
}

#[test]
fn well_known_types_are_encoded_as_they_are_displayed() {
    for (file, kind, value) in [
        ("timestamp", "Timestamp", r#""0001-01-01T00:00:00.000000001Z""#),
        ("duration", "Duration", r#""-0.500s""#),
        ("field_mask", "FieldMask", r#""user.displayName,photo""#),
        ("wrappers", "UInt64Value", "18446744073709551615"),
        ("wrappers", "BoolValue", "false"),
        ("struct", "Value", r#"{"b":[null,0.0,"",false],"a":{}}"#),
        ("struct", "Value", "null"),
        ("any", "Any", r#"{"@type":"example.com/M","f":{}}"#),
    ] {
        let schema = format!(
            r#"syntax = "proto3"; import "google/protobuf/{file}.proto";
               message M {{ google.protobuf.{kind} f = 1; }}"#
        );
        let json = format!(r#"{{"f":{value}}}"#);
        assert_eq!(display(&schema, &[], &encode(&schema, &json).unwrap()), json);
    }
}

#[test]
fn a_group_is_encoded_between_its_tags() {
    let schema = "message M { optional group G = 1 { required int32 n = 2; } }";
    assert_eq!(encode(schema, r#"{"g":{"n":0}}"#), Ok(vec![0x0b, 0x10, 0, 0x0c]));
    assert_eq!(encode(schema, r#"{"g":{}}"#).unwrap_err(), r#"the field "n" is missing, in "g""#);
}

#[test]
fn the_feature_message_encoding_delimits_only_messages() {
    let schema = r#"edition = "2023"; option features.message_encoding = DELIMITED;
        message M { M inner = 1; string text = 2; map<bool, M> map = 3; }"#;
    let bytes = encode(schema, r#"{"inner":{},"text":"","map":{"true":{}}}"#);
    assert_eq!(bytes, Ok(vec![0x0b, 0x0c, 0x12, 0, 0x1a, 4, 0x08, 1, 0x12, 0]));
}

#[test]
fn a_field_may_have_the_name_of_a_feature() {
    let schema = "message M { optional int32 message_encoding = 1; }";
    assert_eq!(encode(schema, r#"{"messageEncoding":1}"#), Ok(vec![0x08, 1]));
}

#[test]
fn every_spelling_of_protojson_is_accepted() {
    for (json, printed) in [
        (r#"{"number":"9007199254740993"}"#, r#"{"id":9007199254740993}"#),
        (r#"{"steps":[1e2,"-1.5E1",2.0,-0]}"#, r#"{"steps":[100,-15,2,0]}"#),
        (r#"{"cash":"-_"}"#, r#"{"cash":"+w=="}"#),
        (r#"{"status":"OVER","items":null}"#, r#"{"status":"DONE"}"#),
        (r#"{"at":"1970-01-01T01:00:00.5+02:30"}"#, r#"{"at":"1969-12-31T22:30:00.500Z"}"#),
    ] {
        assert_eq!(encode(ORDER, json), Ok(encode(ORDER, printed).unwrap()), "{json}");
    }
}

#[test]
fn a_value_that_is_not_finite_does_not_become_a_struct() {
    let schema = r#"import "google/protobuf/struct.proto";
        message M { optional google.protobuf.Value f = 1; }"#;
    let error = encode(schema, r#"{"f":{"number_value":"NaN"}}"#).unwrap_err();
    assert_eq!(error, r#"ProtoJSON has no form for a Value that is NaN, in "f""#);
}

#[test]
fn json_that_does_not_match_is_not_encoded() {
    for (json, reason) in [
        (r#"{"card":"x","cash":""}"#, r#"only one of "card" and "cash" may be set"#),
        (r#"{"items":[{"skew":"a"}]}"#, r#"the schema has no field "skew", in "items""#),
        (r#"{"id":1,"number":2}"#, r#"the field "id" appears twice"#),
        (r#"{"id":"1.5"}"#, r#"expected an integer of the type int64, in "id""#),
        (r#"{"status":"LOST"}"#, r#"expected a value of the enum, in "status""#),
        (r#"{"steps":[2147483648]}"#, r#"expected an integer of the type sint32, in "steps""#),
    ] {
        assert_eq!(encode(ORDER, json).unwrap_err(), reason);
    }
}

#[test]
fn a_record_without_a_required_field_is_not_encoded() {
    let error = encode("message M { required int32 n = 1; }", "{}").unwrap_err();
    assert_eq!(error, r#"the field "n" is missing"#);
}
