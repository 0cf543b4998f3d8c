//! The messages whose JSON differs from their fields.

use std::ops::RangeInclusive;

use super::wire::{self, OTHER_TYPE, Raw};
use crate::decode_failure::DecodeFailure;
use crate::scalars::{calendar, decimal};

/// The years 1 to 9999, in seconds since 1970.
pub const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// 10,000 years.
pub const MAX_DURATION_SECONDS: u64 = 315_576_000_000;
const NANOS_A_SECOND: u32 = 1_000_000_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shape {
    /// As an object with its fields.
    #[default]
    Object,
    /// As the value of its only field.
    Wrapper,
    /// As the value of its oneof; null without one.
    Value,
    /// As the message that it holds, with `@type`.
    Any,
    /// As a string.
    Text(TextShape),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextShape {
    /// `2026-05-04T13:30:00Z`
    Timestamp,
    /// `1.500s`
    Duration,
    /// `user.displayName,photo`
    FieldMask,
    /// `12.34`
    Decimal,
}

impl Shape {
    pub fn of(name: &str) -> Self {
        let Some(known) = name.strip_prefix("google.protobuf.") else {
            let is_decimal = name == "confluent.type.Decimal";
            return if is_decimal { Self::Text(TextShape::Decimal) } else { Self::Object };
        };
        match known {
            "Timestamp" => Self::Text(TextShape::Timestamp),
            "Duration" => Self::Text(TextShape::Duration),
            "FieldMask" => Self::Text(TextShape::FieldMask),
            "Any" => Self::Any,
            "Value" => Self::Value,
            "Struct" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value"
            | "UInt64Value" | "Int32Value" | "UInt32Value" | "BoolValue" | "StringValue"
            | "BytesValue" => Self::Wrapper,
            _ => Self::Object,
        }
    }
}

impl TextShape {
    /// Formats a message; `None` if the string could not express its value.
    pub fn format(self, bytes: &[u8]) -> Result<Option<String>, DecodeFailure> {
        let number = |field| wire::last_number(bytes, field);
        Ok(match self {
            Self::Timestamp => timestamp(number(1)?, number(2)? as i32),
            Self::Duration => duration(number(1)?, number(2)? as i32),
            Self::FieldMask => field_mask(bytes)?,
            Self::Decimal => {
                Some(decimal::text(wire::last_bytes(bytes, 1)?, i64::from(number(3)? as i32))?)
            }
        })
    }
}

/// Whether a `google.protobuf.Value` has a number that JSON lacks, which would look like a string.
pub fn has_infinite_number(value: &[u8]) -> Result<bool, DecodeFailure> {
    let last = wire::fields(value).last().transpose()?;
    Ok(matches!(last, Some((2, Raw::Bits64(bits))) if !f64::from_bits(bits).is_finite()))
}

fn timestamp(seconds: i64, nanos: i32) -> Option<String> {
    let fraction = fraction(u32::try_from(nanos).ok()?)?;
    let is_valid = TIMESTAMP_SECONDS.contains(&seconds);
    is_valid.then(|| format!("{}{fraction}Z", calendar::timestamp(seconds, 1)))
}

fn duration(seconds: i64, nanos: i32) -> Option<String> {
    let (whole, fraction) = (seconds.unsigned_abs(), fraction(nanos.unsigned_abs())?);
    let has_one_sign = seconds.signum() * i64::from(nanos.signum()) >= 0;
    let sign = if seconds < 0 || nanos < 0 { "-" } else { "" };
    (has_one_sign && whole <= MAX_DURATION_SECONDS).then(|| format!("{sign}{whole}{fraction}s"))
}

/// Formats a fraction of a second with 0, 3, 6 or 9 digits.
fn fraction(nanos: u32) -> Option<String> {
    let digits = format!(".{nanos:09}");
    (nanos < NANOS_A_SECOND).then(|| digits.trim_end_matches("000").trim_end_matches('.').into())
}

/// Joins the paths in lowerCamelCase, if that loses nothing.
fn field_mask(bytes: &[u8]) -> Result<Option<String>, DecodeFailure> {
    let mut text = String::new();
    for path in wire::values(bytes, 1) {
        let Raw::Bytes(path) = path? else { return Err(OTHER_TYPE.into()) };
        if path.is_empty() {
            return Ok(None);
        }
        if !text.is_empty() {
            text.push(',');
        }
        let mut letters = path.iter().copied().map(char::from);
        while let Some(letter) = letters.next() {
            match letter {
                '_' => match letters.next().filter(char::is_ascii_lowercase) {
                    Some(next) => text.push(next.to_ascii_uppercase()),
                    None => return Ok(None),
                },
                'A'..='Z' | ',' | '\u{80}'.. => return Ok(None),
                _ => text.push(letter),
            }
        }
    }
    Ok(Some(text))
}
