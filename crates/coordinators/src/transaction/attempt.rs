//! Identifies an attempt to write transaction markers.

use milena_protocol::ids::{LeaderEpoch, Offset};

/// An attempt to write markers. Reports about other attempts are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerAttempt {
    pub coordinator_epoch: LeaderEpoch,
    /// The end offset of the coordinator's log at the time of the decision, which identifies the
    /// decision.
    pub decision: Offset,
    /// The number of the attempt for this decision.
    pub number: u32,
}
