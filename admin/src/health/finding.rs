//! A diagnosis entry for one kind of problem.

use serde::Serialize;
use utoipa::ToSchema;

/// A problem, warning or hint about the cluster's health.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Finding {
    /// The kind of finding.
    #[schema(example = "under-replicated partitions")]
    pub kind: &'static str,
    /// The number of affected items.
    pub count: usize,
    /// The names of the affected items that the caller is authorized to see.
    #[schema(example = json!(["orders-0"]))]
    pub which: Vec<String>,
    /// What the finding means and how to resolve it.
    pub advice: &'static str,
}

impl Finding {
    pub(super) fn of(kind: &'static str, which: Vec<String>, advice: &'static str) -> Self {
        Self { kind, count: which.len(), which, advice }
    }
}
