//! Floating-point numbers in Java's notation.

use std::fmt::LowerExp;
use std::str::FromStr;

/// Formats a finite number as `Double.toString` does since Java 19. Earlier versions print a few
/// numbers with more digits.
pub fn format_double(number: f64) -> String {
    let scientific = shortest_decimal(number);
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    let Ok(exponent @ -3..=6) = exponent.parse::<isize>() else {
        return format!("{mantissa}E{exponent}");
    };
    let fraction = mantissa.split_once('.').map_or("", |parts| parts.1.trim_end_matches('0'));
    format!("{number:.*}", fraction.len().saturating_add_signed(-exponent).max(1))
}

/// Rounds a number to a float, and returns the double that has the float's shortest digits.
pub fn round_to_float(number: f64) -> f64 {
    shortest_decimal(number as f32).parse().unwrap_or(number)
}

/// Returns the nearest of the shortest decimals with at least two digits that identify a number.
fn shortest_decimal<T: LowerExp + FromStr + PartialEq + Copy>(number: T) -> String {
    let shortest = format!("{number:e}");
    let digits = shortest.bytes().take_while(|it| *it != b'e').filter(u8::is_ascii_digit).count();
    // With a precision, a tie is rounded to the even digit.
    let nearest = format!("{number:.*e}", digits.max(2) - 1);
    if nearest.parse::<T>().is_ok_and(|it| it == number) { nearest } else { shortest }
}

/// Parses what `Double.parseDouble` does, except for hexadecimal numbers.
pub fn parse_double(text: &str) -> Option<f64> {
    let text = text.trim_matches(|it| it <= ' ');
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if matches!(unsigned, "NaN" | "Infinity") {
        return text.parse().ok();
    }
    if !unsigned.starts_with(|it: char| it.is_ascii_digit() || it == '.') {
        return None;
    }
    text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text).parse().ok()
}
