//! Reads a coordinator's partition, entry by entry.

use milena_cluster::coordinator::{ProducerIdentity, ReplayedRecord};
use milena_coordinators::key_migration::LogEntry;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::{Batch, TimestampType};
use milena_protocol::record::compression::{Compression, decompress};
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;
use milena_replication::replicas::replay::each_batch;
use milena_storage::{LogReader, is_placeholder};

/// The largest size of a batch's records after decompression.
const MAX_PLAIN_BYTES: usize = 256 << 20;

/// Visits every entry of a log. Returns the offset of the last batch that covers lost records.
/// Blocks.
///
/// # Errors
/// When the log cannot be read. What was built from the entries is then incomplete.
pub(super) fn read_log(
    reader: &LogReader,
    visit: &mut dyn FnMut(LogEntry<'_>),
) -> Result<Option<Offset>, String> {
    let (mut plain, mut last_gap) = (Vec::new(), None);
    let start = reader.offsets().log_start_offset;
    each_batch(reader, start, |batch| {
        if is_placeholder(batch) {
            last_gap = Some(batch.base_offset());
        }
        each_entry(batch, &mut plain, visit)
    })?;
    Ok(last_gap)
}

/// Visits the entries of a batch. `plain` is a buffer for decompression.
pub fn each_entry(
    batch: &Batch<'_>,
    plain: &mut Vec<u8>,
    visit: &mut dyn FnMut(LogEntry<'_>),
) -> Result<(), String> {
    let at = batch.base_offset();
    let attributes = batch.attributes();
    let producer = ProducerIdentity { id: batch.producer_id(), epoch: batch.producer_epoch() };
    let codec = attributes.codec().ok_or_else(|| format!("unknown codec in the batch at {at}"))?;
    let bytes = match codec {
        Compression::None => batch.records_bytes(),
        codec => {
            decompress(codec, batch.records_bytes(), MAX_PLAIN_BYTES, plain)
                .map_err(|error| format!("the batch at {at}: {error}"))?;
            plain
        }
    };
    for record in Records::new(bytes, batch.record_count()) {
        let record = record.map_err(|error| format!("the batch at {at}: {error}"))?;
        let key = record.key.unwrap_or_default();
        if attributes.is_control() {
            match ControlType::from_key(key) {
                Some(ControlType::Commit) => visit(LogEntry::Marker { producer, is_commit: true }),
                Some(ControlType::Abort) => visit(LogEntry::Marker { producer, is_commit: false }),
                _ => {}
            }
            continue;
        }
        let timestamp = match attributes.timestamp_type() {
            TimestampType::LogAppendTime => batch.max_timestamp(),
            TimestampType::CreateTime => {
                Timestamp(batch.base_timestamp().0.wrapping_add(record.timestamp_delta))
            }
        };
        let record = ReplayedRecord {
            offset: Offset(at.0 + i64::from(record.offset_delta)),
            transaction: attributes.is_transactional().then_some(producer),
            key,
            value: record.value,
        };
        visit(LogEntry::Record { record, batch_offset: at, timestamp });
    }
    Ok(())
}
