//! BrokerHeartbeat (63), versions 0–2: a broker reports to the controller that it is alive
//! (KIP-631).
//!
//! Version 1 added offline log directories, 2 cordoned ones.
//!
//! Only Milena knows the fields with tags from 10000. Apache Kafka skips them.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{BrokerEpoch, NodeId, Offset, PartitionIndex, Uuid};
use crate::message;

message! {
    pub struct BrokerHeartbeatRequest: 0..=2, flexible 0 {
        broker_id: NodeId [0..],
        broker_epoch: BrokerEpoch [0.., default BrokerEpoch(-1)],
        /// The metadata offset up to which the broker has applied the log.
        current_metadata_offset: Offset [0..],
        /// Whether the broker requests to be fenced.
        want_fence: bool [0..],
        /// Whether the broker requests a controlled shutdown.
        want_shut_down: bool [0..],
        /// Directories that failed.
        offline_log_dirs: Vec<Uuid> [1.., tag 0],
        /// Directories that must not get new partitions.
        cordoned_log_dirs: Option<Vec<Uuid>> [2.., nullable 2.., tag 1],
        /// Directories that are running out of space.
        low_log_dirs: Vec<Uuid> [1.., tag 10000],
        /// Directories that reject records for lack of space.
        full_log_dirs: Vec<Uuid> [1.., tag 10001],
        /// Whether a reassignment or its cancellation relies on an unsynced or incomplete replica.
        has_unsynced_replacement: bool [1.., tag 10002],
        /// Directories that are much slower than those of other brokers, or were so recently.
        degraded_log_dirs: Vec<HeartbeatDegradedDirectory> [1.., tag 10003],
        /// The logs that reassignments wait for. If it is empty, the flag above applies to all.
        awaited_logs: Vec<HeartbeatAwaitedLog> [1.., tag 10004],
        /// The brokers whose data this one cannot get reliably.
        faulty_paths: Vec<HeartbeatFaultyPath> [1.., tag 10005],
    }

    /// The broker's state as the controller sees it.
    pub struct BrokerHeartbeatResponse: 0..=2, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// Whether the broker has applied enough of the metadata log.
        is_caught_up: bool [0..],
        /// Whether the broker is fenced.
        is_fenced: bool [0.., default true],
        /// Whether the broker may shut down now.
        should_shut_down: bool [0..],
        /// The brokers that are kept out of ISRs because of their disks: at most one.
        disk_holds: Vec<HeartbeatDiskHold> [1.., tag 10000],
        /// The brokers that are kept out of ISRs because of the network.
        network_holds: Vec<HeartbeatNetworkHold> [1.., tag 10001],
    }
}

message! {
    /// A directory whose disk is slow or hangs.
    pub struct HeartbeatDegradedDirectory {
        directory_id: Uuid [1..],
        path: Text [1..],
        /// 0 if it is recovering, 1 if slow, 2 if hung, and 3 if it also blocks the metadata.
        condition: i8 [1..],
        /// How long its last slow sync took, or has taken so far.
        latency_ms: i32 [1..],
    }

    /// The network path from the sender to another broker.
    pub struct HeartbeatFaultyPath {
        broker_id: NodeId [1..],
        /// The path is doubtful (-1), recovering (0), lossy (1) or broken (2).
        condition: i8 [1..],
    }

    /// A broker that is kept out of the partitions that it shares with certain others.
    pub struct HeartbeatNetworkHold {
        broker_id: NodeId [1..],
        /// The brokers at the other ends of its faulty paths.
        peers: Vec<NodeId> [1..],
        /// The worst condition of those paths.
        condition: i8 [1..],
    }

    /// A log that holds back the reassignment of its partition.
    pub struct HeartbeatAwaitedLog {
        topic_id: Uuid [1..],
        partition_index: PartitionIndex [1..],
        /// 1 if it is unsynced, 2 if not scanned, 3 if incomplete, 4 if damaged, and 5 if its copy
        /// waits for disk space. With any other value, it cannot replace another log either.
        condition: i8 [1..],
    }

    /// A broker whose degraded directories are kept out of the write path.
    pub struct HeartbeatDiskHold {
        broker_id: NodeId [1..],
        directories: Vec<HeartbeatDegradedDirectory> [1..],
        /// The last metadata record that demoted or fenced it, or −1.
        demotion_offset: Offset [1..],
        /// Whether it still leads a partition.
        is_leading: bool [1..],
    }
}

request!(BrokerHeartbeat, BrokerHeartbeatRequest => BrokerHeartbeatResponse);
