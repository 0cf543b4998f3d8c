//! Settings of consumer groups.

use std::time::Duration;

pub use crate::configs::GroupMigrationPolicy;
use crate::group::assignor::AssignorKind;
use crate::group::membership::PaceSettings;

/// Settings of a consumer group.
#[derive(Clone, Debug)]
pub struct ConsumerGroupSettings {
    /// `group.consumer.max.size`.
    pub max_size: usize,
    /// Upper bound on the members' metadata, in bytes of their records.
    pub max_bytes: usize,
    /// `consumer.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `consumer.heartbeat.interval.ms`: the longest interval sent to members.
    pub heartbeat_interval: Duration,
    /// Whether that interval was set explicitly. If so, members of a stable group get exactly this
    /// interval; otherwise they get a shorter one while the group is small.
    pub is_heartbeat_interval_set: bool,
    /// `consumer.assignment.interval.ms`: on average at most one assignment in this time.
    pub assignment_interval: Duration,
    /// `group.consumer.assignors`; the first one is the default.
    pub assignors: Vec<AssignorKind>,
    /// `group.consumer.migration.policy`.
    pub migration: GroupMigrationPolicy,
}

impl ConsumerGroupSettings {
    pub(super) fn pace(&self) -> PaceSettings {
        PaceSettings {
            assignment_interval: self.assignment_interval,
            heartbeat_interval: self.heartbeat_interval,
            is_heartbeat_interval_set: self.is_heartbeat_interval_set,
        }
    }

    /// The assignor for groups whose members have no preference.
    #[must_use]
    pub fn default_assignor(&self) -> AssignorKind {
        self.assignors.first().copied().unwrap_or(AssignorKind::Uniform)
    }
}

impl Default for ConsumerGroupSettings {
    fn default() -> Self {
        Self {
            max_size: i32::MAX as usize,
            max_bytes: 25 << 20,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            is_heartbeat_interval_set: false,
            assignment_interval: Duration::from_secs(1),
            assignors: vec![AssignorKind::Uniform, AssignorKind::Range],
            migration: GroupMigrationPolicy::Bidirectional,
        }
    }
}
