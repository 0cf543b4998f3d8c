//! Reads and rebuilds a batch one record at a time, for batches that are too large to decompress
//! as a whole.

use std::io::{self, Write};

use super::super::batch::{Batch, TimestampType};
use super::super::compression::{Compression, CompressionError, Encoder, Limited};
use super::super::reader::{ReaderError, RecordReader, SizedRecord};
use super::super::record::{Record, RecordError, put_varint};
use super::{Header, RebuildError, finish, timestamp_of};
use crate::ids::Timestamp;

/// Calls `visit` with each record of a batch, in order.
///
/// # Errors
/// [`RebuildError::TooLarge`] if one record exceeds `limit_bytes` or the codec's limits are
/// exceeded; another [`RebuildError`] if the records are invalid.
pub fn visit_records(
    batch: &Batch<'_>,
    limit_bytes: usize,
    mut visit: impl FnMut(&Record<'_>),
) -> Result<(), RebuildError> {
    let failed = |error: ReaderError| match error {
        ReaderError::Compression(CompressionError::TooLarge { .. }) => RebuildError::TooLarge,
        ReaderError::Compression(error) => RebuildError::Compression(error),
        ReaderError::Record(error) => RebuildError::Record(error),
        ReaderError::UnknownCodec | ReaderError::Batch(_) => {
            RebuildError::Compression(CompressionError::Corrupt(Compression::None))
        }
    };
    let mut reader = RecordReader::of(batch).map_err(failed)?;
    while let Some(record) = reader.read(limit_bytes).map_err(failed)? {
        let SizedRecord::Record(record) = record else { return Err(RebuildError::TooLarge) };
        visit(&record);
    }
    if reader.has_rest().map_err(failed)? {
        return Err(RebuildError::Record(RecordError::BadLength));
    }
    Ok(())
}

/// Writes the same batch to `out` as [`rebuild`](super::rebuild) does. `is_kept` is called twice
/// for each record, and must keep at least one.
///
/// # Errors
/// As [`visit_records`]; [`RebuildError::TooLarge`] also if the compressed result would be more
/// than `limit_bytes` larger than the batch.
pub fn rebuild(
    batch: &Batch<'_>,
    limit_bytes: usize,
    is_kept: impl Fn(&Record<'_>) -> bool,
    delete_horizon: Option<Timestamp>,
    out: &mut Vec<u8>,
) -> Result<(), RebuildError> {
    let mut base_timestamp = delete_horizon;
    let (mut max_timestamp, mut count, mut plain_bytes) = (Timestamp::NONE, 0, 0);
    let mut prefix = Vec::new();
    // The encoder must know the decompressed size in advance.
    visit_records(batch, limit_bytes, |record| {
        if is_kept(record) {
            let timestamp = timestamp_of(batch, record);
            encode_prefix(record, timestamp, *base_timestamp.get_or_insert(timestamp), &mut prefix);
            plain_bytes += prefix.len() + record.behind_timestamp().len();
            max_timestamp = max_timestamp.max(timestamp);
            count += 1;
        }
    })?;
    let base_timestamp = base_timestamp.unwrap_or(Timestamp::NONE);
    let codec = batch.attributes().codec().unwrap_or_default();
    let compressed = Limited::new(batch.total_bytes().saturating_add(limit_bytes));
    let mut encoder = Encoder::begin(codec, None, plain_bytes, compressed)
        .map_err(|error| codec_error(batch, &error))?;
    let mut written = Ok(());
    visit_records(batch, limit_bytes, |record| {
        if written.is_ok() && is_kept(record) {
            encode_prefix(record, timestamp_of(batch, record), base_timestamp, &mut prefix);
            written = encoder
                .write_all(&prefix)
                .and_then(|()| encoder.write_all(record.behind_timestamp()));
        }
    })?;
    let compressed =
        written.and_then(|()| encoder.finish()).map_err(|error| codec_error(batch, &error))?;
    if batch.attributes().timestamp_type() == TimestampType::LogAppendTime {
        max_timestamp = batch.max_timestamp();
    }
    let attributes = batch.attributes().with_delete_horizon(delete_horizon.is_some());
    let header = Header { attributes, base_timestamp, max_timestamp, count };
    finish(batch, &header, &compressed.into_bytes(), out)
}

/// Encodes a record's length, attributes and timestamp delta.
fn encode_prefix(record: &Record<'_>, timestamp: Timestamp, base: Timestamp, out: &mut Vec<u8>) {
    let delta = timestamp.0.wrapping_sub(base.0);
    let length = 1 + super::varint_bytes(delta) + record.behind_timestamp().len();
    out.clear();
    put_varint(out, length as i64);
    out.push(0);
    put_varint(out, delta);
}

fn codec_error(batch: &Batch<'_>, error: &io::Error) -> RebuildError {
    let codec = batch.attributes().codec().unwrap_or_default();
    match error.kind() {
        io::ErrorKind::FileTooLarge => RebuildError::TooLarge,
        _ => RebuildError::Compression(CompressionError::Corrupt(codec)),
    }
}
