//! Converts an export request from OTLP's JSON form to Protobuf.

use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message as _;
use serde_json::{Value, from_value};

/// Encodes the `Export…ServiceRequest` of traces, metrics or logs.
pub(super) fn encode_request(request: Value) -> serde_json::Result<Vec<u8>> {
    Ok(if request.get("resourceSpans").is_some() {
        from_value::<ExportTraceServiceRequest>(request)?.encode_to_vec()
    } else if request.get("resourceLogs").is_some() {
        from_value::<ExportLogsServiceRequest>(request)?.encode_to_vec()
    } else {
        from_value::<ExportMetricsServiceRequest>(request)?.encode_to_vec()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::attribute::{attribute, number};
    use super::*;

    fn hex(request: &Value) -> String {
        data_encoding::HEXLOWER.encode(&encode_request(request.clone()).unwrap())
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
