//! The full names of types.

use crate::decode_failure::DecodeFailure;

/// The maximum length of a full name, in bytes. Every type repeats its package or namespace in its
/// name.
const MAX_NAME_BYTES: usize = 512;

pub fn check_length(bytes: usize) -> Result<(), DecodeFailure> {
    if bytes > MAX_NAME_BYTES {
        return Err(format!("a name in the schema has more than {MAX_NAME_BYTES} bytes").into());
    }
    Ok(())
}

/// Qualifies a name with its package, namespace or enclosing message.
pub fn full_name(scope: &str, name: &str) -> Result<String, DecodeFailure> {
    check_length(scope.len() + 1 + name.len())?;
    Ok(if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") })
}
