//! What the three schema languages have in common: their input, errors and limits.

use std::fmt::{self, Display, Formatter};

/// The maximum number of incompatibilities that one check reports.
pub const MAX_INCOMPATIBILITIES: usize = 100;
/// The maximum number of warnings that are listed for one schema.
pub const MAX_WARNINGS: usize = 20;
/// The maximum work for one request, in steps of about one comparison of two small nodes.
const MAX_STEPS: u64 = 5_000_000;

/// Why a text is not a valid schema: a clause without a final period that says where the fault is.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSchema(pub String);

/// A check was abandoned because its [`WorkBudget`] was used up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the schemas are too complex to compare within {MAX_STEPS} steps")]
pub struct TooComplex;

/// Bounds the time of all checks of one request.
#[derive(Debug)]
pub struct WorkBudget {
    steps_left: u64,
}

impl Default for WorkBudget {
    fn default() -> Self {
        Self { steps_left: MAX_STEPS }
    }
}

impl WorkBudget {
    pub(crate) fn steps_left(&self) -> usize {
        usize::try_from(self.steps_left).unwrap_or(usize::MAX)
    }

    /// Accounts for work.
    ///
    /// # Errors
    /// If the budget is used up.
    pub fn spend(&mut self, steps: usize) -> Result<(), TooComplex> {
        let left = self.steps_left.checked_sub(steps as u64);
        self.steps_left = left.unwrap_or(0);
        left.map(drop).ok_or(TooComplex)
    }
}

/// The value of the setting `compatibilityPolicy`, which only JSON Schema uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompatibilityPolicy {
    /// Every record that is valid for the writer is valid for the reader.
    #[default]
    Strict,
    /// Optional properties may be added and removed. Defaults are trusted to be filled in, and
    /// branches and patterns not to overlap.
    Lenient,
}

/// Which of two schemas reads the data that the other has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The new schema reads.
    Backward,
    /// The old schema reads.
    Forward,
}

/// One reason why a schema cannot read the data of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The name of the rule, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub kind: &'static str,
    /// The field or type, such as `Order.customer.name` or `#/properties/name`.
    pub path: String,
    /// What is wrong, as a sentence about the new and the old schema.
    pub problem: String,
    /// What to change in the new schema, as a sentence.
    pub remedy: String,
}

impl Display for Incompatibility {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let Self { kind, path, problem, remedy } = self;
        write!(formatter, "{kind} at {path}: {problem} {remedy}")
    }
}

/// A part of a valid schema that does not have the effect that its author probably expects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaWarning {
    /// The field or keyword, such as `Order.price` or `#/properties/name/pattern`.
    pub path: String,
    /// What is ignored and why, as a sentence.
    pub problem: String,
    /// What to change in the schema, as a sentence.
    pub remedy: String,
}

impl Display for SchemaWarning {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let Self { path, problem, remedy } = self;
        write!(formatter, "{path}: {problem} {remedy}")
    }
}
