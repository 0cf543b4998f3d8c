//! InitializeShareGroupState (83), ReadShareGroupState (84), WriteShareGroupState (85),
//! DeleteShareGroupState (86) and ReadShareGroupStateSummary (87): requests from partition leaders
//! and group coordinators to this broker's share coordinators (KIP-932).

use std::sync::Arc;

use futures_util::future::join_all;
use milena_coordinators::share::coordinator::ShareStateApi;
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;

/// The maximum number of share partitions handled concurrently.
const MAX_AT_ONCE: usize = 500;

/// Calls the coordinator of each share partition, and responds once all changes are committed.
pub async fn handle<A: ShareStateApi>(
    broker: Arc<Broker>,
    context: RequestContext,
    request: A,
) -> A::Response {
    let (operation, resource) = (AclOperation::ClusterAction, AclResource::Cluster);
    let is_broker = broker.allows(&context, operation, resource);
    let inputs = if request.group().is_empty() { Vec::new() } else { request.into_operations() };
    let mut inputs = inputs.into_iter();
    let mut results = Vec::with_capacity(inputs.len());
    while inputs.len() > 0 {
        let some = inputs.by_ref().take(MAX_AT_ONCE).map(|(key, input)| {
            let input =
                if is_broker { input } else { Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) };
            respond::<A>(&broker, key, input)
        });
        results.extend(join_all(some).await);
    }
    A::response(results)
}

async fn respond<A: ShareStateApi>(
    broker: &Broker,
    key: SharePartitionKey,
    input: Result<A::Input, ErrorCode>,
) -> (SharePartitionKey, Result<A::Reply, ErrorCode>) {
    let response = async {
        let operation = A::to_operation(input?);
        broker.share.states.call_local(&key.to_string(), &key, operation).await.map(A::respond)
    };
    let response = response.await;
    (key, response)
}
