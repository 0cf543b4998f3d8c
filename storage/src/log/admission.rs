//! Validates a batch on the leader and chooses its stored form, before offsets are assigned.

use std::cell::RefCell;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::{
    Batch, BatchError, HEADER_BYTES, LENGTH_POSITION, LOG_OVERHEAD_BYTES, MAX_TIMESTAMP_POSITION,
    TimestampType, patch,
};
use milena_protocol::record::compression::{
    Compression, CompressionError, has_portable_header, recompress as recompress_records,
};
use milena_protocol::record::control::ControlType;
use milena_protocol::record::deliver_at::check_delivery_times;
use milena_protocol::record::expected_offset::{ConditionalAppend, expected_base_offset};
use milena_protocol::record::outline::{Outline, Outlines};
use milena_protocol::record::record::Records;
use milena_protocol::record::validate::{
    Invalid, MAX_PLAIN_BYTES, Rules, Scratch, Validated, validate,
};

use crate::config::{LogCompression, LogConfig, LogTimestamps, RecordValidation};
use crate::error::AppendError;
use crate::index::producers::{ProducerChange, ProducerWrite, TransactionMarker};

/// The factor by which a batch may exceed `max.message.bytes` after it is compressed again with the
/// same codec. Its producer has kept to the limit, and may have compressed it better.
const SAME_CODEC_GROWTH: usize = 2;

thread_local! {
    /// Memory for decompressed records, one per thread instead of one per log.
    static SCRATCH: RefCell<Scratch> = RefCell::default();
}

/// The origin of a batch that a leader appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer: everything is checked.
    Client,
    /// A coordinator of this broker, writing its own records or a transaction marker.
    Coordinator,
    /// The transaction coordinator, writing the marker of a transaction that bumped the epoch
    /// (KIP-1228).
    BumpedEpochMarker,
    /// The metadata quorum.
    Controller,
}

/// Validates a client's batch in place of [`validate`], and also examines its keys and values. It
/// returns a rejection of those separately, because that does not apply to the retry of a stored
/// batch.
pub type ContentCheck<'a> = &'a mut dyn FnMut(
    &Batch<'_>,
    &Rules,
    &mut Scratch,
) -> Result<(Validated, Option<Invalid>), Invalid>;

/// The form in which a batch is stored.
#[derive(Debug)]
pub(crate) enum StoredForm {
    /// The records as the client sent them, with this header.
    AsSent {
        /// The header, before the offset and epoch are assigned.
        head: [u8; HEADER_BYTES],
    },
    /// Rewritten, because the log's configuration requires it, or a client could not read it.
    Rebuilt {
        /// The whole batch, before the offset and epoch are assigned.
        batch: Vec<u8>,
        /// The log append time, if one was set.
        log_append_time: Option<Timestamp>,
    },
}

/// A validated batch in the form in which it will be stored.
#[derive(Debug)]
pub struct AdmittedBatch<'a> {
    pub(crate) batch: Batch<'a>,
    pub(crate) form: StoredForm,
    /// The only base offset at which the batch may be stored, for a conditional append.
    pub(crate) expected_offset: Option<Offset>,
    /// Why its contents admit it only as the retry of a stored batch.
    pub(crate) rejection: Option<Box<Invalid>>,
}

