//! Avro. `syntax` parses schemas, `definition` prints and compares them for a registry, and the
//! other files decode, check and encode records.

pub mod definition;

mod check;
mod defaults;
mod encoding;
mod form;
#[cfg(test)]
mod properties;
mod schema;
mod syntax;
mod union;

pub use schema::AvroSchema;
