//! Commands for the balancer: `milena cluster balance`, `drain` and `remove`.
//!
//! The request is an IncrementalAlterConfigs that sets [`BALANCE_COMMAND_KEY`] for all brokers, and
//! nothing else. It needs Alter on the cluster, as a partition reassignment does.

use std::sync::Arc;

use milena_cluster::controller::ControllerError;
use milena_cluster::controller::balance::{BALANCE_COMMAND_KEY, BalanceCommand};
use milena_cluster::metadata::image::ConfigResource;
use milena_protocol::api::incremental_alter_configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResourceResponse,
    IncrementalAlterConfigsResponse,
};
use milena_protocol::error_code::ErrorCode;

use crate::broker::{Broker, client_change};
use crate::request::RequestContext;
use crate::security::audit::AuditedChange;
use crate::security::{AclOperation, AclResource};

/// The command in a request, if it is one.
pub(super) fn command_in(request: &IncrementalAlterConfigsRequest) -> Option<&str> {
    let [resource] = request.resources.as_slice() else { return None };
    let [config] = resource.configs.as_slice() else { return None };
    let is_command = resource.resource_type == ConfigResource::BROKER
        && resource.resource_name.is_empty()
        && *config.name == *BALANCE_COMMAND_KEY;
    is_command.then(|| config.value.as_deref().unwrap_or_default())
}

/// Executes the command on the active controller.
pub(super) async fn decide(
    broker: Arc<Broker>,
    context: RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let authorizer = &broker.security.authorizer;
    let is_allowed = authorizer.allows(context.origin(), AclOperation::Alter, AclResource::Cluster);
    let result = match serde_json::from_str(command_in(&request).unwrap_or_default()) {
        _ if !is_allowed => Err(failure(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)),
        Err(_) => Err(ControllerError::new(
            ErrorCode::INVALID_REQUEST,
            format!("{BALANCE_COMMAND_KEY} is malformed. Use `milena cluster balance`."),
        )),
        Ok(_) if request.validate_only => Ok(()),
        Ok(command) => client_change::to_its_end(execute(broker, context, command))
            .await
            .unwrap_or_else(|| Err(failure(ErrorCode::UNKNOWN_SERVER_ERROR))),
    };
    let error = result.err();
    let response = IncrementalAlterConfigsResourceResponse {
        error_code: error.as_ref().map_or(ErrorCode::NONE, |error| error.code),
        error_message: error.map(|error| error.message.into()),
        resource_type: ConfigResource::BROKER,
        ..Default::default()
    };
    IncrementalAlterConfigsResponse { responses: vec![response], ..Default::default() }
}

async fn execute(
    broker: Arc<Broker>,
    context: RequestContext,
    command: BalanceCommand,
) -> Result<(), ControllerError> {
    let change = match &command {
        BalanceCommand::Start => "balancing started".to_owned(),
        BalanceCommand::Stop => "balancing stopped".to_owned(),
        BalanceCommand::Drain { broker, drain } if drain.removes => {
            format!("removal of node {broker} requested")
        }
        BalanceCommand::Drain { broker, .. } => format!("drain of broker {broker} requested"),
        BalanceCommand::CancelDrain { broker } => format!("drain of broker {broker} cancelled"),
        BalanceCommand::Pin { topic, is_pinned: true } => format!("topic {topic} pinned"),
        BalanceCommand::Pin { topic, is_pinned: false } => format!("topic {topic} unpinned"),
    };
    let controller = &broker.controllers.local;
    let decided = controller.call(move |controller, _| controller.command_balancer(&command));
    decided.await.map_err(failure)??;
    broker.security.audit.changed(context.origin(), AuditedChange::of_cluster(change));
    Ok(())
}

fn failure(code: ErrorCode) -> ControllerError {
    ControllerError::new(code, code.text().unwrap_or_default())
}
