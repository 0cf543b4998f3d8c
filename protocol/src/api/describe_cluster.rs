//! DescribeCluster (60), versions 0–2: the cluster's id and its brokers or controllers.
//!
//! Version 1 can request controllers (KIP-919), 2 fenced brokers.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::message;

message! {
    /// Describes the cluster.
    pub struct DescribeClusterRequest: 0..=2, flexible 0 {
        /// Whether to include the operations that the caller is authorized to perform on the
        /// cluster.
        include_cluster_authorized_operations: bool [0..],
        /// 1 brokers, 2 controllers.
        endpoint_type: i8 [1.., default 1],
        /// Whether to include fenced brokers.
        include_fenced_brokers: bool [2..],
    }

    pub struct DescribeClusterResponse: 0..=2, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// 1 brokers, 2 controllers.
        endpoint_type: i8 [1.., default 1],
        cluster_id: Text [0..],
        /// The node id of the controller, or −1 if there is none.
        controller_id: NodeId [0.., default NodeId::NONE],
        brokers: Vec<DescribeClusterBroker> [0..],
        /// The operations that the caller is authorized to perform on the cluster, as a bit field.
        cluster_authorized_operations: i32 [0.., default i32::MIN],
    }

    pub struct DescribeClusterBroker {
        broker_id: NodeId [0..],
        host: Text [0..],
        port: i32 [0..],
        rack: Option<Text> [0.., nullable 0..],
        /// Whether the broker is fenced.
        is_fenced: bool [2..],
    }
}

request!(DescribeCluster, DescribeClusterRequest => DescribeClusterResponse);
