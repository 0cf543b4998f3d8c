//! Reads one Protobuf file, from text or from a descriptor, without resolving its names.
//!
//! | File | Job |
//! | --- | --- |
//! | `tree` | the declarations of a file |
//! | `tokens`, `literals`, `cursor` | words, strings and numbers |
//! | `parser`, `options` | the grammar |
//! | `descriptor` | a `FileDescriptorProto` in base64 |
//! | `budget`, `fault` | the limits and the error |
//!
//! The grammar is that of `protoc`, and what other registries accept beyond it.

pub mod literals;
pub mod tree;

mod budget;
mod cursor;
mod descriptor;
mod fault;
mod options;
mod parser;
mod tokens;

pub use budget::{Budget, MAX_DEPTH};
pub use descriptor::{is_descriptor, parse_descriptor};
pub use fault::Fault;
pub use options::parse_aggregate;
pub use parser::parse;
