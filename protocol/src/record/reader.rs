//! Reads the records of a batch one at a time, so that memory is needed for a single record only.
//!
//! A compressed batch of a few kilobytes can contain hundreds of megabytes, in many records or in
//! one. Unwanted records, and those larger than the caller's limit, are skipped as they are
//! decompressed. Uncompressed records are not copied.

use std::io::{BufRead, BufReader};

use super::batch::{Batch, BatchError};
use super::budget::{MemoryUse, Reservation};
use super::compression::{Compression, CompressionError, Decoder};
use super::record::{Cursor, Record, RecordError, leading_records_below};
use super::validate::MAX_PLAIN_BYTES;

/// How much is decompressed at a time, in bytes.
const WINDOW_BYTES: usize = 64 << 10;
/// The longest encoding of a record's length.
const MAX_LENGTH_BYTES: usize = 5;
/// The maximum combined size of a record's attributes, timestamp delta and offset delta, in bytes.
const FRONT_BYTES: usize = 1 + 10 + 5;

/// An error from reading the records of a batch.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReaderError {
    /// The batch's attributes name no codec.
    #[error("it has an unknown codec")]
    UnknownCodec,
    /// The batch's checksum does not match.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The records cannot be decompressed, or exceed the limit of a batch.
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// A record is invalid.
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// What the first bytes of a record say about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFront {
    /// The size of the record, without its length prefix.
    pub bytes: usize,
    /// The timestamp, relative to the batch's base timestamp.
    pub timestamp_delta: i64,
    /// The offset, relative to the batch's base offset.
    pub offset_delta: i32,
}

impl RecordFront {
    /// Also returns the size of the record with its length prefix.
    fn parse(start: &[u8]) -> Result<(Self, usize), RecordError> {
        let mut cursor = Cursor::new(start);
        let bytes = usize::try_from(cursor.varint()?).map_err(|_| RecordError::BadLength)?;
        let total_bytes = start.len() - cursor.remaining() + bytes;
        let mut body = Cursor::new(cursor.take(bytes.min(cursor.remaining()))?);
        body.byte()?;
        let (timestamp_delta, offset_delta) = (body.varlong()?, body.varint()?);
        Ok((Self { bytes, timestamp_delta, offset_delta }, total_bytes))
    }
}

/// A record, or only its front if it exceeds the limit.
#[derive(Debug)]
pub enum SizedRecord<'r> {
    /// A record within the limit.
    Record(Record<'r>),
    /// A record above the limit.
    Large(RecordFront),
}

/// Reads a batch within the process's [budget](super::budget), for which it may block. Do not keep
/// it while you wait for anything, or read another batch.
pub struct RecordReader<'a> {
    input: Input<'a>,
    remaining: i32,
    /// The part of the current record that has been taken from the input.
    record: Vec<u8>,
    /// The size of its other part.
    unread_bytes: usize,
    memory: Reservation,
}

impl<'a> RecordReader<'a> {
    /// Starts at the first record of a batch.
    ///
    /// # Errors
    /// Fails if the codec is unknown or the bytes do not match it.
    pub fn of(batch: &Batch<'a>) -> Result<Self, ReaderError> {
        let input = match batch.attributes().codec().ok_or(ReaderError::UnknownCodec)? {
            Compression::None => Input::Plain(batch.records_bytes()),
            codec => {
                let decoder = Decoder::begin(codec, batch.records_bytes(), MAX_PLAIN_BYTES)?;
                Input::Compressed(codec, Box::new(BufReader::with_capacity(WINDOW_BYTES, decoder)))
            }
        };
        let (remaining, memory) = (batch.record_count(), Reservation::default());
        Ok(Self { input, remaining, record: Vec::new(), unread_bytes: 0, memory })
    }

    /// As [`Self::of`], after verifying the batch's checksum.
    ///
    /// # Errors
    /// As [`Self::of`], and if the checksum does not match.
    pub fn verified(batch: &Batch<'a>) -> Result<Self, ReaderError> {
        batch.verify_crc()?;
        Self::of(batch)
    }

