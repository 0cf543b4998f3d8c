//! A cluster with a topic that can be made to reject batches for a while.

use milena_protocol::error_code::ErrorCode;

use crate::process::Connection;
use crate::process::broker::{TOPIC, alter, batch, create_replicated, now_ms, produce, until};
use crate::process::cluster::{Cluster, FindBy};

/// The topic whose batches are rejected for a while.
pub const STRICT: &str = "strict";

/// A topic that accepts all batches.
pub const OTHER: &str = "other";

/// The broker that leads both.
pub const LEADER: i32 = 2;

/// Starts a cluster in which both topics have two replicas, one of them on a broker that is down.
pub fn cluster_with_one_live_replica() -> (Cluster, Connection) {
    let mut cluster = Cluster::split(1, 2, FindBy::Voters, &[]);
    cluster.until_live(&[2, 3]);
    let mut connection = cluster.node(LEADER).connect();
    for name in [STRICT, OTHER] {
        let settings = [("min.insync.replicas", "1")];
        assert!(create_replicated(&mut connection, name, 1, 2, &settings).is_none());
    }
    cluster.node(3).kill();
    for name in [STRICT, OTHER] {
        cluster.until_in_sync(name, 1);
    }
    (cluster, connection)
}

/// Sets `min.insync.replicas` of the strict topic, and waits until its batches get this error code.
pub fn require_min_insync(connection: &mut Connection, copies: &str, response: ErrorCode) {
    let settings = [("min.insync.replicas", copies)];
    assert!(alter(connection, TOPIC, STRICT, &settings).is_none());
    until("the setting holds", || {
        produce(connection, STRICT, batch(&[now_ms()]), -1).error_code == response
    });
}
