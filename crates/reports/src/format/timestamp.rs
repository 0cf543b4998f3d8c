//! Timestamps as text: RFC 3339 with milliseconds, as in `2021-02-05T19:14:42.5Z`.

use jiff::SignedDuration;
use jiff::civil::{DateTime, datetime};
use jiff::fmt::temporal::Pieces;
use milena_protocol::ids::Timestamp;

/// [`jiff::Timestamp`] lacks the last day of 9999, which applications use for "never".
const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);

/// Reads an ISO 8601 time with its zone, to the millisecond. None if it is before 1970, or the text
/// has another form.
pub fn read(text: &str) -> Option<Timestamp> {
    let pieces = Pieces::parse(text).ok()?;
    let offset = SignedDuration::from_secs(pieces.to_numeric_offset()?.seconds().into());
    let since = pieces.date().to_datetime(pieces.time()?).duration_since(EPOCH) - offset;
    i64::try_from(since.as_millis()).ok().filter(|_| !since.is_negative()).map(Timestamp)
}

/// Writes a timestamp. None if a record has no timestamp, or one that RFC 3339 cannot express.
pub fn write(timestamp: Timestamp) -> Option<String> {
    let time = EPOCH.checked_add(SignedDuration::from_millis(timestamp.0)).ok()?;
    (timestamp != Timestamp::NONE && time.year() >= 0).then(|| format!("{time}Z"))
}

/// Returns the time that a number stands for, if it looks like seconds, milliseconds, microseconds
/// or nanoseconds since 1970 for a time from 2001 to 2096.
pub fn resembled_by(number: i64) -> Option<String> {
    let in_units = [number.saturating_mul(1_000), number, number / 1_000, number / 1_000_000];
    let recent = 1_000_000_000_000..4_000_000_000_000;
    write(Timestamp(in_units.into_iter().find(|milliseconds| recent.contains(milliseconds))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_read_to_the_millisecond() {
        let cases = [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("2021-02-05T19:14:42Z", Some(1_612_552_482_000)),
            ("2021-02-05T20:14:42.1239+01:00", Some(1_612_552_482_123)),
            ("2024-02-29T23:59:59.999Z", Some(1_709_251_199_999)),
            ("1969-12-31T23:59:59Z", None),
            ("2023-02-29T00:00:00Z", None),
            ("2021-02-05", None),
            ("1612552482000", None),
            ("", None),
        ];
        for (text, milliseconds) in cases {
            assert_eq!(read(text).map(|timestamp| timestamp.0), milliseconds, "{text}");
        }
    }

    /// A client must be able to send back a timestamp that it has read.
    #[test]
    fn timestamps_are_written_as_they_are_read() {
        for milliseconds in [0, 1, 1_612_552_482_000, 1_709_251_199_999, 253_402_300_799_999] {
            let text = write(Timestamp(milliseconds)).expect("a timestamp in the calendar");
            assert_eq!(read(&text), Some(Timestamp(milliseconds)), "{text}");
        }
        assert_eq!(write(Timestamp(1_612_552_482_500)).unwrap(), "2021-02-05T19:14:42.5Z");
        assert_eq!(write(Timestamp(-2_000)).unwrap(), "1969-12-31T23:59:58Z");
        assert_eq!(write(Timestamp(i64::MIN)), None);
        assert_eq!(write(Timestamp::NONE), None);
        assert_eq!(write(Timestamp(i64::MAX)), None);
    }
}
