//! Exact JSON numbers. As floating-point numbers, ids above 2^53 would be equal, and 0.07 would not
//! be a multiple of 0.01.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt::{self, Display, Formatter};

/// The maximum number of significant digits of a divisor.
pub const MAX_DIVISOR_DIGITS: usize = 36;
/// Larger exponents count as this one.
const MAX_EXPONENT: i64 = 1_000_000_000_000_000;

#[derive(Clone, Debug)]
pub struct Number<'a> {
    /// −1, 0 or 1.
    pub sign: i8,
    /// From the first digit that is not zero to the last. There may be a point among them.
    significand: Cow<'a, str>,
    pub digit_count: usize,
    /// The power of ten of the first of those digits.
    exponent: i64,
}

impl<'a> Number<'a> {
    /// Reads a valid JSON number.
    pub fn parse(text: &'a str) -> Self {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (sign, mantissa) = mantissa.strip_prefix('-').map_or((1, mantissa), |rest| (-1, rest));
        let from_first = mantissa.trim_start_matches(['0', '.']);
        let significand = from_first.trim_end_matches(['0', '.']);
        if significand.is_empty() {
            return Self { sign: 0, significand: "".into(), digit_count: 0, exponent: 0 };
        }
        let first = (mantissa.len() - from_first.len()) as i64;
        let point = mantissa.find('.').unwrap_or(mantissa.len()) as i64;
        let overflow = if exponent.starts_with('-') { i64::MIN } else { i64::MAX };
        let exponent = exponent.parse().unwrap_or(overflow).clamp(-MAX_EXPONENT, MAX_EXPONENT);
        Self {
            sign,
            significand: significand.into(),
            digit_count: significand.len() - usize::from(significand.contains('.')),
            exponent: exponent + point - first - i64::from(first < point),
        }
    }

    pub fn into_owned(self) -> Number<'static> {
        let Self { sign, significand, digit_count, exponent } = self;
        Number { sign, significand: significand.into_owned().into(), digit_count, exponent }
    }

    pub fn is_integer(&self) -> bool {
        self.last_exponent() >= 0
    }

    /// Returns a non-negative integer, or the maximum if it is larger.
    pub fn to_count(&self) -> Option<usize> {
        let zeros = usize::try_from(self.last_exponent()).ok().filter(|_| self.sign >= 0)?;
        let digits = self.digits().chain(std::iter::repeat_n(0, zeros.min(20)));
        Some(digits.fold(0, |sum: usize, it| sum.saturating_mul(10).saturating_add(it.into())))
    }

    pub fn compare(&self, other: &Number<'_>) -> Ordering {
        let magnitude =
            self.exponent.cmp(&other.exponent).then_with(|| self.digits().cmp(other.digits()));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { magnitude.reverse() } else { magnitude })
    }

    /// The divisor is positive and has at most [`MAX_DIVISOR_DIGITS`].
    pub fn is_multiple_of(&self, divisor: &Number<'_>) -> bool {
        let Ok(zeros) = usize::try_from(self.last_exponent() - divisor.last_exponent()) else {
            return self.sign == 0;
        };
        let modulus = divisor.digits().fold(0, |sum, digit| sum * 10 + u128::from(digit));
        // The divisor has fewer than 128 factors 2 or 5, so further zeros change nothing.
        let digits = self.digits().chain(std::iter::repeat_n(0, zeros.min(128)));
        digits.fold(0, |rest, digit| (rest * 10 + u128::from(digit)) % modulus) == 0
    }

    /// Prints the same text for all spellings of a number.
    pub fn print(&self, out: &mut String) {
        out.extend((self.sign < 0).then_some('-'));
        let is_plain = (-7..21).contains(&self.exponent);
        let first = if is_plain { self.exponent } else { 0 };
        let last = first + 1 - self.digit_count as i64;
        let mut digits = self.digits();
        for power in (last.min(0)..=first.max(0)).rev() {
            out.extend((power == -1).then_some('.'));
            let digit = if power <= first { digits.next().unwrap_or(0) } else { 0 };
            out.push(char::from(b'0' + digit));
        }
        if !is_plain {
            out.push_str(&format!("e{}", self.exponent));
        }
    }

    /// Returns the power of ten of the last significant digit.
    fn last_exponent(&self) -> i64 {
        self.exponent + 1 - self.digit_count as i64
    }

    fn digits(&self) -> impl Iterator<Item = u8> {
        self.significand.bytes().filter(u8::is_ascii_digit).map(|digit| digit - b'0')
    }
}

impl Display for Number<'_> {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        self.print(&mut text);
        formatter.write_str(&text)
    }
}
