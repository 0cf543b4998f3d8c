//! The disturbances of a network.

use super::link::LinkQuality;
use crate::cluster::plan::NodeId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NetworkDisturbance {
    /// For each pair, nothing arrives from the first node at the second.
    Cuts(Vec<(NodeId, NodeId)>),
    /// All links of a node have this quality, including those to clients.
    NodeQuality(NodeId, LinkQuality),
}
