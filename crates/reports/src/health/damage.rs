//! Damaged replicas, as nodes report them and as health shows them.

use std::fmt;

use milena_protocol::ids::NodeId;
use serde::{Deserialize, Serialize};

use super::catalog::{LOST_RANGES, REPAIRABLE_RANGES};
use super::finding::{AffectedItems, Finding};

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
    /// The start and end of the later offsets that are withheld until it is repaired or skipped.
    pub unconfirmed: Option<(i64, i64)>,
    pub cause: String,
    /// Why the repair has failed so far; empty before the first attempt.
    pub obstacle: String,
    /// Whether repeated attempts found no available replica with a copy.
    pub has_no_copy: bool,
    /// The replicas that did not respond, and may have a copy.
    pub unavailable_replicas: Vec<i32>,
    /// The transactions that skipping the range aborts, once it has no copy.
    pub undecided_transactions: Vec<UndecidedTransaction>,
    /// Whether it cannot be skipped, because it has too few offsets for its transaction markers.
    pub lacks_marker_offsets: bool,
}

/// The intact records of a transaction whose outcome is lost with a damaged range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UndecidedTransaction {
    /// The offset of its first record.
    pub first_offset: i64,
    /// The offset of its last record before the range.
    pub last_offset: i64,
    pub producer_id: i64,
}

impl DamageReport {
    /// Whether another replica may still have the records.
    pub fn is_repairable(&self) -> bool {
        !self.has_no_copy || !self.unavailable_replicas.is_empty()
    }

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
    repairable: AffectedItems,
    lost: AffectedItems,
}

impl ClusterDamage {
    pub(super) fn add(&mut self, node: NodeId, report: &DamageReport, is_visible: bool) {
        let range = format!("{report} on node {node} ({})", report.cause);
        if report.is_repairable() {
            let separator = if report.obstacle.is_empty() { "" } else { ": " };
            self.repairable
                .add(is_visible.then(|| format!("{range}{separator}{}", report.obstacle)));
        } else {
            self.lost.add(is_visible.then(|| format!("{range}: `{}`", report.skip_command())));
        }
    }

    pub(super) fn findings(self) -> [Finding; 2] {
        [self.lost.into_finding(&LOST_RANGES), self.repairable.into_finding(&REPAIRABLE_RANGES)]
    }
}
