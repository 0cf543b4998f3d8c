//! Conditional appends: the record header that names the only offset at which a record may be
//! stored, and the error message that reports a conflict.
//!
//! The condition holds for each record, because most clients choose their batches themselves. If a
//! record repeats the header, the last one counts.

use crate::error_code::ErrorCode;
use crate::ids::Offset;
use crate::record::batch::Batch;
use crate::record::compression::Compression;
use crate::record::outline::{OutlineError, Outlines, Scratch};
pub use crate::record::record::EXPECTED_OFFSET_HEADER;
use crate::record::record::{Record, Records};
use crate::record::validate::{Invalid, MAX_PLAIN_BYTES};

/// The topic setting that requires or ignores the header.
pub const CONDITIONAL_APPEND_CONFIG: &str = "milena.conditional.append";

/// The number of digits of the largest offset.
const MAX_DIGITS: usize = 19;

/// How a topic treats the header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConditionalAppend {
    /// As any other header, for a topic to which clients copy records with their headers.
    Off,
    /// A record with the header is stored only at that offset.
    #[default]
    Optional,
    /// In addition, a record without the header is rejected.
    Required,
}

/// A batch was rejected because it would not have been stored at its expected offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("offset conflict: expected offset {expected}, but the next offset is {next}")]
pub struct OffsetConflict {
    /// The offset at which the batch had to start.
    pub expected: Offset,
    /// The leader's log end offset. It may include records that are not committed yet.
    pub next: Offset,
}

impl OffsetConflict {
    /// Recognizes a conflict in the error of a Produce response.
    pub fn from_response(code: ErrorCode, message: &str) -> Option<Self> {
        if code != ErrorCode::INVALID_RECORD {
            return None;
        }
        let offsets = message.strip_prefix("offset conflict: expected offset ")?;
        let (expected, next) = offsets.split_once(", but the next offset is ")?;
        Some(Self { expected: Offset(expected.parse().ok()?), next: Offset(next.parse().ok()?) })
    }
}

/// Parses an offset that consists of decimal digits only.
pub fn parse_offset(text: &[u8]) -> Option<Offset> {
    if text.len() > MAX_DIGITS || !text.iter().all(u8::is_ascii_digit) {
        return None;
    }
    str::from_utf8(text).ok()?.parse().ok().map(Offset)
}

/// Returns the base offset that the records of a validated batch expect, or `None` if no record has
/// the header.
///
/// # Errors
/// INVALID_RECORD if a header is not an offset, if two records contradict each other, or if
/// `is_required` and a record has no header.
pub fn expected_base_offset(
    batch: &Batch<'_>,
    is_required: bool,
    scratch: &mut Scratch,
) -> Result<Option<Offset>, Invalid> {
    let mut condition = BatchCondition { is_required, index: 0, base: None };
    if batch.attributes().codec() == Some(Compression::None) {
        for record in Records::new(batch.records_bytes(), batch.record_count()) {
            let record = record.map_err(|error| condition.unreadable(error.into()))?;
            condition.add(header_of(&record))?;
        }
    } else {
        let mut outlines = Outlines::of(batch, MAX_PLAIN_BYTES, scratch)
            .map_err(|error| condition.unreadable(error))?;
        for _ in 0..batch.record_count() {
            let mut header = ExpectedOffset::Absent;
            outlines
                .visit_header(EXPECTED_OFFSET_HEADER, MAX_DIGITS + 1, &mut |value| {
                    header = ExpectedOffset::parse(value);
                })
                .map_err(|error| condition.unreadable(error))?;
            condition.add(header)?;
        }
    }
    Ok(condition.base)
}

#[derive(Clone, Copy)]
enum ExpectedOffset {
    Absent,
    Malformed,
    At(Offset),
}

impl ExpectedOffset {
    fn parse(value: &[u8]) -> Self {
        parse_offset(value).map_or(Self::Malformed, Self::At)
    }
}

fn header_of(record: &Record<'_>) -> ExpectedOffset {
    let headers = record.headers().map_while(Result::ok);
    match headers.filter(|(name, _)| name == EXPECTED_OFFSET_HEADER).last() {
        Some((_, value)) => ExpectedOffset::parse(value.unwrap_or_default()),
        None => ExpectedOffset::Absent,
    }
}

/// What the records before `index` expect.
struct BatchCondition {
    is_required: bool,
    index: i32,
    base: Option<Offset>,
}

