//! AlterReplicaLogDirs (34), versions 1–2: moves replicas between the log directories of a broker
//! (KIP-113).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::PartitionIndex;
use crate::message;

message! {
    /// Replicas, by the directory to move them to.
    pub struct AlterReplicaLogDirsRequest: 1..=2, flexible 2 {
        /// The directories to move replicas to.
        dirs: Vec<AlterReplicaLogDirsDirectory> [0..],
    }

    /// A log directory.
    pub struct AlterReplicaLogDirsDirectory {
        /// The directory's absolute path.
        path: Text [0..],
        topics: Vec<AlterReplicaLogDirsTopic> [0..],
    }

    pub struct AlterReplicaLogDirsTopic {
        name: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    pub struct AlterReplicaLogDirsResponse: 1..=2, flexible 2 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        results: Vec<AlterReplicaLogDirsTopicResult> [0..],
    }

    pub struct AlterReplicaLogDirsTopicResult {
        topic_name: Text [0..],
        partitions: Vec<AlterReplicaLogDirsPartitionResult> [0..],
    }

    pub struct AlterReplicaLogDirsPartitionResult {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
    }
}

request!(AlterReplicaLogDirs, AlterReplicaLogDirsRequest => AlterReplicaLogDirsResponse);
