//! The limit on the work spent on a regular expression.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("{0}")]
    Invalid(String),
    /// Compiling or matching it exceeds the limit.
    #[error(
        "it is too complex to compile and match; use fewer repetitions, alternatives and Unicode \
         classes"
    )]
    TooComplex,
}

/// The steps that are left for compiling and matching. A step is about one visit of an automaton's
/// state, and allocates a few bytes at most.
#[derive(Debug)]
pub struct StepBudget {
    left: usize,
}

impl StepBudget {
    /// The budget for one expression and all names that a request matches with it.
    pub const fn for_all_names() -> Self {
        Self { left: 5_000_000 }
    }

    /// The budget for expressions that are matched with one name each.
    pub const fn for_one_name() -> Self {
        Self { left: 1_000_000 }
    }

    pub(super) fn left(&self) -> usize {
        self.left
    }

    pub(super) fn spend(&mut self, steps: usize) -> Result<(), PatternError> {
        self.left = self.left.checked_sub(steps).ok_or(PatternError::TooComplex)?;
        Ok(())
    }
}
