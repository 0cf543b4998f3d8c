//! The readers of record batches besides validation: compaction, searches and header scans.

use bytes::Bytes;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::{Batch, crc32c};
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use milena_protocol::record::compression::Compression;
use milena_protocol::record::deliver_at::check_delivery_times;
use milena_protocol::record::expansion::estimate_plain_bytes;
use milena_protocol::record::expected_offset::{EXPECTED_OFFSET_HEADER, expected_base_offset};
use milena_protocol::record::outline::{Outlines, Scratch};
use milena_protocol::record::rebuild::stream::{rebuild, visit_records};
use milena_protocol::record::run::Batches;
use milena_runtime::telemetry::otlp::trace_parent::trace_parents;
use milena_storage::{ProducerSnapshot, remote_batches};

use crate::parser::{Harness, Outcome, unchanged};

pub const NOW: Timestamp = Timestamp(1_700_000_000_000);
/// The limit for decompressed records.
const PLAIN_BYTES: usize = 64 << 10;
const CRC_POSITION: usize = 17;
const TRACE_PARENT: &[u8] = b"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

/// Returns a batch of two records, of which the first has the headers that brokers read.
pub fn sample_batch(options: BatchOptions) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    let headers: &[(&str, Option<&[u8]>)] =
        &[(EXPECTED_OFFSET_HEADER, Some(b"0")), ("traceparent", Some(TRACE_PARENT))];
    builder.append(NOW, Some(b"key"), Some(b"value"), headers);
    builder.append(Timestamp(NOW.0 + 1), Some(b"other"), None, &[]);
    builder.build().expect("the batch is small")
}

/// Corrects the checksums of the leading batches, so that the code behind that check runs.
pub fn seal_batches(mut bytes: &mut [u8]) {
    while let Ok(length) = Batch::parse(bytes).map(|(batch, _)| batch.total_bytes()) {
        let (batch, rest) = std::mem::take(&mut bytes).split_at_mut(length);
        let crc = crc32c(&batch[CRC_POSITION + 4..]);
        batch[CRC_POSITION..CRC_POSITION + 4].copy_from_slice(&crc.to_be_bytes());
        bytes = rest;
    }
}

pub fn readers() -> Harness {
    let codecs = (0..5).filter_map(Compression::from_id);
    let seeds =
        codecs.map(|compression| sample_batch(BatchOptions { compression, ..Default::default() }));
    let mut scratch = Scratch::default();
    Harness::of_bytes(seeds, move |bytes| {
        let mut bytes = bytes.to_vec();
        seal_batches(&mut bytes);
        read(&bytes.into(), &mut scratch)
    })
}

fn read(bytes: &Bytes, scratch: &mut Scratch) -> Outcome {
    let _ = trace_parents(bytes).count();
    let _ = remote_batches::skip_empty(bytes, Offset(1));
    // Like the broker, which applies only the batches within the offsets of a log.
    let mut producers = ProducerSnapshot::default();
    for batch in Batches::new(bytes).filter(|it| (0..i64::MAX / 2).contains(&it.last_offset().0)) {
        producers.apply(batch.bytes());
    }
    let Ok((batch, _)) = Batch::parse(bytes) else { return Ok(false) };
    let _ = estimate_plain_bytes(&batch);
    let _ = check_delivery_times(&batch, batch.max_timestamp(), 1_000, scratch);
    let _ = expected_base_offset(&batch, true, scratch);
    let _ = remote_batches::find_record(&batch, Offset(1), NOW);
    let _ = Outlines::of(&batch, PLAIN_BYTES, scratch).map(Iterator::count);
    let mut rebuilt = Vec::new();
    let is_rebuilt = rebuild(&batch, PLAIN_BYTES, |_| true, None, &mut rebuilt).is_ok();
    let Some(before) = contents(&batch).filter(|_| is_rebuilt) else { return Ok(false) };
    let (batch, _) = Batch::parse(&rebuilt).map_err(|why| format!("a rebuilt batch: {why}"))?;
    unchanged(&before, contents(&batch).as_ref())
}

/// Returns the offset, the key and the value of each record.
fn contents(batch: &Batch<'_>) -> Option<Vec<String>> {
    let mut records = Vec::new();
    let visited = visit_records(batch, PLAIN_BYTES, |record| {
        records.push(format!("{} {:?} {:?}", record.offset_delta, record.key, record.value));
    });
    visited.ok().map(|()| records)
}
