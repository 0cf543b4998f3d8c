//! Reads the records that the node writes to another topic: dead letters, and copies to a schedule
//! target.
//!
//! They are read in steps, whose memory is reserved until they are written. The producer that
//! writes them takes as much again. A small step needs no reservation, so that a topic that does
//! not respond delays only large ones.

use std::ops::Range;

use bytes::Bytes;
use milena_protocol::ids::Offset;
use milena_protocol::record::budget::LARGE_BYTES;
use milena_protocol::record::expansion::estimate_plain_bytes;
use milena_protocol::record::reader::{ReaderError, RecordReader, SizedRecord};
use milena_protocol::record::record::Record;
use milena_protocol::record::run::Batches;
use milena_protocol::record::{Batch, Compression};
use milena_runtime::decompression::max_record_bytes;
use milena_runtime::system::blocking::run_in_place_if;
use tokio::sync::{Semaphore, SemaphorePermit};

const SMALL_STEP_BYTES: usize = 64 << 10;
/// How many full steps fit into the budget.
const STEPS: usize = 4;
/// The memory of a copy, apart from its contents.
const RECORD_BYTES: usize = 256;
/// The memory of a header, even of one that takes two bytes in its record.
const HEADER_BYTES: usize = size_of::<(String, Option<Bytes>)>();

/// What is copied, and from where.
#[derive(Clone, Copy)]
pub(super) struct CopyRequest<'a> {
    /// Batches of the log.
    pub(super) view: &'a [u8],
    /// The wanted offsets, in ascending order. Compaction may have left gaps.
    pub(super) spans: &'a [Range<Offset>],
    /// Whether the contents are needed. Otherwise each copy is empty.
    pub(super) has_contents: bool,
    /// Returns the name of a header in the copy, or `None` to omit it.
    pub(super) header_name: Option<fn(&str) -> Option<String>>,
    /// Whether the last write has failed. The step is then as small as possible.
    pub(super) is_retry: bool,
}

#[derive(Debug)]
pub(super) struct CopiedRecord {
    pub(super) offset: Offset,
    /// The copy, or why there is none.
    pub(super) copy: Result<RecordCopy, String>,
}

#[derive(Debug, Default)]
pub(super) struct RecordCopy {
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
    pub(super) headers: Vec<(String, Option<Bytes>)>,
    /// The size of its contents in memory.
    pub(super) size_bytes: usize,
}

/// The first of the wanted records. Keep it until they are written.
#[derive(Default)]
pub(super) struct CopyStep<'b> {
    pub(super) records: Vec<CopiedRecord>,
    /// The offset at which to continue, or `None` if the view has no batch with wanted offsets.
    pub(super) end: Option<Offset>,
    bytes: usize,
    /// The memory for the record at `end`, if it has not fitted.
    next_bytes: Option<usize>,
    memory: Option<SemaphorePermit<'b>>,
}

/// The memory for all copies of a node.
pub(super) struct CopyBudget {
    /// The size of the budget, and of the largest record after decompression.
    limit_bytes: usize,
    free_bytes: Semaphore,
}

impl Default for CopyBudget {
    fn default() -> Self {
        Self::new(max_record_bytes())
    }
}

impl CopyBudget {
    fn new(limit_bytes: usize) -> Self {
        Self { limit_bytes, free_bytes: Semaphore::new(limit_bytes) }
    }