impl AdmittedBatch<'_> {
    /// Makes the append conditional, whatever the topic's settings are.
    #[must_use]
    pub fn only_at(self, offset: Offset) -> Self {
        Self { expected_offset: Some(offset), ..self }
    }

    /// Admits it only as the retry of a stored batch; any other is rejected with `code`.
    #[must_use]
    pub fn only_as_retry(self, code: ErrorCode) -> Self {
        let invalid = Invalid { code, message: String::new(), record_errors: Vec::new() };
        Self { rejection: Some(Box::new(invalid)), ..self }
    }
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
    /// Converts a parse error to the append error for it.
    pub fn not_a_batch(error: BatchError) -> Self {
        match error {
            // Old formats that are no longer accepted (KIP-724) and truncated batches are invalid;
            // an unknown format is corrupt.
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
/// [`AppendError::not_a_batch`], or `Invalid` if more bytes follow the batch.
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

/// Returns the next complete batch and the remaining bytes, or `None` at the end or at a truncated
/// batch.
pub(crate) fn next_complete_batch(bytes: &[u8]) -> Result<Option<(Batch<'_>, &[u8])>, AppendError> {
    match Batch::parse(bytes) {
        Ok(parsed) => Ok(Some(parsed)),
        Err(BatchError::Truncated { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Validates a batch against the log's limits and rules, its checksum and its own header.
pub(crate) fn admit<'a>(
    batch: Batch<'a>,
    config: &LogConfig,
    origin: AppendOrigin,
    now: Timestamp,
    check: Option<ContentCheck<'_>>,
) -> Result<AdmittedBatch<'a>, AppendError> {
    check_size(batch.total_bytes(), config, origin)?;
    batch.verify_crc()?;
    if origin != AppendOrigin::Client {
        let form = as_sent(&batch)?;
        return Ok(AdmittedBatch { batch, form, expected_offset: None, rejection: None });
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
        walk_records: config.record_validation == RecordValidation::Records
            || config.conditional_append != ConditionalAppend::Off
            || config.schedule_max_ms > Some(0),
    };
    let walk = |scratch: &mut Scratch| match check {
        None => validate(&batch, &rules, scratch).map(|validated| (validated, None)),
        Some(check) => check(&batch, &rules, scratch).map(|(it, why)| (it, why.map(Box::new))),
    };
    let (walked, plain) = SCRATCH.with_borrow_mut(|scratch| match config.compression {
        LogCompression::Fixed(target, _) if batch.attributes().codec() != Some(target) => {
            scratch.keeping_plain(walk)
        }
        _ => (walk(scratch), None),
    });
    let (validated, mut rejection) = walked?;
    let is_required = config.conditional_append == ConditionalAppend::Required;
    let mut expected_offset = None;
    if validated.has_instructions || is_required {
        expected_offset = read_instructions(&batch, config, now, &mut rejection)?;
    }
    let form = match rejection {
        Some(_) => as_sent(&batch)?,
        None => reshape(&batch, plain.as_deref(), config, &validated, now)?,
    };
    if let StoredForm::Rebuilt { batch, .. } = &form {
        check_fits_segment(batch.len(), config)?;
    }
    Ok(AdmittedBatch { batch, form, expected_offset, rejection })
}

/// Checks a client's batch as a log with this configuration does, without a log.
///
/// # Errors
/// Those of an append that do not depend on what the log holds.
pub fn check_batch(
    batch: Batch<'_>,
    config: &LogConfig,
    now: Timestamp,
    check: ContentCheck<'_>,
) -> Result<(), AppendError> {
    let admitted = admit(batch, config, AppendOrigin::Client, now, Some(check))?;
    admitted.rejection.map_or(Ok(()), |invalid| Err((*invalid).into()))
}

/// Checks the delivery times of a validated batch, and returns the offset that it expects.
#[inline(never)]
fn read_instructions(
    batch: &Batch<'_>,
    config: &LogConfig,
    now: Timestamp,
    rejection: &mut Option<Box<Invalid>>,
) -> Result<Option<Offset>, Invalid> {
    SCRATCH.with_borrow_mut(|scratch| {
        if let Some(max_ms) = config.schedule_max_ms.filter(|_| rejection.is_none()) {
            // The limit may have been lowered since the first attempt of a stored batch.
            *rejection = check_delivery_times(batch, now, max_ms, scratch).err().map(Box::new);
        }
        match config.conditional_append {
            ConditionalAppend::Off => Ok(None),
            mode => expected_base_offset(batch, mode == ConditionalAppend::Required, scratch),
        }
    })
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
    check_fits_segment(batch_bytes, config)
}

fn check_fits_segment(batch_bytes: usize, config: &LogConfig) -> Result<(), AppendError> {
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

/// Converts the batch to its stored form by setting its codec, log append time and largest
/// timestamp. `plain` has its decompressed records, if the validation has kept them.
fn reshape(
    batch: &Batch<'_>,
    plain: Option<&[u8]>,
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
    let keeps_records = target == source
        && validated.has_portable_body
        && has_portable_header(source, batch.records_bytes());
    if keeps_records && !stamps && validated.header_timestamp_matches {
        return as_sent(batch);
    }
    let mut bytes = if keeps_records {
        batch.bytes().to_vec()
    } else {
        recompress(batch, plain, config, source, (target, level))?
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

#[inline(never)]
fn recompress(
    batch: &Batch<'_>,
    plain: Option<&[u8]>,
    config: &LogConfig,
    source: Compression,
    target: (Compression, Option<i32>),
) -> Result<Vec<u8>, AppendError> {
    let growth = if target.0 == source { SAME_CODEC_GROWTH } else { 1 };
    let batch_bytes = (config.max_message_bytes as usize).saturating_mul(growth);
    let limit_bytes = batch_bytes.saturating_sub(HEADER_BYTES);
    let (codec, records) =
        plain.map_or((source, batch.records_bytes()), |it| (Compression::None, it));
    let changed = recompress_records(codec, records, MAX_PLAIN_BYTES, target, limit_bytes);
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
        .expect("max.message.bytes or MAX_PLAIN_BYTES keeps it within 31 bits");
    if let Some(field) = bytes.get_mut(LENGTH_POSITION..LENGTH_POSITION + 4) {
        field.copy_from_slice(&length.to_be_bytes());
    }
    Ok(bytes)
}

/// Reads the largest timestamp from a patched header.
pub(crate) fn max_timestamp(head: &[u8]) -> Timestamp {
    let field = head.get(MAX_TIMESTAMP_POSITION..).and_then(<[u8]>::first_chunk);
    Timestamp(field.map_or(-1, |bytes| i64::from_be_bytes(*bytes)))
}

/// Returns how a batch at `base_offset` changes the log's producer state.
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

/// Parses the transaction marker in a producer's control batch, and returns whether it aborts.
#[inline(never)]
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

/// Returns the offset of the last record left in a stored batch; compaction may have removed later
/// ones. `None` if the batch is empty or unreadable.
pub(crate) fn last_record_offset(batch: &Batch<'_>) -> Option<Offset> {
    SCRATCH.with(|scratch| {
        let mut scratch = scratch.borrow_mut();
        let outlines = Outlines::of(batch, MAX_PLAIN_BYTES, &mut scratch).ok()?;
        let last = outlines.last()?.ok()?;
        Some(batch.base_offset().plus(i64::from(last.offset_delta)))
    })
}

/// Returns the first `Some` that `wanted` produces for a record of a stored batch. `None` if the
/// batch is unreadable.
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
