//! DescribeLogDirs (35), versions 1–5: log directories and the sizes of their replicas.
//!
//! Version 3 added a top-level error, 4 the sizes of the volume, 5 cordoned directories.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::PartitionIndex;
use crate::message;

message! {
    /// Describes log directories.
    pub struct DescribeLogDirsRequest: 1..=5, flexible 2 {
        /// The topics; null means all.
        topics: Option<Vec<DescribeLogDirsRequestTopic>> [0.., nullable 0..],
    }

    pub struct DescribeLogDirsRequestTopic {
        topic: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    /// The directories.
    pub struct DescribeLogDirsResponse: 1..=5, flexible 2 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [3..],
        results: Vec<DescribeLogDirsResult> [0..],
    }

    /// A log directory.
    pub struct DescribeLogDirsResult {
        error_code: ErrorCode [0..],
        /// The absolute path of the log directory.
        log_dir: Text [0..],
        topics: Vec<DescribeLogDirsTopic> [0..],
        /// The size of the volume in bytes, or −1 if unknown.
        total_bytes: i64 [4.., default -1],
        /// The free space on the volume in bytes, or −1 if unknown.
        usable_bytes: i64 [4.., default -1],
        /// Whether the directory is cordoned, so that no new partitions are placed on it.
        is_cordoned: bool [5..],
    }

    /// A topic with replicas in the directory.
    pub struct DescribeLogDirsTopic {
        name: Text [0..],
        partitions: Vec<DescribeLogDirsPartition> [0..],
    }

    /// A replica.
    pub struct DescribeLogDirsPartition {
        partition_index: PartitionIndex [0..],
        /// The total size of the replica's segments, in bytes.
        partition_size: i64 [0..],
        /// The replica's lag behind the leader, in records.
        offset_lag: i64 [0..],
        /// Whether this is a future replica, which will replace the current one.
        is_future_key: bool [0..],
    }
}

request!(DescribeLogDirs, DescribeLogDirsRequest => DescribeLogDirsResponse);
