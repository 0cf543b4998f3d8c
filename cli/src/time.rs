//! Formatting and parsing of times and durations.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use milena_protocol::ids::Timestamp;

/// Returns the current time.
pub fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

/// Formats the time elapsed since `at`, or a dash if it is unknown.
pub fn format_age(at: Timestamp, now: Timestamp) -> String {
    if at.0 < 0 {
        return "–".to_owned();
    }
    shown(Duration::from_millis(u64::try_from(now.0 - at.0).unwrap_or_default()))
}

/// Formats a duration in its two largest units.
pub fn shown(span: Duration) -> String {
    let seconds = span.as_secs();
    let (days, hours, minutes) = (seconds / 86_400, seconds / 3600 % 24, seconds / 60 % 60);
    match (days, hours, minutes) {
        (0, 0, 0) if seconds == 0 => format!("{} ms", span.as_millis()),
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, minutes) if seconds.is_multiple_of(60) => format!("{minutes} min"),
        (0, 0, minutes) => format!("{minutes} min {} s", seconds % 60),
        (0, hours, 0) => format!("{hours} h"),
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, 0, _) => format!("{days} d"),
        (days, hours, _) => format!("{days} d {hours} h"),
    }
}

/// Parses a duration such as `15m`.
///
/// # Errors
/// When the text is not a duration. The message explains the syntax.
pub fn span(text: &str) -> Result<Duration, String> {
    let found = || {
        let unit = text.chars().last()?;
        let seconds = match unit {
            's' => 1,
            'm' => 60,
            'h' => 3_600,
            'd' => 86_400,
            _ => return None,
        };
        let count: u64 = text.strip_suffix(unit)?.parse().ok()?;
        Some(Duration::from_secs(count.checked_mul(seconds)?))
    };
    found().ok_or_else(|| {
        format!("{text:?} is not a duration; use a value such as 90s, 15m, 2h or 7d")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_are_for_people() {
        let shown = |seconds| shown(Duration::from_secs(seconds));
        assert_eq!(super::shown(Duration::from_millis(12)), "12 ms");
        assert_eq!([shown(59), shown(61), shown(3_720)], ["59 s", "1 min 1 s", "1 h 2 min"]);
        assert_eq!([shown(90_000), shown(3_600), shown(120)], ["1 d 1 h", "1 h", "2 min"]);
        assert_eq!(format_age(Timestamp(-1), Timestamp(5)), "–");
        assert_eq!(format_age(Timestamp(1000), Timestamp(3000)), "2 s");
        assert_eq!(format_age(Timestamp(3000), Timestamp(1000)), "0 ms", "clocks differ");
    }

    #[test]
    fn durations_are_read() {
        assert_eq!(span("15m"), Ok(Duration::from_secs(900)));
        for bad in ["", "h", "1", "-1h", "1.5h", "2 h", "99999999999999999999d", "5ü"] {
            assert!(span(bad).is_err(), "{bad}");
        }
    }
}
