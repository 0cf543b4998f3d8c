//! Converts an export request from OTLP's JSON form to Protobuf. The tables have the fields of
//! opentelemetry-proto 1.x that Milena sends.

use data_encoding::HEXLOWER;
use milena_protocol::otlp::{put_bytes, put_varint};
use serde_json::Value;

use FieldType::{Double, Fixed32, Fixed64, Hex, Message, Text, Varint};

/// The fields of a message: name in JSON, number, type. A JSON array is a repeated field.
type Schema = &'static [(&'static str, u64, FieldType)];

#[derive(Clone, Copy)]
enum FieldType {
    Message(Schema),
    Text,
    /// Bytes, which JSON has as hexadecimal digits.
    Hex,
    /// An integer, a boolean or an enum.
    Varint,
    Fixed32,
    Fixed64,
    Double,
}

const ANY_VALUE: Schema = &[
    ("stringValue", 1, Text),
    ("boolValue", 2, Varint),
    ("intValue", 3, Varint),
    ("doubleValue", 4, Double),
];
const ATTRIBUTE: FieldType = Message(&[("key", 1, Text), ("value", 2, Message(ANY_VALUE))]);
const RESOURCE: FieldType = Message(&[("attributes", 1, ATTRIBUTE)]);
const SCOPE: FieldType = Message(&[("name", 1, Text)]);

const SPAN: Schema = &[
    ("traceId", 1, Hex),
    ("spanId", 2, Hex),
    ("parentSpanId", 4, Hex),
    ("name", 5, Text),
    ("kind", 6, Varint),
    ("startTimeUnixNano", 7, Fixed64),
    ("endTimeUnixNano", 8, Fixed64),
    ("attributes", 9, ATTRIBUTE),
    ("links", 13, Message(&[("traceId", 1, Hex), ("spanId", 2, Hex)])),
    ("status", 15, Message(&[("message", 2, Text), ("code", 3, Varint)])),
];
const SCOPE_SPANS: Schema = &[("scope", 1, SCOPE), ("spans", 2, Message(SPAN))];
const RESOURCE_SPANS: Schema =
    &[("resource", 1, RESOURCE), ("scopeSpans", 2, Message(SCOPE_SPANS))];

const NUMBER_POINT: Schema = &[
    ("startTimeUnixNano", 2, Fixed64),
    ("timeUnixNano", 3, Fixed64),
    ("asDouble", 4, Double),
    ("attributes", 7, ATTRIBUTE),
];
const HISTOGRAM_POINT: Schema = &[
    ("startTimeUnixNano", 2, Fixed64),
    ("timeUnixNano", 3, Fixed64),
    ("count", 4, Fixed64),
    ("sum", 5, Double),
    ("bucketCounts", 6, Fixed64),
    ("explicitBounds", 7, Double),
    ("attributes", 9, ATTRIBUTE),
];
const GAUGE: Schema = &[("dataPoints", 1, Message(NUMBER_POINT))];
const SUM: Schema = &[
    ("dataPoints", 1, Message(NUMBER_POINT)),
    ("aggregationTemporality", 2, Varint),
    ("isMonotonic", 3, Varint),
];
const HISTOGRAM: Schema =
    &[("dataPoints", 1, Message(HISTOGRAM_POINT)), ("aggregationTemporality", 2, Varint)];
const METRIC: Schema = &[
    ("name", 1, Text),
    ("gauge", 5, Message(GAUGE)),
    ("sum", 7, Message(SUM)),
    ("histogram", 9, Message(HISTOGRAM)),
];
const SCOPE_METRICS: Schema = &[("scope", 1, SCOPE), ("metrics", 2, Message(METRIC))];
const RESOURCE_METRICS: Schema =
    &[("resource", 1, RESOURCE), ("scopeMetrics", 2, Message(SCOPE_METRICS))];

