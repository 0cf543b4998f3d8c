//! The position at which a share group starts reading a partition.

use std::time::Duration;

use super::values::ConfigValue;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ShareOffsetReset {
    /// Start at the next new record.
    #[default]
    Latest,
    Earliest,
    /// Start at the first record that is not older than this.
    NotOlderThan(Duration),
}

/// `latest`, `earliest`, or `by_duration:` and an ISO 8601 duration in days and smaller units.
impl ConfigValue for ShareOffsetReset {
    fn read(text: &str, _: u64) -> Option<Self> {
        match text {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            _ => text.strip_prefix("by_duration:").and_then(duration).map(Self::NotOlderThan),
        }
    }
}

/// Parses `PnDTnHnMn.nS`. At least one unit must be present.
fn duration(text: &str) -> Option<Duration> {
    let text = text.strip_prefix('P')?;
    let (days, time) = text.split_once('T').unwrap_or((text, ""));
    let (days, rest) = amount(days, 'D')?;
    let (hours, time) = amount(time, 'H')?;
    let (minutes, time) = amount(time, 'M')?;
    let has_none = days.is_none() && hours.is_none() && minutes.is_none() && time.is_empty();
    let ends_early = text.ends_with('T') || !rest.is_empty();
    if has_none || ends_early {
        return None;
    }
    let whole = [(days, 86_400), (hours, 3_600), (minutes, 60)];
    let seconds = whole.iter().try_fold(0_u64, |sum, (count, unit)| {
        sum.checked_add(count.unwrap_or(0).checked_mul(*unit)?)
    })?;
    Duration::from_secs(seconds).checked_add(fraction(time)?)
}

/// Splits off the number before `unit`, if present, and returns it with the remainder.
fn amount(text: &str, unit: char) -> Option<(Option<u64>, &str)> {
    match text.split_once(unit) {
        Some((digits, rest)) => Some((Some(number(digits)?), rest)),
        None => Some((None, text)),
    }
}

fn number(digits: &str) -> Option<u64> {
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok())?
}

/// Parses `n.nS`. An empty string is zero.
fn fraction(text: &str) -> Option<Duration> {
    if text.is_empty() {
        return Some(Duration::ZERO);
    }
    let text = text.strip_suffix('S')?;
    let (seconds, nanos) = text.split_once('.').unwrap_or((text, ""));
    let nanos = if nanos.len() > 9 { None } else { number(&format!("{nanos:0<9}")) };
    Duration::from_secs(number(seconds)?).checked_add(Duration::from_nanos(nanos?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Also checks that a malformed value is not treated as `latest`.
    #[test]
    fn durations_are_read_as_java_writes_them() {
        let read = |text: &str| match ShareOffsetReset::read(&format!("by_duration:{text}"), 1) {
            Some(ShareOffsetReset::NotOlderThan(duration)) => Some(duration.as_millis()),
            _ => None,
        };
        for (text, millis) in [
            ("P1D", 86_400_000),
            ("PT1H", 3_600_000),
            ("PT2M30.5S", 150_500),
            ("P2DT3H4M5S", 183_845_000),
            ("PT0.001S", 1),
        ] {
            assert_eq!(read(text), Some(millis), "{text}");
        }
        for text in ["", "P", "PT", "P1DT", "1D", "PT-1H", "PTS", "PT1", "P1H", "PT1D", "PT1M1H"] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
