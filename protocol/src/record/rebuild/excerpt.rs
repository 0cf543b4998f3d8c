//! Some decompressed records of a batch, from which smaller batches are written without parsing.

use std::ops::Range;

use super::super::batch::{
    ATTRIBUTES_POSITION, Batch, CRC_POSITION, HEADER_BYTES, LENGTH_POSITION, LOG_OVERHEAD_BYTES,
    crc32c,
};
use super::super::budget::Reservation;
use super::super::compression::{Compression, decompress_in_budget};
use super::super::delivery_scan::delivery_time;
use super::super::record::{Cursor, Record};
use super::{RECORD_COUNT_POSITION, put};
use crate::ids::Offset;

/// The largest decompressed size of a batch from which an excerpt is made.
const MAX_BYTES: usize = 8 << 20;

/// Records of one batch, with its header.
#[derive(Debug)]
pub struct Excerpt {
    header: [u8; HEADER_BYTES],
    plain: Vec<u8>,
    records: Vec<ExcerptRecord>,
    _memory: Reservation,
}

/// A record of an [`Excerpt`].
#[derive(Clone, Copy, Debug)]
pub struct ExcerptRecord {
    /// Its offset in the log.
    pub offset: Offset,
    /// Its delivery time in milliseconds since 1970, or 0 if it has none.
    pub deliver_at: i64,
    /// Its encoded size.
    pub bytes: u32,
    position: u32,
}

impl Excerpt {
    /// Takes all records of a batch, as [`decompress_in_budget`] does. Returns `None` if they or
    /// their index exceed 8 MiB, or if the batch is damaged, which a new checksum would hide.
    pub fn of(batch: &Batch<'_>) -> Option<Self> {
        batch.verify_crc().ok()?;
        let count = usize::try_from(batch.record_count()).ok();
        let count = count.filter(|count| *count <= MAX_BYTES / size_of::<ExcerptRecord>())?;
        let (attributes, compressed) = (batch.attributes(), batch.records_bytes());
        let mut plain = Vec::new();
        let memory =
            decompress_in_budget(attributes.codec()?, compressed, MAX_BYTES, &mut plain).ok()?;
        let mut records = Vec::with_capacity(count);
        let (mut cursor, mut position) = (Cursor::new(&plain), 0);
        for _ in 0..batch.record_count() {
            let record = Record::read(&mut cursor).ok()?;
            let offset = batch.base_offset().plus(record.offset_delta.into());
            let bytes = (plain.len() - cursor.remaining()) as u32 - position;
            let deliver_at = delivery_time(&record).unwrap_or(0);
            records.push(ExcerptRecord { offset, deliver_at, bytes, position });
            position += bytes;
        }
        let mut header = *batch.bytes().first_chunk::<HEADER_BYTES>()?;
        let attributes = attributes.with_codec(Compression::None);
        put(&mut header, ATTRIBUTES_POSITION, attributes.0.to_be_bytes());
        Some(Self { header, plain, records, _memory: memory })
    }

    /// Copies some of its records, which must ascend.
    #[must_use]
    pub fn only(&self, mut records: Vec<ExcerptRecord>) -> Self {
        let mut plain = Vec::with_capacity(records.iter().map(|it| it.bytes as usize).sum());
        for record in &mut records {
            let bytes = self.bytes_of(record);
            record.position = plain.len() as u32;
            plain.extend_from_slice(bytes);
        }
        records.shrink_to_fit();
        Self { header: self.header, plain, records, _memory: Reservation::default() }
    }

    /// Returns its records at these offsets, in order.
    pub fn within(&self, offsets: &Range<Offset>) -> &[ExcerptRecord] {
        let index = |offset| self.records.partition_point(|record| record.offset < offset);
        self.records.get(index(offsets.start)..index(offsets.end)).unwrap_or_default()
    }

    /// The memory that it takes, in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.plain.capacity() + size_of_val(self.records.as_slice())
    }

    /// Appends an uncompressed batch with its records in these ascending spans. The offsets,
    /// timestamps and producer in the header stay those of the original batch.
    pub fn write(&self, spans: &[Range<Offset>], out: &mut Vec<u8>) {
        let (start, mut count) = (out.len(), 0_i32);
        out.extend_from_slice(&self.header);
        for record in spans.iter().flat_map(|span| self.within(span)) {
            out.extend_from_slice(self.bytes_of(record));
            count += 1;
        }
        let batch = out.get_mut(start..).unwrap_or_default();
        let length = (batch.len() - LOG_OVERHEAD_BYTES) as i32;
        put(batch, LENGTH_POSITION, length.to_be_bytes());
        put(batch, RECORD_COUNT_POSITION, count.to_be_bytes());
        let crc = crc32c(batch.get(ATTRIBUTES_POSITION..).unwrap_or_default());
        put(batch, CRC_POSITION, crc.to_be_bytes());
    }

    fn bytes_of(&self, record: &ExcerptRecord) -> &[u8] {
        let start = record.position as usize;
        self.plain.get(start..start + record.bytes as usize).unwrap_or_default()
    }
}
