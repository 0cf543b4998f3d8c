//! Converts between the cluster's types and Kafka's wire messages: the quorum's messages (KIP-595,
//! 630, 853, 996, 1166) and the requests of brokers to the active controller ([`ControllerApi`]).
//!
//! ## The quorum
//!
//! The APIs allow many topics and partitions. As there is only one metadata log, messages must name
//! exactly `__cluster_metadata-0`, and others are rejected. The machine's errors are sent in the
//! partition, and errors of the whole request at the top level.
//!
//! | API | version sent |
//! | --- | --- |
//! | Vote 52 | 2 |
//! | BeginQuorumEpoch 53, EndQuorumEpoch 54 | 1 |
//! | Fetch 1 | 18 |
//! | FetchSnapshot 59 | 1 |
//! | AddRaftVoter 80 | 1 |
//! | RemoveRaftVoter 81, UpdateRaftVoter 82 | 0 |

mod broker_report;
mod brokers;
mod change_voters;
mod controller_api;
mod disk_holds;
mod election_response;
mod epoch;
mod fetch;
mod formation;
mod metadata_partition;
mod network_holds;
mod partitions;
mod placements;
mod snapshot;
#[cfg(test)]
mod tests;
mod update_voter;
mod vote;

use milena_protocol::api::Request;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

pub use self::brokers::{broker_epoch, producer_ids, producer_ids_request};
pub use self::controller_api::ControllerApi;
pub use self::formation::{formation_vote_response, vote_of};
use self::metadata_partition::{PARTITION, is_metadata_log};
pub use self::metadata_partition::{TOPIC, TOPIC_ID};
pub use self::partitions::{AlteredPartition, alter_partition_request, altered};
pub use self::placements::{
    assign_replicas_request, directory_assignment_results, list_reassignments,
};
use crate::quorum::{QuorumEndpoint, QuorumResponse, ResponseBody};

/// What the sender and the receiver of a message both know.
#[derive(Clone, Debug)]
pub struct WireContext {
    pub cluster_id: Text,
    /// The name of the controllers' listener, which some messages omit.
    pub listener: String,
}

pub trait WireMessage: Sized {
    type Carrier: Request;

    fn to_api_request(&self, link: &WireContext) -> Self::Carrier;

    /// Converts a request to the message.
    ///
    /// # Errors
    /// INCONSISTENT_CLUSTER_ID if it comes from another cluster, INVALID_REQUEST if it does not
    /// name exactly the metadata log.
    fn from_api_request(carrier: Self::Carrier, link: &WireContext) -> Result<Self, ErrorCode>;

    fn to_api_response(
        response: &QuorumResponse,
        link: &WireContext,
    ) -> <Self::Carrier as Request>::Response;

    /// Builds the response to a request that is rejected before it reaches the machine.
    fn error_response(why: ErrorCode) -> <Self::Carrier as Request>::Response;

    /// Converts another member's API response for the machine.
    ///
    /// # Errors
    /// If it does not name exactly the metadata log or is malformed.
    fn from_api_response(
        response: <Self::Carrier as Request>::Response,
        link: &WireContext,
    ) -> Result<QuorumResponse, BadQuorumResponse>;
}

/// The reason why a response cannot be used. It is treated like a lost one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadQuorumResponse(String);

/// Returns the last epoch to send. Apache Kafka uses 0 for an empty log and rejects lower values.
fn sent_epoch(last: LeaderEpoch) -> LeaderEpoch {
    last.max(LeaderEpoch(0))
}

/// The last epoch as received; an empty log has none.
fn received_epoch(sent: LeaderEpoch, end_offset: Offset) -> LeaderEpoch {
    if end_offset == Offset::ZERO { LeaderEpoch::NONE } else { sent }
}

fn check_cluster(id: Option<&Text>, link: &WireContext) -> Result<(), ErrorCode> {
    match id {
        Some(id) if *id != link.cluster_id => Err(ErrorCode::INCONSISTENT_CLUSTER_ID),
        _ => Ok(()),
    }
}

/// The only element of a list; none if there are several or none.
fn only<T>(list: Vec<T>) -> Option<T> {
    let mut list = list.into_iter();
    let first = list.next()?;
    list.next().is_none().then_some(first)
}

fn other_topic() -> BadQuorumResponse {
    BadQuorumResponse(format!("the response is not for {TOPIC} alone"))
}

/// Builds a response that carries only an error for the whole request.
fn rejected(error: ErrorCode, body: ResponseBody) -> QuorumResponse {
    QuorumResponse {
        error,
        epoch: LeaderEpoch::NONE,
        leader: NodeId::NONE,
        leader_endpoints: Vec::new(),
        body,
    }
}

/// An endpoint of the controllers' listener, for responses that omit the listener name.
fn endpoint(link: &WireContext, host: &Text, port: u16) -> QuorumEndpoint {
    QuorumEndpoint { name: link.listener.clone(), host: host.to_string(), port }
}

fn leader_endpoint<'a>(
    response: &'a QuorumResponse,
    link: &WireContext,
) -> Option<&'a QuorumEndpoint> {
    let named = |endpoint: &&QuorumEndpoint| endpoint.name.eq_ignore_ascii_case(&link.listener);
    response.leader_endpoints.iter().find(named).or(response.leader_endpoints.first())
}
