//! The faults of a run, with their times.

use std::fmt;

use serde::Serialize;

use crate::cluster::plan::NodeId;
use crate::history::operation::{HistoryInstant, PartitionKey};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FaultRound {
    pub name: &'static str,
    /// The node that the fault hit, unless it hit the store or the second cluster.
    pub node: Option<NodeId>,
    /// What exactly was done, such as the file that was damaged; may be empty.
    pub detail: String,
    /// Whether it was measured to have changed nothing.
    pub had_no_effect: bool,
    /// Whether another fault was active at the same time.
    pub overlaps: bool,
    /// Whether the faults of its round may make a partition unavailable until they are healed.
    pub may_stop_service: bool,
    /// The partitions that the node led.
    pub led: Vec<PartitionKey>,
    /// The partitions that the node followed.
    pub followed: Vec<PartitionKey>,
    /// Whether the node led the metadata quorum.
    pub was_controller: bool,
    pub began: HistoryInstant,
    /// When the other nodes reported a new quorum leader.
    pub elected: Option<HistoryInstant>,
    /// When the fault was healed, or the node restarted.
    pub healed: HistoryInstant,
    /// When the other nodes reported the node's replicas back in sync.
    pub in_sync: Option<HistoryInstant>,
    /// When all nodes responded, agreed, and had every replica back in sync.
    pub whole: Option<HistoryInstant>,
}

impl FaultRound {
    /// Returns when the cluster recovered, or else when the fault was healed.
    pub fn end(&self) -> HistoryInstant {
        self.whole.unwrap_or(self.healed)
    }
}

impl fmt::Display for FaultRound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |from: HistoryInstant, to: HistoryInstant| (to.0 - from.0) as f64 / 1e9;
        let at = seconds(HistoryInstant(0), self.began);
        write!(f, "at {at:.1} s, {}{}", if self.overlaps { "+" } else { "" }, self.name)?;
        if let Some(NodeId(id)) = self.node {
            let role = if self.was_controller { ", active controller" } else { "" };
            write!(f, " of node {id} (leads {} partitions{role})", self.led.len())?;
        }
        write!(f, " for {:.1} s; ", seconds(self.began, self.healed))?;
        match self.whole {
            Some(whole) => write!(f, "recovered after {:.2} s", seconds(self.healed, whole))?,
            None => write!(f, "NOT RECOVERED")?,
        }
        if self.detail.is_empty() { Ok(()) } else { write!(f, "; {}", self.detail) }
    }
}
