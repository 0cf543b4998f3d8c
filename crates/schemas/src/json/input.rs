//! The values of a [`Document`] that is to be encoded with a schema.

use std::collections::BTreeMap;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::document::{Document, Kind, Value};
use crate::decode_failure::DecodeFailure;
use crate::scalars::decimal::Decimal;

const DECIMAL: &str = "a decimal such as \"12.34\"";
const MAX_DEPTH: usize = 64;
/// The maximum number of values in a document.
pub const MAX_VALUES: usize = 200_000;
/// The maximum work for one document, in units of about one byte or one comparison.
const MAX_WORK: usize = 32 << 20;
/// The work for a value, apart from its content.
const VALUE_WORK: usize = 32;

#[derive(Clone, Copy, Debug)]
pub enum Json<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    Text(&'a str),
    Array(Value<'a>),
    Object(Value<'a>),
}

pub fn expected(what: &str) -> DecodeFailure {
    format!("expected {what}").into()
}

/// Estimates the number of values in a text without parsing it.
pub fn count_values(text: &str) -> usize {
    text.matches(['{', '[', ',']).count()
}

pub fn parse_input(text: &str) -> Result<Document<'_>, DecodeFailure> {
    if count_values(text) > MAX_VALUES {
        return Err(format!("it has more than {MAX_VALUES} values").into());
    }
    Document::parse_exact(text, MAX_DEPTH)
}

impl<'a> Json<'a> {
    pub fn of(value: Value<'a>) -> Self {
        match value.kind() {
            Kind::Null => Self::Null,
            Kind::Boolean => Self::Bool(value.text() == "true"),
            Kind::Number => Self::Number(value.text()),
            Kind::String => Self::Text(value.text()),
            Kind::Array => Self::Array(value),
            Kind::Object => Self::Object(value),
        }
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
            Self::Text(text) if matches!(*text, "NaN" | "Infinity" | "-Infinity") => {
                text.parse().ok()
            }
            _ => None,
        };
        number.ok_or_else(|| expected("a number within the range of its type"))
    }

    pub fn text(&self) -> Result<&'a str, DecodeFailure> {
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

    /// Returns a decimal that is a string or a number.
    pub fn decimal(&self) -> Result<Decimal, DecodeFailure> {
        let (Self::Number(text) | Self::Text(text)) = self else { return Err(expected(DECIMAL)) };
        Decimal::parse(text).ok_or_else(|| expected(DECIMAL))
    }

    pub fn array(&self) -> Result<Value<'a>, DecodeFailure> {
        if let Self::Array(array) = self { Ok(*array) } else { Err(expected("an array")) }
    }

    pub fn object(&self) -> Result<Value<'a>, DecodeFailure> {
        if let Self::Object(object) = self { Ok(*object) } else { Err(expected("an object")) }
    }

    /// Returns the members of an object that stands for a record or a message.
    pub fn fields(&self) -> Result<JsonFields<'_>, DecodeFailure> {
        let mut fields = BTreeMap::new();
        for (name, value) in self.object()?.members() {
            if fields.insert(name, value).is_some() {
                return Err(format!("the field {name:?} appears twice").into());
            }
        }
        Ok(JsonFields(fields))
    }
}

/// The fields that have not been encoded yet.
pub struct JsonFields<'a>(BTreeMap<&'a str, Value<'a>>);

impl<'a> JsonFields<'a> {
    pub fn take(&mut self, name: &str) -> Option<Json<'a>> {
        self.0.remove(name).map(Json::of)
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
            Json::Number(text) | Json::Text(text) => text.len(),
            Json::Object(object) => object.members().map(|it| VALUE_WORK + it.0.len()).sum(),
            Json::Null | Json::Bool(_) | Json::Array(_) => 0,
        };
        if self.is_exhausted() { Err("it has too many parts".into()) } else { Ok(()) }
    }

    pub fn spent(&self) -> usize {
        self.0
    }

    pub fn is_exhausted(&self) -> bool {
        self.0 > MAX_WORK
    }
}
