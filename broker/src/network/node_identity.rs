//! Recognizes the connections of the cluster's nodes, to which no connection limit applies.

use milena_protocol::ids::NodeId;
use milena_replication::peers::PeerPurpose;
use milena_runtime::request::ConnectionPeer;
use milena_runtime::security::{AclOperation, AclResource};

use super::admission::AdmittedConnection;
use crate::broker::Broker;
use crate::client_stream::is_temporary;

/// The bytes of a frame before its client id: length, API key, version and correlation id.
const CLIENT_ID_POSITION: usize = 12;
/// The client id of a node ends within this many bytes of its first frame.
const MAX_HEADER_BYTES: usize = 256;

/// Whether a connection is a node's. Anyone can send a node's client id, so it also takes the
/// permission that replication and votes require.
pub(super) fn is_node(broker: &Broker, peer: &ConnectionPeer, client_id: &str) -> bool {
    let is_claimed = PeerPurpose::is_node_client_id(client_id)
        || client_id == PeerPurpose::FORMATION_CLIENT_ID
        || client_id == PeerPurpose::Join.client_id(NodeId::NONE);
    // A node opens one of these for each HTTP worker, so clients decide their number.
    let is_for_client = client_id.ends_with("-http-workers");
    let authorizer = &broker.security.authorizer;
    is_claimed
        && !is_for_client
        && authorizer.sees(&peer.requester, AclOperation::ClusterAction, AclResource::Cluster)
}

/// Waits for the header of the next request, and applies [`is_node`]. The request stays in the
/// buffer.
pub(super) async fn is_from_node(broker: &Broker, connection: &mut AdmittedConnection) -> bool {
    let AdmittedConnection { stream, peer, buffer, .. } = connection;
    let received = buffer.incoming();
    loop {
        if let Some(id) = client_id(received) {
            return str::from_utf8(id).is_ok_and(|id| is_node(broker, peer, id));
        }
        if received.len() >= MAX_HEADER_BYTES || stream.readable().await.is_err() {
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

/// The client id at the start of a frame, once it has arrived. A null id is empty.
fn client_id(frame: &[u8]) -> Option<&[u8]> {
    let (length, rest) = frame.get(CLIENT_ID_POSITION..)?.split_first_chunk::<2>()?;
    rest.get(..usize::try_from(i16::from_be_bytes(*length)).unwrap_or(0))
}
