//! Commands for the CA of a secure cluster: `milena cluster ca` and `milena cluster token`.
//!
//! The request is an IncrementalAlterConfigs that sets [`CA_COMMAND_KEY`] for all brokers, and
//! nothing else. It needs Alter on the cluster, as adding a voter or a user does.

use std::sync::Arc;

use milena_cluster::metadata::image::ConfigResource;
use milena_protocol::api::incremental_alter_configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResourceResponse,
    IncrementalAlterConfigsResponse,
};
use milena_protocol::error_code::ErrorCode;

use crate::broker::{Broker, client_change};
use crate::ca::{self, CA_COMMAND_KEY};
use crate::request::RequestContext;
use crate::security::{AclOperation, AclResource};

/// The command in a request, if it is one.
pub(super) fn command_in(request: &IncrementalAlterConfigsRequest) -> Option<&str> {
    let [resource] = request.resources.as_slice() else { return None };
    let [config] = resource.configs.as_slice() else { return None };
    let is_command = resource.resource_type == ConfigResource::BROKER
        && resource.resource_name.is_empty()
        && *config.name == *CA_COMMAND_KEY;
    is_command.then(|| config.value.as_deref().unwrap_or_default())
}

/// Executes the command on the active controller.
pub(super) async fn decide(
    broker: Arc<Broker>,
    context: RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let failure = |code: ErrorCode| Err((code, code.text().unwrap_or_default().to_owned()));
    let command = serde_json::from_str(command_in(&request).unwrap_or_default());
    // Commands of a node that was removed while they waited must not run.
    let has_ended = context.peer.session.as_ref().is_some_and(|session| session.end().is_some());
    let is_allowed = !has_ended
        && broker.security.authorizer.allows(
            context.origin(),
            AclOperation::Alter,
            AclResource::Cluster,
        );
    let result = match command {
        _ if !is_allowed => failure(ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
        Err(_) => Err((ErrorCode::INVALID_REQUEST, format!("{CA_COMMAND_KEY} is malformed"))),
        Ok(_) if request.validate_only => Ok(()),
        Ok(command) => {
            let executed = async move { ca::execute(&broker, &context, command).await };
            let executed = client_change::to_its_end(executed).await;
            executed.unwrap_or_else(|| failure(ErrorCode::UNKNOWN_SERVER_ERROR))
        }
    };
    let (error_code, error_message) = result
        .map_or_else(|(code, message)| (code, Some(message.into())), |()| (ErrorCode::NONE, None));
    let response = IncrementalAlterConfigsResourceResponse {
        error_code,
        error_message,
        resource_type: ConfigResource::BROKER,
        ..Default::default()
    };
    IncrementalAlterConfigsResponse { responses: vec![response], ..Default::default() }
}
