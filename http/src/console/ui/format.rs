//! Formats numbers, sizes, rates and times.

use milena_admin::format::counts::format_count;

/// Stands for a value that is unknown or does not apply.
pub const NONE: &str = "–";

/// Formats an integer with thousands separators.
pub fn number(count: impl TryInto<i64>) -> String {
    format_count(count.try_into().unwrap_or(i64::MAX))
}

/// Formats a count with its noun, such as `1 topic` or `1,200 topics`. `noun` is the singular.
pub fn count(count: impl TryInto<i64>, noun: &str) -> String {
    let count = count.try_into().unwrap_or(i64::MAX);
    format!("{} {noun}{}", format_count(count), if count == 1 { "" } else { "s" })
}

/// Formats a measurement, with decimals only if it is small.
pub fn decimal(value: f64) -> String {
    if value.abs() >= 100.0 {
        return number(value.round() as i64);
    }
    let digits = if value.abs() < 1.0 { 2 } else { 1 };
    format!("{value:.digits$}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats a size in bytes with three significant digits.
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["kB", "MB", "GB", "TB", "PB"];
    if bytes < 1000 {
        return format!("{bytes} B");
    }
    let mut value = bytes as f64 / 1000.0;
    let mut unit = 0;
    while value >= 999.5 && unit + 1 < UNITS.len() {
        value /= 1000.0;
        unit += 1;
    }
    let digits = if value < 10.0 { 2 } else { usize::from(value < 99.95) };
    format!("{value:.digits$} {}", UNITS[unit])
}

/// Formats a throughput.
pub fn byte_rate(bytes_per_second: f64) -> String {
    format!("{}/s", size(bytes_per_second.round() as u64))
}

/// Formats a time span in its largest unit, such as `2.5 ms`, `45 s` or `1.5 days`.
pub fn millis(millis: f64) -> String {
    let (value, unit) = match millis {
        ..1e3 => (millis, "ms"),
        ..6e4 => (millis / 1e3, "s"),
        ..3.6e6 => (millis / 6e4, "min"),
        ..1.728e8 => (millis / 3.6e6, "h"),
        _ => (millis / 8.64e7, "days"),
    };
    format!("{} {unit}", decimal(value))
}

/// Formats a fraction between 0 and 1 as a percentage.
pub fn percent(fraction: f64) -> String {
    format!("{:.0}%", fraction * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_three_digits() {
        let cases = [
            (0, "0 B"),
            (999, "999 B"),
            (1_000, "1.00 kB"),
            (12_345, "12.3 kB"),
            (123_456, "123 kB"),
            (999_999, "1.00 MB"),
            (5_000_000_000_000, "5.00 TB"),
        ];
        for (bytes, expected) in cases {
            assert_eq!(size(bytes), expected);
        }
    }

    #[test]
    fn time_spans_use_their_largest_unit() {
        let cases = [(0.0, "0 ms"), (0.25, "0.25 ms"), (10_000.0, "10 s"), (6.048e8, "7 days")];
        for (span, expected) in cases {
            assert_eq!(millis(span), expected);
        }
    }
}
