//! Dropped records and setbacks are stored with a group's position, so that their reports outlast
//! a restart and a failover.

use milena_protocol::ids::Timestamp;

const REPORTED_FOR_MS: u64 = 24 * 3_600_000;

/// The kind of a share partition's stored loss that is a setback. The others are reasons of drops.
pub const SETBACK: i8 = 0;

/// Whether a loss of this time is still reported. A wrong clock may have put it in the future.
pub fn is_recent(at: Timestamp, now: Timestamp) -> bool {
    at != Timestamp::NONE && at.0.abs_diff(now.0) < REPORTED_FOR_MS
}
