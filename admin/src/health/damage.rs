//! Damaged replicas, as nodes report them and as health shows them.

use std::fmt;

use milena_protocol::ids::NodeId;
use serde::{Deserialize, Serialize};

use super::finding::Finding;

/// A range of one replica that cannot be read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DamageReport {
    pub topic: String,
    pub partition: i32,
    /// The first unreadable offset.
    pub start_offset: i64,
    /// The offset after the last unreadable one.
    pub end_offset: i64,
    /// What is wrong with the file.
    pub cause: String,
    /// Why the repair has failed so far; empty before the first attempt.
    pub obstacle: String,
    /// Whether repeated attempts found no available replica with a copy.
    pub has_no_copy: bool,
    /// The replicas that did not respond, and may have a copy.
    pub unavailable_replicas: Vec<i32>,
}

impl DamageReport {
    /// Returns the command that skips the damaged records.
    #[must_use]
    pub fn skip_command(&self) -> String {
        format!("milena topic skip-damaged {} --partition {}", self.topic, self.partition)
    }
}

/// Formats the partition and the offsets: `orders-0 offsets 10 to 19`.
impl fmt::Display for DamageReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, start_offset, end_offset, .. } = self;
        write!(f, "{topic}-{partition}")?;
        match end_offset - start_offset {
            ..=0 => Ok(()),
            1 => write!(f, " offset {start_offset}"),
            _ => write!(f, " offsets {start_offset} to {}", end_offset - 1),
        }
    }
}

/// The damage that all nodes report.
#[derive(Debug, Default)]
pub(super) struct ClusterDamage {
    /// `None` where the caller is not authorized to see the topic.
    repairable: Vec<Option<String>>,
    lost: Vec<Option<String>>,
}

impl ClusterDamage {
    pub(super) fn add(&mut self, node: NodeId, report: &DamageReport, may_know: bool) {
        let place = format!("{report} on node {node} ({})", report.cause);
        if report.has_no_copy && report.unavailable_replicas.is_empty() {
            let text = format!("{place}: `{}`", report.skip_command());
            self.lost.push(may_know.then_some(text));
        } else {
            let separator = if report.obstacle.is_empty() { "" } else { ": " };
            self.repairable
                .push(may_know.then(|| format!("{place}{separator}{}", report.obstacle)));
        }
    }

    pub(super) fn findings(self) -> [Finding; 2] {
        let finding = |kind, all: Vec<Option<String>>, advice| Finding {
            count: all.len(),
            ..Finding::of(kind, all.into_iter().flatten().collect(), advice)
        };
        [
            finding(
                "damaged ranges without an intact replica",
                self.lost,
                "consumers cannot read past these offsets. Restore the segment from a backup, or \
                 run the command to give up the records",
            ),
            finding(
                "damaged ranges under repair",
                self.repairable,
                "they are fetched again from another replica: start the replicas that are down, \
                 and check the disk of the node. If those replicas are gone for good, `milena \
                 topic skip-damaged` gives up the records",
            ),
        ]
    }
}
