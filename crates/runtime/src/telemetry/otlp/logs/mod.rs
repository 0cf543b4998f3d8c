//! Exports the node's log and the audit log
//! (<https://opentelemetry.io/docs/specs/otel/logs/data-model/>).
//!
//! `lines` and the audit log make a `record`, and `export` queues and sends it.

pub mod export;
pub mod lines;
pub mod record;

#[cfg(test)]
mod tests;
