//! A JSON document that is to be encoded with a schema. Unlike in `serde_json::Value`, numbers keep
//! their digits and objects their order.

use std::collections::BTreeMap;
use std::fmt::{self, Formatter};
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::decode_failure::DecodeFailure;

const MAX_DEPTH: usize = 64;
/// The maximum number of values in a document.
pub const MAX_VALUES: usize = 200_000;
/// The maximum work for one document, in units of about one byte or one comparison.
const MAX_WORK: usize = 32 << 20;
/// The work for a value, apart from its content.
const VALUE_WORK: usize = 32;

#[derive(Debug)]
pub enum Json<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    Text(String),
    Array(Vec<Json<'a>>),
    Object(Vec<(String, Json<'a>)>),
}

pub fn expected(what: &str) -> DecodeFailure {
    format!("expected {what}").into()
}

/// Estimates the number of values in a text without parsing it.
pub fn count_values(text: &str) -> usize {
    text.matches(['{', '[', ',']).count()
}

fn not_json(error: serde_json::Error) -> DecodeFailure {
    format!("it is not JSON: {error}").into()
}

impl<'a> Json<'a> {
    pub fn parse(text: &'a str) -> Result<Self, DecodeFailure> {
        Self::parse_with_max_depth(text, MAX_DEPTH)
    }

    pub fn parse_with_max_depth(text: &'a str, max_depth: usize) -> Result<Self, DecodeFailure> {
        if count_values(text) > MAX_VALUES {
            return Err(format!("it has more than {MAX_VALUES} values").into());
        }
        Self::of(serde_json::from_str(text).map_err(not_json)?, 0, max_depth)
    }

    fn of(raw: &'a RawValue, depth: usize, max_depth: usize) -> Result<Self, DecodeFailure> {
        let text = raw.get();
        Ok(match text.bytes().next() {
            Some(b'{' | b'[') if depth == max_depth => {
                return Err(format!("it is nested more than {max_depth} levels deep").into());
            }
            Some(b'{') => {
                let RawMembers(raw) = serde_json::from_str(text).map_err(not_json)?;
                let mut members = Vec::with_capacity(raw.len());
                for (name, value) in raw {
                    members.push((name, Self::of(value, depth + 1, max_depth)?));
                }
                Self::Object(members)
            }
            Some(b'[') => {
                let raw: Vec<&RawValue> = serde_json::from_str(text).map_err(not_json)?;
                let items = raw.into_iter().map(|item| Self::of(item, depth + 1, max_depth));
                Self::Array(items.collect::<Result<_, _>>()?)
            }
            Some(b'"') => Self::Text(serde_json::from_str(text).map_err(not_json)?),
            Some(b'n') => Self::Null,
            Some(b't' | b'f') => Self::Bool(text == "true"),
            _ => Self::Number(text),
        })
    }

    /// Returns the number of characters of a number; zero for any other value.
    pub fn number_length(&self) -> usize {
        if let Self::Number(text) = self { text.len() } else { 0 }
    }

    pub fn boolean(&self) -> Result<bool, DecodeFailure> {
        if let Self::Bool(value) = self { Ok(*value) } else { Err(expected("true or false")) }
    }

    /// Returns a number that fits `T`, which `name` names in the error.
    pub fn integer<T: FromStr>(&self, name: &str) -> Result<T, DecodeFailure> {
        let number = if let Self::Number(text) = self { text.parse().ok() } else { None };
        number.ok_or_else(|| expected(&format!("an integer of the type {name}")))
    }

    /// Returns a floating-point number. Infinity and NaN are strings.
    pub fn float<T: FromStr + Into<f64> + Copy>(&self) -> Result<T, DecodeFailure> {
        let is_finite = |number: &T| Into::<f64>::into(*number).is_finite();
        let number = match self {
            Self::Number(text) => text.parse().ok().filter(is_finite),
            Self::Text(text) if matches!(text.as_str(), "NaN" | "Infinity" | "-Infinity") => {
                text.parse().ok()
            }
            _ => None,
        };
        number.ok_or_else(|| expected("a number within the range of its type"))
    }

    pub fn text(&self) -> Result<&str, DecodeFailure> {
        if let Self::Text(text) = self { Ok(text) } else { Err(expected("a string")) }
    }

    /// Parses a string. `form` describes it in the error.
    pub fn parsed<T>(
        &self,
        form: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, DecodeFailure> {
        self.text().ok().and_then(parse).ok_or_else(|| expected(form))
    }

    pub fn bytes(&self) -> Result<Vec<u8>, DecodeFailure> {
        self.parsed("bytes in base64", |text| BASE64.decode(text).ok())
    }

    pub fn items(&self) -> Result<&[Self], DecodeFailure> {
        if let Self::Array(items) = self { Ok(items) } else { Err(expected("an array")) }
    }

    pub fn members(&self) -> Result<&[(String, Self)], DecodeFailure> {
        if let Self::Object(members) = self { Ok(members) } else { Err(expected("an object")) }
    }

    /// Returns the members of an object that stands for a record or a message.
    pub fn fields(&self) -> Result<JsonFields<'_>, DecodeFailure> {
        let mut fields = BTreeMap::new();
        for (name, value) in self.members()? {
            if fields.insert(name.as_str(), value).is_some() {
                return Err(format!("the field {name:?} appears twice").into());
            }
        }
        Ok(JsonFields(fields))
    }
}

/// The fields that have not been encoded yet.
pub struct JsonFields<'a>(BTreeMap<&'a str, &'a Json<'a>>);

impl<'a> JsonFields<'a> {
    pub fn take(&mut self, name: &str) -> Option<&'a Json<'a>> {
        self.0.remove(name)
    }

    /// Fails if a field is left, which is usually a misspelled one.
    pub fn finish(self) -> Result<(), DecodeFailure> {
        match self.0.keys().next() {
            Some(name) => Err(format!("the schema has no field {name:?}").into()),
            None => Ok(()),
        }
    }
}

/// Bounds the time for a document. A union tries each of its types, and so do the unions in those.
#[derive(Debug, Default)]
pub struct WorkBudget(usize);

impl WorkBudget {
    /// Accounts for a value, and for `steps` that depend on its type.
    pub fn spend(&mut self, value: &Json<'_>, steps: usize) -> Result<(), DecodeFailure> {
        self.0 += VALUE_WORK + steps;
        self.0 += match value {
            Json::Number(text) => text.len(),
            Json::Text(text) => text.len(),
            Json::Object(members) => {
                members.iter().map(|it| VALUE_WORK + it.0.len()).sum::<usize>()
            }
            Json::Null | Json::Bool(_) | Json::Array(_) => 0,
        };
        if self.is_exhausted() { Err("it has too many parts".into()) } else { Ok(()) }
    }

    pub fn is_exhausted(&self) -> bool {
        self.0 > MAX_WORK
    }
}

struct RawMembers<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Deserialize<'a> for RawMembers<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'a> Visitor<'a> for RawMembers<'a> {
    type Value = Self;

    fn expecting(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
