//! A parsed filter.

use serde_json::value::RawValue;

use super::comparison::Comparison;
use super::path::FieldPath;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Expression {
    Any(Vec<Expression>),
    All(Vec<Expression>),
    Not(Box<Expression>),
    Exists(FieldPath),
    Compare(FieldPath, Comparison),
}

impl Expression {
    pub fn holds(&self, document: &RawValue) -> bool {
        match self {
            Self::Any(parts) => parts.iter().any(|part| part.holds(document)),
            Self::All(parts) => parts.iter().all(|part| part.holds(document)),
            Self::Not(part) => !part.holds(document),
            Self::Exists(path) => path.find(document).is_some(),
            Self::Compare(path, comparison) => {
                path.find(document).is_some_and(|field| comparison.holds(field))
            }
        }
    }
}
