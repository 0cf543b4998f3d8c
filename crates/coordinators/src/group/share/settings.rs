//! Settings of share groups.

use std::time::Duration;

use crate::group::membership::MembershipSettings;

#[derive(Clone, Debug)]
pub struct ShareGroupSettings {
    pub membership: MembershipSettings,
    /// `group.share.initialize.retry.interval.ms`: the maximum backoff after partition states could
    /// not be created.
    pub initialize_retry_interval: Duration,
    /// `milena.share.group.retention.ms`: how long an empty group is retained, or `None` for no
    /// limit.
    pub retention: Option<Duration>,
}

impl Default for ShareGroupSettings {
    fn default() -> Self {
        Self {
            membership: MembershipSettings { max_size: 200, ..Default::default() },
            initialize_retry_interval: Duration::from_secs(30),
            retention: None,
        }
    }
}
