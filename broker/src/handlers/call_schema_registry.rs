//! CallSchemaRegistry (24004), version 0: a request of the registry's REST API. The registry
//! authorizes and audits it as on its own listener. A broker without that listener rejects it.

use std::sync::Arc;

use milena_protocol::api::call_schema_registry::{
    CallSchemaRegistryRequest, CallSchemaRegistryResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::release;
use milena_runtime::request::RequestContext;
use milena_runtime::system::blocking::run_in_place_if;
use milena_schemas::registry::{HttpRequest, MAX_BODY_BYTES, RegistryError, code};

use crate::broker::Broker;

/// A larger body is parsed while other threads take over the connections.
const INLINE_BYTES: usize = 64 << 10;

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: CallSchemaRegistryRequest,
) -> CallSchemaRegistryResponse {
    if broker.config.registry_listeners.is_empty() {
        let error_code = ErrorCode::LISTENER_NOT_FOUND;
        return CallSchemaRegistryResponse { error_code, ..Default::default() };
    }
    let (status, body) = match serve(&broker, &context, &request).await {
        Ok(body) => (200, body),
        Err(error) => (error.status(), serde_json::to_vec(&error).unwrap_or_default()),
    };
    let (status, body) = (status.cast_signed(), body.into());
    CallSchemaRegistryResponse { status, body, ..Default::default() }
}

async fn serve(
    broker: &Broker,
    context: &RequestContext,
    request: &CallSchemaRegistryRequest,
) -> Result<Vec<u8>, RegistryError> {
    let (method, target, body) = (request.method.as_str(), request.target.as_str(), &*request.body);
    if body.len() > MAX_BODY_BYTES {
        let message = format!("The request has more than {MAX_BODY_BYTES} bytes.");
        return Err(RegistryError::new(code::TOO_LARGE, message));
    }
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let request = run_in_place_if(body.len() > INLINE_BYTES, || {
        HttpRequest { method, path, query, body }.parse(&broker.cluster_id, release::VERSION)
    })?;
    let response = broker.started_registry().call(&context.peer.requester, request).await?;
    Ok(run_in_place_if(response.is_large(), || response.body()))
}
