//! The faults of a run, with their times.

use serde::Serialize;

use crate::cluster::plan::NodeId;
use crate::fault::kind::Kind;
use crate::history::operation::{HistoryInstant, PartitionKey};

/// A fault and the recovery from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FaultRound {
    /// Its kind.
    pub kind: Kind,
    /// The node that it hit.
    pub node: NodeId,
    /// What exactly was done, such as the file that was damaged; may be empty.
    pub detail: String,
    /// Whether another fault was active at the same time.
    pub overlaps: bool,
    /// The partitions that the node led.
    pub led: Vec<PartitionKey>,
    /// The partitions that it followed.
    pub followed: Vec<PartitionKey>,
    /// Whether the node led the metadata quorum.
    pub was_controller: bool,
    /// When the fault began.
    pub began: HistoryInstant,
    /// When the other nodes named a new leader of the quorum.
    pub elected: Option<HistoryInstant>,
    /// When the fault was healed, or the node started again.
    pub healed: HistoryInstant,
    /// When the other nodes said that its replicas are in sync again.
    pub in_sync: Option<HistoryInstant>,
    /// When all nodes answered, agreed, and had every replica in sync again.
    pub whole: Option<HistoryInstant>,
    /// Nodes that ended by themselves, with their exit status.
    pub ended: Vec<(NodeId, String)>,
}

impl FaultRound {
    /// When the cluster had recovered, or else when the fault was healed.
    #[must_use]
    pub fn end(&self) -> HistoryInstant {
        self.whole.unwrap_or(self.healed)
    }
}
