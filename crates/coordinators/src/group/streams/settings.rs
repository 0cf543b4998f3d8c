//! Settings of streams groups.

use std::time::Duration;

use crate::group::membership::MembershipSettings;

#[derive(Clone, Debug)]
pub struct StreamsGroupSettings {
    pub membership: MembershipSettings,
    /// `streams.initial.rebalance.delay.ms`: the longest time that an empty group waits for more
    /// members before its first assignment.
    pub initial_rebalance_delay: Duration,
    /// `streams.num.standby.replicas`: the number of standby replicas of each task's state.
    pub standby_replicas: usize,
    /// `streams.task.offset.interval.ms`: how often members report the offsets of their tasks.
    pub task_offset_interval: Duration,
    /// `streams.acceptable.recovery.lag`: the largest lag that counts as caught up, in offsets.
    pub acceptable_recovery_lag: i64,
}

impl Default for StreamsGroupSettings {
    fn default() -> Self {
        Self {
            membership: MembershipSettings::default(),
            initial_rebalance_delay: Duration::from_secs(3),
            standby_replicas: 0,
            task_offset_interval: Duration::from_secs(60),
            acceptable_recovery_lag: 10_000,
        }
    }
}
