//! Avro. `syntax` parses schemas, `definition` prints and compares them for a registry, and the
//! other files decode, check and encode records.

pub mod definition;

mod check;
mod defaults;
mod encoding;
mod form;
mod schema;
mod syntax;
#[cfg(test)]
mod tests;
mod union;

pub use schema::AvroSchema;
