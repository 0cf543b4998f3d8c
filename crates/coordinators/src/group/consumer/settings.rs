//! Settings of consumer groups.

use crate::group::assignor::AssignorKind;
use crate::group::membership::MembershipSettings;
pub use milena_cluster::configs::GroupMigrationPolicy;

#[derive(Clone, Debug)]
pub struct ConsumerGroupSettings {
    pub membership: MembershipSettings,
    /// `group.consumer.assignors`; the first one is the default.
    pub assignors: Vec<AssignorKind>,
    /// `group.consumer.migration.policy`.
    pub migration: GroupMigrationPolicy,
}

impl ConsumerGroupSettings {
    /// The assignor for groups whose members have no preference.
    pub fn default_assignor(&self) -> AssignorKind {
        self.assignors.first().copied().unwrap_or(AssignorKind::Uniform)
    }
}

impl Default for ConsumerGroupSettings {
    fn default() -> Self {
        Self {
            membership: MembershipSettings::default(),
            assignors: vec![AssignorKind::Uniform, AssignorKind::Range],
            migration: GroupMigrationPolicy::Bidirectional,
        }
    }
}
