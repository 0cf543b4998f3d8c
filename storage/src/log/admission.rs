//! Deciding whether a leader may store a batch, and in what form, before it gets an offset.

use std::cell::RefCell;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::{
    Batch, BatchError, HEADER_BYTES, LENGTH_POSITION, LOG_OVERHEAD_BYTES, MAX_TIMESTAMP_POSITION,
    TimestampType, patch,
};
use milena_protocol::record::compression::{
    Compression, CompressionError, recompress as recompress_records,
};
use milena_protocol::record::control::ControlType;
use milena_protocol::record::outline::{Outline, Outlines};
use milena_protocol::record::record::Records;
use milena_protocol::record::validate::{
    Invalid, MAX_PLAIN_BYTES, Rules, Scratch, Validated, validate,
};

use crate::config::{LogCompression, LogConfig, LogTimestamps, RecordValidation};
use crate::error::AppendError;
use crate::index::producers::{ProducerChange, ProducerWrite, TransactionMarker};

thread_local! {
    /// Memory for decompressed records, one per thread instead of one per log.
    static SCRATCH: RefCell<Scratch> = RefCell::default();
}

/// Who wrote a batch that a leader is asked to append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer: everything is checked.
    Client,
    /// A coordinator of this broker, writing its own records or a transaction marker.
    Coordinator,
    /// The coordinator of a transaction whose end raised the epoch, writing its marker (KIP-1228).
    BumpedEpochMarker,
    /// The metadata quorum.
    Controller,
}

/// The form in which a batch is stored.
#[derive(Debug)]
pub(crate) enum StoredForm {
    /// With this header, and its records as the client sent them.
    AsSent {
        /// The header, without offset and epoch yet.
        head: [u8; HEADER_BYTES],
    },
    /// In another form, because a rule of the log demands it.
    Rebuilt {
        /// The whole batch, without offset and epoch yet.
        batch: Vec<u8>,
        /// What it was stamped with.
        log_append_time: Option<Timestamp>,
    },
}

/// A batch that a log takes, in the form in which it takes it.
#[derive(Debug)]
pub struct AdmittedBatch<'a> {
    pub(crate) batch: Batch<'a>,
    pub(crate) form: StoredForm,
}

impl From<Invalid> for AppendError {
    fn from(invalid: Invalid) -> Self {
        Self::Invalid {
            code: invalid.code,
            message: invalid.message,
            record_errors: invalid.record_errors,
        }
    }
}

impl From<BatchError> for AppendError {
    fn from(error: BatchError) -> Self {
        Self::Corrupt { reason: error.to_string() }
    }
}

impl AppendError {
    /// Why bytes that were to be appended are no batch.
    #[must_use]
    pub fn not_a_batch(error: BatchError) -> Self {
        match error {
            // Known formats that are not taken any more (KIP-724), and bytes that end before their
            // batch does, are invalid; a format that never was is corrupt.
            BatchError::BadMagic(0 | 1) | BatchError::Truncated { .. } => Self::Invalid {
                code: ErrorCode::INVALID_RECORD,
                message: error.to_string(),
                record_errors: Vec::new(),
            },
            error => error.into(),
        }
    }
}

/// Parses bytes that must be exactly one batch.
///
/// # Errors
/// [`AppendError::not_a_batch`], or `Invalid` where more bytes follow the batch.
pub fn single_batch(bytes: &[u8]) -> Result<Batch<'_>, AppendError> {
    let (batch, rest) = Batch::parse(bytes).map_err(AppendError::not_a_batch)?;
    if !rest.is_empty() {
        return Err(AppendError::Invalid {
            code: ErrorCode::INVALID_RECORD,
            message: "a partition's records must be exactly one batch".to_owned(),
            record_errors: Vec::new(),
        });
    }
    Ok(batch)
}

