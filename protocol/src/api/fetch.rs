//! Fetch (1), versions 4–18: record batches from partitions, for consumers and followers.
//!
//! Version 4 added isolation levels, 5 the log start offset, 7 fetch sessions (KIP-227), 9 leader
//! epochs, 10 zstd, 11 the client's rack (KIP-392), 12 diverging epochs (KIP-595), 13 topic ids, 15
//! the replica's state as a tagged field, 17 directory ids, 18 the replica's high watermark.
//!
//! Only Milena knows the fields with tags from 10000. Apache Kafka skips them.

use super::request;
use crate::codec::specialized::specialized;
use crate::codec::{Records, Text};
use crate::error_code::ErrorCode;
use crate::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId, Uuid};
use crate::message;

message! {
    /// Fetches records from given offsets on.
    pub struct FetchRequest: 4..=18, flexible 12, codec specialized {
        /// The cluster id, validated between controllers. Null skips the validation.
        cluster_id: Option<Text> [12.., nullable 12.., tag 0],
        /// The broker id of the follower; −1 for a consumer, −2 for a tool that reads up to the log
        /// end.
        replica_id: NodeId [0..=14, default NodeId::NONE],
        /// The fetching follower. Consumers omit this field.
        replica_state: FetchReplicaState [15.., tag 1],
        /// The maximum time to wait for `min_bytes`, in milliseconds.
        max_wait_ms: i32 [0..],
        /// The minimum number of bytes to accumulate before responding.
        min_bytes: i32 [0..],
        /// The maximum response size in bytes. The first batch may exceed it.
        max_bytes: i32 [3.., default i32::MAX],
        /// 0 read uncommitted, 1 read committed.
        isolation_level: i8 [4..],
        /// The fetch session id, or 0 if there is no session.
        session_id: i32 [7..],
        /// The number of this request in the session; 0 opens a session, −1 ends it.
        session_epoch: i32 [7.., default -1],
        topics: Vec<FetchTopic> [0..],
        /// Partitions to drop from the session.
        forgotten_topics_data: Vec<FetchForgottenTopic> [7..],
        /// The rack of the consumer, used to select a preferred read replica.
        rack_id: Text [11..],
    }

    /// A topic to read.
    pub struct FetchTopic, codec specialized {
        topic: Text [0..=12],
        topic_id: Uuid [13..],
        partitions: Vec<FetchPartition> [0..],
    }

    /// A partition to read.
    pub struct FetchPartition, codec specialized {
        partition: PartitionIndex [0..],
        /// The leader epoch that the client knows; −1 to skip the check.
        current_leader_epoch: LeaderEpoch [9.., default LeaderEpoch::NONE],
        /// The first offset to fetch.
        fetch_offset: Offset [0..],
        /// The epoch of the last record that the follower has; −1 if unknown.
        last_fetched_epoch: LeaderEpoch [12.., default LeaderEpoch::NONE],
        /// The log start offset of the follower; −1 from a consumer.
        log_start_offset: Offset [5.., default Offset::NONE],
        /// The maximum number of bytes to return for this partition.
        partition_max_bytes: i32 [0..],
        replica_directory_id: Uuid [17.., tag 0],
        /// The high watermark that the replica knows; the largest integer if it sends none.
        high_watermark: Offset [18.., tag 1, default Offset(i64::MAX)],
        /// Apache Kafka skips this field.
        replica_log: FetchReplicaLog [12.., tag 10000],
    }

    pub struct FetchReplicaState, codec specialized {
        /// The broker id of the follower; −1 for a consumer, −2 for a tool that reads up to the log
        /// end.
        replica_id: NodeId [15.., default NodeId::NONE],
        /// Its broker epoch, or −1 if unknown.
        replica_epoch: BrokerEpoch [15.., default BrokerEpoch(-1)],
    }

    /// A topic that leaves the session.
    pub struct FetchForgottenTopic, codec specialized {
        topic: Text [7..=12],
        topic_id: Uuid [13..],
        partitions: Vec<PartitionIndex> [7..],
    }

    /// Record batches, or why there are none.
    pub struct FetchResponse: 4..=18, flexible 12, codec specialized {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode [7..],
        /// The fetch session id, or 0 if there is no session.
        session_id: i32 [7..],
        responses: Vec<FetchTopicResponse> [0..],
        /// The addresses of the leaders in this response.
        node_endpoints: Vec<FetchNodeEndpoint> [16.., tag 0],
    }

    pub struct FetchTopicResponse, codec specialized {
        topic: Text [0..=12],
        topic_id: Uuid [13..],
        partitions: Vec<FetchPartitionResponse> [0..],
    }

    /// The address of a node.
    pub struct FetchNodeEndpoint {
        node_id: NodeId [16..],
        host: Text [16..],
        port: i32 [16..],
        rack: Option<Text> [16.., nullable 16..],
    }

    pub struct FetchPartitionResponse, codec specialized {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The offset up to which records are committed, exclusive.
        high_watermark: Offset [0..],
        /// The last stable offset: the start of the first open transaction, or the high watermark.
        last_stable_offset: Offset [4.., default Offset::NONE],
        /// The first offset of the partition's log.
        log_start_offset: Offset [5.., default Offset::NONE],
        /// The epoch and end offset after which the follower's log diverges from the leader's; set
        /// only if it does.
        diverging_epoch: FetchEpochEndOffset [12.., tag 0],
        /// The leader and its epoch, if another broker leads the partition.
        current_leader: FetchCurrentLeader [12.., tag 1],
        /// The snapshot that the follower needs.
        snapshot_id: FetchSnapshotId [12.., tag 2],
        /// Aborted transactions with records in the response, sorted by first offset; null for read
        /// uncommitted.
        aborted_transactions: Option<Vec<FetchAbortedTransaction>> [4.., nullable 4..],
        /// A replica closer to the client to read from, or −1 if there is none.
        preferred_read_replica: NodeId [11.., default NodeId::NONE],
        /// The record batches.
        records: Option<Records> [0.., nullable 0..],
    }

    /// An epoch and its end offset.
    pub struct FetchEpochEndOffset {
        epoch: LeaderEpoch [12.., default LeaderEpoch::NONE],
        /// The end offset, exclusive.
        end_offset: Offset [12.., default Offset::NONE],
    }

    /// A leader and its epoch.
    pub struct FetchCurrentLeader {
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [12.., default NodeId::NONE],
        leader_epoch: LeaderEpoch [12.., default LeaderEpoch::NONE],
    }

    /// A snapshot, identified by its end offset and epoch.
    pub struct FetchSnapshotId {
        /// The end offset, exclusive.
        end_offset: Offset [0.., default Offset::NONE],
        epoch: LeaderEpoch [0.., default LeaderEpoch::NONE],
    }

    /// An aborted transaction.
    pub struct FetchAbortedTransaction, codec specialized {
        producer_id: ProducerId [4..],
        first_offset: Offset [4..],
    }
}

