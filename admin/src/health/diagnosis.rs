//! The result of a health check.

use serde::Serialize;
use utoipa::ToSchema;

use super::finding::Finding;

/// The health of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Diagnosis {
    /// Whether there are no problems.
    pub healthy: bool,
    /// The problems that make the cluster unhealthy.
    pub findings: Vec<Finding>,
    /// Conditions that need attention although the cluster works.
    pub warnings: Vec<Finding>,
    /// The number of partitions being reassigned, which is not a problem.
    pub reassignments: usize,
    /// Suggestions for improvement that are not problems.
    pub hints: Vec<Finding>,
}

/// A minimum count that the caller expects.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedCount {
    /// The name of the problem if there are fewer.
    pub kind: &'static str,
    /// The expected number.
    pub count: usize,
    /// The actual number.
    pub there: usize,
    /// What to do if the count is too low.
    pub advice: &'static str,
}

impl Diagnosis {
    /// Adds a problem if a count is lower than expected.
    pub fn require_count(&mut self, expected: &ExpectedCount) {
        let ExpectedCount { kind, count, there, advice } = *expected;
        if there < count {
            let which = Vec::new();
            self.findings.push(Finding { kind, count: count - there, which, advice });
            self.healthy = false;
        }
    }
}
