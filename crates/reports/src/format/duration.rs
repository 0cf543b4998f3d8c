//! Human-readable durations and ages.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};
use milena_protocol::ids::Timestamp;

/// Parses a duration such as `15m` or `1h30m`, or in ISO 8601, such as `PT1H30M`. It must be whole
/// milliseconds, not negative, and without months or years, whose length varies.
pub fn parse_duration(text: &str) -> Option<Duration> {
    // To `jiff`, 09:30:00 is a duration too. People mean a time of day.
    let span: Span = Some(text).filter(|it| !it.contains(':'))?.parse().ok()?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    Duration::try_from(duration).ok().filter(|it| it.subsec_nanos().is_multiple_of(1_000_000))
}

/// Formats a duration in its two largest units, rounded down: `12 ms`, `1.2 s`, `45 s`, `3 min`,
/// `3 h 12 min` or `5 d 3 h`.
pub fn format_duration(duration: Duration) -> String {
    let (seconds, millis) = (duration.as_secs(), duration.subsec_millis());
    let two_units = |large, large_unit, small, small_unit| match small {
        0 => format!("{large} {large_unit}"),
        _ => format!("{large} {large_unit} {small} {small_unit}"),
    };
    match seconds {
        0 if millis > 0 => format!("{millis} ms"),
        1..10 if millis >= 100 => format!("{seconds}.{} s", millis / 100),
        0..60 => format!("{seconds} s"),
        60..3_600 => two_units(seconds / 60, "min", seconds % 60, "s"),
        3_600..86_400 => two_units(seconds / 3_600, "h", seconds / 60 % 60, "min"),
        _ => two_units(seconds / 86_400, "d", seconds / 3_600 % 24, "h"),
    }
}

/// Formats a duration in whole seconds, as [`format_duration`] does.
pub fn format_seconds(seconds: u64) -> String {
    format_duration(Duration::from_secs(seconds))
}

/// Formats the time from `then` until `now`, or a dash if `then` is unknown. A time in the future,
/// as clock skew can produce, counts as now.
pub fn format_age(then: Timestamp, now: Timestamp) -> String {
    if then.0 < 0 {
        return "–".to_owned();
    }
    format_duration(Duration::from_millis(u64::try_from(now.0 - then.0).unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_at_most_two_units() {
        for (millis, expected) in [
            (0, "0 s"),
            (12, "12 ms"),
            (1_240, "1.2 s"),
            (2_000, "2 s"),
            (42_900, "42 s"),
            (120_000, "2 min"),
            (725_000, "12 min 5 s"),
            (3_600_000, "1 h"),
            (11_520_000, "3 h 12 min"),
            (442_800_000, "5 d 3 h"),
        ] {
            assert_eq!(format_duration(Duration::from_millis(millis)), expected);
        }
    }

    #[test]
    fn a_time_of_day_is_no_duration() {
        for text in ["00:00:00", "09:30:00", "1d 09:30:00"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn ages_are_never_negative() {
        assert_eq!(format_age(Timestamp(-1), Timestamp(5)), "–");
        assert_eq!(format_age(Timestamp(1_000), Timestamp(3_000)), "2 s");
        assert_eq!(format_age(Timestamp(3_000), Timestamp(1_000)), "0 s");
    }
}
