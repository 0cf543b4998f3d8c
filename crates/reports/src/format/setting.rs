//! Setting values with units, such as `retention.ms=7d` or `segment.bytes=512MiB`. Brokers accept
//! only plain numbers, so tools convert the value before they send it.

use super::duration::parse_duration;

/// Units with their factors. The first spelling of each is used for formatting.
type Units = &'static [(&'static [&'static str], i64)];

const TIME_UNITS: Units = &[
    (&["w", "week", "weeks"], 604_800_000),
    (&["d", "day", "days"], 86_400_000),
    (&["h", "hour", "hours"], 3_600_000),
    (&["min", "m", "minute", "minutes"], 60_000),
    (&["s", "sec", "second", "seconds"], 1_000),
    (&["ms"], 1),
];
const SIZE_UNITS: Units = &[
    (&["TiB"], 1 << 40),
    (&["TB"], 1_000_000_000_000),
    (&["GiB"], 1 << 30),
    (&["GB"], 1_000_000_000),
    (&["MiB"], 1 << 20),
    (&["MB"], 1_000_000),
    (&["KiB"], 1 << 10),
    (&["kB"], 1_000),
    (&["B"], 1),
];

/// The settings for which a small number without a unit is probably a mistake that deletes data or
/// rejects records, with the smallest plausible value.
const PLAUSIBLE: [(&str, i64); 8] = [
    ("retention.ms", 60_000),
    ("local.retention.ms", 60_000),
    ("delete.retention.ms", 60_000),
    ("segment.ms", 60_000),
    ("max.compaction.lag.ms", 60_000),
    ("retention.bytes", 100_000),
    ("local.retention.bytes", 100_000),
    ("max.message.bytes", 1_000),
];

fn units_of(name: &str) -> Option<Units> {
    match name.rsplit('.').next() {
        Some("ms") => Some(TIME_UNITS),
        Some("bytes") => Some(SIZE_UNITS),
        _ => None,
    }
}

fn parse(text: &str, units: Units) -> Option<i64> {
    let (number, unit) = text.split_at(text.find(|c: char| c.is_ascii_alphabetic())?);
    // `M` often means months, and reading it as minutes would delete records early.
    if unit == "M" {
        return None;
    }
    let is_unit = |name: &&str| name.eq_ignore_ascii_case(unit);
    let (_, factor) = units.iter().find(|(names, _)| names.iter().any(is_unit))?;
    let (whole, fraction) = number.trim().split_once('.').unwrap_or((number.trim(), ""));
    let digits: u64 = format!("{whole}{fraction}").parse().ok()?;
    let scale = 10_i128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    i64::try_from(i128::from(digits) * i128::from(*factor) / scale).ok()
}

/// Parses a size such as `50MB` or `1.5 GiB`, or a plain number of bytes.
pub fn parse_size(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| parse(text, SIZE_UNITS))
}

/// Parses the value of a quota. A byte rate may have a unit, as in `10MiB` or `10 MiB/s`.
pub fn parse_quota(limit: &str, text: &str) -> Option<f64> {
    let size = || parse_size(text.trim_end_matches("/s")).filter(|_| limit.ends_with("_byte_rate"));
    text.parse().ok().or_else(|| size().map(|bytes| bytes as f64))
}

/// Converts a value with a unit to the number that brokers expect, if the setting's name ends in
/// `.ms` or `.bytes`. Other values are returned unchanged.
///
/// # Errors
/// If such a setting's value is neither a number nor a number with a matching unit.
pub fn remove_unit(name: &str, value: &str) -> Result<String, String> {
    let text = value.trim();
    let Some(units) = units_of(name).filter(|_| text.contains(char::is_alphabetic)) else {
        return Ok(value.to_owned());
    };
    let compound = || {
        let duration = parse_duration(text).filter(|_| units == TIME_UNITS)?;
        i64::try_from(duration.as_millis()).ok()
    };
    parse(text, units).or_else(compound).map(|number| number.to_string()).ok_or_else(|| {
        let expected = if units == TIME_UNITS {
            "a duration such as 30s, 15min, 12h or 7d, or a number of milliseconds"
        } else {
            "a size such as 500MB or 1GiB, or a number of bytes"
        };
        format!("{name} must be {expected}")
    })
}

