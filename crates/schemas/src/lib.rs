//! Decodes records that were written with a schema into JSON, and encodes that JSON again.
//!
//! Confluent's serializers prefix a key or a value with the id of its schema, or put the id in a
//! header. A [`decoder::Decoder`] reports which schema it needs. [`topic::TopicRegistry`] finds it
//! in the topic `_schemas`, to which Confluent's registry and Karapace write every schema, and
//! [`remote::RemoteRegistry`] through a registry's REST API. [`filter::Conditions`] selects records
//! by the fields of their JSON. [`codec::RecordCodec`] validates records, and encodes new ones.
//! [`registry::Registry`] has the rules of Milena's own registry.
//!
//! Nothing here has a clock or a socket. Schemas and records are untrusted input: memory grows with
//! the bytes received and the JSON size limit, never with a length that they declare, and excessive
//! nesting is rejected.

#![forbid(unsafe_code)]

pub mod codec;
pub mod context;
pub mod decoder;
pub mod definition;
pub mod difference;
pub mod filter;
pub mod inspection;
pub mod lookup;
pub mod payload;
pub mod registry;
pub mod remote;
pub mod schema;
pub mod sources;
pub mod topic;
pub mod usage;

mod avro;
mod decode_failure;
mod form;
mod json;
mod json_schema;
mod language;
mod names;
mod protobuf;
mod scalars;
mod stored;

pub use json::tokens as json_tokens;
