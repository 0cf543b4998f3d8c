//! The text, the normalized text and the descriptor.

use super::samples::{ALL, PROTO3, parse, serialized, sources, try_parse};
use crate::protobuf::{ProtobufSchema, built_in};

#[test]
fn a_formatted_text_stays_as_it_is() {
    for text in ALL {
        assert_eq!(parse(text).text(), text);
    }
}

#[test]
fn layout_comments_a_byte_order_mark_and_crlf_do_not_matter() {
    let dense = PROTO3.replace("\n\n", "/* ; */").replace("  ", "").replace(";\n", " ;; // }\n");
    let windows = format!("\u{feff}{}", PROTO3.replace('\n', "\r\n"));
    let wrapped = PROTO3.replace("protobuf.Timestamp", "protobuf\n  . Timestamp");
    for text in [dense, windows, wrapped] {
        assert_eq!(parse(&text).text(), PROTO3);
    }
}

#[test]
fn a_text_and_its_descriptor_normalize_alike() {
    for text in ALL {
        let definition = parse(text);
        let from_descriptor = parse(&serialized(&definition));
        assert_eq!(from_descriptor.normalized_text(), definition.normalized_text());
    }
}

const SMALL: &str = r#"syntax = "proto3";
package p;

import "confluent/meta.proto";

message M {
  optional int32 a_b = 1;
  map<string, .p.M> m = 2 [(confluent.field_meta) = {
    tags: [
      "PII"
    ]
  }];
}
"#;

#[test]
fn a_descriptor_of_protoc_is_printed_as_text() {
    // Python's generated code has no JSON names, and `--descriptor_set_out` writes them all.
    let python = "CgdtLnByb3RvEgFwGhRjb25mbHVlbnQvbWV0YS5wcm90byJvCgFNEhAKA2FfYhgBIAEoBUgAiAEB\
        EiAKAW0YAiADKAsyCy5wLk0uTUVudHJ5QgiCRAUaA1BJSRouCgZNRW50cnkSCwoDa2V5GAEgASgJ\
        EhMKBXZhbHVlGAIgASgLMgQucC5NOgI4AUIGCgRfYV9iYgZwcm90bzM=";
    let set = "CgdtLnByb3RvEgFwGhRjb25mbHVlbnQvbWV0YS5wcm90byKCAQoBTRIUCgNhX2IYASABKAVIAFIC\
        YUKIAQESIwoBbRgCIAMoCzILLnAuTS5NRW50cnlCCIJEBRoDUElJUgFtGjoKBk1FbnRyeRIQCgNr\
        ZXkYASABKAlSA2tleRIaCgV2YWx1ZRgCIAEoCzIELnAuTVIFdmFsdWU6AjgBQgYKBF9hX2JiBnBy\
        b3RvMw==";
    assert_eq!(parse(python).text(), SMALL);
    assert_eq!(parse(set).text(), SMALL);
}

#[test]
fn normalizing_sorts_and_qualifies_everything_but_messages() {
    let text = r#"import "google/protobuf/empty.proto"; import "confluent/meta.proto";
        package p; option go_package = 'x' "y"; option deprecated = true;
        message Z { reserved "b", "a"; reserved 9, 7;
          optional E e = 0x2 [json_name = "e"]; optional double d = 1 [default = 1.50]; }
        message A { option (confluent.message_meta).tags = "t";
          option (.confluent.message_meta).doc = "d"; }
        enum E { C = 3; B = 2; D = 1; }"#;
    let expected = r#"syntax = "proto2";
package p;

import "confluent/meta.proto";
import "google/protobuf/empty.proto";

option deprecated = true;
option go_package = "xy";

message Z {
  reserved 7;
  reserved 9;
  reserved "a";
  reserved "b";

  optional double d = 1 [default = 1.5];
  optional .p.E e = 2;
}
message A {
  option (confluent.message_meta) = {
    doc: "d",
    tags: [
      "t"
    ]
  };
}
enum E {
  C = 3;
  D = 1;
  B = 2;
}
"#;
    assert_eq!(parse(text).normalized_text(), expected);
}

