//! Runs an assignor.

use milena_cluster::configs::AssignorKind;

use super::spec::{GroupAssignment, GroupSpec};
use super::{range, uniform};

impl GroupSpec<'_> {
    /// Computes the target assignment. Each partition of a topic with subscribers goes to one of
    /// them.
    pub fn assign(&self, kind: AssignorKind) -> GroupAssignment {
        match kind {
            AssignorKind::Uniform => uniform::assign(self),
            AssignorKind::Range => range::assign(self),
        }
    }
}
