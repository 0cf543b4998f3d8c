//! Requests to the share coordinator.

use milena_protocol::ids::{LeaderEpoch, Offset};

use crate::share::state::{SharePartitionKey, ShareStateChange};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStateRequest {
    pub key: SharePartitionKey,
    pub ask: ShareStateOperation,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareStateOperation {
    Initialize(ShareStateStart),
    /// Reads the state for the leader of this epoch, and fences older leaders.
    Read(LeaderEpoch),
    Write(ShareStateChange),
    /// Reads the state for an administrator.
    Summary,
    /// Reads the finished ranges, or only their digest if they take more than this many bytes.
    Finished(usize),
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareStateStart {
    /// The epoch of the group.
    pub state_epoch: i32,
    /// The first offset that the group gets; none if the partition's leader decides.
    pub start: Option<Offset>,
}
