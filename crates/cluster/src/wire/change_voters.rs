//! AddRaftVoter (80) and RemoveRaftVoter (81), sent by administrators and by controllers that join
//! the voters themselves (KIP-853, KIP-1186). Their responses do not name the leader.

use milena_protocol::api::add_raft_voter::{
    AddRaftVoterListener, AddRaftVoterRequest, AddRaftVoterResponse,
};
use milena_protocol::api::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::{BadQuorumResponse, WireContext, WireMessage, check_cluster, rejected};
use crate::quorum::{
    AddVoterRequest, KRAFT_VERSIONS, QuorumEndpoint, QuorumResponse, RemoveVoterRequest,
    ReplicaKey, ResponseBody, Voter,
};

/// The time in which an added voter must catch up, as in Apache Kafka.
const TIMEOUT_MS: i32 = 1_000;

impl WireMessage for AddVoterRequest {
    type Carrier = AddRaftVoterRequest;

    fn to_api_request(&self, link: &WireContext) -> AddRaftVoterRequest {
        let listener = |at: &QuorumEndpoint| AddRaftVoterListener {
            name: at.name.as_str().into(),
            host: at.host.as_str().into(),
            port: at.port,
        };
        AddRaftVoterRequest {
            cluster_id: Some(link.cluster_id.clone()),
            timeout_ms: TIMEOUT_MS,
            voter_id: self.voter.key.id,
            voter_directory_id: self.voter.key.directory_id,
            listeners: self.voter.endpoints.iter().map(listener).collect(),
            ack_when_committed: self.ack_when_committed,
        }
    }

    /// The request does not contain the supported levels of `kraft.version`; the voter sends them
    /// with UpdateRaftVoter later. A sender of this request supports the level at which voters can
    /// be added.
    fn from_api_request(
        carrier: AddRaftVoterRequest,
        link: &WireContext,
    ) -> Result<Self, ErrorCode> {
        check_cluster(carrier.cluster_id.as_ref(), link)?;
        let endpoint = |at: &AddRaftVoterListener| QuorumEndpoint {
            name: at.name.to_string(),
            host: at.host.to_string(),
            port: at.port,
        };
        let is_whole = carrier.voter_id.0 >= 0 && !carrier.voter_directory_id.is_reserved();
        if !is_whole || carrier.listeners.is_empty() {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        Ok(Self {
            voter: Voter {
                key: ReplicaKey { id: carrier.voter_id, directory_id: carrier.voter_directory_id },
                endpoints: carrier.listeners.iter().map(endpoint).collect(),
                kraft_versions: KRAFT_VERSIONS,
            },
            ack_when_committed: carrier.ack_when_committed,
        })
    }

    fn to_api_response(response: &QuorumResponse, _: &WireContext) -> AddRaftVoterResponse {
        Self::error_response(response.error)
    }

    fn error_response(error_code: ErrorCode) -> AddRaftVoterResponse {
        AddRaftVoterResponse {
            throttle_time_ms: 0,
            error_code,
            error_message: explained(error_code),
        }
    }

    fn from_api_response(
        response: AddRaftVoterResponse,
        _: &WireContext,
    ) -> Result<QuorumResponse, BadQuorumResponse> {
        Ok(rejected(response.error_code, ResponseBody::AddVoter))
    }
}

impl WireMessage for RemoveVoterRequest {
    type Carrier = RemoveRaftVoterRequest;

    fn to_api_request(&self, link: &WireContext) -> RemoveRaftVoterRequest {
        RemoveRaftVoterRequest {
            cluster_id: Some(link.cluster_id.clone()),
            voter_id: self.voter.id,
            voter_directory_id: self.voter.directory_id,
        }
    }

    fn from_api_request(
        carrier: RemoveRaftVoterRequest,
        link: &WireContext,
    ) -> Result<Self, ErrorCode> {
        check_cluster(carrier.cluster_id.as_ref(), link)?;
        if carrier.voter_id.0 < 0 || carrier.voter_directory_id.is_reserved() {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let voter = ReplicaKey { id: carrier.voter_id, directory_id: carrier.voter_directory_id };
        Ok(Self { voter })
    }

    fn to_api_response(response: &QuorumResponse, _: &WireContext) -> RemoveRaftVoterResponse {
        Self::error_response(response.error)
    }

    fn error_response(error_code: ErrorCode) -> RemoveRaftVoterResponse {
        RemoveRaftVoterResponse {
            throttle_time_ms: 0,
            error_code,
            error_message: explained(error_code),
        }
    }

    fn from_api_response(
        response: RemoveRaftVoterResponse,
        _: &WireContext,
    ) -> Result<QuorumResponse, BadQuorumResponse> {
        Ok(rejected(response.error_code, ResponseBody::RemoveVoter))
    }
}

/// Explains to an administrator why the voters were not changed.
fn explained(error: ErrorCode) -> Option<Text> {
    let sentence = match error {
        ErrorCode::DUPLICATE_VOTER => "a node with this id is already a voter",
        ErrorCode::VOTER_NOT_FOUND => {
            "no voter has this id and directory id, or it is the only voter"
        }
        ErrorCode::REQUEST_TIMED_OUT => {
            "another voter change is not committed yet, or too few of the new voters have caught \
             up with the metadata log"
        }
        ErrorCode::UNSUPPORTED_VERSION => {
            "the voters are configured statically; upgrade kraft.version to 1 to change them"
        }
        ErrorCode::INVALID_REQUEST => "the request has no valid node id, directory id or listener",
        ErrorCode::INCONSISTENT_CLUSTER_ID => "the request has a different cluster id",
        _ => return None,
    };
    Some(error.explained(sentence).into())
}
