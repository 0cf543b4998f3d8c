//! The current time, and parsing of durations and points in time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use milena_protocol::ids::Timestamp;
use milena_reports::format::duration::parse_duration;
use milena_reports::format::timestamp;

/// Returns the current time.
pub fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

/// Parses a duration such as `15m` or `1h30m`, or in ISO 8601, such as `PT1H30M`.
pub fn span(text: &str) -> Result<Duration, String> {
    parse_duration(text).ok_or_else(|| {
        format!("{text:?} is not a duration; use a value such as 90s, 15m, 1h30m or 7d")
    })
}

/// Parses a number of seconds, or a duration of whole seconds.
pub fn seconds(text: &str) -> Result<u64, String> {
    let whole = || span(text).ok().filter(|it| it.subsec_nanos() == 0).map(|it| it.as_secs());
    let seconds = text.parse().ok().or_else(whole);
    seconds.ok_or_else(|| "use whole seconds, or a duration such as 90s or 15m".to_owned())
}

/// Like [`seconds`], from one second to one day.
pub fn timeout_seconds(text: &str) -> Result<u64, String> {
    let seconds = Some(seconds(text)?).filter(|seconds| (1..=86_400).contains(seconds));
    seconds.ok_or_else(|| "use 1..=86400 seconds, or a duration from 1s to 1d".to_owned())
}

/// Parses a point in time: milliseconds since 1970, an ISO 8601 time with its zone, a date (its
/// start in UTC), or a duration before now.
///
/// # Errors
/// For any other text, and for a number in another unit. The message explains the syntax.
pub fn instant(text: &str) -> Result<Timestamp, String> {
    let ago = || {
        let age = span(text.strip_prefix('-').unwrap_or(text)).ok()?;
        Some(Timestamp(now().0.saturating_sub(i64::try_from(age.as_millis()).ok()?).max(0)))
    };
    let millis = text.parse::<i64>().ok().filter(|millis| *millis >= 0).map(Timestamp);
    if let Some(time) = millis.and_then(in_another_unit) {
        return Err(format!(
            "{text} looks like {time} in another unit than milliseconds; write that time instead"
        ));
    }
    let found = millis
        .or_else(|| timestamp::read(text))
        .or_else(|| timestamp::read(&format!("{text}T00:00:00Z")))
        .or_else(ago);
    found.ok_or_else(|| {
        format!(
            "{text:?} is not a time; use 2026-02-05T19:14:42Z (with its zone), 2026-02-05, a \
             duration before now such as 2h, or milliseconds since 1970"
        )
    })
}

/// Returns the time that a number probably stands for, if that is not milliseconds since 1970. As
/// milliseconds, it would be before or after all records.
pub fn in_another_unit(number: Timestamp) -> Option<String> {
    match timestamp::resembled_by(number.0) {
        Some(time) => (timestamp::read(&time) != Some(number)).then_some(time),
        None => without_separators(&number.0.to_string()),
    }
}

/// Recognizes a date of this century with an optional time, such as `20260205191442`.
fn without_separators(digits: &str) -> Option<String> {
    let rest = digits.strip_prefix("20").filter(|_| matches!(digits.len(), 8 | 12 | 14))?;
    let [year, month, day, hour, minute, second] =
        [0, 2, 4, 6, 8, 10].map(|at| rest.get(at..at + 2).unwrap_or("00"));
    let time = format!("20{year}-{month}-{day}T{hour}:{minute}:{second}Z");
    timestamp::read(&time).is_some().then_some(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read() {
        for text in ["90m", "90min", "1h30m", "5400000ms", "PT1H30M", "P0DT90M", "1.5h", "90 min"] {
            assert_eq!(span(text), Ok(Duration::from_secs(5_400)), "{text}");
        }
        for bad in
            ["", "h", "1", "-1h", "1us", "1M", "1mo", "99999999999999999999d", "5ü", "1h3", "P1M"]
        {
            assert!(span(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn timeouts_are_whole_seconds_up_to_a_day() {
        assert_eq!((timeout_seconds("120"), timeout_seconds("2m")), (Ok(120), Ok(120)));
        for bad in ["0", "2d", "1500ms", "-1"] {
            assert!(timeout_seconds(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_time_needs_no_seconds_and_its_zone_no_colon() {
        for text in ["2021-02-05T00:00Z", "2021-02-05T01:30:00+0130", "2021-02-04 23:00-01"] {
            assert_eq!(instant(text), Ok(Timestamp(1_612_483_200_000)), "{text}");
        }
    }

    #[test]
    fn times_are_absolute_or_before_now() {
        for text in ["1612483200000", "2021-02-05", "2021-02-05T01:00:00+01:00"] {
            assert_eq!(instant(text), Ok(Timestamp(1_612_483_200_000)), "{text}");
        }
        let (before, ago, after) = (now(), instant("2h").unwrap(), now());
        assert!((before.0..=after.0).contains(&(ago.0 + 7_200_000)));
        for bad in ["", "-1", "2021-02-05T19:14:42", "2021-02-30"] {
            assert!(instant(bad).is_err(), "{bad}");
        }
    }
}
