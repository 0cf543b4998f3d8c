//! FetchSnapshot (59), versions 0–1: a part of a snapshot of a quorum's log (KIP-630).
//!
//! Version 1 added directory ids.

use super::request;
use crate::codec::{Records, Text};
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use crate::message;

message! {
    /// Fetches a part of a snapshot.
    pub struct FetchSnapshotRequest: 0..=1, flexible 0 {
        cluster_id: Option<Text> [0.., nullable 0.., tag 0],
        /// The node id of the follower.
        replica_id: NodeId [0.., default NodeId::NONE],
        /// The maximum response size in bytes.
        max_bytes: i32 [0.., default i32::MAX],
        topics: Vec<FetchSnapshotTopic> [0..],
    }

    /// A topic whose snapshot to fetch.
    pub struct FetchSnapshotTopic {
        name: Text [0..],
        partitions: Vec<FetchSnapshotPartition> [0..],
    }

    pub struct FetchSnapshotPartition {
        partition: PartitionIndex [0..],
        /// The leader epoch that the client knows; −1 to skip the check.
        current_leader_epoch: LeaderEpoch [0..],
        /// The snapshot that the follower needs.
        snapshot_id: FetchSnapshotRequestSnapshotId [0..],
        /// The position in the snapshot, in bytes.
        position: i64 [0..],
        replica_directory_id: Uuid [1.., tag 0],
    }

    /// A snapshot, identified by its end offset and epoch.
    pub struct FetchSnapshotRequestSnapshotId {
        /// The end offset, exclusive.
        end_offset: Offset [0..],
        epoch: LeaderEpoch [0..],
    }

    /// Bytes of the snapshot.
    pub struct FetchSnapshotResponse: 0..=1, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        topics: Vec<FetchSnapshotTopicResponse> [0..],
        /// The addresses of the leaders in this response.
        node_endpoints: Vec<FetchSnapshotNodeEndpoint> [1.., tag 0],
    }

    pub struct FetchSnapshotTopicResponse {
        name: Text [0..],
        partitions: Vec<FetchSnapshotPartitionResponse> [0..],
    }

    /// The address of a node.
    pub struct FetchSnapshotNodeEndpoint {
        node_id: NodeId [1..],
        host: Text [1..],
        port: u16 [1..],
    }

    pub struct FetchSnapshotPartitionResponse {
        index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The snapshot that the follower needs.
        snapshot_id: FetchSnapshotResponseSnapshotId [0..],
        /// The leader and its epoch, if another broker leads the partition.
        current_leader: FetchSnapshotCurrentLeader [0.., tag 0],
        /// The snapshot's size in bytes.
        size: i64 [0..],
        /// The position in the snapshot, in bytes.
        position: i64 [0..],
        /// Bytes of the snapshot; batches may be cut at both ends.
        unaligned_records: Records [0..],
    }

    /// A snapshot, identified by its end offset and epoch.
    pub struct FetchSnapshotResponseSnapshotId {
        /// The end offset, exclusive.
        end_offset: Offset [0..],
        epoch: LeaderEpoch [0..],
    }

    /// A leader and its epoch.
    pub struct FetchSnapshotCurrentLeader {
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0..],
        leader_epoch: LeaderEpoch [0..],
    }
}

request!(FetchSnapshot, FetchSnapshotRequest => FetchSnapshotResponse);
