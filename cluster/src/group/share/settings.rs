//! Settings of share groups.

use std::time::Duration;

use crate::group::membership::PaceSettings;

/// Settings of a share group.
#[derive(Clone, Debug)]
pub struct ShareGroupSettings {
    /// `group.share.max.size`.
    pub max_size: usize,
    /// Upper bound on the members' metadata, in bytes of their records.
    pub max_bytes: usize,
    /// `share.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `share.heartbeat.interval.ms`: the longest interval sent to members.
    pub heartbeat_interval: Duration,
    /// Whether that interval was set explicitly. If so, members of a stable group get exactly this
    /// interval; otherwise they get a shorter one while the group is small.
    pub is_heartbeat_interval_set: bool,
    /// `share.assignment.interval.ms`: on average at most one assignment in this time.
    pub assignment_interval: Duration,
    /// `group.share.initialize.retry.interval.ms`: the maximum backoff after partition states could
    /// not be created.
    pub initialize_retry_interval: Duration,
    /// `milena.share.group.retention.ms`: how long an empty group is retained, or `None` for no
    /// limit.
    pub retention: Option<Duration>,
}

impl ShareGroupSettings {
    pub(super) fn pace(&self) -> PaceSettings {
        PaceSettings {
            assignment_interval: self.assignment_interval,
            heartbeat_interval: self.heartbeat_interval,
            is_heartbeat_interval_set: self.is_heartbeat_interval_set,
        }
    }
}

impl Default for ShareGroupSettings {
    fn default() -> Self {
        Self {
            max_size: 200,
            max_bytes: 25 << 20,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            is_heartbeat_interval_set: false,
            assignment_interval: Duration::from_secs(1),
            initialize_retry_interval: Duration::from_secs(30),
            retention: None,
        }
    }
}
