//! The rules that make streams groups safe.
//!
//! [`Kip1071Rules`] uses them unchanged. The simulator overrides one at a time to plant a bug that
//! it must find; the released code contains no such switch.

pub trait StreamsGroupRules {
    /// Returns whether a member may get a task now. An active task is free once no other member
    /// owns it or still has to revoke it. No process may have a task twice, because both instances
    /// would share a directory.
    fn is_free(is_active_elsewhere: bool, is_in_process: bool) -> bool {
        !is_active_elsewhere && !is_in_process
    }

    /// Returns whether a member has revoked its tasks: it reports its owned tasks, and none of them
    /// is pending revocation. A missing report proves nothing.
    fn is_revoked(owns_some: Option<bool>) -> bool {
        owns_some == Some(false)
    }

    /// Returns whether the response must include the member's tasks: if they have changed, or if
    /// the member missed the response that contained them.
    fn is_notified(have_changed: bool, has_missed: bool) -> bool {
        have_changed || has_missed
    }

    /// Whether a member with this topology epoch can run the tasks of the group's topology.
    fn knows_topology(of_member: i32, of_group: i32) -> bool {
        of_member >= of_group
    }

    /// Returns whether a member with the previous epoch may continue: it missed the last response,
    /// and owns only tasks that were assigned to it.
    fn may_catch_up(received: i32, previous: i32, owns_only_assigned: bool) -> bool {
        received == previous && owns_only_assigned
    }

    /// Whether a commit with an older epoch is accepted for a task: the member has had it since
    /// that epoch.
    fn may_commit(received: i32, assigned_in: Option<i32>) -> bool {
        assigned_in.is_some_and(|epoch| received >= epoch)
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Kip1071Rules {}

impl StreamsGroupRules for Kip1071Rules {}
