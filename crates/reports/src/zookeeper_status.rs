//! The sessions of the ZooKeeper service, and the ephemeral nodes that they hold.

use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::Topics;
use milena_cluster::metadata::image::ZOOKEEPER_TOPIC;
use milena_protocol::error_code::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::status::{self, StatusKind, StatusQuery, json_report};

/// The state of the ZooKeeper service, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ZooKeeperStatus {
    pub leader: i32,
    /// The latest committed zxid.
    pub zxid: i64,
    /// The number of nodes in the tree.
    pub nodes: u64,
    /// The estimated memory of the tree.
    pub tree_bytes: u64,
    /// The number of pairs of a connection and a path that it watches.
    pub watches: u64,
    /// The number of sessions, including those that are not listed.
    pub session_count: u64,
    /// The oldest sessions.
    pub sessions: Vec<ZooKeeperSession>,
    /// Whether sessions or ephemeral nodes were left out, because there are too many.
    pub is_truncated: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ZooKeeperSession {
    /// The session id, which tools display in hexadecimal.
    pub id: i64,
    /// The negotiated timeout.
    pub timeout_ms: i32,
    /// The client's `HOST:PORT`; `None` while it is disconnected.
    pub address: Option<String>,
    /// The authenticated identities, such as `digest:alice`.
    pub identities: Vec<String>,
    /// The nodes that it holds, ordered by path.
    pub ephemeral_nodes: Vec<EphemeralNode>,
}

/// A node that is deleted when its session ends, such as a lock or a place in a lock's queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EphemeralNode {
    pub path: String,
    /// The zxid of its creation, which is a lock's fencing token.
    pub czxid: i64,
    /// When it was created, in milliseconds since the Unix epoch.
    pub created_ms: i64,
}

/// Requests the status from a broker. Only the service's leader has one.
#[derive(Clone, Copy, Debug)]
pub struct ZooKeeperQuery;

impl StatusQuery for ZooKeeperQuery {
    const KIND: StatusKind = StatusKind::ZooKeeper;
    json_report!(ZooKeeperStatus);
}

/// Requests the status from the service's leader. Returns `None` if no client has used the service
/// yet, or it has no leader at the moment.
pub async fn describe(admin: &Admin) -> Result<Option<ZooKeeperStatus>, ClientError> {
    let metadata = admin.client().refresh(Topics::Named(&[ZOOKEEPER_TOPIC]), false).await?;
    if metadata.troubles.get(ZOOKEEPER_TOPIC) == Some(&ErrorCode::TOPIC_AUTHORIZATION_FAILED) {
        admin.client().topic(ZOOKEEPER_TOPIC, false).await?;
    }
    let partition = metadata.topic(ZOOKEEPER_TOPIC).and_then(|topic| topic.partitions.first());
    match partition.and_then(|partition| partition.leader) {
        Some(leader) => status::query(admin, leader, &ZooKeeperQuery).await,
        None => Ok(None),
    }
}
