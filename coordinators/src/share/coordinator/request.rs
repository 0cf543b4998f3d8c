//! Requests to the share coordinator.

use milena_protocol::ids::{LeaderEpoch, Offset};

use crate::share::state::{SharePartitionKey, ShareStateChange};

/// A request about the state of one share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStateRequest {
    pub key: SharePartitionKey,
    /// The requested operation.
    pub ask: ShareStateOperation,
}

/// An operation of the share coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareStateOperation {
    /// Creates or resets the state.
    Initialize(ShareStateStart),
    /// Reads the state for the leader of this epoch, and fences older leaders.
    Read(LeaderEpoch),
    /// Changes the state.
    Write(ShareStateChange),
    /// Reads the state for an administrator.
    Summary,
    /// Deletes the state.
    Delete,
}

/// The initial state of a share partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareStateStart {
    /// The epoch of the group.
    pub state_epoch: i32,
    /// The first offset that the group gets; none if the partition's leader decides.
    pub start: Option<Offset>,
}
