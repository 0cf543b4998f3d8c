//! Formats and parses the numeric dates and times in records.

use jiff::SignedDuration;
use jiff::civil::Date;

pub const SECONDS_A_DAY: i64 = 86_400;
/// The calendar repeats after an era of 400 years. [`Date`] ends in 9999, and records do not.
const DAYS_AN_ERA: i64 = 146_097;
const EPOCH: Date = Date::constant(1970, 1, 1);

/// Formats a date given as days since 1970.
pub fn date(days: i64) -> String {
    let in_era = EPOCH + SignedDuration::from_hours(24 * days.rem_euclid(DAYS_AN_ERA));
    let year = i64::from(in_era.year()) + days.div_euclid(DAYS_AN_ERA) * 400;
    // ISO 8601 requires a sign for the other years.
    let year =
        if (0..=9999).contains(&year) { format!("{year:04}") } else { format!("{year:+05}") };
    format!("{year}-{:02}-{:02}", in_era.month(), in_era.day())
}

/// Formats a time of day given as units since midnight, with as many digits as the units need.
pub fn time(units: i64, units_a_second: i64) -> String {
    let (seconds, fraction) = (units.div_euclid(units_a_second), units.rem_euclid(units_a_second));
    let whole = format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
    if fraction == 0 {
        return whole;
    }
    let digits = units_a_second.ilog10() as usize;
    format!("{whole}.{fraction:0digits$}")
}

/// Formats a date and time given as units since 1970.
pub fn timestamp(units: i64, units_a_second: i64) -> String {
    let units_a_day = SECONDS_A_DAY * units_a_second;
    let day = date(units.div_euclid(units_a_day));
    format!("{day}T{}", time(units.rem_euclid(units_a_day), units_a_second))
}

/// Parses the result of [`date`].
pub fn parse_date(text: &str) -> Option<i64> {
    let mut parts = text.rsplitn(3, '-');
    let (day, month) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let year: i32 = parts.next()?.parse().ok()?;
    let in_era = Date::new((year % 400) as i16, month, day).ok()?;
    let days = in_era.duration_since(EPOCH).as_hours() / 24 + i64::from(year / 400) * DAYS_AN_ERA;
    // Each day has only one spelling.
    (date(days) == text).then_some(days)
}

/// Parses `3` or `3.25` into whole seconds and the units of the fraction, unless that would round.
pub fn parse_seconds(text: &str, units_a_second: i64) -> Option<(i64, i64)> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fraction = fraction.trim_end_matches('0');
    let missing = units_a_second.ilog10().checked_sub(u32::try_from(fraction.len()).ok()?)?;
    let units = if fraction.is_empty() { 0 } else { parse_digits(fraction)? };
    Some((parse_digits(whole)?, units * 10_i64.pow(missing)))
}

fn parse_digits(text: &str) -> Option<i64> {
    text.parse().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Parses the result of [`time`].
pub fn parse_time(text: &str, units_a_second: i64) -> Option<i64> {
    let mut parts = text.splitn(3, ':');
    let (hours, minutes) = (parse_digits(parts.next()?)?, parse_digits(parts.next()?)?);
    let (seconds, fraction) = parse_seconds(parts.next()?, units_a_second)?;
    let is_valid = hours < 24 && minutes < 60 && seconds < 60;
    is_valid.then(|| (hours * 3600 + minutes * 60 + seconds) * units_a_second + fraction)
}

/// Parses the result of [`timestamp`], with any separator of RFC 3339.
pub fn parse_timestamp(text: &str, units_a_second: i64) -> Option<i128> {
    let (date, time) = text.split_once(['T', 't', ' '])?;
    let midnight = i128::from(parse_date(date)?) * i128::from(SECONDS_A_DAY * units_a_second);
    Some(midnight + i128::from(parse_time(time, units_a_second)?))
}

/// Splits off a final `Z`, `+02:00`, `+0200` or `+02`, and returns it as seconds ahead of UTC.
pub fn split_offset(text: &str) -> Option<(&str, i64)> {
    if let Some(local) = text.strip_suffix(['Z', 'z']) {
        return Some((local, 0));
    }
    let (local, offset) = text.split_at(text.rfind(['+', '-'])?);
    let (hours, rest) = offset[1..].split_at_checked(2)?;
    let minutes = if rest.is_empty() { "00" } else { rest.strip_prefix(':').unwrap_or(rest) };
    let seconds = parse_time(&format!("{hours}:{minutes}:00"), 1).filter(|_| minutes.len() == 2)?;
    Some((local, if offset.starts_with('-') { -seconds } else { seconds }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_times() {
        for (days, expected) in [
            (0, "1970-01-01"),
            (-1, "1969-12-31"),
            (11_016, "2000-02-29"),
            (20_454, "2026-01-01"),
            (-719_162, "0001-01-01"),
            (-719_529, "-0001-12-31"),
            (2_932_897, "+10000-01-01"),
        ] {
            assert_eq!(date(days), expected);
            assert_eq!(parse_date(expected), Some(days));
        }
        assert_eq!(timestamp(1_777_901_400_000, 1_000), "2026-05-04T13:30:00");
        assert_eq!(timestamp(-1, 1_000_000), "1969-12-31T23:59:59.999999");
        assert_eq!(time(45_296_007, 1_000), "12:34:56.007");
        for extreme in [i64::MIN, i64::MAX] {
            assert_eq!(parse_timestamp(&timestamp(extreme, 1_000), 1_000), Some(extreme.into()));
        }
    }
}
