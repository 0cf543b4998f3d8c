//! UnregisterController (94), version 0: removes the registration of a controller that is gone for
//! good (KIP-1312).
//!
//! Apache Kafka 4.4.0 also allows this for a voter, which then keeps voting without an address that
//! others can learn. Here it must be removed as a voter first.

use std::sync::Arc;

use milena_protocol::api::unregister_controller::{
    UnregisterControllerRequest, UnregisterControllerResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use super::controller_decision;
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: UnregisterControllerRequest,
) -> UnregisterControllerResponse {
    let UnregisterControllerRequest { controller_id } = request;
    let may = broker.allows(&context, AclOperation::Alter, AclResource::Cluster);
    let view = broker.controllers.local.quorum();
    if may && view.members.iter().any(|voter| voter.key.id == controller_id) {
        let start = if view.leader == controller_id {
            "Controller cannot unregister itself while it is active. "
        } else {
            ""
        };
        let message = format!(
            "{start}Controller {controller_id} is a voter: remove it from the quorum first"
        );
        return UnregisterControllerResponse {
            error_code: ErrorCode::INVALID_REQUEST,
            error_message: Some(message.into()),
            ..Default::default()
        };
    }
    controller_decision::handle_client_request(broker, context, request).await
}
