//! The metadata quorum: its state, and changes of its voters.

use std::time::Duration;

use axum::Json;
use milena_admin::voters::{VoterChange, check_changeable, observer_to_add, voter_to_remove};
use milena_client::admin::{Listener, QuorumReplica, QuorumStatus};
use milena_protocol::api::ApiKey;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_runtime::config::HostPort;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use utoipa::ToSchema;

use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest};
use crate::context::permissions::{ALTER_CLUSTER, DESCRIBE_CLUSTER};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::ResourceMetadata;

/// The timeout for a response from the quorum leader, including an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// The metadata quorum, as its leader reports it.
#[derive(Serialize, ToSchema)]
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
#[derive(Serialize, ToSchema)]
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
    pub async fn quorum_status(&self) -> Result<QuorumStatus, Failure> {
        let admin = self.admin();
        let status = timeout(LEADER_TIMEOUT, admin.describe_quorum()).await;
        status.map_err(|_| no_leader())?.map_err(|error| match error.code() {
            Some(ErrorCode::NOT_CONTROLLER | ErrorCode::NOT_LEADER_OR_FOLLOWER) => no_leader(),
            _ => self.failure(error, DESCRIBE_CLUSTER),
        })
    }

    /// Makes a change unless it is `None`, and returns the resulting quorum.
    async fn change_voters(
        &self,
        before: QuorumStatus,
        change: Option<VoterChange>,
    ) -> Result<Json<Quorum>, Failure> {
        let Some(change) = change else { return Ok(Json(Quorum::of(self, &before))) };
        let admin = self.admin();
        let cluster = admin.describe_cluster().await?;
        if let Err(fixed) = check_changeable(&cluster, &before) {
            let message = Text::from(fixed.to_string());
            return Err(Failure::from_error_code(ErrorCode::UNSUPPORTED_VERSION, Some(&message)));
        }
        let after = change.apply(&admin, before).await;
        Ok(Json(Quorum::of(self, &after.map_err(|error| self.failure(error, ALTER_CLUSTER))?)))
    }

    /// Returns the address at which a node listens for the quorum, from its controller registration
    /// or else its broker registration.
    fn registered_address(&self, node: NodeId) -> Option<HostPort> {
        let image = self.broker.metadata.image_owned();
        let name = &self.broker.controllers.link.listener;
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

fn no_leader() -> Failure {
    let message =
        Text::from("no leader of the metadata quorum responds; start a majority of the voters");
    Failure::from_error_code(ErrorCode::BROKER_NOT_AVAILABLE, Some(&message))
}

/// Describes the metadata quorum.
///
/// Any node accepts this request and forwards it to the quorum leader.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/quorum", operation_id = "getQuorum",
    tag = "Quorum", params(ClusterPath),
    responses((status = 200, description = "The quorum.", body = Quorum), Failure))]
pub async fn one(at: ClusterRequest<ClusterPath>) -> Result<Json<Quorum>, Failure> {
    Ok(Json(Quorum::of(&at, &at.quorum_status().await?)))
}

/// A node that should become a voter.
#[derive(Deserialize, ToSchema)]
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
    at.check(ApiKey::AddRaftVoter, ALTER_CLUSTER)?;
    let node = NodeId(new.node_id);
    let place = new.address.as_deref().map(|text| {
        let bad = || Failure::bad_request(format!("{text:?} is not an address; use HOST:PORT"));
        HostPort::parse(text).ok_or_else(bad)
    });
    let place = place.transpose()?;
    let status = at.quorum_status().await?;
    let address = place.as_ref().map(|place| (place.host.as_str(), place.port));
    let observer = observer_to_add(&status, node, address);
    let Some(observer) = observer.map_err(|error| at.failure(error, ALTER_CLUSTER))? else {
        return at.change_voters(status, None).await;
    };
    let HostPort { host, port } =
        place.or_else(|| at.registered_address(node)).ok_or_else(|| {
            Failure::bad_request(format!(
                "no address is known for node {node}: set the address field"
            ))
        })?;
    let listener = Listener { name: at.broker.controllers.link.listener.to_string(), host, port };
    at.change_voters(status, Some(VoterChange::Add(observer, listener))).await
}

/// A voter that should become an observer.
#[derive(Deserialize, ToSchema)]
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
    at.check(ApiKey::RemoveRaftVoter, ALTER_CLUSTER)?;
    let status = at.quorum_status().await?;
    let voter = voter_to_remove(&status, NodeId(old.node_id));
    let voter = voter.map_err(|error| at.failure(error, ALTER_CLUSTER))?;
    at.change_voters(status, voter.map(VoterChange::Remove)).await
}
