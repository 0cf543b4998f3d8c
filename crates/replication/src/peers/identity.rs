//! Checks which member of the metadata quorum a connection has reached.
//!
//! The listeners of controllers do not compare the node id in ApiVersions. But every controller,
//! also Apache Kafka's, rejects a Vote request for another cluster, node or directory. The probe is
//! a pre-vote in an epoch that the peer has reached already, so it changes nothing there.

use milena_client::connection::Connection;
use milena_client::error::ClientError;
use milena_cluster::quorum::{ReplicaKey, VoteRequest};
use milena_cluster::wire::{WireContext, WireMessage};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset};

/// The version of Vote that has pre-votes. In an earlier one the probe would be a real vote.
const PRE_VOTE_VERSION: i16 = 2;
/// The first probe learns the peer's epoch, which may rise before the next one.
const MAX_PROBES: usize = 3;

/// The result of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerIdentity {
    /// The peer is the intended member of this cluster.
    Confirmed,
    /// It is another node, has another directory, or belongs to another cluster.
    Different,
    /// The peer is too old to identify itself, or denies the request.
    Unknown,
}

/// Probes whether the peer is `member`. A key without a directory id matches any directory.
pub async fn identify_controller(
    connection: &Connection,
    link: &WireContext,
    member: ReplicaKey,
) -> Result<PeerIdentity, ClientError> {
    match connection.version_of::<<VoteRequest as WireMessage>::Carrier>() {
        Ok(version) if version >= PRE_VOTE_VERSION => {}
        Ok(_) => return Ok(PeerIdentity::Unknown),
        // A listener for clients.
        Err(_) => return Ok(PeerIdentity::Different),
    }
    let mut probe = VoteRequest {
        voter: member,
        // In the name of any other node the empty log would be taken for that node's log.
        candidate: member,
        epoch: LeaderEpoch(0),
        last_epoch: LeaderEpoch::NONE,
        end_offset: Offset::ZERO,
        pre_vote: true,
    };
    for _ in 0..MAX_PROBES {
        let response = connection.ask(&probe.to_api_request(link)).await?;
        let Ok(response) = VoteRequest::from_api_response(response, link) else { break };
        match response.error {
            ErrorCode::NONE => return Ok(PeerIdentity::Confirmed),
            ErrorCode::INVALID_VOTER_KEY | ErrorCode::INCONSISTENT_CLUSTER_ID => {
                return Ok(PeerIdentity::Different);
            }
            // Apache Kafka checks the epoch before the voter.
            ErrorCode::FENCED_LEADER_EPOCH => probe.epoch = response.epoch,
            _ => break,
        }
    }
    Ok(PeerIdentity::Unknown)
}
