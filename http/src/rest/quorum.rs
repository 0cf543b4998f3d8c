//! The metadata quorum: its state, and changes of its voters.

use std::time::Duration;

use axum::Json;
use milena_client::admin::{Listener, QuorumReplica, QuorumStatus};
use milena_protocol::api::ApiKey;
use milena_protocol::api::add_raft_voter::{AddRaftVoterListener, AddRaftVoterRequest};
use milena_protocol::api::describe_quorum::DescribeQuorumRequest;
use milena_protocol::api::remove_raft_voter::RemoveRaftVoterRequest;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use utoipa::ToSchema;

use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest};
use crate::context::permissions::Right;
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::ResourceMetadata;
use milena_broker::config::HostPort;
use milena_broker::handlers::{describe_quorum, voters};
use milena_broker::security::{AclOperation, AclResource};

/// The timeout for a response from the quorum leader, including an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for a voter change, in milliseconds.
const TIMEOUT_MS: i32 = 30_000;

/// The metadata quorum, as its leader reports it.
#[derive(Debug, Serialize, ToSchema)]
pub struct Quorum {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    /// The leader: the active controller.
    leader_id: i32,
    leader_epoch: i32,
    /// The end offset of the committed metadata records.
    high_watermark: i64,
    /// The voters, by node id.
    voters: Vec<QuorumMember>,
    /// The observers: all other brokers and controllers, which follow without a vote.
    observers: Vec<QuorumMember>,
}

/// A replica of the metadata log.
#[derive(Debug, Serialize, ToSchema)]
pub struct QuorumMember {
    node_id: i32,
    /// The id of its log directory.
    directory_id: String,
    /// The addresses where other voters reach it, as `host:port`; known for voters only.
    addresses: Vec<String>,
    /// The end offset of its log.
    log_end_offset: i64,
    /// The number of records by which it lags the longest log in the quorum.
    lag: i64,
    /// When it last fetched, in milliseconds since 1970; −1 if unknown.
    last_fetch_timestamp: i64,
    /// When it was last caught up with the leader, in milliseconds since 1970; −1 if unknown.
    last_caught_up_timestamp: i64,
}

impl QuorumMember {
    fn of(quorum: &QuorumStatus, replica: &QuorumReplica) -> Self {
        let listeners = quorum.listeners.get(&replica.node_id).into_iter().flatten();
        Self {
            node_id: replica.node_id.0,
            directory_id: replica.directory_id.to_string(),
            addresses: listeners.map(Listener::address).collect(),
            log_end_offset: replica.log_end_offset.0,
            lag: quorum.lag(replica),
            last_fetch_timestamp: replica.last_fetch.0,
            last_caught_up_timestamp: replica.last_caught_up.0,
        }
    }
}

impl Quorum {
    fn of(call: &HttpRequestContext, quorum: &QuorumStatus) -> Self {
        let members = |all: &[QuorumReplica]| {
            all.iter().map(|replica| QuorumMember::of(quorum, replica)).collect()
        };
        Self {
            kind: "KafkaQuorum",
            metadata: call.resource("/quorum", "/quorum"),
            cluster_id: call.broker.cluster_id.to_string(),
            leader_id: quorum.leader_id.0,
            leader_epoch: quorum.leader_epoch.0,
            high_watermark: quorum.high_watermark.0,
            voters: members(&quorum.voters),
            observers: members(&quorum.observers),
        }
    }
}

impl HttpRequestContext {
    /// Returns the status of the metadata quorum.
    ///
    /// # Errors
    /// If it has no leader, or the caller is not authorized.
    pub async fn quorum_status(&self) -> Result<QuorumStatus, Failure> {
        let context = self.context::<DescribeQuorumRequest>();
        let request = QuorumStatus::request();
        let asked = describe_quorum::handle(self.broker.clone(), context, request);
        let response = timeout(LEADER_TIMEOUT, asked).await.map_err(|_| no_leader())?;
        QuorumStatus::read(&response).map_err(|refused| match refused.code {
            ErrorCode::NOT_CONTROLLER | ErrorCode::NOT_LEADER_OR_FOLLOWER => no_leader(),
            code => {
                let message = refused.message.map(Text::from);
                let right = (AclOperation::Describe, AclResource::Cluster);
                self.refusal(code, message.as_ref(), right)
            }
        })
    }

