//! JSON as Avro's Java library reads and writes it. It may have comments, a repeated key has the
//! first position and the last value, and a number with a fraction or an exponent is a double.
//! Defaults and properties are copied out of their [`Document`], since normalizing changes them.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::number::format_double;
use crate::decode_failure::DecodeFailure;
use crate::json::print::{ordered_members, write_comma, write_key, write_string};
use crate::json::{self, Document, Kind, Style};

/// The maximum nesting of a schema's JSON.
const MAX_DEPTH: usize = 127;
const MAX_NUMBER_BYTES: usize = 1_000;

#[derive(Clone, Debug)]
pub enum Value {
    Null,
    Bool(bool),
    Integer(i64),
    /// The digits of an integer that exceeds 64 bits.
    BigInteger(String),
    Double(f64),
    Text(String),
    Array(Vec<Value>),
    Object(Members),
}

/// The members of an object. The keys are distinct.
#[derive(Clone, Debug, Default)]
pub struct Members(pub Vec<(String, Value)>);

impl Value {
    pub fn parse(text: &str) -> Result<Self, DecodeFailure> {
        let text = text.trim_start_matches('\u{feff}').trim_end_matches(|it| it <= ' ');
        let text = blank_comments(text);
        let document = Document::parse_exact(&text, MAX_DEPTH)?;
        if document
            .values()
            .any(|it| it.kind() == Kind::Number && it.text().len() > MAX_NUMBER_BYTES)
        {
            return Err(format!("a number has more than {MAX_NUMBER_BYTES} digits").into());
        }
        Ok(Self::of(document.root()))
    }

    /// Parses plain JSON, without Java's comments and its limit for numbers.
    pub fn parse_plain(text: &str) -> Result<Self, DecodeFailure> {
        let document = Document::parse_exact(text, MAX_DEPTH).map_err(|failure| {
            // Only the wording comes from `serde_json`.
            let error = serde_json::from_str::<serde_json::Value>(text).err();
            error.map_or(failure, |error| format!("the schema is not JSON: {error}").into())
        })?;
        Ok(Self::of(document.root()))
    }

    fn of(json: json::Value<'_>) -> Self {
        let text = json.text();
        match json.kind() {
            Kind::Null => Self::Null,
            Kind::Boolean => Self::Bool(text == "true"),
            Kind::Number if text.contains(['.', 'e', 'E']) => {
                Self::Double(text.parse().unwrap_or(f64::NAN))
            }
            Kind::Number => {
                text.parse().map_or_else(|_| Self::BigInteger(text.into()), Self::Integer)
            }
            Kind::String => Self::Text(text.into()),
            Kind::Array => Self::Array(json.items().map(Self::of).collect()),
            Kind::Object => {
                let members = ordered_members(json, Style::AsGiven).into_iter();
                let members = members.map(|(key, value)| (key.text().into(), Self::of(value)));
                Self::Object(Members(members.collect()))
            }
        }
    }

    pub fn as_int(&self) -> Option<i32> {
        self.as_long()?.try_into().ok()
    }

    pub fn as_long(&self) -> Option<i64> {
        if let Self::Integer(number) = self { Some(*number) } else { None }
    }