const LOG_RECORD: Schema = &[
    ("timeUnixNano", 1, Fixed64),
    ("severityNumber", 2, Varint),
    ("severityText", 3, Text),
    ("body", 5, Message(ANY_VALUE)),
    ("attributes", 6, ATTRIBUTE),
    ("flags", 8, Fixed32),
    ("traceId", 9, Hex),
    ("spanId", 10, Hex),
    ("observedTimeUnixNano", 11, Fixed64),
    ("eventName", 12, Text),
];
const SCOPE_LOGS: Schema = &[("scope", 1, SCOPE), ("logRecords", 2, Message(LOG_RECORD))];
const RESOURCE_LOGS: Schema = &[("resource", 1, RESOURCE), ("scopeLogs", 2, Message(SCOPE_LOGS))];

/// A request has one of these fields.
const REQUEST: Schema = &[
    ("resourceSpans", 1, Message(RESOURCE_SPANS)),
    ("resourceMetrics", 1, Message(RESOURCE_METRICS)),
    ("resourceLogs", 1, Message(RESOURCE_LOGS)),
];

/// Encodes the `Export…ServiceRequest` of traces, metrics or logs.
pub(super) fn encode_request(request: &Value) -> Vec<u8> {
    encode_message(request, REQUEST)
}

fn encode_message(message: &Value, schema: Schema) -> Vec<u8> {
    let (mut out, mut encoded_count) = (Vec::new(), 0);
    for (name, number, field_type) in schema {
        let Some(value) = message.get(name) else { continue };
        put_field(&mut out, *number, *field_type, value);
        encoded_count += 1;
    }
    let field_count = message.as_object().map(serde_json::Map::len);
    debug_assert_eq!(field_count, Some(encoded_count), "the schema lacks a field of {message}");
    out
}

fn put_field(out: &mut Vec<u8>, number: u64, field_type: FieldType, value: &Value) {
    const WIRE_TYPE_FIXED_64: u64 = 1;
    const WIRE_TYPE_FIXED_32: u64 = 5;
    let fixed = |value: &Value| match field_type {
        Double => value.as_f64().unwrap_or_default().to_le_bytes(),
        _ => integer(value).to_le_bytes(),
    };
    let text = value.as_str().unwrap_or_default();
    match (field_type, value) {
        (Fixed64 | Double, Value::Array(values)) => {
            put_bytes(out, number, &values.iter().flat_map(fixed).collect::<Vec<u8>>());
        }
        (_, Value::Array(values)) => {
            values.iter().for_each(|value| put_field(out, number, field_type, value));
        }
        (Message(schema), _) => put_bytes(out, number, &encode_message(value, schema)),
        (Text, _) => put_bytes(out, number, text.as_bytes()),
        (Hex, _) if text.is_empty() => {}
        (Hex, _) => put_bytes(out, number, &HEXLOWER.decode(text.as_bytes()).unwrap_or_default()),
        (Varint, _) => {
            put_varint(out, number << 3);
            put_varint(out, integer(value));
        }
        (Fixed32, _) => {
            put_varint(out, number << 3 | WIRE_TYPE_FIXED_32);
            out.extend_from_slice(&(integer(value) as u32).to_le_bytes());
        }
        (Fixed64 | Double, _) => {
            put_varint(out, number << 3 | WIRE_TYPE_FIXED_64);
            out.extend_from_slice(&fixed(value));
        }
    }
}

