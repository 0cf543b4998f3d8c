//! Records as people read them, truncated so that a list of them has a bounded size.

use milena_client::dead_letters::Origin;
use milena_protocol::ids::Timestamp;

use super::record_view::{DisplayKind, ShownData, ShownRecord, ShownSchema};
use super::transactions::Uncommitted;

/// The number of characters that a list keeps of a key or a value.
pub const PREVIEW_CHARACTERS: usize = 300;

/// The start of a key or a value.
#[derive(Debug)]
pub struct DataPreview {
    pub text: String,
    pub kind: DisplayKind,
    pub is_truncated: bool,
    pub schema: Option<ShownSchema>,
}

impl DataPreview {
    /// Keeps the first `characters` characters of the displayed text.
    pub fn of(data: &ShownData, characters: usize) -> Self {
        let text = data.text();
        let end = text.char_indices().nth(characters).map(|(end, _)| end);
        Self {
            text: text[..end.unwrap_or(text.len())].to_owned(),
            kind: data.kind(),
            is_truncated: end.is_some(),
            schema: data.schema.clone(),
        }
    }
}

/// A record in a list.
#[derive(Debug)]
pub struct RecordPreview {
    pub partition: i32,
    pub offset: i64,
    pub time: Timestamp,
    pub key: Option<DataPreview>,
    pub value: Option<DataPreview>,
    pub header_count: usize,
    pub is_dead_letter: bool,
    pub transaction: Option<Uncommitted>,
}

impl RecordPreview {
    pub fn of(record: &ShownRecord) -> Self {
        let preview = |data: &ShownData| DataPreview::of(data, PREVIEW_CHARACTERS);
        Self {
            partition: record.partition_id,
            offset: record.offset,
            time: record.time(),
            key: record.key.as_ref().map(preview),
            value: record.value.as_ref().map(preview),
            transaction: record.transaction,
            header_count: record.headers.len(),
            is_dead_letter: record.headers.iter().any(|header| Origin::has_header(&header.name)),
        }
    }
}
