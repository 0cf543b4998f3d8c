//! The steps of the suite `regions`.

use std::fmt;

/// Faults and changes come first, and then the steps that need a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// One node is killed.
    Kill,
    /// The clusters lose contact.
    Sever,
    RestartHome,
    RestartStandby,
    Wait,
    Consume,
    /// A group is reset to an earlier offset.
    Rewind,
    DeleteGroup,
    /// ACLs and a quota change.
    Access,
    Configure,
    Register,
    CreateTopic,
    /// Offsets, permissions and settings are changed at the standby.
    Meddle,
    /// Records that both clusters have are deleted.
    Trim,
    /// Records are deleted before they are copied.
    Purge,
    Alter,
    Pause,
    /// The link is resumed or reversed.
    Follow,
    Verify,
    Promote,
    PromoteEach,
    Cancel,
    Failover,
    /// A failover that loses changes of every kind.
    LoseRegion,
    /// A transaction commits at the former source after the reversal.
    CommitLate,
    /// One topic is failed over and deleted.
    Drill,
    DeleteOldLink,
    /// The link is deleted and created again.
    Relink,
    /// The source is released after a promotion.
    Retreat,
    /// A second link copies in the opposite direction.
    BothWays,
    /// A switch with a key-ordered share group whose first record waits for its delivery time.
    MoveQueue,
}

/// Each step with its name and its frequency.
pub(super) const STEPS: [(Step, &str, usize); 31] = [
    (Step::Kill, "kill", 2),
    (Step::Sever, "sever", 2),
    (Step::RestartHome, "restart-home", 2),
    (Step::RestartStandby, "restart-standby", 4),
    (Step::Wait, "wait", 2),
    (Step::Consume, "consume", 4),
    (Step::Rewind, "rewind", 4),
    (Step::DeleteGroup, "delete-group", 2),
    (Step::Access, "access", 6),
    (Step::Configure, "configure", 3),
    (Step::Register, "register", 2),
    (Step::CreateTopic, "create-topic", 1),
    (Step::Meddle, "meddle", 3),
    (Step::Trim, "trim", 2),
    (Step::Purge, "purge", 1),
    (Step::Alter, "alter", 1),
    (Step::Pause, "pause", 1),
    (Step::Follow, "follow", 3),
    (Step::Verify, "verify", 2),
    (Step::Promote, "promote", 6),
    (Step::PromoteEach, "promote-each", 1),
    (Step::Cancel, "cancel", 1),
    (Step::Failover, "failover", 2),
    (Step::LoseRegion, "lose-region", 2),
    (Step::CommitLate, "commit-late", 1),
    (Step::Drill, "drill", 1),
    (Step::DeleteOldLink, "delete-old-link", 2),
    (Step::Relink, "relink", 1),
    (Step::Retreat, "retreat", 1),
    (Step::BothWays, "both-ways", 1),
    // The plan inserts it.
    (Step::MoveQueue, "move-queue", 0),
];

impl Step {
    /// Whether the link is first resumed or reversed.
    pub(super) fn needs_link(self) -> bool {
        self > Self::Meddle
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(STEPS.iter().find(|it| it.0 == *self).map_or("", |it| it.1))
    }
}