    /// Reads the next step, which has at least one record if any is left. It may wait for memory,
    /// so drop the previous step first.
    pub(super) async fn read(&self, request: CopyRequest<'_>) -> CopyStep<'_> {
        let step_bytes = if request.is_retry { 0 } else { self.limit_bytes / STEPS };
        let is_costly = plain_bytes(request.view) > LARGE_BYTES;
        let mut memory = self.free_bytes.try_acquire_many(step_bytes as u32).ok();
        let mut room = SMALL_STEP_BYTES.max(if memory.is_some() { step_bytes } else { 0 });
        loop {
            let mut step = run_in_place_if(is_costly, || self.fill(&request, room));
            // Small steps through a costly batch would decompress it again and again.
            let is_enough = !step.records.is_empty() && (room >= step_bytes || !is_costly);
            let Some(next_bytes) = step.next_bytes.filter(|_| !is_enough) else {
                let unused = |it: &SemaphorePermit<'_>| it.num_permits().saturating_sub(step.bytes);
                drop(memory.as_mut().and_then(|it| it.split(unused(it))));
                step.memory = memory;
                return step;
            };
            drop((step, memory));
            room = next_bytes.max(step_bytes);
            memory = self.free_bytes.acquire_many(room.min(self.limit_bytes) as u32).await.ok();
        }
    }

    fn fill(&self, request: &CopyRequest<'_>, room: usize) -> CopyStep<'_> {
        let mut step = CopyStep::default();
        for batch in Batches::new(request.view) {
            let Some(last) = wanted_in(request.spans, &batch).last() else { continue };
            let count = step.records.len();
            step.end = Some(last.end);
            if let Err(error) = self.add_batch(&mut step, request, &batch, room) {
                // Every offset counts: that is why consumers have rejected the batch.
                step.records.truncate(count);
                let offsets = wanted_in(request.spans, &batch).flat_map(|it| it.start.0..it.end.0);
                for offset in offsets.map(Offset) {
                    step.omit(request, offset, format!("its batch is unreadable: {error}"));
                }
            }
            if step.next_bytes.is_some() {
                break;
            }
        }
        step
    }

    fn add_batch(
        &self,
        step: &mut CopyStep<'_>,
        request: &CopyRequest<'_>,
        batch: &Batch<'_>,
        room: usize,
    ) -> Result<(), ReaderError> {
        let mut reader = match batch.attributes().codec() {
            Some(Compression::None) => RecordReader::of(batch)?,
            // The read may end before the codec's own checksum.
            _ => RecordReader::verified(batch)?,
        };
        let (base, max_bytes) = (batch.base_offset(), self.limit_bytes.max(batch.total_bytes()));
        let (mut spans, mut next) = (wanted_in(request.spans, batch).peekable(), base);
        while let Some(span) = spans.peek() {
            let left = room.saturating_sub(step.bytes);
            let read_bytes = if request.has_contents { left.min(max_bytes) } else { 0 };
            let from = next.max(span.start).0 - base.0;
            let Some(record) = reader.read_from(from, read_bytes)? else { break };
            let offset = base.plus(i64::from(match &record {
                SizedRecord::Record(record) => record.offset_delta,
                SizedRecord::Large(front) => front.offset_delta,
            }));
            next = offset.plus(1);
            while spans.next_if(|span| span.end <= offset).is_some() {}
            if !spans.peek().is_some_and(|span| span.contains(&offset)) {
                continue;
            }
            spans.next_if(|span| span.end <= next);
            let needed_bytes = match &record {
                SizedRecord::Large(front) if front.bytes > max_bytes || !request.has_contents => {
                    step.omit(request, offset, too_large(front.bytes, max_bytes));
                    continue;
                }
                SizedRecord::Large(front) => front.bytes + RECORD_BYTES,
                SizedRecord::Record(record) => match size_of_copy(record, request, max_bytes) {
                    Ok(bytes) if bytes + RECORD_BYTES > left => bytes + RECORD_BYTES,
                    size => {
                        step.bytes += size.as_ref().map_or(0, |bytes| bytes + RECORD_BYTES);
                        let copy = size.map(|bytes| copy_of(record, request, bytes));
                        step.records.push(CopiedRecord { offset, copy });
                        continue;
                    }
                },
            };
            (step.end, step.next_bytes) = (Some(offset), Some(needed_bytes));
            break;
        }
        Ok(())
    }
}

impl CopyStep<'_> {
    /// Adds a record without its contents, which is a failure only if they are needed.
    fn omit(&mut self, request: &CopyRequest<'_>, offset: Offset, why: String) {
        let copy = if request.has_contents { Err(why) } else { Ok(RecordCopy::default()) };
        self.records.push(CopiedRecord { offset, copy });
    }
}

/// Returns the parts of ascending spans that are in a batch.
fn wanted_in<'s>(
    spans: &'s [Range<Offset>],
    batch: &Batch<'_>,
) -> impl Iterator<Item = Range<Offset>> + use<'s> {
    let (start, end) = (batch.base_offset(), batch.next_offset());
    let later = spans.iter().skip(spans.partition_point(|span| span.end <= start));
    let overlapping = later.take_while(move |span| span.start < end);
    overlapping.map(move |span| span.start.max(start)..span.end.min(end))
}

fn plain_bytes(view: &[u8]) -> usize {
    Batches::new(view).map(|batch| estimate_plain_bytes(&batch)).sum()
}

