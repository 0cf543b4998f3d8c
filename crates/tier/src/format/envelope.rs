//! The frame around every structure in the bucket, and a reader for its fields.
//!
//! | bytes | field |
//! |---|---|
//! | 4 | magic, which names the structure |
//! | 2 | format version: 1, or 2 for the saved metadata |
//! | n | body |
//! | 4 | CRC-32C of everything before |
//!
//! All numbers are big-endian. A list or string starts with its length in 4 bytes.

use bytes::{BufMut as _, Bytes};
use milena_protocol::ids::Offset;
use milena_protocol::record::batch::crc32c;

use crate::error::TierError;

pub(crate) const CLUSTER: Magic = *b"MLTC";
pub(crate) const HEAD_BYTES: usize = 6;

pub(crate) type Magic = [u8; 4];

/// The version that is written. Saved metadata of version 1 has the same fields.
fn newest_version(magic: Magic) -> u16 {
    if magic == CLUSTER { 2 } else { 1 }
}

/// Frames the body that `write` appends.
pub(crate) fn seal(magic: Magic, write: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut bytes = magic.to_vec();
    bytes.put_u16(newest_version(magic));
    write(&mut bytes);
    bytes.put_u32(crc32c(&bytes));
    bytes.into()
}

/// Verifies the frame, and returns the body.
pub(crate) fn unseal(magic: Magic, key: &str, bytes: &Bytes) -> Result<Bytes, TierError> {
    let framed = bytes.split_last_chunk::<4>().filter(|(checked, _)| checked.len() >= HEAD_BYTES);
    let (checked, crc) = framed.ok_or_else(|| TierError::damaged(key, "it is truncated"))?;
    if crc32c(checked) != u32::from_be_bytes(*crc) {
        return Err(TierError::damaged(key, "its checksum is wrong"));
    }
    if !checked.starts_with(&magic) {
        return Err(TierError::damaged(key, "it holds another kind of object"));
    }
    let version = u16::from_be_bytes([checked[4], checked[5]]);
    if !(1..=newest_version(magic)).contains(&version) {
        return Err(TierError::NewerFormat { key: key.to_owned(), version });
    }
    Ok(bytes.slice(HEAD_BYTES..checked.len()))
}

/// Verifies the frame, and decodes the whole body with `read`.
pub(crate) fn decode<T>(
    magic: Magic,
    key: &str,
    bytes: &Bytes,
    read: impl FnOnce(&mut Fields<'_>) -> Option<T>,
) -> Result<T, TierError> {
    let body = unseal(magic, key, bytes)?;
    let mut fields = Fields(&body);
    let value = read(&mut fields).filter(|_| fields.0.is_empty());
    value.ok_or_else(|| TierError::damaged(key, "its fields are malformed"))
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(bytes.len() as u32);
    out.put_slice(bytes);
}

pub(crate) fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: fn(&mut Vec<u8>, &T)) {
    out.put_u32(items.len() as u32);
    items.iter().for_each(|item| put(out, item));
}

/// The unread part of a body. Every method returns `None` if it is too short.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl<'a> Fields<'a> {
    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*field)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    pub(crate) fn i32(&mut self) -> Option<i32> {
        self.array().map(i32::from_be_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_be_bytes)
    }

    pub(crate) fn i64(&mut self) -> Option<i64> {
        self.array().map(i64::from_be_bytes)
    }

    pub(crate) fn offset(&mut self) -> Option<Offset> {
        self.i64().map(Offset)
    }

    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.u32()? as usize;
        let (field, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(field)
    }

    pub(crate) fn string(&mut self) -> Option<String> {
        String::from_utf8(self.bytes()?.to_vec()).ok()
    }

    /// Memory grows with the items that are present, not with the declared count.
    pub(crate) fn list<T>(&mut self, read: fn(&mut Fields<'_>) -> Option<T>) -> Option<Vec<T>> {
        (0..self.u32()?).map(|_| read(self)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_metadata_is_written_in_version_2_and_read_in_both() {
        assert!(seal(CLUSTER, |_| {}).starts_with(b"MLTC\0\x02"));
        for (version, is_known) in [(0, false), (1, true), (2, true), (3, false)] {
            let mut bytes = [&CLUSTER[..], &[0, version], b"body"].concat();
            bytes.put_u32(crc32c(&bytes));
            assert_eq!(unseal(CLUSTER, "key", &bytes.into()).is_ok(), is_known, "{version}");
        }
    }
}
