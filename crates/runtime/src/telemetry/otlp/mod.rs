//! Exports traces, metrics and logs to an OpenTelemetry collector by OTLP over HTTP
//! (<https://opentelemetry.io/docs/specs/otlp/>).
//!
//! Messages are built in OTLP's JSON form, and converted if the protocol is Protobuf.

pub mod attribute;
mod environment;
pub mod exporter;
pub mod logs;
mod protobuf;
#[doc(hidden)]
pub mod response;
pub mod sampler;
pub mod settings;
pub mod span;
pub mod stages;
pub mod trace_parent;
