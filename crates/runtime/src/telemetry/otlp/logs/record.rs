//! A log record, and its JSON form in OTLP.

use std::borrow::Cow;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::telemetry::levels::LogLevel;
use crate::telemetry::otlp::stages;
use crate::telemetry::otlp::trace_parent::SpanId;

/// A longer message or value is truncated.
pub(super) const MAX_TEXT_BYTES: usize = 16 << 10;
/// The W3C trace flag of a sampled trace. Only sampled requests have a span.
const SAMPLED: u32 = 1;

type Attribute = (Cow<'static, str>, Value);

/// A log line or an audit event. It must not contain secrets.
#[derive(Debug)]
pub struct LogRecord {
    at: SystemTime,
    level: LogLevel,
    /// The name of the instrumentation scope.
    logger: &'static str,
    span: Option<SpanId>,
    event_name: Option<String>,
    body: String,
    attributes: Vec<Attribute>,
}

impl LogRecord {
    /// An empty record with the current time, and the span of the current request if it has one.
    pub fn new(level: LogLevel, logger: &'static str) -> Self {
        Self {
            at: SystemTime::now(),
            level,
            logger,
            span: stages::span_id(),
            event_name: None,
            body: String::new(),
            attributes: Vec::new(),
        }
    }

    pub fn set_body(&mut self, body: String) {
        self.body = truncate(body);
    }

    /// Marks the record as an event. All events with one name have the same attributes.
    pub fn set_event_name(&mut self, name: String) {
        self.event_name = Some(name);
    }

    /// Sets an attribute to a string, a number or a boolean. It replaces one with the same key,
    /// which OTLP does not allow twice.
    pub fn set_attribute(&mut self, key: impl Into<Cow<'static, str>>, value: Value) {
        let key = key.into();
        let value = match value {
            Value::String(text) => Value::String(truncate(text)),
            other => other,
        };
        self.attributes.retain(|(other, _)| *other != key);
        self.attributes.push((key, value));
    }

    /// The approximate memory that it uses.
    pub(super) fn size_bytes(&self) -> usize {
        let text_bytes = |(key, value): &Attribute| key.len() + value.as_str().map_or(0, str::len);
        size_of::<Self>()
            + self.body.len()
            + self.attributes.capacity() * size_of::<Attribute>()
            + self.attributes.iter().map(text_bytes).sum::<usize>()
    }

    /// The record in OTLP's JSON form.
    pub fn to_message(&self) -> Value {
        let nanos = self.at.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().to_string();
        let attribute = |(key, value): &Attribute| json!({ "key": key, "value": any_value(value) });
        let mut message = self.span.map_or_else(|| json!({}), SpanId::to_message);
        if self.span.is_some() {
            message["flags"] = json!(SAMPLED);
        }
        if let Some(name) = &self.event_name {
            message["eventName"] = json!(name);
        }
        message["timeUnixNano"] = json!(nanos);
        message["observedTimeUnixNano"] = json!(nanos);
        message["severityNumber"] = json!(severity_number(self.level));
        message["severityText"] = json!(self.level.name());
        message["body"] = json!({ "stringValue": self.body });
        message["attributes"] = self.attributes.iter().map(attribute).collect();
        message
    }
}

/// An `ExportLogsServiceRequest`. A logger's scope is repeated where that keeps the order.
pub(super) fn export_request(resource: &Value, records: &[LogRecord]) -> Value {
    let scope = |records: &[LogRecord]| {
        let name = records.first().map(|record| record.logger);
        let messages: Vec<Value> = records.iter().map(LogRecord::to_message).collect();
        json!({ "scope": { "name": name }, "logRecords": messages })
    };
    let runs = records.chunk_by(|left, right| left.logger == right.logger);
    let scopes: Vec<Value> = runs.map(scope).collect();
    json!({ "resourceLogs": [{ "resource": resource, "scopeLogs": scopes }] })
}

const fn severity_number(level: LogLevel) -> u8 {
    match level {
        LogLevel::Trace => 1,
        LogLevel::Debug => 5,
        LogLevel::Info => 9,
        LogLevel::Warn => 13,
        LogLevel::Error => 17,
        LogLevel::Fatal => 21,
    }
}

/// An integer that does not fit OTLP's signed 64 bits becomes a string.
fn any_value(value: &Value) -> Value {
    match value {
        Value::String(_) => json!({ "stringValue": value }),
        Value::Bool(_) => json!({ "boolValue": value }),
        _ if value.is_i64() => json!({ "intValue": value.to_string() }),
        _ if value.is_f64() => json!({ "doubleValue": value }),
        _ => json!({ "stringValue": value.to_string() }),
    }
}

fn truncate(mut text: String) -> String {
    if text.len() > MAX_TEXT_BYTES {
        text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
        text.push('…');
    }
    // The queue's limit counts lengths.
    text.shrink_to_fit();
    text
}
