//! Checks the keys and values that claim a schema, and encodes new ones.

mod record_codec;
#[cfg(test)]
mod tests;

pub use record_codec::{CodecError, RecordCodec};

pub use crate::form::{FieldKind, FormField, RecordForm};
