//! Why a document is not valid. It is cheap to create, because most belong to a branch that was
//! only tried.

use super::model::{Bound, Types};
use crate::json::{Document, Number, Step, abbreviate, pointer};

/// Which property names of a document a message may contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    /// Those that the schema declares. Others are the data of a record, and appear as `*`.
    Declared,
    All,
}

#[derive(Clone, Copy, Debug)]
pub struct Violation<'s> {
    pub rule: Rule<'s>,
    /// The index of the value in the document.
    pub(super) value: u32,
    /// A bit for each step to the value, the first one lowest: whether it is an undeclared name.
    pub(super) undeclared: u128,
}

#[derive(Clone, Copy, Debug)]
pub enum Rule<'s> {
    Type(Types),
    Values,
    Bound(&'s Bound),
    MultipleOf(&'s Number<'static>),
    Pattern(&'s str),
    UniqueItems,
    Contains,
    Required(&'s str),
    PropertyName,
    Not,
    /// With the keyword.
    NoBranch(&'static str),
    SeveralBranches,
    TooDeep,
    TooComplex,
}

impl Violation<'_> {
    /// Returns whether validation was abandoned, so that another branch must not be tried.
    pub fn is_fatal(&self) -> bool {
        matches!(self.rule, Rule::TooDeep | Rule::TooComplex)
    }

    /// Returns a clause that contains no value of the document.
    pub fn describe(&self, document: &Document<'_>, names: Names) -> String {
        let steps = document.path(self.value).into_iter().enumerate().map(|(level, step)| {
            let is_hidden = names == Names::Declared && self.undeclared >> level & 1 == 1;
            if is_hidden { Step::Name("*") } else { step }
        });
        let subject = match pointer(steps) {
            path if path.is_empty() => "the document".to_owned(),
            path => format!("the value at {path:?}"),
        };
        let predicate = match self.rule {
            Rule::Type(Types::NONE) => "is not allowed by the schema".to_owned(),
            Rule::Type(types) => format!("must have the type {types}"),
            Rule::Values => "is not one of the values that the schema lists".to_owned(),
            Rule::Bound(bound) => format!("violates \"{}\": {}", bound.keyword, bound.limit),
            Rule::MultipleOf(divisor) => format!("is not a multiple of {divisor}"),
            Rule::Pattern(text) => format!("does not match the pattern {:?}", abbreviate(text)),
            Rule::UniqueItems => "has the same item twice".to_owned(),
            Rule::Contains => "has too few or too many items that match \"contains\"".to_owned(),
            Rule::Required(name) => format!("lacks the required property {:?}", abbreviate(name)),
            Rule::PropertyName => "has a name that \"propertyNames\" rejects".to_owned(),
            Rule::Not => "matches the schema in \"not\"".to_owned(),
            Rule::NoBranch(keyword) => format!("matches no schema in {keyword:?}"),
            Rule::SeveralBranches => "matches more than one schema in \"oneOf\"".to_owned(),
            Rule::TooDeep => "needs too many nested subschemas to validate".to_owned(),
            Rule::TooComplex => "takes too many steps to validate".to_owned(),
        };
        format!("{subject} {predicate}")
    }
}
