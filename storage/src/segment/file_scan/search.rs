//! Searches for the first intact batch after damage.
//!
//! A record's value may hold valid batches, which must not become part of the log. The scan
//! resumes only on evidence:
//!
//! * If the damaged batch's length or its records lead to another header, nothing before that
//!   counts, unless the batch's checksum shows that it ends there.
//! * Otherwise intact batches must run from a candidate exactly to a recorded position: an entry of
//!   the offset index, a gap witness, a mark or the end of the file. Those that do not are part of
//!   the damage.
//!
//! A forged batch that ends with the last byte of the batch around it, and has offsets of that
//! batch, is the same on the disk as one of the log. The batches before the recorded position are
//! therefore unconfirmed, and must get neither an index entry nor a witness.

use std::io;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::{
    ATTRIBUTES_POSITION, Batch, CRC_POSITION, HEADER_BYTES, MAGIC_POSITION, crc32c,
};
use milena_protocol::record::record::Records;

use super::{FileScan, LARGE_BATCH_BYTES};
use crate::health::is_exhaustion;
use crate::segment::SegmentFileKind;
use crate::segment::batch_check::{BatchPrefix, PREFIX_BYTES};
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
            return self.follow_batches(base_offset, found);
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

    /// Ends the damage before the batch `first` at the position, if the batches from there on lead
    /// to a recorded position. Otherwise moves past them.
    fn follow_batches(&mut self, base_offset: Offset, first: Option<GapWitness>) -> io::Result<()> {
        let start = self.position;
        if start - self.claimed.start <= LARGE_BATCH_BYTES as u64
            && self.is_end_of_claimed(start)?
        {
            self.end_damage(first);
            return Ok(());
        }
        self.read_index()?;
        let (mut end, mut cursor) = (start, self.cursor);
        while !self.is_recorded(end, cursor.next_offset) {
            let Ok((len, next)) = self.check_at(end, cursor, &mut |_| ())? else {
                if cursor.next_offset >= self.allocated_from
                    && self.window.bytes(end, PREFIX_BYTES)? == [0; PREFIX_BYTES]
                {
                    break;
                }
                self.position = end;
                return Ok(());
            };
            (end, cursor) = (end + len, next);
        }
        self.end_damage(first);
        if let Some(range) = self.found.last_mut().filter(|_| end > start) {
            (range.unconfirmed, range.confirmed_position) = (base_offset..cursor.next_offset, end);
        }
        Ok(())
    }

    fn is_recorded(&self, position: u64, end_offset: Offset) -> bool {
        position == self.size
            || self.boundaries.confirm(position, end_offset)
            || self.witnesses.at(position).is_some_and(|it| end_offset <= it.base_offset)
    }

    /// An index file that is missing or unreadable confirms nothing.
    fn read_index(&mut self) -> io::Result<()> {
        let Some(index) = &self.unread_index else { return Ok(()) };
        let path = self.path.with_extension(SegmentFileKind::OffsetIndex.extension());
        let stored = match std::fs::read(path) {
            Err(error) if is_exhaustion(&error) => return Err(error),
            read => read.unwrap_or_default(),
        };
        for entries in [stored, index.encode_recent()] {
            self.boundaries.add_index(self.rules.offsets.start, &entries);
        }
        self.unread_index = None;
        Ok(())
    }

    /// The zigzag varint of up to five bytes at a position, and its end.
    fn varint_at(&mut self, position: u64) -> io::Result<Option<(i64, u64)>> {
        let bytes = self.window.bytes(position, 5)?;
        let Some(last) = bytes.iter().position(|byte| *byte < 0x80) else { return Ok(None) };
        let groups = bytes.iter().take(last + 1).rev();
        let bits = groups.fold(0, |bits, byte| bits << 7 | i64::from(byte & 0x7f));
        Ok(Some(((bits >> 1) ^ -(bits & 1), position + last as u64 + 1)))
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
