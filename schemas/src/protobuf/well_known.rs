//! The files that every schema may import, and the messages whose JSON differs from their fields.

/// Returns the file at an import path; `None` if it is unknown or has no messages for records.
pub fn source(path: &str) -> Option<&'static str> {
    let found = FILES.iter().find(|(known, _)| *known == path);
    found.map(|(_, text)| *text)
}

/// The JSON representation of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// As an object with its fields.
    Object,
    /// As the value of its only field; null without one.
    Value,
    /// `2026-05-04T13:30:00Z`
    Timestamp,
    /// `1.5s`
    Duration,
    /// `12.34`
    Decimal,
}

impl Shape {
    /// Returns the shape of the message with this full name.
    pub fn of(name: &str) -> Self {
        let Some(known) = name.strip_prefix("google.protobuf.") else {
            let is_decimal = name == "confluent.type.Decimal";
            return if is_decimal { Self::Decimal } else { Self::Object };
        };
        match known {
            "Timestamp" => Self::Timestamp,
            "Duration" => Self::Duration,
            "Struct" | "Value" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value"
            | "UInt64Value" | "Int32Value" | "UInt32Value" | "BoolValue" | "StringValue"
            | "BytesValue" => Self::Value,
            _ => Self::Object,
        }
    }
}

const FILES: [(&str, &str); 18] = [
    (
        "google/protobuf/timestamp.proto",
        "package google.protobuf; message Timestamp { int64 seconds = 1; int32 nanos = 2; }",
    ),
    (
        "google/protobuf/duration.proto",
        "package google.protobuf; message Duration { int64 seconds = 1; int32 nanos = 2; }",
    ),
    (
        "google/protobuf/any.proto",
        "package google.protobuf; message Any { string type_url = 1; bytes value = 2; }",
    ),
    ("google/protobuf/empty.proto", "package google.protobuf; message Empty {}"),
    (
        "google/protobuf/field_mask.proto",
        "package google.protobuf; message FieldMask { repeated string paths = 1; }",
    ),
    (
        "google/protobuf/struct.proto",
        "package google.protobuf;
         message Struct { map<string, Value> fields = 1; }
         message Value { oneof kind { double number_value = 2; string string_value = 3;
             bool bool_value = 4; Struct struct_value = 5; ListValue list_value = 6; } }
         enum NullValue { NULL_VALUE = 0; }
         message ListValue { repeated Value values = 1; }",
    ),
    (
        "google/protobuf/wrappers.proto",
        "syntax = \"proto3\"; package google.protobuf;
         message DoubleValue { double value = 1; }
         message FloatValue { float value = 1; }
         message Int64Value { int64 value = 1; }
         message UInt64Value { uint64 value = 1; }
         message Int32Value { int32 value = 1; }
         message UInt32Value { uint32 value = 1; }
         message BoolValue { bool value = 1; }
         message StringValue { string value = 1; }
         message BytesValue { bytes value = 1; }",
    ),
    (
        "confluent/type/decimal.proto",
        "package confluent.type;
         message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }",
    ),
    (
        "google/type/date.proto",
        "package google.type; message Date { int32 year = 1; int32 month = 2; int32 day = 3; }",
    ),
    (
        "google/type/timeofday.proto",
        "package google.type; message TimeOfDay { int32 hours = 1; int32 minutes = 2;
             int32 seconds = 3; int32 nanos = 4; }",
    ),
    (
        "google/type/datetime.proto",
        "package google.type; message DateTime { int32 year = 1; int32 month = 2; int32 day = 3;
             int32 hours = 4; int32 minutes = 5; int32 seconds = 6; int32 nanos = 7;
             oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; }
         }
         message TimeZone { string id = 1; string version = 2; }
         import \"google/protobuf/duration.proto\";",
    ),
    ("google/type/decimal.proto", "package google.type; message Decimal { string value = 1; }"),
    (
        "google/type/money.proto",
        "package google.type;
         message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }",
    ),
    (
        "google/type/latlng.proto",
        "package google.type; message LatLng { double latitude = 1; double longitude = 2; }",
    ),
    (
        "google/type/interval.proto",
        "package google.type; message Interval { google.protobuf.Timestamp start_time = 1;
             google.protobuf.Timestamp end_time = 2; }
         import \"google/protobuf/timestamp.proto\";",
    ),
    (
        "google/type/fraction.proto",
        "package google.type; message Fraction { int64 numerator = 1; int64 denominator = 2; }",
    ),
    (
        "google/type/dayofweek.proto",
        "package google.type; enum DayOfWeek { DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1;
             TUESDAY = 2; WEDNESDAY = 3; THURSDAY = 4; FRIDAY = 5; SATURDAY = 6; SUNDAY = 7; }",
    ),
    (
        "google/type/month.proto",
        "package google.type; enum Month { MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2;
             MARCH = 3; APRIL = 4; MAY = 5; JUNE = 6; JULY = 7; AUGUST = 8; SEPTEMBER = 9;
             OCTOBER = 10; NOVEMBER = 11; DECEMBER = 12; }",
    ),
];
