//! Reads PEM (RFC 7468), also in the forms that environment variables and container images give it:
//! lines joined by spaces or by nothing, or separated by `\n` escapes.

use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use super::store_error::StoreError;
use crate::text;

const BEGIN: &str = "-----BEGIN";
const END: &str = "-----END";
const DASHES: &str = "-----";

/// As tolerant as Java's decoder.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The text between a `BEGIN` line and its `END` line.
pub(super) struct PemBlock {
    /// Such as `PRIVATE KEY`.
    pub label: String,
    body: String,
    /// The position among the blocks of the text, from 1.
    number: usize,
}

impl PemBlock {
    /// Decodes the content.
    pub fn decode(&self) -> Result<Vec<u8>, StoreError> {
        if self.body.contains("Proc-Type:") {
            return Err(StoreError::OldKeyEncryption);
        }
        // A line with a colon is a header.
        let lines = self.body.lines().filter(|line| !line.contains(':'));
        let base64: String = lines.flat_map(str::split_whitespace).collect();
        let bytes = BASE64.decode(base64).ok().filter(|bytes| !bytes.is_empty());
        bytes.ok_or_else(|| malformed(self.number, "is not valid Base64"))
    }
}

/// Finds the blocks of a text. Other text, and blocks that are commented out by `#`, are skipped.
pub(super) fn blocks(bytes: &[u8]) -> Result<Vec<PemBlock>, StoreError> {
    let text = text::decode_or_latin1(bytes);
    let text = unescape(&text.map_err(|error| StoreError::Malformed(error.to_string()))?);
    let mut blocks = Vec::new();
    let mut rest = text.as_str();
    while let Some((before, after)) = rest.split_once(BEGIN) {
        rest = after;
        if before.trim_end_matches([' ', '\t']).ends_with('#') {
            continue;
        }
        let number = blocks.len() + 1;
        let block = split_block(after).ok_or_else(|| malformed(number, "has no matching END line"));
        let (label, body, after) = block?;
        blocks.push(PemBlock { label, body: body.to_owned(), number });
        rest = after;
    }
    Ok(blocks)
}

/// Splits the text after `BEGIN` into the label, the body, and the text after the block.
fn split_block(text: &str) -> Option<(String, &str, &str)> {
    let (label, rest) = text.split_once(DASHES)?;
    let (body, rest) = rest.split_once(END)?;
    let (end_label, rest) = rest.split_once(DASHES)?;
    let words: Vec<&str> = label.split_whitespace().collect();
    let is_match = end_label.split_whitespace().eq(words.iter().copied());
    (is_match && !body.contains(BEGIN)).then(|| (words.join(" "), body, rest))
}

/// Turns `\n`, `\r` and `\t`, with any number of backslashes, into line ends, and drops all other
/// backslashes, which continue lines or escape `/` and `=`.
fn unescape(text: &str) -> String {
    let mut parts = text.split('\\');
    let mut unescaped = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let after_escape = part.strip_prefix(['n', 'r', 't']);
        unescaped.extend(after_escape.map(|_| '\n'));
        unescaped.push_str(after_escape.unwrap_or(part));
    }
    unescaped
}

/// Even the label is not quoted: in a damaged text it may run into the key.
fn malformed(number: usize, problem: &str) -> StoreError {
    StoreError::Malformed(format!("PEM block {number} {problem}"))
}
