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
}

impl Default for StreamsGroupSettings {
    fn default() -> Self {
        Self {
            membership: MembershipSettings::default(),
            initial_rebalance_delay: Duration::from_secs(3),
            standby_replicas: 0,
        }
    }
}
