//! The current time, and parsing of durations.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use milena_protocol::ids::Timestamp;

/// Returns the current time.
pub fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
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
    fn durations_are_read() {
        assert_eq!(span("15m"), Ok(Duration::from_secs(900)));
        for bad in ["", "h", "1", "-1h", "1.5h", "2 h", "99999999999999999999d", "5ü"] {
            assert!(span(bad).is_err(), "{bad}");
        }
    }
}
