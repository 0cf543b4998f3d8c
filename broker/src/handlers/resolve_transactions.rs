//! ResolveTransactions (24005), version 0: what this broker's coordinators know of transactions
//! that are open in another broker's partitions.

use std::sync::Arc;

use milena_protocol::api::resolve_transactions::{
    ResolveTransactionsRequest, ResolveTransactionsResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::coordinators::lost_markers;

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: ResolveTransactionsRequest,
) -> ResolveTransactionsResponse {
    if !broker.allows(&context, AclOperation::ClusterAction, AclResource::Cluster) {
        let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
        return ResolveTransactionsResponse { error_code, ..Default::default() };
    }
    lost_markers::resolve(&broker.coordinators.transactions, &request).await
}
