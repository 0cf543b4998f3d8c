//! Settings of streams groups.

use std::time::Duration;

use crate::group::membership::PaceSettings;

/// Settings of a streams group.
#[derive(Clone, Debug)]
pub struct StreamsGroupSettings {
    /// `group.streams.max.size`.
    pub max_size: usize,
    /// Upper bound on the members' metadata and the topology, in bytes of their records.
    pub max_bytes: usize,
    /// `streams.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `streams.heartbeat.interval.ms`: the longest interval sent to members.
    pub heartbeat_interval: Duration,
    /// Whether that interval was set explicitly. If so, members of a stable group get exactly this
    /// interval; otherwise they get a shorter one while the group is small.
    pub is_heartbeat_interval_set: bool,
    /// `streams.assignment.interval.ms`: on average at most one assignment in this time.
    pub assignment_interval: Duration,
    /// `streams.initial.rebalance.delay.ms`: the longest time that an empty group waits for more
    /// members before its first assignment.
    pub initial_rebalance_delay: Duration,
    /// `streams.num.standby.replicas`: the number of standby replicas of each task's state.
    pub standby_replicas: usize,
}

impl StreamsGroupSettings {
    pub(super) fn pace(&self) -> PaceSettings {
        PaceSettings {
            assignment_interval: self.assignment_interval,
            heartbeat_interval: self.heartbeat_interval,
            is_heartbeat_interval_set: self.is_heartbeat_interval_set,
        }
    }
}

impl Default for StreamsGroupSettings {
    fn default() -> Self {
        Self {
            max_size: i32::MAX as usize,
            max_bytes: 25 << 20,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            is_heartbeat_interval_set: false,
            assignment_interval: Duration::from_secs(1),
            initial_rebalance_delay: Duration::from_secs(3),
            standby_replicas: 0,
        }
    }
}