/// The next whole batch of a run, and what follows it; `None` at the end or at a cut batch.
pub(crate) fn next_complete_batch(bytes: &[u8]) -> Result<Option<(Batch<'_>, &[u8])>, AppendError> {
    match Batch::parse(bytes) {
        Ok(parsed) => Ok(Some(parsed)),
        Err(BatchError::Truncated { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Checks a batch against the limits and rules of a log, its checksum and its own claims.
pub(crate) fn admit(
    batch: Batch<'_>,
    config: &LogConfig,
    origin: AppendOrigin,
    now: Timestamp,
) -> Result<StoredForm, AppendError> {
    check_size(batch.total_bytes(), config, origin)?;
    batch.verify_crc()?;
    if origin != AppendOrigin::Client {
        return as_sent(&batch);
    }
    let rules = Rules {
        now,
        timestamp_type: match config.timestamp_type {
            LogTimestamps::CreateTime => TimestampType::CreateTime,
            LogTimestamps::LogAppendTime => TimestampType::LogAppendTime,
        },
        before_max_ms: config.timestamp_before_max_ms,
        after_max_ms: config.timestamp_after_max_ms,
        is_compacted: config.cleanup.compact,
        max_plain_record_bytes: config.max_decompressed_message_bytes as usize,
        walk_records: config.record_validation == RecordValidation::Records,
    };
    let validated = SCRATCH.with(|scratch| validate(&batch, &rules, &mut scratch.borrow_mut()))?;
    let form = reshape(&batch, config, &validated, now)?;
    if let StoredForm::Rebuilt { batch, .. } = &form {
        check_size(batch.len(), config, origin)?;
    }
    Ok(form)
}

fn check_size(
    batch_bytes: usize,
    config: &LogConfig,
    origin: AppendOrigin,
) -> Result<(), AppendError> {
    let limit_bytes = config.max_message_bytes as usize;
    if origin == AppendOrigin::Client && batch_bytes > limit_bytes {
        return Err(AppendError::TooLarge { batch_bytes, limit_bytes });
    }
    let segment_bytes = config.segment_bytes as usize;
    if batch_bytes > segment_bytes {
        return Err(AppendError::LargerThanSegment { batch_bytes, segment_bytes });
    }
    Ok(())
}

fn as_sent(batch: &Batch<'_>) -> Result<StoredForm, AppendError> {
    match batch.bytes().first_chunk() {
        Some(head) => Ok(StoredForm::AsSent { head: *head }),
        None => Err(AppendError::Corrupt { reason: "the batch has no header".to_owned() }),
    }
}

/// Gives the batch the form that the log stores: its codec, its stamp, its largest timestamp.
fn reshape(
    batch: &Batch<'_>,
    config: &LogConfig,
    validated: &Validated,
    now: Timestamp,
) -> Result<StoredForm, AppendError> {
    let stamps = config.timestamp_type == LogTimestamps::LogAppendTime;
    let source = batch.attributes().codec().unwrap_or_default();
    let (target, level) = match config.compression {
        LogCompression::Producer => (source, None),
        LogCompression::Fixed(target, level) => (target, level),
    };
    if target == source && !stamps && validated.header_timestamp_matches {
        return as_sent(batch);
    }
    let mut bytes = if target == source {
        batch.bytes().to_vec()
    } else {
        recompress(batch, config, source, (target, level))?
    };
    let (kind, max_timestamp) = if stamps {
        (TimestampType::LogAppendTime, now)
    } else {
        (TimestampType::CreateTime, validated.max_timestamp)
    };
    let attributes = batch.attributes().with_codec(target).with_timestamp_type(kind);
    patch::stamp(&mut bytes, attributes, max_timestamp);
    Ok(StoredForm::Rebuilt { batch: bytes, log_append_time: stamps.then_some(now) })
}

fn recompress(
    batch: &Batch<'_>,
    config: &LogConfig,
    source: Compression,
    target: (Compression, Option<i32>),
) -> Result<Vec<u8>, AppendError> {
    let limit_bytes = (config.max_message_bytes as usize).saturating_sub(HEADER_BYTES);
    let (plain, records) = (MAX_PLAIN_BYTES, batch.records_bytes());
    let changed = recompress_records(source, records, plain, target, limit_bytes);
    let records = changed.map_err(|error| match error {
        // Compression stopped at the limit, so the full size is not known.
        CompressionError::TooLarge { limit_bytes: limit } if limit == limit_bytes => {
            let limit_bytes = config.max_message_bytes as usize;
            AppendError::TooLarge { batch_bytes: limit_bytes + 1, limit_bytes }
        }
        error => AppendError::Corrupt { reason: error.to_string() },
    })?;
    let mut bytes = Vec::with_capacity(HEADER_BYTES + records.len());
    bytes.extend_from_slice(batch.bytes().get(..HEADER_BYTES).unwrap_or_default());
    bytes.extend_from_slice(&records);
    let length = i32::try_from(bytes.len() - LOG_OVERHEAD_BYTES)
        .expect("max.message.bytes, which bounds it, has 32 bits");
    if let Some(field) = bytes.get_mut(LENGTH_POSITION..LENGTH_POSITION + 4) {
        field.copy_from_slice(&length.to_be_bytes());
    }
    Ok(bytes)
}

/// The largest timestamp in a header that was patched.
pub(crate) fn max_timestamp(head: &[u8]) -> Timestamp {
    let field = head.get(MAX_TIMESTAMP_POSITION..).and_then(<[u8]>::first_chunk);
    Timestamp(field.map_or(-1, |bytes| i64::from_be_bytes(*bytes)))
}

/// What a batch that gets `base_offset` changes in what a log knows of producers.
pub(crate) fn producer_change(batch: &Batch<'_>, base_offset: Offset) -> ProducerChange {
    if batch.producer_id().0 < 0 {
        return ProducerChange::Nothing;
    }
    if !batch.attributes().is_control() {
        return ProducerChange::Write(ProducerWrite::of(batch, base_offset));
    }
    let marker = parse_transaction_marker(batch, base_offset);
    marker.map_or(ProducerChange::Nothing, |(marker, aborts)| ProducerChange::Marker {
        marker,
        aborts,
    })
}

/// The transaction marker that a control batch of a producer is, and whether it aborts.
fn parse_transaction_marker(
    batch: &Batch<'_>,
    base_offset: Offset,
) -> Option<(TransactionMarker, bool)> {
    let record = Records::new(batch.records_bytes(), 1).next()?.ok()?;
    let aborts = match ControlType::from_key(record.key?)? {
        ControlType::Abort => true,
        ControlType::Commit => false,
        _ => return None,
    };
    let (_, value) = record.value?.split_first_chunk::<2>()?;
    let coordinator_epoch = i32::from_be_bytes(*value.first_chunk::<4>()?);
    let marker = TransactionMarker {
        producer_id: batch.producer_id(),
        producer_epoch: batch.producer_epoch(),
        coordinator_epoch,
        offset: base_offset.plus(i64::from(batch.last_offset_delta())),
        timestamp: batch.max_timestamp(),
    };
    Some((marker, aborts))
}

/// The offset of the last record that a stored batch holds: compaction may have taken those behind
/// it. `None` where it has no record, or cannot be read.
pub(crate) fn last_record_offset(batch: &Batch<'_>) -> Option<Offset> {
    SCRATCH.with(|scratch| {
        let mut scratch = scratch.borrow_mut();
        let outlines = Outlines::of(batch, MAX_PLAIN_BYTES, &mut scratch).ok()?;
        let last = outlines.last()?.ok()?;
        Some(batch.base_offset().plus(i64::from(last.offset_delta)))
    })
}

/// The first record of a stored batch for which `wanted` has an answer. A batch that cannot be
/// read has none.
pub(crate) fn first_record<T>(
    batch: &Batch<'_>,
    wanted: impl FnMut(&Outline) -> Option<T>,
) -> Option<T> {
    batch.attributes().codec()?;
    SCRATCH.with(|scratch| {
        let mut scratch = scratch.borrow_mut();
        let outlines = Outlines::of(batch, MAX_PLAIN_BYTES, &mut scratch).ok()?;
        let mut wanted = wanted;
        outlines.map_while(Result::ok).find_map(|outline| wanted(&outline))
    })
}
