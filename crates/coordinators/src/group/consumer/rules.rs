//! The rules that make consumer groups safe.
//!
//! [`Kip848Rules`] uses them unchanged. The simulator overrides one at a time to plant a bug that
//! it must find; the released code contains no such switch.

use milena_protocol::codec::Text;

pub trait ConsumerGroupRules {
    /// Whether a member may get a partition now: no other member owns it or still has to revoke it.
    fn is_free(owner: Option<&Text>, member: &Text) -> bool {
        owner.is_none_or(|owner| owner == member)
    }

    /// Whether a member has revoked its partitions: it reports its owned partitions, and none of
    /// them is among those. A missing report proves nothing.
    fn is_revoked(owns_some: Option<bool>) -> bool {
        owns_some == Some(false)
    }

    /// Returns whether a member with the previous epoch may continue: it missed the last response,
    /// and owns only partitions that were assigned to it.
    fn may_catch_up(received: i32, previous: i32, owns_only_assigned: bool) -> bool {
        received == previous && owns_only_assigned
    }

    /// Whether a commit with an older epoch is accepted for a partition: the member has owned it
    /// since that epoch (KIP-1251).
    fn may_commit(received: i32, assigned_in: Option<i32>) -> bool {
        assigned_in.is_some_and(|epoch| received >= epoch)
    }

    /// Returns whether a member has missed its revocation deadline: it is still in the epoch in
    /// which it was instructed to revoke.
    fn is_late(epoch: i32, requested_in: i32) -> bool {
        epoch == requested_in
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Kip848Rules {}

impl ConsumerGroupRules for Kip848Rules {}
