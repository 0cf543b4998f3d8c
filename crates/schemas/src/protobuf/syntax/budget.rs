//! The limits of a Protobuf schema together with its references.

use crate::decode_failure::DecodeFailure;

/// The maximum depth of packages and messages together, and that of an option's value.
pub const MAX_DEPTH: usize = 48;
/// The maximum number of imports, types, fields, oneofs, enum values, services and methods.
const MAX_DECLARATIONS: usize = 50_000;
/// The maximum number of option values, ranges, and components of dotted names.
const MAX_PARTS: usize = 400_000;
/// A descriptor names an option by a number, so a long name has to count as several parts.
const BYTES_PER_PART: usize = 64;

/// Bounds the memory for a schema, and the time to resolve its names.
#[derive(Debug, Default)]
pub struct Budget {
    declarations: usize,
    parts: usize,
}

impl Budget {
    pub fn count_declaration(&mut self) -> Result<(), DecodeFailure> {
        self.declarations += 1;
        if self.declarations > MAX_DECLARATIONS {
            let reason = format!("the schema has too many declarations (over {MAX_DECLARATIONS})");
            return Err(reason.into());
        }
        Ok(())
    }

    pub fn count_parts(&mut self, parts: usize) -> Result<(), DecodeFailure> {
        self.parts += parts;
        if self.parts > MAX_PARTS {
            let parts = "option values, ranges and name components";
            return Err(format!("the schema has more than {MAX_PARTS} {parts}").into());
        }
        Ok(())
    }

    pub fn count_name(&mut self, name: &str) -> Result<(), DecodeFailure> {
        self.count_parts(name.matches('.').count() + name.len() / BYTES_PER_PART)
    }
}
