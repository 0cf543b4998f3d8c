//! How the leader epochs of two clusters stay comparable.
//!
//! A mirror's batches keep the source's leader epochs, and an epoch with an offset must name one
//! record in both clusters. So a mirror writes nothing in its own epochs, which stay above the
//! source's, and it is promoted far above them. A reversal checks that the former source has not
//! reached that epoch meanwhile.

use milena_protocol::ids::{LeaderEpoch, Offset};

/// How far a mirror's epoch is raised above the source's, so that most elections there need none.
const HEADROOM: i32 = 100;
/// How many elections a former source can have during a split, and still be reversed.
const PROMOTION_DISTANCE: i32 = 10_000;
/// The highest epoch of a source that leaves enough for later switches.
pub const MAX_SOURCE_EPOCH: LeaderEpoch = LeaderEpoch(i32::MAX - 100 * PROMOTION_DISTANCE);

/// Returns the epoch to which a mirror must be raised; `None` if it is above the source's.
pub fn raised(own: LeaderEpoch, source: LeaderEpoch) -> Option<LeaderEpoch> {
    (own <= source && source <= MAX_SOURCE_EPOCH).then(|| LeaderEpoch(source.0 + HEADROOM))
}

/// The first epoch in which a promoted topic is written, given the highest of its partitions.
pub fn promoted(highest: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(highest.0.saturating_add(PROMOTION_DISTANCE))
}

/// The most promotions that a log can have had up to `epoch`. Each one raises this number.
pub fn promotion_count(epoch: i32) -> u32 {
    (epoch / PROMOTION_DISTANCE).unsigned_abs()
}

/// Whether a former source can follow a topic that was promoted in `promoted`. Otherwise both may
/// have written different records in one epoch.
pub fn may_reverse(highest: LeaderEpoch, promoted: LeaderEpoch) -> bool {
    highest < promoted
}

/// Where an epoch above all in a mirror's log ends, for a follower or consumer that has seen more
/// than this leader. An ordinary leader has begun its own epoch, and finds that in its log.
pub fn end_of_unseen(
    requested: LeaderEpoch,
    own: LeaderEpoch,
    latest: Option<LeaderEpoch>,
    log_end: Offset,
) -> Option<(LeaderEpoch, Offset)> {
    (requested <= own).then(|| (latest.unwrap_or(requested), log_end))
}