message! {
    /// What a leader needs to know about a follower's log.
    pub struct FetchReplicaLog, codec specialized {
        /// The newest epoch whose leader's log the follower's was a prefix of; −1 if unknown, and
        /// the largest integer if the fetcher sends none.
        followed_epoch: LeaderEpoch [12.., default LeaderEpoch(i32::MAX)],
        /// The last epochs of its log; empty once it has followed the current leader.
        epochs: Vec<FetchEpochStart> [12..],
        /// The end of the lost offsets that it skips if it leads next, or −1.
        reserved_end: Offset [12.., tag 0, default Offset::NONE],
        /// Whether its disk is full, and it could not store the last response.
        is_full: bool [12.., tag 1],
    }

    /// An epoch and the offset of its first record.
    pub struct FetchEpochStart {
        epoch: LeaderEpoch [12..],
        start_offset: Offset [12..],
    }
}

impl FetchReplicaLog {
    /// The followed epoch, if the fetcher has sent one.
    pub fn reported_epoch(&self) -> Option<LeaderEpoch> {
        Some(self.followed_epoch).filter(|epoch| epoch.0 != i32::MAX)
    }
}

specialized! {
    except FetchEpochStart, FetchNodeEndpoint, FetchEpochEndOffset, FetchCurrentLeader,
    FetchSnapshotId
}

request!(Fetch, FetchRequest => FetchResponse);