    async fn quorum(&self) -> Result<Json<Quorum>, Failure> {
        Ok(Json(Quorum::of(self, &self.quorum_status().await?)))
    }

    /// Returns the quorum status after a voter change. The change also counts as applied if the
    /// quorum has no leader at the moment, or if a retry is rejected because the first request
    /// succeeded and its response was lost.
    async fn status_after_change(
        &self,
        change: VoterChange,
        mut before: QuorumStatus,
        answer: Result<(), Failure>,
        code: ErrorCode,
    ) -> Result<Json<Quorum>, Failure> {
        match (answer, self.quorum_status().await) {
            (Ok(()), Ok(after)) => Ok(Json(Quorum::of(self, &after))),
            (Ok(()), Err(_)) => {
                change.apply(&mut before);
                Ok(Json(Quorum::of(self, &before)))
            }
            (Err(_), Ok(after)) if change.may_be_applied(code) && change.is_applied(&after) => {
                Ok(Json(Quorum::of(self, &after)))
            }
            (Err(failure), _) => Err(failure),
        }
    }

    /// Returns the address at which a node listens for the quorum, from its controller registration
    /// or else its broker registration.
    fn registered_address(&self, node: NodeId) -> Option<HostPort> {
        let image = self.broker.metadata.image_owned();
        let name = &self.broker.quorum_link.listener;
        let controller = image.controllers().find(|known| known.controller_id == node);
        let endpoints = controller.map_or(&[][..], |known| &known.end_points);
        if let Some(endpoint) = endpoints.iter().find(|endpoint| *endpoint.name == **name) {
            return Some(HostPort { host: endpoint.host.to_string(), port: endpoint.port });
        }
        let endpoints = &image.broker(node)?.endpoints;
        let endpoint = endpoints.iter().find(|endpoint| *endpoint.name == **name)?;
        Some(HostPort { host: endpoint.host.to_string(), port: endpoint.port })
    }
}

/// The permission to change the voters.
const ALTER: Right<'_> = (AclOperation::Alter, AclResource::Cluster);

/// A change of the voters.
#[derive(Clone, Copy, Debug)]
enum VoterChange {
    /// An observer becomes a voter.
    Add(QuorumReplica),
    /// A voter becomes an observer.
    Remove(QuorumReplica),
}

impl VoterChange {
    /// Returns whether the change may have been applied despite this error.
    fn may_be_applied(self, refused: ErrorCode) -> bool {
        match refused {
            ErrorCode::DUPLICATE_VOTER => matches!(self, Self::Add(_)),
            ErrorCode::VOTER_NOT_FOUND => matches!(self, Self::Remove(_)),
            // There was no response.
            ErrorCode::REQUEST_TIMED_OUT | ErrorCode::BROKER_NOT_AVAILABLE => true,
            _ => false,
        }
    }

    /// Whether the quorum reflects the change.
    fn is_applied(self, quorum: &QuorumStatus) -> bool {
        let votes = |replica: QuorumReplica| {
            let key = (replica.node_id, replica.directory_id);
            quorum.voters.iter().any(|voter| (voter.node_id, voter.directory_id) == key)
        };
        match self {
            Self::Add(replica) => votes(replica),
            Self::Remove(replica) => !votes(replica),
        }
    }

    /// Applies the change to a copy of the quorum's state.
    fn apply(self, quorum: &mut QuorumStatus) {
        let (replica, from, to) = match self {
            Self::Add(replica) => (replica, &mut quorum.observers, &mut quorum.voters),
            Self::Remove(replica) => (replica, &mut quorum.voters, &mut quorum.observers),
        };
        from.retain(|one| one.node_id != replica.node_id);
        to.push(replica);
        to.sort_by_key(|one| one.node_id);
    }
}

fn no_leader() -> Failure {
    let message = Text::from("no leader of the metadata quorum answers; start a majority");
    Failure::from_error_code(ErrorCode::BROKER_NOT_AVAILABLE, Some(&message))
}