    pub fn as_unsigned(&self) -> Option<u64> {
        if let Self::BigInteger(it) = self {
            it.parse().ok()
        } else {
            self.as_long()?.try_into().ok()
        }
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    pub fn into_text(self) -> Option<String> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    pub fn has_big_integer(&self) -> bool {
        match self {
            Self::BigInteger(_) => true,
            Self::Array(items) => items.iter().any(Self::has_big_integer),
            Self::Object(members) => members.0.iter().any(|it| it.1.has_big_integer()),
            _ => false,
        }
    }

    /// Sorts the keys of all objects in the value.
    pub fn sort_keys(&mut self, compare: fn(&str, &str) -> Ordering) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(|item| item.sort_keys(compare)),
            Self::Object(members) => members.sort_keys(compare),
            _ => {}
        }
    }

    /// Appends the value without spaces.
    pub fn write(&self, out: &mut String) {
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Integer(number) => out.push_str(&number.to_string()),
            Self::BigInteger(digits) => out.push_str(digits),
            Self::Double(number) if number.is_finite() => out.push_str(&format_double(*number)),
            Self::Double(f64::INFINITY) => write_string("Infinity", out),
            Self::Double(f64::NEG_INFINITY) => write_string("-Infinity", out),
            Self::Double(_) => write_string("NaN", out),
            Self::Text(text) => write_string(text, out),
            Self::Array(items) => {
                out.push('[');
                for item in items {
                    write_comma(out);
                    item.write(out);
                }
                out.push(']');
            }
            Self::Object(members) => {
                out.push('{');
                members.write(out);
                out.push('}');
            }
        }
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Null, Self::Null) => true,
            (Self::Bool(left), Self::Bool(right)) => left == right,
            (Self::Integer(left), Self::Integer(right)) => left == right,
            (Self::Double(left), Self::Double(right)) => {
                left.to_bits() == right.to_bits() || (left.is_nan() && right.is_nan())
            }
            (Self::BigInteger(left), Self::BigInteger(right))
            | (Self::Text(left), Self::Text(right)) => left == right,
            (Self::Array(left), Self::Array(right)) => left == right,
            (Self::Object(left), Self::Object(right)) => left == right,
            _ => false,
        }
    }
}

impl Members {
    pub fn find(&self, key: &str) -> Option<&Value> {
        self.0.iter().find(|it| it.0 == key).map(|it| &it.1)
    }

    pub fn take(&mut self, key: &str) -> Option<Value> {
        self.0.iter().position(|it| it.0 == key).map(|position| self.0.remove(position).1)
    }

    /// Removes a member, and returns it if it is a string.
    pub fn take_text(&mut self, key: &str) -> Option<String> {
        self.take(key)?.into_text()
    }

    /// Sorts the keys, and those of all objects in the values.
    pub fn sort_keys(&mut self, compare: fn(&str, &str) -> Ordering) {
        self.0.sort_by(|left, right| compare(&left.0, &right.0));
        self.0.iter_mut().for_each(|it| it.1.sort_keys(compare));
    }

    /// Appends the members to an object that is open.
    pub fn write(&self, out: &mut String) {
        for (key, value) in &self.0 {
            write_key(key, out);
            value.write(out);
        }
    }
}

/// The order of the members does not matter.
impl PartialEq for Members {
    fn eq(&self, other: &Self) -> bool {
        let mut values = BTreeMap::new();
        values.extend(self.0.iter().map(|(key, value)| (key, value)));
        self.0.len() == other.0.len()
            && other.0.iter().all(|(key, value)| values.get(key) == Some(&value))
    }
}

/// Replaces the comments before the end of the first value with spaces, so that errors keep their
/// line and column. A comment after that value is an error.
fn blank_comments(text: &str) -> Cow<'_, str> {
    let mut blanked = Cow::Borrowed(text);
    let (mut position, mut depth, mut is_in_string) = (0, 0_usize, false);
    while let Some(byte) = text.as_bytes().get(position) {
        let mut end = position + 1;
        match byte {
            b'\\' if is_in_string => end += 1,
            b'"' if is_in_string && depth == 0 => break,
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth <= 1 => break,
            b'}' | b']' => depth -= 1,
            b'/' => {
                let Some(length) = comment_length(&text[position..]) else { break };
                end = position + length;
                let blank = |byte: u8| char::from(byte.min(b' '));
                let spaces: String = text[position..end].bytes().map(blank).collect();
                blanked.to_mut().replace_range(position..end, &spaces);
            }
            _ => {}
        }
        position = end;
    }
    blanked
}

/// Returns the size of the comment with which a text starts, in bytes.
fn comment_length(text: &str) -> Option<usize> {
    match text.strip_prefix("/*") {
        Some(rest) => rest.find("*/").map(|length| length + "/**/".len()),
        None if text.starts_with("//") => text.find(['\n', '\r']),
        None => None,
    }
}
