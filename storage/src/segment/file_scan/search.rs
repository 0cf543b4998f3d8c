//! Searches for the first intact batch after damage.
//!
//! A record's value may hold valid batches, which must not become part of the log. Three things
//! tell them from the log's own:
//!
//! * If the damaged batch's length or its records lead to another header, nothing before that
//!   counts, unless the batch's checksum shows that it ends there.
//! * Otherwise the intact batches from a candidate on must fit between their neighbours: damage on
//!   either side of them has the size and the offsets of at least one batch.
//! * What follows them must not be the rest of a record and of its batch.
//!
//! A value that passes all three is the same on the disk as batches of the log. Only the copy of
//! another replica exposes it, which a repair uses.

use std::io;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::{
    ATTRIBUTES_POSITION, Batch, CRC_POSITION, HEADER_BYTES, MAGIC_POSITION, crc32c,
};
use milena_protocol::record::record::Records;

use super::{FileScan, LARGE_BATCH_BYTES};
use crate::segment::batch_check::{BatchCursor, BatchPrefix, PREFIX_BYTES};
use crate::segment::gap_witness::GapWitness;

/// Bytes that a search examines at a time.
const SEARCH_BYTES: usize = 64 << 10;
/// The length of a record without key, value and headers, in bytes.
const MIN_RECORD_BYTES: i64 = 6;

impl FileScan {
    /// Moves to the next possible header, and ends the damage there if it is one of the log's.
    pub(super) fn search(&mut self) -> io::Result<()> {
        let Some((start, base_offset)) = self.find_header(self.position)? else {
            self.position = self.size.min(self.position + SEARCH_BYTES as u64);
            return Ok(());
        };
        self.position = start;
        let mut found = None;
        let mut note = |batch: &Batch<'_>| found = Some(GapWitness::of(start, batch));
        let Ok((len, _)) = self.check_at(start, self.cursor, &mut note)? else {
            if start == self.claimed.end {
                self.claim(start)?;
            }
            self.position += 1;
            return Ok(());
        };
        let nested_end = if self.claimed.contains(&start) {
            (!self.is_end_of_claimed(start)?).then_some(self.claimed.end.min(start + len))
        } else if start == self.claimed.end {
            None
        } else if base_offset == self.cursor.next_offset
            && self.open.is_some_and(|open| start - open.start > HEADER_BYTES as u64)
        {
            // The damaged batch would have had no offset.
            Some(start + len)
        } else {
            self.end_of_nested(start, base_offset)?
        };
        match nested_end {
            Some(end) => self.position = end,
            None => self.end_damage(found),
        }
        Ok(())
    }

    /// Notes the bytes of the damaged batch at `start`, if its length or its records lead to
    /// another batch.
    pub(super) fn claim(&mut self, start: u64) -> io::Result<()> {
        let stated = self.length_at(start)?.map(|len| start + len as u64);
        self.claimed = start..start;
        for end in stated.into_iter().chain(self.end_of_records(start)?) {
            if end > self.claimed.end && self.is_boundary(end)? {
                self.claimed.end = end;
            }
        }
        Ok(())
    }

    /// The end of the valid, uncompressed records after the header at `start`, if there are any.
    fn end_of_records(&mut self, start: u64) -> io::Result<Option<u64>> {
        let first = start + HEADER_BYTES as u64;
        let (mut end, limit) = (first, self.size.min(start + LARGE_BATCH_BYTES as u64));
        while let Some((len @ MIN_RECORD_BYTES.., body)) = self.varint_at(end)?
            && body + len as u64 <= limit
        {
            let next = body + len as u64;
            let mut record = Records::new(self.window.bytes(end, (next - end) as usize)?, 1);
            if !record.all(|it| it.is_ok()) {
                break;
            }
            end = next;
        }
        Ok((end > first).then_some(end))
    }

    /// Whether the claimed length is damaged, and the batch really ends at `end`.
    fn is_end_of_claimed(&mut self, end: u64) -> io::Result<bool> {
        let bytes = self.window.bytes(self.claimed.start, (end - self.claimed.start) as usize)?;
        let Some((head, covered)) = bytes.split_at_checked(ATTRIBUTES_POSITION) else {
            return Ok(false);
        };
        Ok(head.get(CRC_POSITION..) == Some(&crc32c(covered).to_be_bytes()))
    }

