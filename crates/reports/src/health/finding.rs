//! One kind of problem, and the items that it affects.

use serde::Serialize;
use utoipa::ToSchema;

use super::catalog::FindingKind;
use crate::format::counts::format_count;

/// A problem, warning or hint about the cluster's health.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Finding {
    /// A stable identifier for the kind of finding.
    #[schema(example = "under-replicated partitions")]
    pub kind: &'static str,
    /// The finding as a sentence.
    #[schema(example = "1 partition has fewer in-sync replicas than its replication factor")]
    pub title: String,
    /// The number of affected items.
    pub count: usize,
    /// The names of the affected items that the caller is authorized to see.
    #[schema(example = json!(["orders-0"]))]
    pub which: Vec<String>,
    /// What the finding means and how to resolve it.
    pub advice: &'static str,
    /// The command that the advice refers to, if any.
    pub command: Option<&'static str>,
}

impl Finding {
    pub(super) fn new(kind: &FindingKind, which: Vec<String>) -> Self {
        Self::counting(kind, which.len(), which)
    }

    /// Creates a finding about `count` items, of which only some may be named.
    pub(super) fn counting(kind: &FindingKind, count: usize, which: Vec<String>) -> Self {
        let title = match count {
            1 => kind.one.to_owned(),
            _ => format!("{} {}", format_count(count as i64), kind.many),
        };
        Self { kind: kind.id, title, count, which, advice: kind.advice, command: kind.command }
    }

    /// Returns the first `limit` affected items, followed by the number of the others.
    pub fn examples(&self, limit: usize) -> Vec<String> {
        let mut examples: Vec<String> = self.which.iter().take(limit).cloned().collect();
        let others = self.count.saturating_sub(examples.len());
        if others > 0 && !examples.is_empty() {
            examples.push(format!("and {} more", format_count(others as i64)));
        }
        examples
    }
}

#[derive(Debug, Default)]
pub(super) struct AffectedItems {
    names: Vec<String>,
    /// The number of items whose names the caller is not authorized to see.
    hidden: usize,
}

impl AffectedItems {
    /// Adds an item; `name` is `None` if the caller is not authorized to see it.
    pub(super) fn add(&mut self, name: Option<String>) {
        match name {
            Some(name) => self.names.push(name),
            None => self.hidden += 1,
        }
    }

    pub(super) fn into_finding(self, kind: &FindingKind) -> Finding {
        Finding::counting(kind, self.names.len() + self.hidden, self.names)
    }
}

impl FromIterator<Option<String>> for AffectedItems {
    fn from_iter<I: IntoIterator<Item = Option<String>>>(names: I) -> Self {
        let mut items = Self::default();
        names.into_iter().for_each(|name| items.add(name));
        items
    }
}
