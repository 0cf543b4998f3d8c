//! A record inside a batch, and its variable-length integers.
//!
//! Layout: varint length of the rest, `int8` attributes, varlong timestamp delta, varint offset
//! delta, varint key length (−1 null) and key, varint value length (−1 null) and value, varint
//! header count, and per header a key (never null) and a value (−1 null). Integers are zigzag
//! LEB128.

use std::borrow::Cow;
use std::hint::cold_path;

/// The header that names the only offset at which a record may be stored, as decimal text.
pub const EXPECTED_OFFSET_HEADER: &str = "milena.expected.offset";
/// The header that names a record's delivery time, in milliseconds since 1970 as decimal text.
pub const DELIVER_AT_HEADER: &str = "milena.deliver.at";

/// Whether a header of this name is an instruction to the broker that stores the record.
#[inline(always)]
pub fn is_instruction(name: &[u8]) -> bool {
    name == EXPECTED_OFFSET_HEADER.as_bytes() || name == DELIVER_AT_HEADER.as_bytes()
}

/// An error from parsing a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The bytes end inside a record.
    #[error("the batch ends inside a record")]
    Truncated,
    /// A variable-length integer is too long.
    #[error("a variable-length integer in a record is too long")]
    BadVarint,
    /// A length is negative or does not fit.
    #[error("a length in a record is negative or out of bounds")]
    BadLength,
}

/// Appends a zigzag varint or varlong.
pub fn put_varint(out: &mut Vec<u8>, value: i64) {
    let mut bits = ((value << 1) ^ (value >> 63)) as u64;
    while bits >= 0x80 {
        out.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    out.push(bits as u8);
}

/// Returns the encoded size of a zigzag varint, in bytes.
pub fn varint_bytes(value: i64) -> usize {
    let bits = ((value << 1) ^ (value >> 63)) as u64;
    (64 - (bits | 1).leading_zeros() as usize).div_ceil(7)
}

/// Reads varints and slices. Every read is bounds-checked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor<'a> {
    bytes: &'a [u8],
}

impl<'a> Cursor<'a> {
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    #[inline]
    pub(crate) fn remaining(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub(crate) fn byte(&mut self) -> Result<u8, RecordError> {
        let Some((first, rest)) = self.bytes.split_first() else {
            return fail(RecordError::Truncated);
        };
        self.bytes = rest;
        Ok(*first)
    }

    /// Reads a varint of at most `max_bits`, and leaves its sign in the lowest bit.
    #[inline(always)]
    fn zigzag_bits(&mut self, max_bits: u32) -> Result<u64, RecordError> {
        // Nearly all varints have one or two bytes.
        let bits;
        (bits, self.bytes) = match self.bytes {
            [first @ ..0x80, rest @ ..] => (u64::from(*first), rest),
            [first, second @ ..0x80, rest @ ..] => {
                (u64::from(first & 0x7f) | u64::from(*second) << 7, rest)
            }
            bytes => {
                let (bits, length) = long_varint(bytes, max_bits)?;
                if bits > u64::MAX >> (64 - max_bits) {
                    return Err(RecordError::BadVarint);
                }
                (bits, bytes.get(length..).unwrap_or_default())
            }
        };
        Ok(bits)
    }

    /// Reads a zigzag varint of at most 32 bits that must not be negative.
    #[inline(always)]
    fn length(&mut self) -> Result<usize, RecordError> {
        let bits = self.zigzag_bits(32)?;
        if bits & 1 == 0 { Ok(bits as usize >> 1) } else { fail(RecordError::BadLength) }
    }

    /// Reads a zigzag varint of at most 32 bits.
    #[inline(always)]
    pub(crate) fn varint(&mut self) -> Result<i32, RecordError> {
        let bits = self.zigzag_bits(32)? as u32;
        Ok((bits >> 1) as i32 ^ -((bits & 1) as i32))
    }

    /// Reads a zigzag varint of at most 64 bits.
    #[inline(always)]
    pub(crate) fn varlong(&mut self) -> Result<i64, RecordError> {
        let bits = self.zigzag_bits(64)?;
        Ok((bits >> 1) as i64 ^ -((bits & 1) as i64))
    }

    #[inline(always)]
    pub(crate) fn take(&mut self, length: usize) -> Result<&'a [u8], RecordError> {
        let Some((taken, rest)) = self.bytes.split_at_checked(length) else {
            return fail(RecordError::Truncated);
        };
        self.bytes = rest;
        Ok(taken)
    }