fn too_large(bytes: usize, max_bytes: usize) -> String {
    format!("it has {bytes} bytes after decompression, and this node copies at most {max_bytes}")
}

fn size_of_copy(
    record: &Record<'_>,
    request: &CopyRequest<'_>,
    max_bytes: usize,
) -> Result<usize, String> {
    let size = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let (mut bytes, mut count) = (size(record.key) + size(record.value), 0);
    for header in record.headers().take_while(|_| request.header_name.is_some()) {
        if count * HEADER_BYTES > max_bytes {
            return Err("it has more headers than this node has memory for".to_owned());
        }
        let (name, value) = header.map_err(|_| "its headers are unreadable")?;
        (bytes, count) = (bytes + name.len() + size(value), count + 1);
    }
    // A name that is not UTF-8 grows when it is converted.
    if bytes > max_bytes {
        return Err(too_large(bytes, max_bytes));
    }
    Ok(bytes + count * HEADER_BYTES)
}

fn copy_of(record: &Record<'_>, request: &CopyRequest<'_>, size_bytes: usize) -> RecordCopy {
    let own = |bytes: Option<&[u8]>| bytes.map(Bytes::copy_from_slice);
    let headers = request.header_name.map_or_else(Vec::new, |rename| {
        let headers = record.headers().flatten();
        headers.filter_map(|(name, value)| Some((rename(&name)?, own(value)))).collect()
    });
    RecordCopy { key: own(record.key), value: own(record.value), headers, size_bytes }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use milena_protocol::ids::Timestamp;
    use milena_protocol::record::{BatchBuilder, BatchOptions};

    use super::*;

    const LIMIT_BYTES: usize = 1 << 20;

    fn batch(sizes: &[usize]) -> Bytes {
        let options = BatchOptions { compression: Compression::Zstd, ..Default::default() };
        let mut builder = BatchBuilder::new(options);
        for size in sizes {
            builder.append(Timestamp(1), None, Some(&vec![0; *size]), &[]);
        }
        builder.build().unwrap()
    }

    /// Returns `None` if the read waits for memory.
    fn read<'b>(budget: &'b CopyBudget, view: &[u8], spans: &[(i64, i64)]) -> Option<CopyStep<'b>> {
        let spans = Vec::from_iter(spans.iter().map(|(start, end)| Offset(*start)..Offset(*end)));
        let (has_contents, header_name, is_retry) = (true, None, false);
        let request = CopyRequest { view, spans: &spans, has_contents, header_name, is_retry };
        budget.read(request).now_or_never()
    }

    fn sizes(step: &CopyStep<'_>) -> Vec<(i64, Option<usize>)> {
        let size = |record: &CopiedRecord| Some(record.copy.as_ref().ok()?.size_bytes);
        step.records.iter().map(|record| (record.offset.0, size(record))).collect()
    }

    #[test]
    fn a_record_above_the_limit_has_no_copy_and_its_neighbors_have() {
        let (budget, view) = (CopyBudget::new(LIMIT_BYTES), batch(&[1, LIMIT_BYTES, 2, 3, 4]));
        let step = read(&budget, &view, &[(0, 3), (4, 9)]).unwrap();
        assert_eq!(sizes(&step), [(0, Some(1)), (1, None), (2, Some(2)), (4, Some(4))]);
        assert_eq!(step.end, Some(Offset(5)));
    }

    #[test]
    fn large_steps_wait_for_each_other_and_small_ones_do_not() {
        let (budget, largest) = (CopyBudget::new(LIMIT_BYTES), LIMIT_BYTES - 20);
        let view = batch(&[100_000, 100_000, 100_000, largest, 5]);
        let first = read(&budget, &view, &[(0, 5)]).unwrap();
        assert_eq!((first.records.len(), first.end), (2, Some(Offset(2))));
        assert!(read(&budget, &view, &[(3, 5)]).is_none());
        drop(first);
        let whole_budget = read(&budget, &view, &[(3, 5)]).unwrap();
        assert_eq!(sizes(&whole_budget), [(3, Some(largest))]);
        assert!(read(&budget, &view, &[(0, 1)]).is_none());
        assert_eq!(sizes(&read(&budget, &view, &[(4, 5)]).unwrap()), [(4, Some(5))]);
        assert!(!read(&budget, &batch(&[100; 1000]), &[(0, 1000)]).unwrap().records.is_empty());
    }
}
