//! The values of control records: leaders and voters of a quorum, the start and end of snapshots,
//! and the end of transactions.
//!
//! The value of a quorum record is the message alone; that of an end-of-transaction marker starts
//! with its version, an `int16`.

use crate::codec::Text;
use crate::ids::{NodeId, Timestamp, Uuid};
use crate::message;
use crate::message::Shape;

message! {
    /// A new leader of the quorum and the voters that elected it. The first record of its epoch.
    pub struct LeaderChangeMessage: 0..=1, flexible 0 {
        /// The schema version of this record.
        version: i16 [0..],
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0..],
        voters: Vec<LeaderChangeVoter> [0..],
        /// The voters that voted for the leader.
        granting_voters: Vec<LeaderChangeVoter> [0..],
    }

    pub struct LeaderChangeVoter {
        voter_id: NodeId [0..],
        voter_directory_id: Uuid [1..],
    }

    /// The first record of a snapshot.
    pub struct SnapshotHeaderRecord: 0..=0, flexible 0 {
        /// The schema version of this record.
        version: i16 [0..],
        /// The timestamp of the last batch in the snapshot.
        last_contained_log_timestamp: Timestamp [0..],
    }

    /// The last record of a snapshot. A snapshot without it is incomplete.
    pub struct SnapshotFooterRecord: 0..=0, flexible 0 {
        /// The schema version of this record.
        version: i16 [0..],
    }

    /// The level of the quorum's protocol, `kraft.version`.
    pub struct KRaftVersionRecord: 0..=0, flexible 0 {
        /// The schema version of this record.
        version: i16 [0..],
        /// The level of `kraft.version`.
        kraft_version: i16 [0..],
    }

    /// The voters of the quorum from this record on (KIP-853).
    pub struct VotersRecord: 0..=0, flexible 0 {
        /// The schema version of this record.
        version: i16 [0..],
        voters: Vec<VotersVoter> [0..],
    }

    pub struct VotersVoter {
        voter_id: NodeId [0..],
        voter_directory_id: Uuid [0..],
        /// The voter's listeners.
        endpoints: Vec<VotersEndpoint> [0..],
        /// The levels that it supports.
        kraft_version_feature: VotersKRaftVersionFeature [0..],
    }

    /// A named listener and its address.
    pub struct VotersEndpoint {
        /// The listener name.
        name: Text [0..],
        host: Text [0..],
        port: u16 [0..],
    }

    /// The levels of `kraft.version` that a voter supports.
    pub struct VotersKRaftVersionFeature {
        /// The lowest supported level.
        min_supported_version: i16 [0..],
        /// The highest supported level.
        max_supported_version: i16 [0..],
    }

    /// The end of a transaction in one partition.
    pub struct EndTxnMarker: 0..=0, flexible none {
        /// The epoch of the coordinator that wrote it.
        coordinator_epoch: i32 [0..],
    }
}

/// The shapes of all messages in this file.
pub const ALL: &[Shape] = &[
    Shape::of::<LeaderChangeMessage>(),
    Shape::of::<SnapshotHeaderRecord>(),
    Shape::of::<SnapshotFooterRecord>(),
    Shape::of::<KRaftVersionRecord>(),
    Shape::of::<VotersRecord>(),
    Shape::of::<EndTxnMarker>(),
];
