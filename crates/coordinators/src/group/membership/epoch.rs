//! Group and member epochs with a special meaning.

pub const LEAVE_GROUP_MEMBER_EPOCH: i32 = -1;
/// The epoch of a static member that has left temporarily.
pub const LEAVE_GROUP_STATIC_MEMBER_EPOCH: i32 = -2;
/// The group epoch before the first member joins; as in Kafka, the first group epoch is 2.
pub const UNUSED_EPOCH: i32 = 1;

pub fn next_group_epoch(epoch: i32) -> i32 {
    epoch.max(UNUSED_EPOCH).saturating_add(1)
}
