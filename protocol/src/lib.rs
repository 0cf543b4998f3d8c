//! The data formats of Milena: identifiers, error codes, Kafka's wire messages and record batches.
//!
//! No IO, no clock, no tokio. All input may come from an untrusted source. Decoding therefore
//! borrows from the frame, uses memory in proportion to the bytes received, and never panics.

#![forbid(unsafe_code)]

pub mod acl;
pub mod api;
pub mod codec;
pub mod consumer_protocol;
pub mod control_record;
pub mod coordinator_record;
pub mod error_code;
mod error_text;
pub mod ids;
pub mod message;
pub mod metadata_record;
pub mod otlp;
pub mod partition;
pub mod record;
pub mod release;
mod schema;
mod struct_codec;
