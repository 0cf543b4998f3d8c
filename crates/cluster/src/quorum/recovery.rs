//! The epoch of a quorum that an operator has rebuilt from one node.
//!
//! The voters that were given up may return, and be a majority of the quorum that they know. A
//! recovery therefore skips more epochs than they can use. At their first contact with the
//! recovered quorum they follow it, and one that has committed what its log lacks is *ousted*: it
//! keeps its log, and its node leaves the cluster.

use milena_protocol::ids::LeaderEpoch;

/// The epochs that a recovery skips. Two thousand recoveries fit into the range of epochs.
const SKIPPED_EPOCHS: i32 = 1_000_000;

/// The first epoch after a recovery by a node that has seen epoch `seen`; none if there is no room.
pub fn recovery_epoch(seen: LeaderEpoch) -> Option<LeaderEpoch> {
    seen.0.checked_add(SKIPPED_EPOCHS).map(LeaderEpoch)
}

/// Whether a recovery lies between two epochs. The old voters may have held elections since.
pub(super) fn is_recovered_between(earlier: LeaderEpoch, later: LeaderEpoch) -> bool {
    later.0.saturating_sub(earlier.0) >= SKIPPED_EPOCHS / 2
}
