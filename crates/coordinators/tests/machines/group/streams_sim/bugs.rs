//! Planted bugs, which show that the checks work.

use milena_coordinators::group::streams::StreamsGroupRules;

/// A task gets a new owner before the old one has given it up.
pub enum ForgetsOwners {}

impl StreamsGroupRules for ForgetsOwners {
    fn is_free(_: bool, is_in_process: bool) -> bool {
        !is_in_process
    }
}

pub enum ForgetsProcesses {}

impl StreamsGroupRules for ForgetsProcesses {
    fn is_free(is_active_elsewhere: bool, _: bool) -> bool {
        !is_active_elsewhere
    }
}

/// A member that does not report its tasks counts as having given them up.
pub enum SilenceRevokes {}

impl StreamsGroupRules for SilenceRevokes {
    fn is_revoked(owns_some: Option<bool>) -> bool {
        owns_some != Some(true)
    }
}

/// A member may continue from any earlier epoch.
pub enum AnyEpochCatchesUp {}

impl StreamsGroupRules for AnyEpochCatchesUp {
    fn may_catch_up(_: i32, _: i32, _: bool) -> bool {
        true
    }
}

/// Commits of former owners are accepted.
pub enum FormerOwnersCommit {}

impl StreamsGroupRules for FormerOwnersCommit {
    fn may_commit(_: i32, _: Option<i32>) -> bool {
        true
    }
}

/// A member that missed a response is never sent its tasks again.
pub enum NeverResendsTasks {}

impl StreamsGroupRules for NeverResendsTasks {
    fn is_notified(have_changed: bool, _: bool) -> bool {
        have_changed
    }
}

/// A member gets tasks of a topology that is newer than its own.
pub enum AnyoneKnowsTheTopology {}

impl StreamsGroupRules for AnyoneKnowsTheTopology {
    fn knows_topology(_: i32, _: i32) -> bool {
        true
    }
}
