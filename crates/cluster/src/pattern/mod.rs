//! Regular expressions that clients send, compiled and matched within a budget of steps.
//!
//! The crate `regex` limits only the size of a compiled expression. It takes seconds to fold the
//! case of a few kilobytes of Unicode classes, and matching costs the expression's size for every
//! byte of every name. Here both are counted in steps, so every node decides alike on any machine.

mod budget;
mod matcher;
mod translate;

pub use budget::{PatternError, StepBudget};
pub use matcher::{NameMatcher, NamePattern};
pub use translate::Alphabet;

#[cfg(test)]
mod tests;
