//! The memberships with which this broker stands in for the HTTP workers of share groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// The members by group.
pub type ProxyMembers = Mutex<BTreeMap<Text, Arc<ProxyMember>>>;
/// The number of partitions by topic id.
pub type Subscription = BTreeMap<Uuid, usize>;
/// An error code, with a message unless a retry may succeed.
pub type ProxyError = (ErrorCode, Option<Text>);

#[derive(Default)]
pub struct ProxyMember {
    /// The number of partitions of each requested topic, and the time of its last request.
    pub requested: Mutex<BTreeMap<Uuid, (usize, Instant)>>,
    /// Signals a new subscription.
    pub changed: Notify,
    /// What the coordinator has assigned, and the error of the last heartbeat.
    pub joined: watch::Sender<(Subscription, Option<ProxyError>)>,
}
