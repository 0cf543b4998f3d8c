//! The result of a health check.

use serde::Serialize;
use utoipa::ToSchema;

use super::catalog::FindingKind;
use super::cause::Cause;
use super::finding::Finding;

/// The health of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Diagnosis {
    /// Whether every broker has responded and there are no problems.
    pub healthy: bool,
    /// The findings grouped by root cause, for display. Empty if the cluster is healthy.
    pub causes: Vec<Cause>,
    /// The problems that make the cluster unhealthy. One failure usually leads to several.
    pub findings: Vec<Finding>,
    /// Conditions that need attention although the cluster works.
    pub warnings: Vec<Finding>,
    /// The number of partitions being reassigned, which is not a problem.
    pub reassignments: usize,
    /// Suggestions for improvement that are not problems.
    pub hints: Vec<Finding>,
}

impl Diagnosis {
    /// Adds a problem if there are fewer nodes than expected.
    pub(super) fn require(&mut self, kind: &FindingKind, expected: usize, actual: usize) {
        if actual >= expected {
            return;
        }
        let finding = Finding::counting(kind, expected - actual, Vec::new());
        match self.causes.iter_mut().find(|cause| cause.node_ids.len() >= finding.count) {
            Some(unavailable) => unavailable.consequences.push(finding.title.clone()),
            None => self.causes.push(Cause::from(&finding)),
        }
        self.findings.push(finding);
        self.healthy = false;
    }
}
