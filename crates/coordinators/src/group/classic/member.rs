//! A member of a classic group.

use std::time::Duration;

use bytes::Bytes;
use milena_cluster::coordinator::RequestTicket;
use milena_cluster::time::MonotonicTime;
use milena_protocol::api::join_group::JoinGroupRequestProtocol;
use milena_protocol::codec::Text;

/// The size of a member in a record, excluding its strings: the rest of its id, timeouts and length
/// prefixes.
const MEMBER_BYTES: usize = 100;

#[derive(Clone, Debug)]
pub struct ClassicGroupMember {
    pub instance_id: Option<Text>,
    pub client_id: Text,
    pub client_host: Text,
    /// The member is removed after being inactive for this long.
    pub session_timeout: Duration,
    /// How long it may take to join a new generation.
    pub rebalance_timeout: Duration,
    /// The protocols that it supports, in order of preference, without duplicates.
    pub protocols: Vec<JoinGroupRequestProtocol>,
    pub assignment: Bytes,
    /// Its JoinGroup request, while it waits for the next generation.
    pub joining: Option<RequestTicket>,
    /// Its SyncGroup request, while it waits for the assignment.
    pub syncing: Option<RequestTicket>,
    /// Whether it has not received its member id yet, so that it cannot send heartbeats.
    pub is_new: bool,
    pub expires_at: MonotonicTime,
}

impl ClassicGroupMember {
    /// Upper bound on the size of its metadata in a record. The member id is not known here; it
    /// consists of the instance id or client id and a UUID.
    pub(super) fn metadata_bytes(&self) -> usize {
        let instance_id = self.instance_id.as_ref();
        metadata_bytes(&self.client_id, &self.client_host, instance_id, &self.protocols)
    }

    pub fn metadata(&self, protocol: &str) -> Bytes {
        let known = self.protocols.iter().find(|known| known.name == *protocol);
        known.map(|known| known.metadata.clone()).unwrap_or_default()
    }

    /// When it is removed. A member with a pending request is alive, except a new one whose longer
    /// timeout has passed.
    pub fn gone_at(&self) -> Option<MonotonicTime> {
        let waits = self.joining.is_some() || self.syncing.is_some();
        (self.is_new || !waits).then_some(self.expires_at)
    }
}

/// Upper bound on the size of a member's metadata in a record.
pub(super) fn metadata_bytes(
    client_id: &str,
    client_host: &str,
    instance_id: Option<&Text>,
    protocols: &[JoinGroupRequestProtocol],
) -> usize {
    let said: usize =
        protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len()).sum();
    // The member id starts with one of these two.
    let names = 2 * client_id.len() + 2 * instance_id.map_or(0, |id| id.len());
    MEMBER_BYTES + names + client_host.len() + said
}
