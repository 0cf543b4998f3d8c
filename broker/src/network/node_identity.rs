//! Recognizes the connections of the cluster's nodes, which have a reserve beyond the limits.

use milena_protocol::api::ApiKey;
use milena_protocol::ids::NodeId;
use milena_replication::peers::PeerPurpose;
use milena_runtime::request::{ConnectionPeer, ListenerScope};
use milena_runtime::security::{AclOperation, AclResource};

use super::admission::AdmittedConnection;
use crate::broker::Broker;
use crate::client_stream::is_temporary;

/// The bytes of a frame before its client id: API key, version and correlation id.
const CLIENT_ID_POSITION: usize = 8;
/// A node identifies itself within this many bytes of its first frame.
const MAX_HEADER_BYTES: usize = 256;
/// The client software that nodes name in ApiVersions, with which they open every connection.
const SOFTWARE: &str = "milena";
/// The same as it follows the client id: no tagged fields, and a compact string.
const ENCODED_SOFTWARE: &[u8] = b"\0\x07milena";
/// About two for each [`PeerPurpose`], because a connection may outlast the start of its successor.
const CONNECTIONS_PER_NODE: usize = 64;

/// Whether nodes of the cluster connect to a listener.
pub(super) fn is_used_by_nodes(broker: &Broker, listener: &str, scope: ListenerScope) -> bool {
    scope != ListenerScope::Brokers || broker.config.inter_broker_listener_name == listener
}

/// How many connections from one address may count as those of nodes. All nodes may share an
/// address, and one more share is for controllers and for nodes that are not registered yet.
pub(super) fn reserve_per_address(broker: &Broker) -> usize {
    let brokers = broker.metadata.image().brokers().len();
    (brokers.max(1) + 1) * CONNECTIONS_PER_NODE
}

/// Whether a connection is a node's, by the start of its first frame after authentication. Any
/// client can set a node's client id, so it also takes a node's listener and software, and the
/// permission that replication and votes require.
pub(super) fn is_node(broker: &Broker, peer: &ConnectionPeer, frame: &[u8]) -> bool {
    let Some((client_id, rest)) = split_client_id(frame) else { return false };
    let is_own_software = match peer.named_software.get() {
        Some(software) => software.name == SOFTWARE,
        None => {
            frame.starts_with(&ApiKey::ApiVersions.number().to_be_bytes())
                && rest.starts_with(ENCODED_SOFTWARE)
        }
    };
    let is_claimed = PeerPurpose::is_node_client_id(client_id)
        || client_id == PeerPurpose::FORMATION_CLIENT_ID
        || client_id == PeerPurpose::Join.client_id(NodeId::NONE);
    // A node opens one of these for each HTTP worker, so clients decide their number.
    let is_for_client = client_id.ends_with("-http-workers");
    let authorizer = &broker.security.authorizer;
    is_claimed
        && is_used_by_nodes(broker, &peer.listener, peer.scope)
        && is_own_software
        && !is_for_client
        && authorizer.sees(&peer.requester, AclOperation::ClusterAction, AclResource::Cluster)
}

/// Waits for the header of the next request, and applies [`is_node`]. The request stays in the
/// buffer.
pub(super) async fn is_from_node(broker: &Broker, connection: &mut AdmittedConnection) -> bool {
    let AdmittedConnection { stream, peer, buffer, .. } = connection;
    let received = buffer.incoming();
    loop {
        if let Some((length, frame)) = received.split_first_chunk::<4>()
            && frame.len() >= MAX_HEADER_BYTES.min(u32::from_be_bytes(*length) as usize)
        {
            return is_node(broker, peer, frame);
        }
        if stream.readable().await.is_err() {
            return false;
        }
        received.reserve(MAX_HEADER_BYTES);
        match stream.try_read_buf(received) {
            Ok(0) => return false,
            Err(error) if !is_temporary(&error) => return false,
            _ => {}
        }
    }
}

/// The client id of a frame, unless it is null, and the bytes after it.
pub(super) fn split_client_id(frame: &[u8]) -> Option<(&str, &[u8])> {
    let (length, rest) = frame.get(CLIENT_ID_POSITION..)?.split_first_chunk::<2>()?;
    let (id, rest) = rest.split_at_checked(usize::try_from(i16::from_be_bytes(*length)).ok()?)?;
    Some((str::from_utf8(id).ok()?, rest))
}
