//! What consumer, share and streams groups have in common.
//!
//! In all three, members join, stay and leave with heartbeats, the coordinator computes a target
//! assignment for each group epoch, and every change is a record in `__consumer_offsets`. They
//! differ in what is assigned and how it is handed over, which stays in their own modules.

mod budget;
mod committer;
mod epoch;
mod heartbeat;
mod member;
mod memory;
mod pace;
mod protocol;
mod record;
mod settings;
mod static_members;
mod timers;
mod topic_hash;

pub use budget::HeartbeatBudget;
pub use committer::OffsetCommitter;
pub use epoch::{
    LEAVE_GROUP_MEMBER_EPOCH, LEAVE_GROUP_STATIC_MEMBER_EPOCH, UNUSED_EPOCH, next_group_epoch,
};
pub use heartbeat::{
    check_epoch_fields, check_id_lengths, check_not_blank, invalid_request, updated_text,
    updated_timeout,
};
pub use member::{LENGTH_BYTES, MemberState};
pub use memory::{MEMBER_EXTRA_BYTES, partitions_bytes, target_bytes};
pub use pace::{AssignmentPacer, to_millis};
pub use protocol::{GroupProtocol, MetadataSize, unknown_member};
pub use record::{
    AssignmentValue, GroupKey, MemberKey, RecordBuilder, RecordTypes, partitions_by_topic,
};
pub use settings::MembershipSettings;
pub use static_members::{StaticMembers, unreleased_instance};
pub use timers::MemberTimers;
pub use topic_hash::MetadataHash;
