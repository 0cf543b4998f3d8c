//! Reads the records of a batch one at a time, so that memory is needed for a single record only.
//!
//! A compressed batch of a few kilobytes can contain hundreds of megabytes, in many records or in
//! one. Unwanted records, and those larger than the caller's limit, are skipped as they are
//! decompressed.

use std::io::{BufRead, BufReader};

use milena_protocol::record::compression::Decoder;
use milena_protocol::record::record::{
    Record, RecordError, Records, leading_records_below, offset_delta,
};
use milena_protocol::record::validate::MAX_PLAIN_BYTES;
use milena_protocol::record::{Batch, Compression};

/// How much is decompressed at a time, in bytes.
const WINDOW_BYTES: usize = 64 << 10;
/// The maximum combined size of a record's attributes, timestamp delta and offset delta, in bytes.
const FRONT_BYTES: usize = 1 + 10 + 5;

pub struct BatchRecordReader<'a> {
    input: Box<dyn BufRead + 'a>,
    codec: Compression,
    remaining: i32,
    /// The current record, including its length prefix.
    record: Vec<u8>,
}

/// A record, or its size if it exceeds the limit.
pub enum SizedRecord<'p> {
    Record(Record<'p>),
    /// The size and the offset delta of a record above the limit. Nothing can be read after it.
    Large(usize, i32),
}

impl<'a> BatchRecordReader<'a> {
    /// Starts at the first record of a batch. Verifies its checksum, which HTTP clients cannot do.
    pub fn of(batch: &Batch<'a>) -> Result<Self, String> {
        batch.verify_crc().map_err(|error| error.to_string())?;
        let codec = batch.attributes().codec().ok_or("it has an unknown codec")?;
        let input: Box<dyn BufRead + 'a> = if codec == Compression::None {
            Box::new(batch.records_bytes())
        } else {
            let decoder = Decoder::begin(codec, batch.records_bytes(), MAX_PLAIN_BYTES);
            let decoder = decoder.map_err(|error| error.to_string())?;
            Box::new(BufReader::with_capacity(WINDOW_BYTES, decoder))
        };
        Ok(Self { input, codec, remaining: batch.record_count(), record: Vec::new() })
    }

    /// Returns the next record with an offset delta of at least `from`, or its size if it is larger
    /// than `room` bytes.
    pub fn next(&mut self, from: i64, room: usize) -> Result<Option<SizedRecord<'_>>, String> {
        while self.remaining > 0 {
            // A worker that takes one job at a time passes the earlier records in every call.
            let before_last = self.remaining - 1;
            let window = window_of(&mut self.input, self.codec)?;
            let (passed, bytes) = leading_records_below(window, before_last, from);
            self.input.consume(bytes);
            self.remaining = before_last - passed;
            self.record.clear();
            let length = self.length()?;
            let prefix_bytes = self.record.len();
            self.advance(length.min(FRONT_BYTES), true)?;
            let front = self.record.get(prefix_bytes..).unwrap_or_default();
            let delta = offset_delta(front).map_err(|error| error.to_string())?;
            let rest = length.saturating_sub(FRONT_BYTES);
            if i64::from(delta) < from {
                self.advance(rest, false)?;
                continue;
            }
            if length > room {
                self.remaining = 0;
                return Ok(Some(SizedRecord::Large(length, delta)));
            }
            self.advance(rest, true)?;
            let record = Records::new(&self.record, 1).next();
            let record = record.unwrap_or(Err(RecordError::Truncated));
            return Ok(Some(SizedRecord::Record(record.map_err(|error| error.to_string())?)));
        }
        Ok(None)
    }

    pub fn is_finished(&self) -> bool {
        self.remaining <= 0
    }

    fn length(&mut self) -> Result<usize, String> {
        let mut bits = 0_u64;
        for shift in (0..35).step_by(7) {
            self.advance(1, true)?;
            let byte = self.record.last().copied().unwrap_or_default();
            bits |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                let value = (bits >> 1) as i64 ^ -((bits & 1) as i64);
                let length = usize::try_from(value).map_err(|_| RecordError::BadLength);
                return length.map_err(|error| error.to_string());
            }
        }
        Err(RecordError::BadVarint.to_string())
    }

    /// Passes some bytes, and appends them to the current record if they are wanted.
    fn advance(&mut self, mut bytes: usize, are_wanted: bool) -> Result<(), String> {
        while bytes > 0 {
            let window = window_of(&mut self.input, self.codec)?;
            let part = &window[..window.len().min(bytes)];
            if are_wanted {
                self.record.extend_from_slice(part);
            }
            let passed = part.len();
            self.input.consume(passed);
            bytes -= passed;
        }
        Ok(())
    }
}

/// Returns the next decompressed bytes, of which there must be some.
fn window_of(input: &mut impl BufRead, codec: Compression) -> Result<&[u8], String> {
    match input.fill_buf() {
        Ok([]) => Err(RecordError::Truncated.to_string()),
        Ok(window) => Ok(window),
        Err(error) => Err(Decoder::fault(codec, MAX_PLAIN_BYTES, &error).to_string()),
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Timestamp;
    use milena_protocol::record::{BatchBuilder, BatchOptions};

    use super::*;

    #[test]
    fn a_read_can_start_at_any_record_of_a_batch_with_several_windows() {
        for compression in [Compression::None, Compression::Zstd] {
            let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
            for index in 0..40 {
                builder.append(Timestamp(7), None, Some(&[index; 5_000]), &[]);
            }
            let bytes = builder.build().expect("a batch");
            let (batch, _) = Batch::parse(&bytes).expect("a batch");
            for from in 0..=40 {
                let mut reader = BatchRecordReader::of(&batch).expect("there is such a codec");
                let first = match reader.next(from.into(), 100_000).expect("records") {
                    Some(SizedRecord::Record(record)) => record.value.map(|value| value[0]),
                    _ => None,
                };
                assert_eq!(first, (from < 40).then_some(from), "{compression:?}");
            }
        }
    }

    #[test]
    fn records_come_out_one_by_one() {
        for compression in [Compression::None, Compression::Gzip, Compression::Zstd] {
            let options = BatchOptions { compression, ..Default::default() };
            let mut builder = BatchBuilder::new(options);
            for size in [0, 1, 500_000, 3, 200_000] {
                let value = vec![b'v'; size];
                builder.append(Timestamp(7), Some(b"key"), Some(&value), &[("h", Some(b"1"))]);
            }
            let bytes = builder.build().expect("a batch");
            let (batch, _) = Batch::parse(&bytes).expect("a batch");
            let mut pieces = BatchRecordReader::of(&batch).expect("there is such a codec");
            let mut told = Vec::new();
            let mut from = 0;
            while let Some(piece) = pieces.next(from, 100_000).expect("records") {
                match piece {
                    SizedRecord::Record(record) => {
                        assert_eq!(record.key, Some(&b"key"[..]));
                        assert_eq!(record.headers().count(), 1);
                        told.push((record.offset_delta, record.value.map_or(0, <[u8]>::len)));
                    }
                    SizedRecord::Large(bytes, _) => told.push((-1, bytes - bytes % 1000)),
                }
                // The large record in the middle is skipped.
                from = if told.len() == 2 { 3 } else { 0 };
            }
            assert_eq!(told, [(0, 0), (1, 1), (3, 3), (-1, 200_000)]);
            assert!(pieces.record.capacity() < 100_000);
        }
    }
}
