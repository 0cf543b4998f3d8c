//! Protobuf: parses schemas from `.proto` files and converts binary messages to JSON.
//!
//! The output follows ProtoJSON, with three differences that make records easier to read and
//! search: fields keep their names from the schema, 64-bit integers are numbers, and zero or empty
//! fields are written too, unless the schema distinguishes them from missing ones. A value that
//! ProtoJSON cannot express, such as an `Any` of an unknown type, is written as a plain message.
//!
//! The public modules parse files and resolve their names, also for a registry's definitions.

pub mod built_in;
pub mod features;
pub mod files;
pub mod pool;
pub mod scalar;
pub mod scopes;
pub mod syntax;
pub mod wire;

mod check;
mod encoding;
mod form;
mod link;
mod message;
#[cfg(test)]
mod tests;
mod types;
mod well_known;

pub use self::form::RecordMessage;
pub use self::types::ProtobufSchema;