    /// Reads a length and that many bytes; −1 means null.
    #[inline(always)]
    pub(crate) fn nullable_bytes(&mut self) -> Result<Option<&'a [u8]>, RecordError> {
        match self.zigzag_bits(32)? {
            bits if bits & 1 == 0 => self.take(bits as usize >> 1).map(Some),
            1 => Ok(None),
            _ => fail(RecordError::BadLength),
        }
    }
}

#[inline(always)]
fn fail<T>(error: RecordError) -> Result<T, RecordError> {
    cold_path();
    Err(error)
}

/// Decodes an unsigned varint of at most `max_bits`, and returns it with its length in bytes.
///
/// It takes no `&mut Cursor`, so that the cursors of its callers can stay in registers.
#[cold]
fn long_varint(bytes: &[u8], max_bits: u32) -> Result<(u64, usize), RecordError> {
    let (mut value, mut shift) = (0, 0);
    for (index, byte) in bytes.iter().enumerate() {
        let bits = u64::from(byte & 0x7f);
        if shift >= max_bits || (bits << shift) >> shift != bits {
            return Err(RecordError::BadVarint);
        }
        value |= bits << shift;
        if *byte < 0x80 {
            return Ok((value, index + 1));
        }
        shift += 7;
    }
    Err(RecordError::Truncated)
}

/// One record, borrowed from its batch.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// The timestamp, relative to the batch's base timestamp.
    pub timestamp_delta: i64,
    /// The offset, relative to the batch's base offset.
    pub offset_delta: i32,
    /// The key, or `None` if it is null.
    pub key: Option<&'a [u8]>,
    /// The value; `None` is a tombstone.
    pub value: Option<&'a [u8]>,
    header_count: i32,
    header_bytes: &'a [u8],
    behind_timestamp: &'a [u8],
}

impl<'a> Record<'a> {
    /// Returns the record's bytes from the offset delta on, which are the same in any batch.
    pub fn behind_timestamp(&self) -> &'a [u8] {
        self.behind_timestamp
    }

    /// Returns the headers in order, including duplicates.
    pub fn headers(&self) -> Headers<'a> {
        Headers { left: self.header_count, cursor: Cursor::new(self.header_bytes) }
    }

    /// Returns the value of the last header with this name; `None` also if it is null.
    #[inline(always)]
    pub fn last_header(&self, name: &str) -> Option<&'a [u8]> {
        let (mut cursor, mut found) = (Cursor::new(self.header_bytes), None);
        for _ in 0..self.header_count {
            let (key, value) = (cursor.nullable_bytes().ok()?, cursor.nullable_bytes().ok()?);
            if key == Some(name.as_bytes()) {
                found = value;
            }
        }
        found
    }

    /// Checks that the header bytes contain exactly the declared number of valid headers, and
    /// returns whether one of them [is an instruction](is_instruction).
    ///
    /// # Errors
    /// The error of the first invalid header, or of bytes after the last one.
    #[inline(always)]
    pub(crate) fn check_headers(&self) -> Result<bool, RecordError> {
        let (mut cursor, mut has_instruction) = (Cursor::new(self.header_bytes), false);
        for _ in 0..self.header_count {
            let key_bytes = cursor.length()?;
            if is_instruction(cursor.take(key_bytes)?) {
                cold_path();
                has_instruction = true;
            }
            cursor.nullable_bytes()?;
        }
        if cursor.remaining() == 0 { Ok(has_instruction) } else { Err(RecordError::BadLength) }
    }

    /// The declared number of headers.
    pub fn header_count(&self) -> i32 {
        self.header_count
    }

    /// Reads a record at the cursor. Does not check its headers.
    #[inline(always)]
    pub(crate) fn read(cursor: &mut Cursor<'a>) -> Result<Self, RecordError> {
        let length = cursor.length()?;
        let mut body = Cursor::new(cursor.take(length)?);
        let _attributes = body.byte()?;
        let timestamp_delta = body.varlong()?;
        let behind_timestamp = body.bytes;
        let offset_delta = body.varint()?;
        let key = body.nullable_bytes()?;
        let value = body.nullable_bytes()?;
        let header_count = body.length()?;
        // A header has at least two bytes.
        let fits = header_count <= body.remaining() / 2;
        if !fits || (header_count == 0 && body.remaining() != 0) {
            return fail(RecordError::BadLength);
        }
        Ok(Self {
            timestamp_delta,
            offset_delta,
            key,
            value,
            header_count: header_count as i32,
            header_bytes: body.bytes,
            behind_timestamp,
        })
    }
}

