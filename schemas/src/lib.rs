//! Reads the schemas that a schema registry stores in Kafka, and decodes records written with them
//! into JSON.
//!
//! Confluent's registry and Karapace write every schema to the topic `_schemas`. Their clients'
//! serializers prefix a key or a value with the id of its schema, or put the id in a header.
//! [`registry::SchemaRegistry`] follows that topic and converts keys and values to JSON.
//!
//! Nothing here has a clock or a socket. Schemas and records are untrusted input: memory grows with
//! the bytes received and the JSON size limit, never with a length that they declare, and excessive
//! nesting is rejected.

#![forbid(unsafe_code)]

pub mod index;
pub mod payload;
pub mod registry;
pub mod schema;

mod avro;
mod calendar;
mod decimal;
mod decode_failure;
mod input;
mod json;
mod loading;
mod names;
mod protobuf;
