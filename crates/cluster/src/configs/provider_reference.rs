//! References to config providers, which have the form `${name:path:key}`.

/// What a dynamic setting must be instead. Resolving a reference would let a client use the node's
/// secrets, and its text must not become a password.
pub const EXPECTED_INSTEAD: &str =
    "the value itself, because config providers resolve only a node's own configuration";

/// Splits a text into the parts before, inside and after the next `${…}`.
pub fn next_reference(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_once("${")?;
    let (reference, behind) = rest.split_once('}')?;
    Some((before, reference, behind))
}

/// Whether a value names a provider. Without a colon, `${name}` may be a group of a pattern.
pub fn names_provider(value: &str) -> bool {
    std::iter::successors(next_reference(value), |(.., behind)| next_reference(behind))
        .any(|(_, reference, _)| reference.contains(':'))
}
