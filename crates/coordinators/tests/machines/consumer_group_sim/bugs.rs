//! Planted bugs, which show that the checks work.

use milena_coordinators::group::consumer::ConsumerGroupRules;
use milena_protocol::codec::Text;

/// A partition is assigned to a new owner before the old one has revoked it.
pub enum NothingIsOwned {}

impl ConsumerGroupRules for NothingIsOwned {
    fn is_free(_: Option<&Text>, _: &Text) -> bool {
        true
    }
}

/// A member that does not report its partitions counts as having revoked them.
pub enum SilenceRevokes {}

impl ConsumerGroupRules for SilenceRevokes {
    fn is_revoked(owns_some: Option<bool>) -> bool {
        owns_some != Some(true)
    }
}

/// A member may continue from any earlier epoch.
pub enum AnyEpochCatchesUp {}

impl ConsumerGroupRules for AnyEpochCatchesUp {
    fn may_catch_up(_: i32, _: i32, _: bool) -> bool {
        true
    }
}

/// Commits of former owners are accepted.
pub enum FormerOwnersCommit {}

impl ConsumerGroupRules for FormerOwnersCommit {
    fn may_commit(_: i32, _: Option<i32>) -> bool {
        true
    }
}

/// Members that do not revoke their partitions may keep them.
pub enum NoRevocationTimeout {}

impl ConsumerGroupRules for NoRevocationTimeout {
    fn is_late(_: i32, _: i32) -> bool {
        false
    }
}
