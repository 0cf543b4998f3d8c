//! Formats numbers with thousands separators and correctly pluralised nouns.

/// Formats an integer with commas as thousands separators.
pub fn format_count(count: i64) -> String {
    let digits = count.unsigned_abs().to_string();
    let mut out = String::from(if count < 0 { "-" } else { "" });
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Formats a count with its noun, such as `1 broker` or `2 brokers`. `noun` is the singular.
pub fn counted(count: usize, noun: &str) -> String {
    let shown = format_count(i64::try_from(count).unwrap_or(i64::MAX));
    let plural = if count == 1 { "" } else { "s" };
    format!("{shown} {noun}{plural}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_for_people() {
        assert_eq!(counted(0, "broker"), "0 brokers");
        assert_eq!(counted(1, "broker"), "1 broker");
        assert_eq!(counted(1_234_567, "partition"), "1,234,567 partitions");
        assert_eq!(format_count(999), "999");
        assert_eq!(format_count(-1_234_567), "-1,234,567");
    }
}
