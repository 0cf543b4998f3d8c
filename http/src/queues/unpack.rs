//! Extracts the acquired records from their batches, a page at a time.

use std::collections::VecDeque;

use bytes::Bytes;
use milena_protocol::record::reader::{ReaderError, RecordReader, SizedRecord};
use milena_protocol::record::run::Batches;
use milena_protocol::record::{Batch, Compression};

use crate::records::read::{MAX_HEADERS, MAX_RECORD_BYTES, PAGE_BYTES};
use crate::records::record_view::ShownRecord;

/// Each offset moves from `pending` to `ready`, `unreadable` or `gaps`.
#[derive(Default)]
pub struct Unpacker {
    pub topic: String,
    pub partition: i32,
    pub batches: Bytes,
    pub pending: VecDeque<i64>,
    pub ready: VecDeque<ShownRecord>,
    /// Offsets, each with the reason.
    pub unreadable: Vec<(i64, String)>,
    /// The offsets whose records compaction has removed.
    pub gaps: Vec<i64>,
    /// The size of the next record if it exceeds a page, in bytes. The caller must reserve it.
    pub large_bytes: Option<usize>,
    /// The approximate size of `ready`.
    pub page_bytes: usize,
}

impl Unpacker {
    /// Whether a page may take too long for a thread of the runtime.
    pub fn is_costly(&self) -> bool {
        self.batches.len() > PAGE_BYTES
            || Batches::new(&self.batches)
                .any(|batch| batch.attributes().codec() != Some(Compression::None))
    }

    pub fn fill_page(&mut self) {
        let (batches, room) = (self.batches.clone(), self.large_bytes.take().unwrap_or(PAGE_BYTES));
        self.page_bytes = 0;
        for batch in Batches::new(&batches) {
            let end = batch.next_offset().0;
            while self.pending.front().is_some_and(|offset| *offset < end) {
                if self.page_bytes >= PAGE_BYTES || self.large_bytes.is_some() {
                    return;
                }
                if let Err(why) = self.read_batch(&batch, room) {
                    self.fail_before(end, &why.to_string());
                }
            }
        }
        // Only an intact batch shows that a record was removed.
        self.fail_before(i64::MAX, "its batch is damaged");
    }

    fn read_batch(&mut self, batch: &Batch<'_>, room: usize) -> Result<(), ReaderError> {
        let (base, end) = (batch.base_offset().0, batch.next_offset().0);
        let mut reader = RecordReader::verified(batch)?;
        while let Some(from) = self.pending.front().copied().filter(|offset| *offset < end)
            && self.page_bytes < PAGE_BYTES
        {
            let record = reader.read_from(from - base, room)?;
            let offset = match &record {
                Some(SizedRecord::Record(record)) => base + i64::from(record.offset_delta),
                Some(SizedRecord::Large(front)) => base + i64::from(front.offset_delta),
                None => end,
            };
            self.skip_before(offset.min(end));
            let is_acquired = self.pending.front() == Some(&offset);
            let Some(record) = record.filter(|_| is_acquired) else {
                if reader.is_finished() {
                    break;
                }
                continue;
            };
            match record {
                SizedRecord::Record(record) if record.header_count() as usize <= MAX_HEADERS => {
                    let shown =
                        ShownRecord::of(&self.topic, self.partition, batch, &record, offset);
                    self.page_bytes += shown.bytes();
                    self.ready.push_back(shown);
                    self.pending.pop_front();
                    continue;
                }
                SizedRecord::Large(front) if front.bytes <= MAX_RECORD_BYTES => {
                    self.large_bytes = Some(front.bytes);
                }
                _ => {
                    let limits = format!("{MAX_RECORD_BYTES} bytes or {MAX_HEADERS} headers");
                    self.fail_before(offset + 1, &format!("the record has more than {limits}"));
                }
            }
            break;
        }
        Ok(())
    }

    fn skip_before(&mut self, end: i64) {
        self.gaps.extend(self.pending.drain(..self.pending.partition_point(|it| *it < end)));
    }

    fn fail_before(&mut self, end: i64, why: &str) {
        let failed = self.pending.drain(..self.pending.partition_point(|it| *it < end));
        self.unreadable.extend(failed.map(|offset| (offset, why.to_owned())));
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Timestamp;
    use milena_protocol::record::{BatchBuilder, BatchOptions};

    use super::*;

    #[test]
    fn a_damaged_record_is_neither_delivered_nor_skipped() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(Timestamp(0), None, Some(b"job"), &[]);
        let intact = builder.build().unwrap();
        let value = intact.len() - 4;
        // The batch's length, the record's offset, and its value.
        for position in [size_of::<i64>(), value - 3, value] {
            let mut bytes = intact.to_vec();
            bytes[position] ^= 2;
            let mut unpacker =
                Unpacker { batches: bytes.into(), pending: [0].into(), ..Unpacker::default() };
            unpacker.fill_page();
            assert_eq!(unpacker.unreadable.len(), 1, "byte {position}");
        }
    }
}
