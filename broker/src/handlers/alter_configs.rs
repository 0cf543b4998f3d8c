//! AlterConfigs (33), versions 0–2: replaces all overrides of a resource.
//!
//! It is deprecated: clients should use IncrementalAlterConfigs (44).

use std::sync::Arc;

use milena_cluster::metadata::image::ConfigResource;
use milena_protocol::api::alter_configs::{
    AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_replication::request::RequestContext;

use super::incremental_alter_configs::{may_alter, unknown_directory};
use crate::broker::Broker;
use crate::broker::{client_change, forward};

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    mut request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let mut rejected = Vec::new();
    request.resources.retain(|resource| {
        let set = resource.configs.iter().map(|config| (&*config.name, config.value.as_deref()));
        let (kind, name) = (resource.resource_type, &resource.resource_name);
        // An unauthorized client must get only the controller's authorization error.
        let message = unknown_directory(&broker, (kind, name), set)
            .filter(|_| may_alter(&broker, &context, kind, name).is_ok());
        rejected.extend(message.iter().map(|message| AlterConfigsResourceResponse {
            error_code: ErrorCode::INVALID_REQUEST,
            error_message: Some(message.as_str().into()),
            resource_type: kind,
            resource_name: name.detach(),
        }));
        message.is_none()
    });
    if request.resources.is_empty() && !rejected.is_empty() {
        return AlterConfigsResponse { responses: rejected, ..Default::default() };
    }
    let mut response = forward::forward_to_controller(broker, context, request, decide).await;
    response.responses.extend(rejected);
    response
}

async fn decide(
    broker: Arc<Broker>,
    context: RequestContext,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let validate_only = request.validate_only;
    let mut responses: Vec<AlterConfigsResourceResponse> = request
        .resources
        .iter()
        .map(|resource| {
            let (resource_type, resource_name) = (resource.resource_type, &resource.resource_name);
            let denied = may_alter(&broker, &context, resource_type, resource_name).err();
            AlterConfigsResourceResponse {
                error_code: denied.unwrap_or(ErrorCode::NONE),
                error_message: denied.and_then(ErrorCode::text).map(Into::into),
                resource_type,
                resource_name: resource_name.clone(),
            }
        })
        .collect();
    let wanted: Vec<_> = request
        .resources
        .into_iter()
        .zip(&responses)
        .filter(|(_, response)| response.error_code.is_none())
        .map(|(resource, _)| {
            let configs = resource
                .configs
                .into_iter()
                .map(|config| (config.name.detach(), config.value.map(|value| value.detach())))
                .collect();
            let name = resource.resource_name.detach();
            (ConfigResource { kind: resource.resource_type, name }, configs)
        })
        .collect();
    let decided = client_change::decide(&broker, &context, move |controller, _| {
        controller.replace_configs(&wanted, validate_only)
    })
    .await;
    let open = responses.iter_mut().filter(|response| response.error_code.is_none());
    match decided {
        Err(code) => open.for_each(|response| response.error_code = code),
        Ok(replies) => {
            for (response, reply) in open.zip(replies) {
                if let Err(error) = reply {
                    response.error_code = error.code;
                    response.error_message = Some(error.message.into());
                }
            }
        }
    }
    AlterConfigsResponse { responses, ..Default::default() }
}
