//! Runs an assignor.

use super::spec::{GroupAssignment, GroupSpec};
use super::{range, uniform};
use crate::configs::AssignorKind;

impl AssignorKind {
    /// Computes the target assignment. Each partition of a topic with subscribers goes to one of
    /// them.
    pub fn assign(self, spec: &GroupSpec<'_>) -> GroupAssignment {
        match self {
            Self::Uniform => uniform::assign(spec),
            Self::Range => range::assign(spec),
        }
    }
}
