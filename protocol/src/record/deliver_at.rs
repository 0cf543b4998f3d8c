//! Scheduled delivery: the record header that names the earliest time at which a share group
//! receives a record. If a record repeats the header, the last one counts.

use std::ops::Range;

use crate::error_code::ErrorCode;
use crate::ids::Timestamp;
use crate::record::batch::Batch;
use crate::record::outline::{Outlines, Scratch};
pub use crate::record::record::DELIVER_AT_HEADER;
use crate::record::validate::{Invalid, MAX_PLAIN_BYTES};

/// The topic setting that limits how far ahead the header's time may be.
pub const SCHEDULE_MAX_CONFIG: &str = "milena.schedule.max.ms";

/// The number of digits of the latest time.
pub(super) const MAX_DIGITS: usize = 19;
/// These times end in 2001. Their sender means seconds, a delay, or the digits of a date.
const MISTAKEN: Range<i64> = 1..1_000_000_000_000;

/// Parses the header's value into milliseconds since 1970. Returns `None` unless it consists of
/// decimal digits only and fits into 63 bits.
pub fn parse_delivery_time(text: &[u8]) -> Option<i64> {
    if !(1..=MAX_DIGITS).contains(&text.len()) || !text.iter().all(u8::is_ascii_digit) {
        return None;
    }
    text.iter().fold(0_u64, |time, digit| time * 10 + u64::from(digit - b'0')).try_into().ok()
}

/// Checks the delivery times in a validated batch. They may be up to `max_ms` after `now`.
///
/// # Errors
/// INVALID_RECORD for the first record whose time is malformed, too distant, or implausibly old.
pub fn check_delivery_times(
    batch: &Batch<'_>,
    now: Timestamp,
    max_ms: i64,
    scratch: &mut Scratch,
) -> Result<(), Invalid> {
    let invalid = |index: i32, reason: String| Invalid {
        code: ErrorCode::INVALID_RECORD,
        message: format!("Record {index} of the batch: {reason}"),
        record_errors: vec![(index, reason)],
    };
    let mut outlines = Outlines::of(batch, MAX_PLAIN_BYTES, scratch)
        .map_err(|error| invalid(0, error.to_string()))?;
    for index in 0..batch.record_count() {
        let mut time = Some(0);
        outlines
            .visit_header(DELIVER_AT_HEADER, MAX_DIGITS + 1, &mut |value| {
                time = parse_delivery_time(value);
            })
            .map_err(|error| invalid(index, error.to_string()))?;
        let fault = match time {
            None => "must be milliseconds since 1970 in decimal digits".to_owned(),
            Some(time) if time > now.0 && max_ms == 0 => format!(
                "is {} ms ahead, but the topic does not allow delivery times; set its \
                 {SCHEDULE_MAX_CONFIG} to the longest delay",
                time.saturating_sub(now.0)
            ),
            Some(time) if time.saturating_sub(now.0) > max_ms => format!(
                "is {} ms ahead, but the topic's {SCHEDULE_MAX_CONFIG} is {max_ms}",
                time.saturating_sub(now.0)
            ),
            Some(time) if MISTAKEN.contains(&time) => {
                "looks like seconds or a delay; use milliseconds since 1970".to_owned()
            }
            Some(_) => continue,
        };
        return Err(invalid(index, format!("the header {DELIVER_AT_HEADER} {fault}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::builder::{BatchBuilder, BatchOptions};
    use crate::record::compression::Compression;

    /// Checks a batch whose second record has these header values, in every codec, with values that
    /// are smaller and larger than the decompression window. Returns the error's message.
    fn check(times: &[Option<&str>]) -> Option<String> {
        let mut results = Vec::new();
        for (id, value_bytes) in (0..5).flat_map(|id| [(id, 3), (id, 140_000)]) {
            let compression = Compression::from_id(id).unwrap();
            let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
            let headers: Vec<_> =
                times.iter().map(|it| (DELIVER_AT_HEADER, it.map(str::as_bytes))).collect();
            builder.append(Timestamp(1), None, None, &[("milena.deliver.ax", None)]);
            builder.append(Timestamp(1), None, Some(&vec![0; value_bytes]), &headers);
            let bytes = builder.build().unwrap();
            let (batch, _) = Batch::parse(&bytes).unwrap();
            let now = Timestamp(1_800_000_000_000);
            let result = check_delivery_times(&batch, now, 1_000, &mut Scratch::default());
            results.push(result.err().map(|invalid| invalid.message));
        }
        assert!(results.iter().all(|result| *result == results[0]), "{results:?}");
        results.remove(0)
    }

    #[test]
    fn past_times_and_those_within_the_limit_are_valid() {
        assert_eq!(check(&[]), None);
        for time in ["0", "1700000000000", "1800000001000"] {
            assert_eq!(check(&[Some("only the last counts"), Some(time)]), None);
        }
    }

    #[test]
    fn an_invalid_time_is_rejected_with_its_record_and_reason() {
        for (time, reason) in [
            (Some("1800000001001"), "1001 ms ahead"),
            (Some("1800000000"), "looks like seconds"),
            (Some("1800000000000.5"), "decimal digits"),
            (Some("60000"), "or a delay"),
            (Some("-1"), "decimal digits"),
            (Some("9223372036854775808"), "decimal digits"),
            (Some("000000000000000000001"), "decimal digits"),
            (None, "decimal digits"),
        ] {
            let message = check(&[time]).unwrap();
            assert!(message.starts_with("Record 1 ") && message.contains(reason), "{message}");
        }
    }
}
