//! How the write buffer and the sync journal say where bytes belong.

use std::path::Path;

use milena_protocol::ids::{Offset, Uuid};

/// A position in a segment of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentAddress<'a> {
    /// The name of the log's directory.
    pub(crate) directory: &'a str,
    pub(crate) topic_id: Uuid,
    pub(crate) base_offset: Offset,
    pub(crate) position: u64,
}

impl<'a> SegmentAddress<'a> {
    /// Returns the last part of a log's path.
    pub(crate) fn name_of(directory: &'a Path) -> &'a str {
        directory.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.topic_id.0);
        out.extend_from_slice(&self.base_offset.0.to_be_bytes());
        out.extend_from_slice(&self.position.to_be_bytes());
        // File names have at most 255 bytes.
        out.push(self.directory.len() as u8);
        out.extend_from_slice(self.directory.as_bytes());
    }

    /// Returns the address at the start of `bytes`, and what follows it.
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (topic_id, rest) = bytes.split_first_chunk()?;
        let (base_offset, rest) = rest.split_first_chunk()?;
        let (position, rest) = rest.split_first_chunk()?;
        let (len, rest) = rest.split_first()?;
        let (name, rest) = rest.split_at_checked(usize::from(*len))?;
        let is_name = |name: &&str| !name.contains('/') && !matches!(*name, "" | "." | "..");
        let address = Self {
            directory: std::str::from_utf8(name).ok().filter(is_name)?,
            topic_id: Uuid(*topic_id),
            base_offset: Offset(i64::from_be_bytes(*base_offset)),
            position: u64::from_be_bytes(*position),
        };
        Some((address, rest))
    }
}
