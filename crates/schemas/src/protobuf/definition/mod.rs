//! Protobuf schemas in a registry. `crate::protobuf` parses the files and resolves their names.
//!
//! | File | Job |
//! | --- | --- |
//! | `schema` | the definition and its forms |
//! | `validation`, `ranges` | the rules for names, numbers and types |
//! | `printer`, `lines` | the text |
//! | `rewriting`, `walk` | the normalized form, and that without extensions |
//! | `serialization` | the `FileDescriptorProto` |
//! | `option_encoding`, `option_decoding` | options to bytes and back |
//! | `members`, `scalars` | the fields and the values that options consist of |
//! | `compatibility`, `changes` | the comparison of two schemas, and its wording |

mod changes;
mod compatibility;
mod lines;
mod members;
mod option_decoding;
mod option_encoding;
mod printer;
mod ranges;
mod rewriting;
mod scalars;
mod schema;
mod serialization;
#[cfg(test)]
mod tests;
mod validation;
mod walk;

pub use schema::ProtobufDefinition;
