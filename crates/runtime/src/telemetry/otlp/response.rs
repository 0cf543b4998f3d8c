//! Reads the body of a collector's response, which is JSON or Protobuf.

use milena_protocol::otlp::{FieldValue, Fields};
use serde_json::Value;

/// What a collector reports about a request that it has accepted. The default is full success.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct PartialSuccess {
    /// The number of spans, data points or log records that it has rejected.
    pub rejected: u64,
    /// The reason, or a warning if nothing was rejected.
    pub message: String,
}

/// Reads an `Export…ServiceResponse`. An empty or malformed body is full success.
pub fn partial_success(body: &[u8]) -> PartialSuccess {
    if let Ok(response) = serde_json::from_slice::<Value>(body) {
        let partial = &response["partialSuccess"];
        let count = partial.get("rejectedSpans").or(partial.get("rejectedLogRecords"));
        let count = count.unwrap_or(&partial["rejectedDataPoints"]);
        let rejected = count.as_u64().or_else(|| count.as_str()?.parse().ok()).unwrap_or(0);
        let message = partial["errorMessage"].as_str().unwrap_or_default().to_owned();
        return PartialSuccess { rejected, message };
    }
    let Some(FieldValue::Bytes(partial)) = field(body, 1) else { return PartialSuccess::default() };
    let rejected = if let Some(FieldValue::Varint(count)) = field(partial, 1) { count } else { 0 };
    PartialSuccess { rejected, message: text_field(partial, 2).unwrap_or_default() }
}

/// The message of a `google.rpc.Status`, or else the body as text: a proxy may have written it.
pub fn error_message(body: &[u8]) -> String {
    let message = match serde_json::from_slice::<Value>(body) {
        Ok(status) => status["message"].as_str().map(str::to_owned),
        Err(_) => text_field(body, 2),
    };
    message.unwrap_or_else(|| String::from_utf8_lossy(body).into_owned())
}

fn field(message: &[u8], number: u64) -> Option<FieldValue<'_>> {
    let mut fields = Fields(message).map_while(Result::ok);
    fields.find(|field| field.number == number).map(|field| field.value)
}

fn text_field(message: &[u8], number: u64) -> Option<String> {
    let FieldValue::Bytes(text) = field(message, number)? else { return None };
    Some(String::from_utf8_lossy(text).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_success_is_read_in_both_encodings() {
        for body in [
            &br#"{"partialSuccess":{"rejectedSpans":"3","errorMessage":"old"}}"#[..],
            br#"{"partialSuccess":{"rejectedDataPoints":3,"errorMessage":"old"}}"#,
            br#"{"partialSuccess":{"rejectedLogRecords":"3","errorMessage":"old"}}"#,
            b"\x0a\x07\x08\x03\x12\x03old",
        ] {
            let expected = PartialSuccess { rejected: 3, message: "old".to_owned() };
            assert_eq!(partial_success(body), expected);
        }
        for body in [&b""[..], b"{}", br#"{"partialSuccess":{}}"#, b"\x0a\x00", b"OK", b"[1]"] {
            assert_eq!(partial_success(body), PartialSuccess::default());
        }
    }

    #[test]
    fn errors_are_a_status_or_plain_text() {
        for body in [&br#"{"code":3,"message":"bad"}"#[..], b"\x08\x03\x12\x03bad", b"bad"] {
            assert_eq!(error_message(body), "bad");
        }
    }
}
