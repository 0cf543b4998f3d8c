//! The settings that consumer, share and streams groups each have.

use std::time::Duration;

/// Limits and timing of a group. `TYPE` in the keys is `consumer`, `share` or `streams`.
#[derive(Clone, Copy, Debug)]
pub struct MembershipSettings {
    /// `group.TYPE.max.size`.
    pub max_size: usize,
    /// Upper bound on the members' metadata and the topology, if any, in bytes of their records.
    pub max_bytes: usize,
    /// `TYPE.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `TYPE.heartbeat.interval.ms`: the longest interval sent to members.
    pub heartbeat_interval: Duration,
    /// Whether that interval was set explicitly. If so, members of a stable group get exactly this
    /// interval; otherwise they get a shorter one while the node has few members.
    pub is_heartbeat_interval_set: bool,
    /// [`HeartbeatBudget::interval`](super::HeartbeatBudget::interval) when these were resolved.
    pub budgeted_interval: Duration,
    /// `TYPE.assignment.interval.ms`: on average at most one assignment in this time.
    pub assignment_interval: Duration,
}

impl Default for MembershipSettings {
    fn default() -> Self {
        Self {
            max_size: i32::MAX as usize,
            max_bytes: 25 << 20,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            is_heartbeat_interval_set: false,
            budgeted_interval: Duration::ZERO,
            assignment_interval: Duration::from_secs(1),
        }
    }
}