    /// Returns the next record, or its front if it is larger than `max_bytes`.
    ///
    /// # Errors
    /// Fails if the record cannot be decompressed or parsed.
    pub fn read(&mut self, max_bytes: usize) -> Result<Option<SizedRecord<'_>>, ReaderError> {
        self.read_from(i64::MIN, max_bytes)
    }

    /// As [`Self::read`], for the next record with an offset delta of at least `from`.
    ///
    /// # Errors
    /// As [`Self::read`], also for the records that it skips.
    pub fn read_from(
        &mut self,
        from: i64,
        max_bytes: usize,
    ) -> Result<Option<SizedRecord<'_>>, ReaderError> {
        let Some(front) = self.seek(from)? else { return Ok(None) };
        if front.bytes > max_bytes {
            return Ok(Some(SizedRecord::Large(front)));
        }
        let bytes = if self.record.is_empty() {
            self.input.window()?
        } else {
            self.memory.grow(MemoryUse::Records, front.bytes);
            let unread_bytes = std::mem::take(&mut self.unread_bytes);
            self.record.reserve_exact(unread_bytes);
            self.input.advance(unread_bytes, Some(&mut self.record))?;
            self.record.as_slice()
        };
        Ok(Some(SizedRecord::Record(Record::read(&mut Cursor::new(bytes))?)))
    }

    /// Whether all records that the batch declares have been returned or skipped.
    pub fn is_finished(&self) -> bool {
        self.remaining <= 0
    }

    /// Whether bytes follow the current record.
    pub(super) fn has_rest(&mut self) -> Result<bool, ReaderError> {
        self.input.advance(std::mem::take(&mut self.unread_bytes), None)?;
        Ok(!self.input.window()?.is_empty())
    }

    /// Moves to the next wanted record. If `self.record` is empty then, it is whole in the window.
    fn seek(&mut self, from: i64) -> Result<Option<RecordFront>, ReaderError> {
        while self.remaining > 0 {
            self.input.advance(std::mem::take(&mut self.unread_bytes), None)?;
            // A worker that takes one job at a time passes the earlier records in every call.
            let before_last = self.remaining - 1;
            let (passed, bytes) = leading_records_below(self.input.window()?, before_last, from);
            self.input.consume(bytes);
            self.remaining = before_last - passed;
            let front = self.read_front()?;
            if i64::from(front.offset_delta) >= from {
                return Ok(Some(front));
            }
        }
        Ok(None)
    }

    fn read_front(&mut self) -> Result<RecordFront, ReaderError> {
        self.record.clear();
        let window = self.input.window()?;
        if let Ok((front, total_bytes)) = RecordFront::parse(window)
            && total_bytes <= window.len()
        {
            self.unread_bytes = total_bytes;
            return Ok(front);
        }
        while self.record.len() < MAX_LENGTH_BYTES
            && self.record.last().is_none_or(|byte| byte & 0x80 != 0)
        {
            self.input.advance(1, Some(&mut self.record))?;
        }
        let length = Cursor::new(&self.record).varint()?;
        let length = usize::try_from(length).map_err(|_| RecordError::BadLength)?;
        self.input.advance(length.min(FRONT_BYTES), Some(&mut self.record))?;
        self.unread_bytes = length.saturating_sub(FRONT_BYTES);
        Ok(RecordFront::parse(&self.record)?.0)
    }
}

enum Input<'a> {
    Plain(&'a [u8]),
    Compressed(Compression, Box<BufReader<Decoder<'a>>>),
}

impl Input<'_> {
    /// Returns the next decompressed bytes, which are empty only at the end.
    fn window(&mut self) -> Result<&[u8], CompressionError> {
        match self {
            Self::Plain(bytes) => Ok(*bytes),
            Self::Compressed(codec, reader) => {
                reader.fill_buf().map_err(|error| Decoder::fault(*codec, MAX_PLAIN_BYTES, &error))
            }
        }
    }

    fn consume(&mut self, bytes: usize) {
        match self {
            Self::Plain(rest) => rest.consume(bytes),
            Self::Compressed(_, reader) => reader.consume(bytes),
        }
    }

    /// Passes some bytes, and appends them to `out` if there is one.
    fn advance(
        &mut self,
        mut left: usize,
        mut out: Option<&mut Vec<u8>>,
    ) -> Result<(), ReaderError> {
        while left > 0 {
            let window = self.window()?;
            let part = window.get(..left).unwrap_or(window);
            if part.is_empty() {
                return Err(RecordError::Truncated.into());
            }
            if let Some(out) = &mut out {
                out.extend_from_slice(part);
            }
            let passed = part.len();
            self.consume(passed);
            left -= passed;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Timestamp;
    use crate::record::builder::{BatchBuilder, BatchOptions};

    #[test]
    fn a_read_can_start_at_any_record_of_a_batch_with_several_windows() {
        for compression in [Compression::None, Compression::Zstd] {
            let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
            for index in 0..40 {
                builder.append(Timestamp(7), None, Some(&[index; 5_000]), &[]);
            }
            let bytes = builder.build().unwrap();
            let (batch, _) = Batch::parse(&bytes).unwrap();
            for from in 0..=40 {
                let mut reader = RecordReader::of(&batch).unwrap();
                let first = match reader.read_from(from.into(), 100_000).unwrap() {
                    Some(SizedRecord::Record(record)) => record.value.map(|value| value[0]),
                    _ => None,
                };
                assert_eq!(first, (from < 40).then_some(from), "{compression:?}");
            }
        }
    }

    #[test]
    fn a_large_record_is_passed_without_memory_for_it() {
        for compression in (0..=4).filter_map(Compression::from_id) {
            let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
            for size in [0, 1, 500_000, 3, 70_000, 200_000] {
                let value = vec![b'v'; size];
                builder.append(Timestamp(7), Some(b"key"), Some(&value), &[("h", Some(b"1"))]);
            }
            let bytes = builder.build().unwrap();
            let (batch, _) = Batch::parse(&bytes).unwrap();
            let (mut reader, mut sizes) = (RecordReader::verified(&batch).unwrap(), Vec::new());
            while let Some(record) = reader.read(100_000).unwrap() {
                sizes.push(match record {
                    SizedRecord::Record(record) => Ok(record.value.unwrap().len()),
                    SizedRecord::Large(front) => Err((front.offset_delta, front.bytes / 1000)),
                });
            }
            assert_eq!(sizes, [Ok(0), Ok(1), Err((2, 500)), Ok(3), Ok(70_000), Err((5, 200))]);
            assert!(!reader.has_rest().unwrap());
            assert!(reader.record.capacity() < 100_000);
        }
    }
}
