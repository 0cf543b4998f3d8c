//! Records of `__share_group_state` (KIP-932).

use bytes::Bytes;

use crate::codec::Text;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
use crate::message;

message! {
    /// Key of the complete state of a share partition (0).
    pub struct ShareSnapshotKey: 0..=0, flexible none {
        group_id: Text [0..=0],
        topic_id: Uuid [0..=0],
        partition: PartitionIndex [0..=0],
    }

    /// The complete state of a share partition.
    pub struct ShareSnapshotValue: 0..=0, flexible 0 {
        /// The number of snapshots of this state so far.
        snapshot_epoch: i32 [0..],
        state_epoch: i32 [0..],
        leader_epoch: LeaderEpoch [0..],
        /// The first offset whose delivery is not complete; −1 if not initialised.
        start_offset: Offset [0..],
        /// The number of records after the start offset whose delivery is complete; −1 if unknown.
        delivery_complete_count: i32 [0.., tag 0, default -1],
        /// When the state was created.
        create_timestamp: Timestamp [0..],
        /// When it was written.
        write_timestamp: Timestamp [0..],
        /// The states of ranges of records.
        state_batches: Vec<ShareSnapshotStateBatch> [0..],
        /// Whether a leader has stored the start offset. Only Milena knows this field.
        is_start_reached: bool [0.., tag 10000],
        /// Only Milena knows this field.
        losses: Vec<ShareLoss> [0.., tag 10001],
    }

    /// The latest drops of one reason, or the latest setback, of a share partition.
    pub struct ShareLoss {
        /// The number of the reason, or 0 for a setback.
        kind: i8 [0..],
        /// The records dropped since the last day without a drop, or a setback's first lost offset.
        value: i64 [0..],
        /// When it last happened.
        at: Timestamp [0..],
    }

    /// The state of a range of records.
    pub struct ShareSnapshotStateBatch {
        first_offset: Offset [0..],
        /// The last offset, inclusive.
        last_offset: Offset [0..],
        /// 0 available, 2 acknowledged, 4 archived.
        delivery_state: i8 [0..],
        /// The number of delivery attempts.
        delivery_count: i16 [0..],
    }

    /// Key of a change to a share partition (1).
    pub struct ShareUpdateKey: 0..=0, flexible none {
        group_id: Text [0..=0],
        topic_id: Uuid [0..=0],
        partition: PartitionIndex [0..=0],
    }

    /// A change to the state of a share partition since its snapshot.
    pub struct ShareUpdateValue: 0..=0, flexible 0 {
        /// The number of snapshots of this state so far.
        snapshot_epoch: i32 [0..],
        leader_epoch: LeaderEpoch [0..],
        /// The first offset whose delivery is not complete; −1 if not initialised.
        start_offset: Offset [0..],
        /// The number of records after the start offset whose delivery is complete; −1 if unknown.
        delivery_complete_count: i32 [0.., tag 0, default -1],
        /// The states of ranges of records.
        state_batches: Vec<ShareUpdateStateBatch> [0..],
        /// Each replaces the earlier one of its kind. Only Milena knows this field.
        losses: Vec<ShareLoss> [0.., tag 10001],
        /// The deleted jobs that an undo gives back, as packed ranges. Unless null, they replace
        /// the earlier ones, and the record changes nothing else. Only Milena knows this field.
        dropped_ranges: Option<Bytes> [0.., nullable 0.., tag 10002],
        /// Until when those ranges stay exact. Only Milena knows this field.
        dropped_until: Timestamp [0.., tag 10003, default Timestamp::NONE],
    }

    /// The state of a range of records.
    pub struct ShareUpdateStateBatch {
        first_offset: Offset [0..],
        /// The last offset, inclusive.
        last_offset: Offset [0..],
        /// 0 available, 2 acknowledged, 4 archived.
        delivery_state: i8 [0..],
        /// The number of delivery attempts.
        delivery_count: i16 [0..],
    }
}

impl Eq for ShareLoss {}
