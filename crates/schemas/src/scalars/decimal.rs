//! Converts between the text of a decimal, and the bytes of an unscaled integer with a scale.

use crate::decode_failure::DecodeFailure;

/// The maximum size of a number, in bytes. Longer ones would be slow to format.
const MAX_BYTES: usize = 1_024;
/// The maximum number of zeros added before or after the digits.
const MAX_ZEROS: i64 = 1_000;
/// The maximum number of digits of a decimal that is encoded.
const MAX_DIGITS: usize = 200;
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

#[derive(Debug)]
pub struct Decimal {
    is_negative: bool,
    /// The ASCII digits of the unscaled integer, without leading zeros.
    digits: String,
    pub scale: i32,
}

impl Decimal {
    /// Parses the result of [`text`], or a JSON number.
    pub fn parse(text: &str) -> Option<Self> {
        let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let magnitude = number.strip_prefix('-');
        let is_negative = magnitude.is_some();
        let magnitude = magnitude.unwrap_or(number);
        let (whole, fraction) = magnitude.split_once('.').unwrap_or((magnitude, ""));
        let digits = format!("{whole}{fraction}");
        let is_valid = !digits.is_empty()
            && digits.trim_start_matches('0').len() <= MAX_DIGITS
            && digits.bytes().all(|byte| byte.is_ascii_digit());
        let scale = i32::try_from(fraction.len()).ok()?.checked_sub(exponent.parse().ok()?)?;
        is_valid.then(|| Self { is_negative, digits: digits.trim_start_matches('0').into(), scale })
    }

    pub fn precision(&self) -> u64 {
        self.digits.len().max(1) as u64
    }

    /// Returns the same number with another scale, unless that would round it.
    pub fn with_scale(mut self, scale: i64) -> Option<Self> {
        let added = scale - i64::from(self.scale);
        let count = usize::try_from(added.abs()).ok().filter(|_| added.abs() <= MAX_ZEROS)?;
        if !self.digits.is_empty() {
            let zeros = "0".repeat(count);
            self.digits = if added < 0 {
                self.digits.strip_suffix(&zeros)?.to_owned()
            } else {
                format!("{}{zeros}", self.digits)
            };
        }
        self.scale = scale.try_into().ok()?;
        (self.digits.len() <= MAX_DIGITS).then_some(self)
    }

    /// Returns the shortest big-endian two's complement of the unscaled integer.
    pub fn bytes(&self) -> Vec<u8> {
        // Least significant first. Arithmetic modulo 256^n needs no separate negation.
        let mut bytes = vec![0_u8; self.digits.len() / 2 + 1];
        for digit in self.digits.bytes().map(|digit| i32::from(digit - b'0')) {
            let mut carry = if self.is_negative { -digit } else { digit };
            for byte in &mut bytes {
                let sum = i32::from(*byte) * 10 + carry;
                (*byte, carry) = (sum as u8, sum >> 8);
            }
        }
        while matches!(bytes.as_slice(), [.., 0..0x80, 0] | [.., 0x80..=0xff, 0xff]) {
            bytes.pop();
        }
        bytes.reverse();
        bytes
    }

    /// Like [`Decimal::bytes`], extended to a size; `None` if the number does not fit.
    pub fn fixed_bytes(&self, size: u64) -> Option<Vec<u8>> {
        let size = usize::try_from(size).ok().filter(|size| *size <= MAX_BYTES)?;
        let bytes = self.bytes();
        let sign = if *bytes.first()? >= 0x80 { 0xff } else { 0 };
        Some([vec![sign; size.checked_sub(bytes.len())?], bytes].concat())
    }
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

    #[test]
    fn a_parsed_decimal_is_formatted_as_it_was() {
        for unscaled in -33_000..33_000 {
            let original = text(&i32::to_be_bytes(unscaled), 2).unwrap();
            let decimal = Decimal::parse(&original).unwrap();
            assert_eq!(text(&decimal.bytes(), decimal.scale.into()).unwrap(), original);
        }
    }
}