/// A header: a key and a nullable value. Invalid UTF-8 in the key is replaced with U+FFFD, as in
/// Apache Kafka's consumer. The stored bytes do not change.
pub type Header<'a> = (Cow<'a, str>, Option<&'a [u8]>);

/// The headers of a record.
#[derive(Clone, Debug)]
pub struct Headers<'a> {
    left: i32,
    cursor: Cursor<'a>,
}

impl<'a> Headers<'a> {
    fn read(&mut self) -> Result<Header<'a>, RecordError> {
        let key = self.cursor.nullable_bytes()?.ok_or(RecordError::BadLength)?;
        Ok((String::from_utf8_lossy(key), self.cursor.nullable_bytes()?))
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = Result<Header<'a>, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left <= 0 {
            return None;
        }
        self.left -= 1;
        let header = self.read();
        if header.is_err() {
            self.left = 0;
        }
        Some(header)
    }
}

/// Reads the offset delta from the first bytes after a record's length.
///
/// # Errors
/// When the bytes are not the start of a record.
fn offset_delta(front: &[u8]) -> Result<i32, RecordError> {
    let mut cursor = Cursor::new(front);
    cursor.byte()?;
    cursor.varlong()?;
    cursor.varint()
}

/// Returns the number and the size in bytes of the records at the start of `bytes` whose offset
/// deltas are below `delta`. It stops at `max_count`, and before an incomplete or invalid record.
pub fn leading_records_below(bytes: &[u8], max_count: i32, delta: i64) -> (i32, usize) {
    fn split_first(bytes: &[u8]) -> Option<(i32, &[u8])> {
        let mut cursor = Cursor::new(bytes);
        let length = cursor.length().ok()?;
        let rest = bytes.get(bytes.len() - cursor.remaining()..)?;
        let (record, after) = rest.split_at_checked(length)?;
        Some((offset_delta(record).ok()?, after))
    }
    let (mut count, mut rest) = (0, bytes);
    while count < max_count
        && let Some((first, after)) = split_first(rest)
        && i64::from(first) < delta
    {
        (count, rest) = (count + 1, after);
    }
    (count, bytes.len() - rest.len())
}

/// Iterates over the records in decompressed bytes.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    cursor: Cursor<'a>,
    left: i32,
}

impl<'a> Records<'a> {
    /// Reads `count` records from `bytes`.
    pub fn new(bytes: &'a [u8], count: i32) -> Self {
        Self { cursor: Cursor::new(bytes), left: count }
    }

    /// Whether bytes are left after the last record.
    pub fn has_rest(&self) -> bool {
        self.cursor.remaining() != 0
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, RecordError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.left <= 0 {
            return None;
        }
        self.left -= 1;
        let record = Record::read(&mut self.cursor);
        if record.is_err() {
            self.left = 0;
        }
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_have_kafkas_bytes() {
        let vectors: &[(i64, &[u8])] = &[
            (0, &[0]),
            (-1, &[1]),
            (1, &[2]),
            (63, &[0x7e]),
            (-64, &[0x7f]),
            (64, &[0x80, 1]),
            (300, &[0xd8, 4]),
            (i32::MAX as i64, &[0xfe, 0xff, 0xff, 0xff, 0xf]),
            (i32::MIN as i64, &[0xff, 0xff, 0xff, 0xff, 0xf]),
        ];
        for (value, bytes) in vectors {
            let mut out = Vec::new();
            put_varint(&mut out, *value);
            assert_eq!(&out, bytes);
            assert_eq!(varint_bytes(*value), bytes.len());
            assert_eq!(Cursor::new(bytes).varint(), Ok(*value as i32));
            assert_eq!(Cursor::new(bytes).varlong(), Ok(*value));
        }
        for value in [i64::MIN, i64::MAX] {
            let mut out = Vec::new();
            put_varint(&mut out, value);
            assert_eq!(Cursor::new(&out).varlong(), Ok(value));
            assert_eq!(Cursor::new(&out).varint(), Err(RecordError::BadVarint));
        }
        assert_eq!(Cursor::new(&[0xff; 11]).varlong(), Err(RecordError::BadVarint));
        assert_eq!(Cursor::new(&[0x80]).varint(), Err(RecordError::Truncated));
    }
}