/// An integer in two's complement. JSON has 64-bit integers as strings.
fn integer(value: &Value) -> u64 {
    match value {
        Value::Bool(flag) => u64::from(*flag),
        Value::String(text) => text.parse::<i128>().unwrap_or_default() as u64,
        _ => value.as_u64().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::attribute::{attribute, number};
    use super::*;

    fn hex(request: &Value) -> String {
        HEXLOWER.encode(&encode_request(request))
    }

    // The expected bytes are those of the same messages, built with the classes that protoc
    // generates from opentelemetry-proto.

    #[test]
    fn spans_have_the_bytes_of_the_reference_implementation() {
        let (trace, span) = ("0102030405060708090a0b0c0d0e0f10", "1112131415161718");
        let request = json!({ "resourceSpans": [{
            "resource": { "attributes": [attribute("k", "v")] },
            "scopeSpans": [{ "scope": { "name": "m" }, "spans": [
                { "traceId": trace, "spanId": span, "parentSpanId": span, "name": "s", "kind": 2,
                  "startTimeUnixNano": "1", "endTimeUnixNano": "2", "attributes": [number("n", -1)],
                  "links": [{ "traceId": trace, "spanId": span }],
                  "status": { "code": 2, "message": "e" } },
                { "parentSpanId": "", "name": "root", "links": [] },
            ] }],
        }] });
        assert_eq!(
            hex(&request),
            "0a92010a0a0a080a016b12030a01761283010a030a016d12740a100102030405060708090a0b0c0d0e0f\
             1012081112131415161718220811121314151617182a0173300239010000000000000041020000000000\
             00004a100a016e120b18ffffffffffffffffff016a1c0a100102030405060708090a0b0c0d0e0f101208\
             11121314151617187a05120165180212062a04726f6f74"
        );
    }

    #[test]
    fn logs_have_the_bytes_of_the_reference_implementation() {
        let request = json!({ "resourceLogs": [{
            "resource": { "attributes": [attribute("k", "v")] },
            "scopeLogs": [{ "scope": { "name": "m" }, "logRecords": [{
                "timeUnixNano": "1", "observedTimeUnixNano": "2", "severityNumber": 9,
                "severityText": "INFO", "body": { "stringValue": "b" }, "eventName": "e",
                "attributes": [
                    { "key": "f", "value": { "boolValue": false } },
                    { "key": "d", "value": { "doubleValue": 0.5 } },
                ],
                "traceId": "0102030405060708090a0b0c0d0e0f10", "spanId": "1112131415161718",
                "flags": 1,
            }] }],
        }] });
        assert_eq!(
            hex(&request),
            "0a710a0a0a080a016b12030a017612630a030a016d125c09010000000000000010091a04494e464f2a03\
             0a016232070a016612021000320e0a0164120921000000000000e03f45010000004a1001020304050607\
             08090a0b0c0d0e0f1052081112131415161718590200000000000000620165"
        );
    }

    #[test]
    fn metrics_have_the_bytes_of_the_reference_implementation() {
        let point = json!({ "attributes": [attribute("k", "v")], "startTimeUnixNano": "1",
            "timeUnixNano": "2", "asDouble": 0.0 });
        let buckets = json!({ "attributes": [attribute("k", "v")], "startTimeUnixNano": "1",
            "timeUnixNano": "2", "count": "3", "sum": 1.5, "bucketCounts": ["1", "2"],
            "explicitBounds": [0.5] });
        let request = json!({ "resourceMetrics": [{
            "resource": { "attributes": [] },
            "scopeMetrics": [{ "scope": { "name": "m" }, "metrics": [
                { "name": "g", "gauge": { "dataPoints": [point] } },
                { "name": "s", "sum": {
                    "dataPoints": [point], "aggregationTemporality": 2, "isMonotonic": true } },
                { "name": "h", "histogram": {
                    "dataPoints": [buckets], "aggregationTemporality": 2 } },
            ] }],
        }] });
        assert_eq!(
            hex(&request),
            "0abf010a0012ba010a030a016d122c0a01672a270a251101000000000000001902000000000000002100\
             000000000000003a080a016b12030a017612300a01733a2b0a2511010000000000000019020000000000\
             00002100000000000000003a080a016b12030a01761002180112530a01684a4e0a4a1101000000000000\
             0019020000000000000021030000000000000029000000000000f83f3210010000000000000002000000\
             000000003a08000000000000e03f4a080a016b12030a01761002"
        );
    }
}