    /// Returns the end of the intact batches from `start` on, if they are within a record.
    fn end_of_nested(&mut self, start: u64, base_offset: Offset) -> io::Result<Option<u64>> {
        let (mut end, mut cursor) = (start, self.cursor);
        while let Ok((len, next)) = self.check_at(end, cursor, &mut |_| ())? {
            (end, cursor) = (end + len, next);
            if end >= self.size || end - start > LARGE_BATCH_BYTES as u64 {
                return Ok(None);
            }
        }
        let fits = base_offset > self.cursor.next_offset
            && match self.find_intact(end + 1)? {
                Some((position, base)) => {
                    position - end >= HEADER_BYTES as u64 && base > cursor.next_offset
                }
                None => {
                    self.size - end >= PREFIX_BYTES as u64 || self.is_cut_header(end, cursor)?
                }
            };
        Ok((!fits || self.is_rest_of_batch(end)?).then_some(end))
    }

    /// Whether the bytes from `start` to the next batch are a record's headers and whole records.
    fn is_rest_of_batch(&mut self, start: u64) -> io::Result<bool> {
        let limit = self.size.min(start + LARGE_BATCH_BYTES as u64);
        let Some((headers, mut position)) = self.varint_at(start)? else { return Ok(false) };
        for _key_or_value in 0..2 * headers {
            match self.varint_at(position)? {
                Some((len @ -1.., next)) if next <= limit => position = next + len.max(0) as u64,
                _ => return Ok(false),
            }
        }
        while headers >= 0 && position <= limit {
            // One byte for no headers is also how a damaged batch begins.
            if position > start + 1 && self.is_boundary(position)? {
                return Ok(true);
            }
            match self.varint_at(position)? {
                Some((len @ MIN_RECORD_BYTES.., next)) => position = next + len as u64,
                _ => break,
            }
        }
        Ok(false)
    }

    /// The zigzag varint of up to five bytes at a position, and its end.
    fn varint_at(&mut self, position: u64) -> io::Result<Option<(i64, u64)>> {
        let bytes = self.window.bytes(position, 5)?;
        let Some(last) = bytes.iter().position(|byte| *byte < 0x80) else { return Ok(None) };
        let groups = bytes.iter().take(last + 1).rev();
        let bits = groups.fold(0, |bits, byte| bits << 7 | i64::from(byte & 0x7f));
        Ok(Some(((bits >> 1) ^ -(bits & 1), position + last as u64 + 1)))
    }

    /// Whether the last bytes of the file are the start of the next batch, rather than the zero
    /// that ends a record without headers.
    fn is_cut_header(&mut self, position: u64, cursor: BatchCursor) -> io::Result<bool> {
        let expected = cursor.next_offset.0.to_be_bytes();
        let bytes = self.window.bytes(position, expected.len())?;
        Ok(bytes.len() > 1 && expected.starts_with(bytes))
    }

    /// The position and base offset of the first batch with a matching checksum from `from` on.
    fn find_intact(&mut self, mut from: u64) -> io::Result<Option<(u64, Offset)>> {
        while from < self.size {
            let Some((position, base_offset)) = self.find_header(from)? else {
                from += SEARCH_BYTES as u64;
                continue;
            };
            if let Some(len) = self.readable_length_at(position)? {
                let batch = Batch::parse(self.window.bytes(position, len)?);
                if batch.is_ok_and(|(batch, _)| batch.verify_crc().is_ok()) {
                    return Ok(Some((position, base_offset)));
                }
            }
            from = position + 1;
        }
        Ok(None)
    }

    /// The first possible header within [`SEARCH_BYTES`], with its base offset.
    fn find_header(&mut self, from: u64) -> io::Result<Option<(u64, Offset)>> {
        let bytes = self.window.bytes(from, SEARCH_BYTES + MAGIC_POSITION)?;
        let offsets = self.cursor.next_offset..self.rules.offsets.end;
        Ok(bytes.windows(PREFIX_BYTES).zip(from..).find_map(|(prefix, position)| {
            let prefix = BatchPrefix::decode(prefix)?;
            offsets.contains(&prefix.base_offset).then_some((position, prefix.base_offset))
        }))
    }
}
