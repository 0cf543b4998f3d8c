//! The state of a voter whose log may have lost records; `lost_records.rs` has its rules.

use std::collections::BTreeMap;

use milena_protocol::ids::{LeaderEpoch, NodeId};

use super::rules::LogEnd;

/// What an incomplete voter has learned since its start.
#[derive(Clone, Debug, Default)]
pub(super) struct IncompleteVoter {
    /// The voters before the loss, which the log may no longer name; empty if unknown.
    pub(super) former_voters: Vec<NodeId>,
    /// The most up-to-date log end that each of the other voters has reported.
    pub(super) log_ends: BTreeMap<NodeId, LogEnd>,
    /// The highest epoch in which it may have voted before the loss.
    pub(super) voted_up_to: LeaderEpoch,
}

impl IncompleteVoter {
    pub(super) fn new(former_voters: Vec<NodeId>) -> Self {
        Self { former_voters, voted_up_to: LeaderEpoch(0), ..Self::default() }
    }
}
