//! Formats decimals from the bytes of an unscaled integer and a scale.

use crate::decode_failure::DecodeFailure;

/// The maximum size of a number, in bytes. Longer ones would be slow to format.
const MAX_BYTES: usize = 1_024;
/// The maximum number of zeros added before or after the digits.
const MAX_ZEROS: i64 = 1_000;
/// The divisor that yields one group of nine digits.
const PART: u64 = 1_000_000_000;

/// Formats the big-endian two's complement integer in `bytes`, divided by ten to the power of
/// `scale`.
pub fn text(bytes: &[u8], scale: i64) -> Result<String, DecodeFailure> {
    if bytes.len() > MAX_BYTES {
        return Err(format!("a decimal has more than {MAX_BYTES} bytes").into());
    }
    let is_negative = bytes.first().is_some_and(|first| *first >= 0x80);
    let digits = digits(bytes, is_negative);
    let sign = if is_negative { "-" } else { "" };
    if !(0..=MAX_ZEROS).contains(&scale) {
        return Ok(format!("{sign}{digits}e{}", -i128::from(scale)));
    }
    let after = usize::try_from(scale).unwrap_or(0);
    let width = after + 1;
    let digits = format!("{digits:0>width$}");
    let (whole, fraction) = digits.split_at(digits.len() - after);
    Ok(if after == 0 { format!("{sign}{whole}") } else { format!("{sign}{whole}.{fraction}") })
}

fn digits(bytes: &[u8], is_negative: bool) -> String {
    // The magnitude in 32-bit limbs, least significant first.
    let flip = if is_negative { 0xff } else { 0 };
    let mut parts: Vec<u32> = bytes
        .rchunks(4)
        .map(|chunk| chunk.iter().fold(0, |value, byte| value << 8 | u32::from(byte ^ flip)))
        .collect();
    if is_negative {
        let mut has_carry = true;
        for part in &mut parts {
            (*part, has_carry) = part.overflowing_add(u32::from(has_carry));
        }
    }
    let mut groups = Vec::new();
    while parts.last() == Some(&0) {
        parts.pop();
    }
    while !parts.is_empty() {
        let mut rest = 0;
        for part in parts.iter_mut().rev() {
            let value = rest << 32 | u64::from(*part);
            // Less than 2³², because the remainder is less than the divisor.
            *part = (value / PART) as u32;
            rest = value % PART;
        }
        groups.push(rest);
        while parts.last() == Some(&0) {
            parts.pop();
        }
    }
    let mut groups = groups.into_iter().rev();
    let first = groups.next().unwrap_or(0).to_string();
    groups.fold(first, |digits, group| format!("{digits}{group:09}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Decimals often hold amounts of money.
    #[test]
    fn decimals_are_exact() {
        let cases: [(&[u8], i64, &str); 10] = [
            (&[], 2, "0.00"),
            (&[0x04, 0xd2], 2, "12.34"),
            (&[0xfb, 0x2e], 2, "-12.34"),
            (&[0x05], 3, "0.005"),
            (&[0xff], 0, "-1"),
            (&[0x80], 0, "-128"),
            (&[0x80, 0, 0, 0], 0, "-2147483648"),
            (&[0x7f; 12], 0, "39458731918868905389725810559"),
            (&[1], -2, "1e2"),
            (&[1], i64::MIN, "1e9223372036854775808"),
        ];
        for (bytes, scale, expected) in cases {
            assert_eq!(text(bytes, scale).unwrap(), expected, "{bytes:?}");
        }
        assert!(text(&[1; 2_000], 0).is_err());
    }
}
