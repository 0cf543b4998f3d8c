//! Selects the requests that an isolated broker sends elsewhere.

use milena_cluster::liveness::ServedTopics;
use milena_protocol::api::fetch::FetchRequest;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::produce::ProduceRequest;
use milena_protocol::api::share_fetch::ShareFetchRequest;
use milena_protocol::api::{ApiKey, Request};
use milena_replication::peers::PeerPurpose;
use milena_runtime::request::IncomingRequest;

/// The client id of the command line. It lists all topics to diagnose a cluster, and names the ones
/// that it writes or reads.
const COMMAND_LINE_CLIENT_ID: &str = "milena";

/// Whether a request depends on a leader or a coordinator outside the served topics. A malformed
/// request is left to its handler.
#[cold]
pub fn needs_other_broker(served: &ServedTopics, request: &IncomingRequest) -> bool {
    let client_id = &*request.context.client_id;
    match request.key {
        ApiKey::Produce => decode::<ProduceRequest>(request).is_some_and(|produce| {
            produce.topic_data.iter().any(|it| !served.contains(&it.name, it.topic_id))
        }),
        ApiKey::Metadata => decode::<MetadataRequest>(request).is_some_and(|metadata| {
            let named = metadata.topics.filter(|it| request.context.version > 0 || !it.is_empty());
            let Some(topics) = named else {
                return client_id != COMMAND_LINE_CLIENT_ID
                    && !PeerPurpose::is_node_client_id(client_id);
            };
            topics.iter().any(|it| !served.contains(it.name.as_deref().unwrap_or(""), it.topic_id))
        }),
        // Replication and the quorum continue.
        _ if PeerPurpose::is_node_client_id(client_id) => false,
        ApiKey::Fetch => decode::<FetchRequest>(request).is_some_and(|fetch| {
            fetch.topics.iter().any(|it| !served.contains(&it.topic, it.topic_id))
        }),
        ApiKey::ShareFetch => decode::<ShareFetchRequest>(request)
            .is_some_and(|fetch| fetch.topics.iter().any(|it| !served.contains("", it.topic_id))),
        ApiKey::FindCoordinator
        | ApiKey::JoinGroup
        | ApiKey::SyncGroup
        | ApiKey::Heartbeat
        | ApiKey::LeaveGroup
        | ApiKey::ConsumerGroupHeartbeat
        | ApiKey::ShareGroupHeartbeat
        | ApiKey::StreamsGroupHeartbeat
        | ApiKey::OffsetCommit
        | ApiKey::OffsetFetch
        | ApiKey::AddPartitionsToTxn
        | ApiKey::AddOffsetsToTxn
        | ApiKey::TxnOffsetCommit
        | ApiKey::EndTxn => !served.has_coordinators(),
        _ => false,
    }
}

fn decode<R: Request>(request: &IncomingRequest) -> Option<R> {
    request.context.decode(request.body.clone()).ok()
}