/// Describes the metadata quorum.
///
/// Any node accepts this request and forwards it to the quorum leader.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/quorum", operation_id = "getQuorum",
    tag = "Quorum", params(ClusterPath),
    responses((status = 200, description = "The quorum.", body = Quorum), Failure))]
pub async fn one(at: ClusterRequest<ClusterPath>) -> Result<Json<Quorum>, Failure> {
    at.quorum().await
}

/// A node that should become a voter.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewVoter {
    /// The node id of an observer.
    #[schema(example = 4)]
    node_id: i32,
    /// The address where the other voters reach it, as `host:port`; by default the registered one.
    address: Option<String>,
}

/// Makes an observer of the metadata quorum a voter.
///
/// Returns the resulting quorum. The new voter may still have to catch up. If the node is a voter
/// already, nothing changes.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/quorum/voters:add",
    operation_id = "addVoter", tag = "Quorum", params(ClusterPath), request_body = NewVoter,
    responses((status = 200, description = "The quorum.", body = Quorum), Failure))]
pub async fn add(
    at: ClusterRequest<ClusterPath>,
    JsonBody(new): JsonBody<NewVoter>,
) -> Result<Json<Quorum>, Failure> {
    at.check(ApiKey::AddRaftVoter, ALTER)?;
    let node = NodeId(new.node_id);
    let place = new.address.as_deref().map(|text| {
        let bad = || Failure::bad_request(format!("{text:?} is not an address HOST:PORT"));
        HostPort::parse(text).ok_or_else(bad)
    });
    let place = place.transpose()?;
    let status = at.quorum_status().await?;
    if status.voters.iter().any(|one| one.node_id == node) {
        return already_votes(&at, &status, node, place.as_ref());
    }
    let observer = *status.observers.iter().find(|one| one.node_id == node).ok_or_else(|| {
        Failure::not_found(format!("node {node} is not an observer of the metadata quorum"))
    })?;
    let place = place.or_else(|| at.registered_address(node)).ok_or_else(|| {
        Failure::bad_request(format!("no address is known for node {node}: set the field address"))
    })?;
    let request = AddRaftVoterRequest {
        cluster_id: Some(at.broker.cluster_id.clone()),
        timeout_ms: TIMEOUT_MS,
        voter_id: node,
        voter_directory_id: observer.directory_id,
        listeners: vec![AddRaftVoterListener {
            name: at.broker.quorum_link.listener.as_str().into(),
            host: place.host.into(),
            port: place.port,
        }],
        ack_when_committed: true,
    };
    let context = at.context::<AddRaftVoterRequest>();
    let response = voters::add(at.broker.clone(), context, request).await;
    let answer = at.check_answer(response.error_code, response.error_message.as_ref(), ALTER);
    at.status_after_change(VoterChange::Add(observer), status, answer, response.error_code).await
}

/// Returns whether the node is already a voter with this address, as after a retry whose first
/// response was lost.
fn already_votes(
    call: &HttpRequestContext,
    status: &QuorumStatus,
    node: NodeId,
    place: Option<&HostPort>,
) -> Result<Json<Quorum>, Failure> {
    let is_there = |place: &HostPort| {
        let mut listeners = status.listeners.get(&node).into_iter().flatten();
        listeners.any(|one| one.host == place.host && one.port == place.port)
    };
    if place.is_some_and(|place| !is_there(place)) {
        let message = format!("node {node} is already a voter, with another address");
        return Err(Failure::bad_request(message));
    }
    Ok(Json(Quorum::of(call, status)))
}

/// A voter that should become an observer.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OldVoter {
    /// The node id of a voter.
    #[schema(example = 3)]
    node_id: i32,
}

/// Makes a voter of the metadata quorum an observer.
///
/// Returns the resulting quorum. If the node is an observer already, nothing changes.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/quorum/voters:remove",
    operation_id = "removeVoter", tag = "Quorum", params(ClusterPath), request_body = OldVoter,
    responses((status = 200, description = "The quorum.", body = Quorum), Failure))]
