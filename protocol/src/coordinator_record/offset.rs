//! Records of `__consumer_offsets` about classic groups and committed offsets.
//!
//! A key is prefixed with its record type as an `int16`, a value with its version.

use bytes::Bytes;

use crate::codec::Text;
use crate::codec::specialized::specialized;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
use crate::message;

message! {
    /// Key of a committed offset, in its oldest form (0).
    pub struct LegacyOffsetCommitKey: 0..=0, flexible none {
        group: Text [0..=0],
        topic: Text [0..=0],
        partition: PartitionIndex [0..=0],
    }

    /// A committed offset, in its oldest form.
    pub struct LegacyOffsetCommitValue: 0..=0, flexible none {
        /// The next offset to consume.
        offset: Offset [0..=0],
        /// Text that the client stores with the offset.
        metadata: Text [0..=0],
        /// When it was committed.
        commit_timestamp: Timestamp [0..=0],
    }

    /// Key of a committed offset (1).
    pub struct OffsetCommitKey: 0..=0, flexible none {
        group: Text [0..=0],
        topic: Text [0..=0],
        partition: PartitionIndex [0..=0],
    }

    /// A committed offset.
    pub struct OffsetCommitValue: 0..=4, flexible 4, codec specialized {
        /// The next offset to consume.
        offset: Offset [0..],
        leader_epoch: LeaderEpoch [3.., default LeaderEpoch::NONE],
        /// Text that the client stores with the offset.
        metadata: Text [0..],
        /// When it was committed.
        commit_timestamp: Timestamp [0..],
        /// When the offset expires, or −1 if the broker's retention applies.
        expire_timestamp: Timestamp [1..=1, default Timestamp::NONE],
        topic_id: Uuid [4.., tag 0],
        /// A leader epoch in which the log had reached the offset; −1 if that is unknown, or the
        /// client has committed an epoch. Only Milena knows this field and the following ones.
        reached_in: LeaderEpoch [4.., tag 10000, default LeaderEpoch::NONE],
        /// Replaces `expire_timestamp`, whose version has no tagged fields.
        expires_at: Timestamp [4.., tag 10001, default Timestamp::NONE],
        /// When the group was found to have passed lost records; −1 unless that was recent.
        set_back_at: Timestamp [4.., tag 10002, default Timestamp::NONE],
        /// The first offset of those records.
        set_back_to: Offset [4.., tag 10003, default Offset::NONE],
        /// The log start offset that has overtaken this offset, or recently an earlier one.
        overtaken_to: Offset [4.., tag 10004, default Offset::NONE],
        /// How many offsets were deleted before the group had committed them.
        overtaken_records: i64 [4.., tag 10005],
        /// From when that is reported.
        overtaken_at: Timestamp [4.., tag 10006, default Timestamp::NONE],
    }

    /// Key of a classic group (2).
    pub struct GroupMetadataKey: 0..=0, flexible none {
        group: Text [0..=0],
    }

    /// A classic group and its members.
    pub struct GroupMetadataValue: 0..=4, flexible 4 {
        /// The type of the protocol, such as `consumer`.
        protocol_type: Text [0..],
        generation: i32 [0..],
        /// The protocol in use; null if there is none.
        protocol: Option<Text> [0.., nullable 0..],
        /// The member id of the group leader.
        leader: Option<Text> [0.., nullable 0..],
        /// When the group entered its state; −1 if unknown.
        current_state_timestamp: Timestamp [2.., default Timestamp::NONE],
        members: Vec<GroupMetadataMember> [0..],
    }

    pub struct GroupMetadataMember {
        member_id: Text [0..],
        /// The instance id of a static member; null for a dynamic one.
        group_instance_id: Option<Text> [3.., nullable 3..],
        client_id: Text [0..],
        /// The host that the client connects from.
        client_host: Text [0..],
        /// How long a member may take to rejoin, in milliseconds.
        rebalance_timeout: i32 [1.., default -1],
        /// Milliseconds without a heartbeat after which the member is removed.
        session_timeout: i32 [0..],
        /// The member's subscription, encoded by the group protocol.
        subscription: Bytes [0..],
        /// The member's assignment, encoded by the group protocol.
        assignment: Bytes [0..],
    }
}
