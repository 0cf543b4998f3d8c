//! Converts the node's log lines to records.
//!
//! Fields are formatted by the same `Debug` and `Display` as on standard error, so a secret that is
//! masked there is masked here.

use std::fmt;
use std::sync::{Arc, OnceLock};

use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use super::export::{LogExport, Priority};
use super::record::LogRecord;
use crate::telemetry::levels::LogLevel;

/// The logger of audit events, which have an export of their own.
pub const AUDIT_LOGGER: &str = "milena_broker::security::audit";
/// The prefix of the loggers that report on exports.
const EXPORT_LOGGERS: &str = "milena_broker::telemetry::otlp";

/// Passes log lines to an export, once it has one. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct ExportLayer(Arc<OnceLock<Arc<LogExport>>>);

impl ExportLayer {
    /// Exports all lines from now on. Only the first call has an effect.
    pub fn export_to(&self, export: Arc<LogExport>) {
        let _ = self.0.set(export);
    }
}

impl<S: Subscriber> Layer<S> for ExportLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let line = event.metadata();
        let Some(export) = self.0.get().filter(|_| is_exported(line)) else { return };
        let (level, priority) = match *line.level() {
            Level::ERROR => (LogLevel::Error, Priority::High),
            Level::WARN => (LogLevel::Warn, Priority::High),
            Level::INFO => (LogLevel::Info, Priority::Normal),
            Level::DEBUG => (LogLevel::Debug, Priority::Normal),
            _ => (LogLevel::Trace, Priority::Normal),
        };
        let mut record = LogRecord::new(level, line.target());
        event.record(&mut FieldWriter(&mut record));
        export.push(record, priority);
    }
}

/// An export must not cause lines that need another one. Libraries cause them too, from tasks that
/// cannot be told apart from those of other HTTP requests, so none of their lines is exported.
fn is_exported(line: &Metadata<'_>) -> bool {
    let logger = line.target();
    let is_audit_event = logger == AUDIT_LOGGER && *line.level() <= Level::INFO;
    logger.starts_with("milena") && !logger.starts_with(EXPORT_LOGGERS) && !is_audit_event
}

/// Writes the fields of a line to its record.
struct FieldWriter<'a>(&'a mut LogRecord);

impl FieldWriter<'_> {
    fn write_text(&mut self, field: &Field, text: String) {
        match field.name() {
            "message" => self.0.set_body(text),
            name => self.0.set_attribute(name, Value::String(text)),
        }
    }
}

impl Visit for FieldWriter<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.write_text(field, format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.write_text(field, value.to_owned());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.set_attribute(field.name(), Value::from(value));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.set_attribute(field.name(), Value::from(value));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.set_attribute(field.name(), Value::from(value));
    }

    fn record_u128(&mut self, field: &Field, value: u128) {
        match u64::try_from(value) {
            Ok(value) => self.record_u64(field, value),
            Err(_) => self.record_debug(field, &value),
        }
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        if value.is_finite() {
            self.0.set_attribute(field.name(), Value::from(value));
        } else {
            self.record_debug(field, &value);
        }
    }
}
