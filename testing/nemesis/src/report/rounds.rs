//! The faults of a run, with their times.

use serde::Serialize;

use crate::cluster::plan::NodeId;
use crate::fault::kind::Kind;
use crate::history::operation::{HistoryInstant, PartitionKey};

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FaultRound {
    pub kind: Kind,
    /// The node that the fault hit.
    pub node: NodeId,
    /// What exactly was done, such as the file that was damaged; may be empty.
    pub detail: String,
    /// Whether another fault was active at the same time.
    pub overlaps: bool,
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
    /// Nodes that exited on their own, with their exit status.
    pub ended: Vec<(NodeId, String)>,
}

impl FaultRound {
    /// Returns when the cluster recovered, or else when the fault was healed.
    pub fn end(&self) -> HistoryInstant {
        self.whole.unwrap_or(self.healed)
    }
}
