//! Compares a field with a value.

use std::cmp::Ordering;

use serde_json::value::RawValue;

use super::path::text_of;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Contains,
}

impl Operator {
    pub fn of(symbol: &str) -> Option<Self> {
        Some(match symbol {
            "=" | "==" => Self::Equal,
            "!=" | "<>" => Self::NotEqual,
            "<" => Self::Less,
            "<=" => Self::LessOrEqual,
            ">" => Self::Greater,
            ">=" => Self::GreaterOrEqual,
            "~" => Self::Contains,
            _ => return None,
        })
    }

    pub fn is_ordering(self) -> bool {
        !matches!(self, Self::Equal | Self::NotEqual | Self::Contains)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Comparison {
    pub operator: Operator,
    pub value: String,
    pub is_quoted: bool,
}

impl Comparison {
    pub fn holds(&self, field: &RawValue) -> bool {
        match self.operator {
            Operator::Equal => self.is_equal(field),
            Operator::NotEqual => !self.is_equal(field),
            Operator::Less => self.order(field).is_some_and(Ordering::is_lt),
            Operator::LessOrEqual => self.order(field).is_some_and(Ordering::is_le),
            Operator::Greater => self.order(field).is_some_and(Ordering::is_gt),
            Operator::GreaterOrEqual => self.order(field).is_some_and(Ordering::is_ge),
            Operator::Contains => text_of(field).contains(&self.value),
        }
    }

    fn is_equal(&self, field: &RawValue) -> bool {
        let json = field.get();
        if matches!(json, "true" | "false" | "null") {
            return json.eq_ignore_ascii_case(&self.value);
        }
        // In quotes, `007` is an identifier and not the number 7.
        if number(&self.value).is_none() || self.is_quoted && json.starts_with('"') {
            return text_of(field) == self.value;
        }
        self.order(field) == Some(Ordering::Equal)
    }

    /// Compares as numbers if the value is one. Otherwise only a string has an order.
    fn order(&self, field: &RawValue) -> Option<Ordering> {
        let string = field.get().starts_with('"').then(|| text_of(field));
        let Some(value) = number(&self.value) else { return Some(string?.cmp(&self.value)) };
        let field = string.as_deref().unwrap_or(field.get());
        // Ids above 2^53 would be equal as floating-point numbers.
        if let (Ok(field), Ok(value)) = (field.parse::<i128>(), self.value.parse::<i128>()) {
            return Some(field.cmp(&value));
        }
        number(field)?.partial_cmp(&value)
    }
}

pub(super) fn number(text: &str) -> Option<f64> {
    text.parse::<f64>().ok().filter(|number| number.is_finite())
}
