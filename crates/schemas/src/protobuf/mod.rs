//! Protobuf: parses schemas from `.proto` files and converts binary messages to JSON.
//!
//! The output follows ProtoJSON, with three differences that make records easier to read and
//! search: fields keep their names from the schema, 64-bit integers are numbers, and zero or empty
//! fields are written too, unless the schema distinguishes them from missing ones. A value that
//! ProtoJSON cannot express, such as an `Any` of an unknown type, is written as a plain message.
//!
//! `syntax`, `files` and `pool` parse files and resolve their names, also for `definition`.

pub mod definition;

mod built_in;
mod check;
mod encoding;
mod features;
mod files;
mod form;
mod link;
mod message;
mod pool;
mod scalar;
mod scopes;
mod syntax;
#[cfg(test)]
mod tests;
mod types;
mod well_known;
mod wire;

pub use self::files::own_imports;
pub use self::form::RecordMessage;
pub use self::types::ProtobufSchema;