#[test]
fn a_map_entry_that_is_spelled_out_normalizes_to_a_map() {
    let spelled_out = "syntax = 'proto3'; message M { repeated .M.ByIdEntry by_id = 1;
        message ByIdEntry { option map_entry = true; int32 key = 1; M value = 2; } }";
    let map = "syntax = 'proto3'; message M { map<int32, M> by_id = 1; }";
    assert_eq!(parse(spelled_out).normalized_text(), parse(map).normalized_text());
}

#[test]
fn a_nested_message_keeps_its_index_among_map_entries() {
    let text = "syntax = \"proto3\";\n\nmessage M {\n  message A {}\n\n  \
                map<int32, int32> m = 1;\n\n  message B {}\n}\n";
    assert_eq!(parse(text).text(), text);
    assert_eq!(parse(&serialized(&parse(text))).text(), text);
    let from_java = "syntax = 'proto3'; message M { map<int32, int32> m = 1;
        message A {} message B {} }";
    assert_eq!(parse(from_java).normalized_text(), parse(text).normalized_text());
}

#[test]
fn a_group_in_a_oneof_keeps_its_index() {
    let definition = parse("message M { oneof o { group G = 1 {} } map<int32, M> m = 2; }");
    assert_eq!(serialized(&parse(&definition.text())), serialized(&definition));
}

#[test]
fn the_options_of_a_reference_are_encoded_and_decoded() {
    let rules = r#"package v; import "google/protobuf/descriptor.proto";
        message Rules { repeated sint32 in = 1 [packed = true]; map<string, bool> flags = 2; }
        extend google.protobuf.FieldOptions { optional Rules rules = 1071; }"#;
    let text = r#"import "1.proto"; message M { optional int32 a = 1
        [(v.rules) = { flags { key: "b" value: false } flags < key: "a" > in: 2; in: [-1] }]; }"#;
    let descriptor = serialized(&try_parse(&[text, rules]).unwrap());
    let printed = try_parse(&[&descriptor, rules]).unwrap().text().replace([' ', '\n'], "");
    assert!(
        printed.contains(r#"[(v.rules)={in:[2,-1],flags:[{key:"a"},{key:"b"}]}]"#),
        "{printed}"
    );
}

#[test]
fn a_descriptor_imports_exactly_what_a_client_can_fetch() {
    let text = r#"import "misnamed.proto"; message M { optional T t = 1; }"#;
    let descriptor = serialized(&try_parse(&[text, "message T {}"]).unwrap());
    let printed = try_parse(&[&descriptor, "message T {}"]).unwrap().text();
    assert!(printed.starts_with("import \"1.proto\";\n\nmessage"), "{printed}");
}

#[test]
fn ignoring_extensions_keeps_standard_options_and_those_of_confluent() {
    let text = r#"message M { extensions 5; extend M { optional group G = 5 {} } message N {}
        option (x) = 1; option deprecated = true; option (confluent.message_meta).doc = "d"; }"#;
    let expected = "message M {\n  option deprecated = true;\n  \
                    option (confluent.message_meta).doc = \"d\";\n\n  message N {}\n}\n";
    assert_eq!(parse(text).formatted("ignore_extensions").unwrap(), expected);
    assert_eq!(parse(text).formatted("resolved"), None);
}

#[test]
fn strings_keep_their_meaning() {
    let text = r#"option (a) = "\x41\101\u00e9\ud83d\ude00\xff\d'\a";"#;
    assert_eq!(parse(text).text(), "option (a) = \"AAé😀\\377\\\\d'\\007\";\n");
}

#[test]
fn every_built_in_file_can_be_registered_under_its_own_subject() {
    for (path, text) in built_in::FILES {
        assert_eq!(try_parse(&[text]).err(), None, "{path}");
    }
}

#[test]
fn records_are_decoded_with_a_descriptor_too() {
    let schema = ProtobufSchema::parse(&sources(&[&serialized(&parse(SMALL))])).unwrap();
    assert_eq!(schema.json(&[], &[0x08, 7], 100).unwrap(), r#"{"a_b":7,"m":{}}"#);
}