/// Writes a setting's number in the largest unit that represents it exactly, such as `7d`. Returns
/// `None` if the setting has no unit or the value is not positive.
pub fn with_unit(name: &str, value: &str) -> Option<String> {
    let number = value.parse::<i64>().ok().filter(|number| *number > 0)?;
    let mut units = units_of(name)?.iter().filter(|(names, _)| names[0] != "w");
    let (names, factor) = units.find(|(_, factor)| number % factor == 0)?;
    Some(format!("{}{}", number / factor, names[0]))
}

/// Returns a sentence that states the unit, if a value has none and is so small that the user
/// probably meant another one, as in `retention.ms=7` or its default on brokers.
pub fn implausible_amount(name: &str, value: &str) -> Option<String> {
    let topic_name = name.strip_prefix("log.").unwrap_or(name);
    let (_, smallest) = PLAUSIBLE.iter().find(|(known, _)| *known == topic_name)?;
    let number = value.trim().parse().ok().filter(|number| (1..*smallest).contains(number))?;
    let unit = if units_of(name) == Some(TIME_UNITS) { "milliseconds" } else { "bytes" };
    Some(format!("{name}={number} means {number} {unit}."))
}

/// Whether a value is an [`implausible_amount`] of a setting that then deletes almost all records.
/// Tools reject these, and warn of the others.
pub fn is_implausible_retention(name: &str, value: &str) -> bool {
    matches!(name.strip_prefix("log.").unwrap_or(name), "retention.ms" | "retention.bytes")
        && implausible_amount(name, value).is_some()
}

/// Returns the error for an [implausible retention](is_implausible_retention), for tools that
/// accept units.
pub fn missing_unit_error(name: &str, value: &str) -> Option<String> {
    let warning = missing_unit_warning(name, value)?;
    is_implausible_retention(name, value)
        .then(|| format!("{warning} So small a retention needs its unit, such as `ms` or `B`."))
}

/// Like [`implausible_amount`], with advice for tools that accept units.
pub fn missing_unit_warning(name: &str, value: &str) -> Option<String> {
    let (meaning, number) = (implausible_amount(name, value)?, value.trim());
    let (likely, example) =
        if units_of(name) == Some(TIME_UNITS) { ("days", "d") } else { ("megabytes", "MB") };
    Some(format!("{meaning} For {number} {likely}, write `{number}{example}`."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_quotas_in_bytes_have_a_unit() {
        assert_eq!(parse_quota("producer_byte_rate", "2 MiB/s"), Some(2_097_152.0));
        assert_eq!(parse_quota("request_percentage", "12.5"), Some(12.5));
        assert_eq!(parse_quota("request_percentage", "2MiB"), None);
    }

    #[test]
    fn units_are_converted_to_the_unit_of_the_setting() {
        for (name, value, expected) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "1.5 hours", "5400000"),
            ("retention.ms", "1h30m", "5400000"),
            ("retention.ms", "P7D", "604800000"),
            ("retention.ms", "-1", "-1"),
            ("segment.bytes", "512MiB", "536870912"),
            ("retention.bytes", "2 gb", "2000000000"),
            ("cleanup.policy", "compact", "compact"),
        ] {
            assert_eq!(remove_unit(name, value).as_deref(), Ok(expected), "{value}");
        }
    }

    #[test]
    fn wrong_units_and_overflows_are_rejected() {
        for value in ["7GB", "6M", "d", "-7d", "7 years", "99999999999999999d", "1.2.3d"] {
            assert!(remove_unit("retention.ms", value).is_err(), "{value}");
        }
    }

    #[test]
    fn formatted_values_parse_to_the_same_number() {
        for (name, value, expected) in [
            ("retention.ms", "604800000", "7d"),
            ("retention.ms", "90000", "90s"),
            ("segment.bytes", "1073741824", "1GiB"),
            ("max.message.bytes", "1048588", "1048588B"),
        ] {
            assert_eq!(with_unit(name, value).as_deref(), Some(expected));
            assert_eq!(remove_unit(name, expected).as_deref(), Ok(value));
        }
    }

    #[test]
    fn only_small_numbers_without_a_unit_get_a_warning() {
        assert!(missing_unit_warning("retention.ms", "7").is_some_and(|text| text.contains("7d")));
        for value in ["7ms", "-1", "0", "86400000"] {
            assert_eq!(missing_unit_warning("retention.ms", value), None, "{value}");
        }
    }
}
