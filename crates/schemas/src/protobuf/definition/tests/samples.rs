//! The schemas that several tests use.

use crate::protobuf::definition::ProtobufDefinition;
use crate::sources::Source;

/// Returns sources, of which the first can import the others as `1.proto`, `2.proto` and so on.
pub fn sources(texts: &[&str]) -> Vec<Source> {
    let source = |(index, text): (usize, &&str)| Source {
        text: (*text).to_owned(),
        references: (index + 1..texts.len()).map(|it| (format!("{it}.proto"), it)).collect(),
    };
    texts.iter().enumerate().map(source).collect()
}

pub fn try_parse(texts: &[&str]) -> Result<ProtobufDefinition, String> {
    ProtobufDefinition::parse(&sources(texts)).map_err(|invalid| invalid.0)
}

#[track_caller]
pub fn parse(text: &str) -> ProtobufDefinition {
    try_parse(&[text]).unwrap_or_else(|reason| panic!("{reason}\n{text}"))
}

pub fn serialized(definition: &ProtobufDefinition) -> String {
    definition.formatted("serialized").unwrap()
}

pub const PROTO3: &str = r#"syntax = "proto3";
package shop.v1;

import "google/protobuf/timestamp.proto";
import public "confluent/meta.proto";

option java_package = "com.example";

message Order {
  reserved 20 to 30, 40;
  reserved "old";

  option deprecated = true;

  int64 id = 1 [json_name = "number"];
  optional string note = 2 [(confluent.field_meta) = {
    doc: "größer\n",
    tags: [
      "PII",
      "TEXT"
    ]
  }];
  map<string, Item> items = 3;
  repeated sint32 steps = 4 [
    packed = false,
    deprecated = true
  ];
  google.protobuf.Timestamp at = 7;

  oneof payment {
    string card = 5;
    bytes cash = 6;
  }

  message Item {}
  enum Status {
    option allow_alias = true;
    NEW = 0;
    DONE = 1;
    OVER = 1;
    BAD = -1 [deprecated = true];
  }
}

service Shop {
  rpc Buy (Order) returns (stream Order.Item);
  rpc Find (stream Order) returns (Order) {
    option idempotency_level = NO_SIDE_EFFECTS;
  };
}
"#;

pub const PROTO2: &str = r#"syntax = "proto2";
package a;

import "google/protobuf/descriptor.proto";

option (rule).limit = 7;
option (rule).inner.names = "x";
option (undeclared) = {
  a: 1.5,
  [b.c]: -2
};

message Rule {
  optional sint64 limit = 1 [default = -0x10];
  optional Rule inner = 2;
  repeated string names = 3;
  optional bytes mask = 4 [default = "\000\377\"'"];
  optional float ratio = 5 [default = -inf];
  required Level level = 6 [default = LOW];
  repeated group Part = 7 {
    optional bool on = 1 [default = true];
  }

  extensions 100 to 199, 1000 to max;
}
enum Level {
  reserved 5 to max;

  HIGH = 2;
  LOW = 1;
}

extend google.protobuf.FileOptions {
  optional Rule rule = 50000;
}
extend Rule {
  repeated double weights = 100 [packed = true];
}
"#;

pub const EDITION: &str = r#"edition = "2024";

option features.field_presence = IMPLICIT;

export message M {
  reserved old;

  M next = 1 [features.message_encoding = DELIMITED];
  map<string, string> labels = 2 [features.utf8_validation = NONE];
  int32 n = 3 [
    features.field_presence = EXPLICIT,
    default = 4
  ];

  local enum E {
    option features.enum_type = CLOSED;
    ONE = 1;
  }
}
"#;

pub const ALL: [&str; 3] = [PROTO3, PROTO2, EDITION];
