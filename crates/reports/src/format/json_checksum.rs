//! The checksum with which an import notices that decoded JSON was edited after its export.

use milena_protocol::record::batch::crc32c;
use serde_json::Value;

/// Returns the checksum of a document. It does not depend on whitespace or the order of fields.
pub fn of(json: &str) -> u32 {
    let tree = serde_json::from_str::<Value>(json).map(|mut tree| {
        tree.sort_all_objects();
        tree.to_string()
    });
    crc32c(tree.as_deref().unwrap_or(json).as_bytes())
}