pub async fn remove(
    at: ClusterRequest<ClusterPath>,
    JsonBody(old): JsonBody<OldVoter>,
) -> Result<Json<Quorum>, Failure> {
    at.check(ApiKey::RemoveRaftVoter, ALTER)?;
    let node = NodeId(old.node_id);
    let status = at.quorum_status().await?;
    let Some(voter) = status.voters.iter().find(|one| one.node_id == node).copied() else {
        // A retry must succeed, since the response to the first request may have been lost.
        let observes = status.observers.iter().any(|one| one.node_id == node);
        let missing = || Failure::not_found(format!("node {node} is not in the metadata quorum"));
        return if observes { Ok(Json(Quorum::of(&at, &status))) } else { Err(missing()) };
    };
    if status.voters.len() == 1 {
        let message = format!("node {node} is the only voter: add another voter first");
        return Err(Failure::bad_request(message));
    }
    let request = RemoveRaftVoterRequest {
        cluster_id: Some(at.broker.cluster_id.clone()),
        voter_id: node,
        voter_directory_id: voter.directory_id,
    };
    let context = at.context::<RemoveRaftVoterRequest>();
    let response = voters::remove(at.broker.clone(), context, request).await;
    let answer = at.check_answer(response.error_code, response.error_message.as_ref(), ALTER);
    at.status_after_change(VoterChange::Remove(voter), status, answer, response.error_code).await
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp, Uuid};

    use super::*;

    fn replica(id: i32, directory: u128) -> QuorumReplica {
        QuorumReplica {
            node_id: NodeId(id),
            directory_id: Uuid::from_u128(directory),
            log_end_offset: Offset(7),
            last_fetch: Timestamp(1),
            last_caught_up: Timestamp(1),
        }
    }

    fn quorum() -> QuorumStatus {
        QuorumStatus {
            leader_id: NodeId(1),
            leader_epoch: LeaderEpoch(1),
            high_watermark: Offset(7),
            voters: vec![replica(1, 10), replica(3, 30)],
            observers: vec![replica(2, 20)],
            listeners: BTreeMap::new(),
        }
    }

    fn ids(replicas: &[QuorumReplica]) -> Vec<i32> {
        replicas.iter().map(|replica| replica.node_id.0).collect()
    }

    /// The response includes an applied change even while the quorum has no leader.
    #[test]
    fn a_change_is_told_as_it_leaves_the_quorum() {
        for change in [VoterChange::Add(replica(2, 20)), VoterChange::Remove(replica(3, 30))] {
            assert!(!change.is_applied(&quorum()));
        }
        let mut changed = quorum();
        VoterChange::Add(replica(2, 20)).apply(&mut changed);
        assert_eq!((ids(&changed.voters), ids(&changed.observers)), (vec![1, 2, 3], vec![]));
        assert!(VoterChange::Add(replica(2, 20)).is_applied(&changed));
        VoterChange::Remove(replica(3, 30)).apply(&mut changed);
        assert_eq!((ids(&changed.voters), ids(&changed.observers)), (vec![1, 2], vec![3]));
        assert!(VoterChange::Remove(replica(3, 30)).is_applied(&changed));
    }

    /// A retry of an applied change succeeds, and a rejected change is not reported as applied.
    #[test]
    fn a_change_that_is_refused_as_made_is_made() {
        let (add, remove) = (VoterChange::Add(replica(3, 30)), VoterChange::Remove(replica(3, 31)));
        assert!(add.may_be_applied(ErrorCode::DUPLICATE_VOTER) && add.is_applied(&quorum()));
        assert!(remove.may_be_applied(ErrorCode::VOTER_NOT_FOUND) && remove.is_applied(&quorum()));
        assert!(
            !VoterChange::Add(replica(3, 31)).is_applied(&quorum()),
            "another directory id is not a voter"
        );
        assert!(!remove.may_be_applied(ErrorCode::DUPLICATE_VOTER));
        for change in [add, remove] {
            assert!(!change.may_be_applied(ErrorCode::CLUSTER_AUTHORIZATION_FAILED));
        }
    }
}
