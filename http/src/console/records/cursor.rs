//! A position in a topic: an offset for each partition, written as `0-17.1-250`.

use std::collections::BTreeMap;

use crate::context::error::Failure;

/// Offsets by partition.
pub type Cursor = BTreeMap<i32, i64>;

pub fn parse(text: &str) -> Result<Cursor, Failure> {
    let entry = |part: &str| {
        let (partition, offset) = part.split_once('-')?;
        Some((partition.parse::<i32>().ok()?, offset.parse::<i64>().ok()?))
    };
    let entries: Option<Vec<_>> = text.split_terminator('.').map(entry).collect();
    let invalid = || Failure::bad_request("the position in this link is invalid; search again");
    Ok(entries.ok_or_else(invalid)?.into_iter().collect())
}

pub fn format(cursor: &Cursor) -> String {
    let entries = cursor.iter().map(|(partition, offset)| format!("{partition}-{offset}"));
    entries.collect::<Vec<_>>().join(".")
}
