//! Reads a coordinator's partition, entry by entry.

use milena_cluster::coordinator::{ProducerIdentity, ReplayedRecord};
use milena_coordinators::key_migration::LogEntry;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::{Batch, TimestampType};
use milena_protocol::record::budget::max_record_bytes;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::reader::{ReaderError, RecordReader, SizedRecord};
use milena_replication::replicas::replay::each_batch;
use milena_storage::{LogReader, is_placeholder};

/// Visits every entry of a log. Returns the offset of the last batch that covers lost records.
/// Blocks.
///
/// # Errors
/// When the log cannot be read. What was built from the entries is then incomplete.
pub(super) fn read_log(
    reader: &LogReader,
    visit: &mut dyn FnMut(LogEntry<'_>),
) -> Result<Option<Offset>, String> {
    let mut last_gap = None;
    let start = reader.offsets().log_start_offset;
    each_batch(reader, start, |batch| {
        if is_placeholder(batch) {
            last_gap = Some(batch.base_offset());
        }
        each_entry(batch, max_record_bytes(), visit)
    })?;
    Ok(last_gap)
}

/// Visits the entries of a batch. Fails at a record that decompresses to more than `max_bytes`.
pub fn each_entry(
    batch: &Batch<'_>,
    max_bytes: usize,
    visit: &mut dyn FnMut(LogEntry<'_>),
) -> Result<(), String> {
    let at = batch.base_offset();
    let attributes = batch.attributes();
    let producer = ProducerIdentity { id: batch.producer_id(), epoch: batch.producer_epoch() };
    let failed = |error: ReaderError| format!("the batch at {at}: {error}");
    let mut reader = RecordReader::of(batch).map_err(failed)?;
    while let Some(record) = reader.read(max_bytes.max(batch.total_bytes())).map_err(failed)? {
        let SizedRecord::Record(record) = record else {
            return Err(format!("the batch at {at} has a record of more than {max_bytes} bytes"));
        };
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
