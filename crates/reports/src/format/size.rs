//! Formats sizes.

/// Formats a size in binary units, such as `1.5 KiB`. A negative size is unknown, as in Kafka's
/// responses, and becomes a dash.
pub fn format_bytes(bytes: i64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    if bytes < 1024 {
        return if bytes < 0 { "–".to_owned() } else { format!("{bytes} B") };
    }
    let mut size = bytes as f64 / 1024.0;
    let mut unit = 0;
    // A size that rounds to 1024.0 gets the next unit.
    while size >= 1023.95 {
        size /= 1024.0;
        unit += 1;
    }
    format!("{size:.1} {}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_has_the_largest_unit_that_fits() {
        for (bytes, expected) in [
            (-1, "–"),
            (0, "0 B"),
            (1023, "1023 B"),
            (1536, "1.5 KiB"),
            ((1 << 20) - 1, "1.0 MiB"),
            (3 << 30, "3.0 GiB"),
            (i64::MAX, "8.0 EiB"),
        ] {
            assert_eq!(format_bytes(bytes), expected);
        }
    }
}
