//! Schemas that a registry keeps in Kafka, and the records written with them as JSON.
//!
//! Confluent's registry and Karapace write every schema into the topic `_schemas`. The serializers
//! of their clients begin a key or a value with the id of its schema, or name it in a header.
//! [`registry::SchemaRegistry`] follows that topic, and writes keys and values as JSON.
//!
//! Nothing here has a clock or a socket. Schemas and records come from strangers: memory grows with
//! the bytes that were received and the limit of the JSON, never with a length in them, and what
//! is nested too deeply is refused.

#![forbid(unsafe_code)]

pub mod index;
pub mod payload;
pub mod registry;
pub mod schema;

mod avro;
mod calendar;
mod decimal;
mod input;
mod json;
mod loading;
mod misfit;
mod names;
mod protobuf;
