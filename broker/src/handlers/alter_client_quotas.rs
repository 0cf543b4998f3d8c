//! AlterClientQuotas (49), versions 0–1: sets and removes quotas (KIP-546).

use std::sync::Arc;

use milena_cluster::controller::ControllerError;
use milena_cluster::controller::quotas::QuotaAlteration;
use milena_protocol::api::alter_client_quotas::{
    AlterClientQuotasEntity, AlterClientQuotasEntityResponse, AlterClientQuotasEntry,
    AlterClientQuotasEntryResponse, AlterClientQuotasOp, AlterClientQuotasRequest,
    AlterClientQuotasResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::request_steps::client_change;

/// Changes the quotas of each named entity. An error for one entity does not affect the others.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let reject = |error: ControllerError| {
        response(&request, request.entries.iter().map(|_| Err(error.clone())))
    };
    if !broker.allows(&context, AclOperation::AlterConfigs, AclResource::Cluster) {
        return reject(ControllerError::new(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, ""));
    }
    let alterations: Vec<QuotaAlteration> = request.entries.iter().map(alteration).collect();
    let dry = request.validate_only;
    let decided = client_change::decide(&broker, &context, move |controller, _| {
        controller.alter_quotas(alterations, dry)
    });
    match decided.await {
        Ok(results) => response(&request, results.into_iter()),
        Err(error) => reject(error),
    }
}

fn alteration(entry: &AlterClientQuotasEntry) -> QuotaAlteration {
    let part =
        |part: &AlterClientQuotasEntity| (part.entity_type.clone(), part.entity_name.clone());
    let change = |op: &AlterClientQuotasOp| (op.key.clone(), (!op.remove).then_some(op.value));
    QuotaAlteration {
        entity: entry.entity.iter().map(part).collect(),
        changes: entry.ops.iter().map(change).collect(),
    }
}

/// Builds a response with one result per entry, in request order.
fn response(
    request: &AlterClientQuotasRequest,
    results: impl Iterator<Item = Result<(), ControllerError>>,
) -> AlterClientQuotasResponse {
    let part = |part: &AlterClientQuotasEntity| AlterClientQuotasEntityResponse {
        entity_type: part.entity_type.clone(),
        entity_name: part.entity_name.clone(),
    };
    let entry = |(entry, result): (&AlterClientQuotasEntry, Result<(), ControllerError>)| {
        let rejected = result.err();
        let message = rejected.as_ref().map(|rejected| rejected.message.as_str());
        AlterClientQuotasEntryResponse {
            error_code: rejected.as_ref().map_or(ErrorCode::NONE, |rejected| rejected.code),
            error_message: message.filter(|message| !message.is_empty()).map(Into::into),
            entity: entry.entity.iter().map(part).collect(),
        }
    };
    let entries = request.entries.iter().zip(results).map(entry).collect();
    AlterClientQuotasResponse { entries, ..Default::default() }
}
