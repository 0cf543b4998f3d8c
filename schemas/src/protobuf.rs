//! Protobuf: parses schemas from `.proto` files and converts binary messages to JSON.
//!
//! The output follows Protobuf's JSON mapping, with three differences that make records easier to
//! read and search: fields keep their names from the schema, 64-bit integers are numbers, and zero
//! or empty fields are written too, unless the schema distinguishes them from missing ones.

mod message;
mod source;
mod tokens;
mod types;
mod well_known;

pub use self::types::ProtobufSchema;