impl BatchCondition {
    fn add(&mut self, header: ExpectedOffset) -> Result<(), Invalid> {
        match header {
            ExpectedOffset::Absent if self.is_required => {
                return Err(self.invalid(format!(
                    "the header {EXPECTED_OFFSET_HEADER} is missing, but the topic has \
                     {CONDITIONAL_APPEND_CONFIG}=required"
                )));
            }
            ExpectedOffset::Absent => {}
            ExpectedOffset::Malformed => {
                return Err(self.invalid(format!(
                    "the header {EXPECTED_OFFSET_HEADER} must be an offset in decimal digits"
                )));
            }
            ExpectedOffset::At(offset) => {
                let base = Offset(offset.0 - i64::from(self.index));
                if *self.base.get_or_insert(base) != base {
                    return Err(self.invalid(format!(
                        "it expects offset {offset}, which contradicts an earlier record; the \
                         records of a batch get consecutive offsets"
                    )));
                }
            }
        }
        self.index += 1;
        Ok(())
    }

    fn unreadable(&self, error: OutlineError) -> Invalid {
        self.invalid(error.to_string())
    }

    fn invalid(&self, reason: String) -> Invalid {
        Invalid {
            code: ErrorCode::INVALID_RECORD,
            message: format!("Record {} of the batch: {reason}", self.index),
            record_errors: vec![(self.index, reason)],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Timestamp;
    use crate::record::builder::{BatchBuilder, BatchOptions, NewHeader};

    /// Checks a batch whose records have these header values, in every codec, with values that are
    /// smaller and larger than the decompression window. Returns the base offset or the index of
    /// the invalid record.
    fn check(records: &[&[Option<&str>]], is_required: bool) -> Result<Option<i64>, i32> {
        let mut results = Vec::new();
        for (id, value_bytes) in (0..5).flat_map(|id| [(id, 3), (id, 140_000)]) {
            let compression = Compression::from_id(id).unwrap();
            let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
            for values in records {
                let mut headers: Vec<NewHeader<'_>> = vec![("milena.expected.offsex", Some(b"1"))];
                let named = values.iter().map(|it| (EXPECTED_OFFSET_HEADER, it.map(str::as_bytes)));
                headers.extend(named);
                headers.push(("trace", None));
                builder.append(Timestamp(1), None, Some(&vec![0; value_bytes]), &headers);
            }
            let bytes = builder.build().unwrap();
            let (batch, _) = Batch::parse(&bytes).unwrap();
            let result = expected_base_offset(&batch, is_required, &mut Scratch::default());
            results
                .push(result.map(|base| base.map(|it| it.0)).map_err(|it| it.record_errors[0].0));
        }
        assert!(results.iter().all(|result| *result == results[0]), "{results:?}");
        results[0]
    }

    #[test]
    fn any_record_of_a_batch_determines_its_base_offset() {
        assert_eq!(check(&[&[], &[]], false), Ok(None));
        assert_eq!(check(&[&[Some("7")], &[Some("8")]], true), Ok(Some(7)));
        assert_eq!(check(&[&[], &[], &[Some("9")], &[]], false), Ok(Some(7)));
    }

    #[test]
    fn the_last_of_repeated_headers_counts() {
        assert_eq!(check(&[&[Some("x"), Some("3"), Some("5")]], true), Ok(Some(5)));
    }

    #[test]
    fn contradicting_records_are_rejected() {
        assert_eq!(check(&[&[Some("7")], &[Some("7")]], false), Err(1));
    }

    #[test]
    fn a_required_header_must_be_on_every_record() {
        assert_eq!(check(&[&[Some("7")], &[]], true), Err(1));
    }

    #[test]
    fn a_header_that_is_not_an_offset_is_rejected() {
        let too_large = ["9223372036854775808", "000000000000000000001"];
        for text in ["", "-1", "+1", " 1", "1.0"].into_iter().chain(too_large) {
            assert_eq!(check(&[&[Some(text)]], false), Err(0), "{text:?}");
        }
        assert_eq!(check(&[&[None]], false), Err(0));
    }

    #[test]
    fn a_conflict_is_recognized_by_its_message() {
        let conflict = OffsetConflict { expected: Offset(5), next: Offset(7) };
        let parse =
            |message: &str| OffsetConflict::from_response(ErrorCode::INVALID_RECORD, message);
        assert_eq!(parse(&conflict.to_string()), Some(conflict));
        assert_eq!(parse("the batch cannot be read"), None);
    }
}
