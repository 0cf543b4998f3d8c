//! CreateDelegationToken (38), versions 1–3: creates a delegation token, from version 3 on also for
//! another owner (KIP-48, KIP-373).

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::controller::ControllerError;
use milena_cluster::controller::tokens::NewToken;
use milena_protocol::api::create_delegation_token::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse,
};
use milena_protocol::codec::SecretBytes;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_protocol::metadata_record::DelegationTokenRecord;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource, Principal};
use milena_runtime::system::entropy::new_uuid;

use crate::broker::Broker;
use crate::request_steps::token_origin::TokenOrigin;
use crate::request_steps::{client_change, forward};

/// The type of the principals that may renew tokens.
const USER: &str = "User";
/// Stands for the times of a token that was not created.
const NO_TIME: Timestamp = Timestamp(-1);
/// The first version that can carry the origin to the controller.
const TAGGED_VERSION: i16 = 2;
/// How long the response waits for a new token to appear in this node's metadata.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn handle(
    broker: Arc<Broker>,
    mut context: RequestContext,
    mut request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    if !context.peer.is_forwarded {
        let Some(origin) = TokenOrigin::encode(&broker, &context.peer) else {
            let error_code = ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED;
            return CreateDelegationTokenResponse { error_code, ..Default::default() };
        };
        request.origin = origin;
        context.version = context.version.max(TAGGED_VERSION);
    }
    let is_of_session = context.peer.session.is_some() && !context.peer.is_forwarded;
    let response = forward::forward_to_controller(broker.clone(), context, request, decide).await;
    if !is_of_session || !response.error_code.is_none() {
        return response;
    }
    // The controller may have removed the user before this node knew. The secret is withheld until
    // this node has caught up with the token, by when such a session has ended.
    let is_known = broker.metadata.until(|image| image.token(&response.token_id).is_some());
    match tokio::time::timeout(CATCH_UP_TIMEOUT, is_known).await {
        Ok(()) => response,
        Err(_) => CreateDelegationTokenResponse {
            error_code: ErrorCode::REQUEST_TIMED_OUT,
            ..Default::default()
        },
    }
}

async fn decide(
    broker: Arc<Broker>,
    context: RequestContext,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let requester = &context.peer.requester.principal;
    let owner = match (&request.owner_principal_type, &request.owner_principal_name) {
        (Some(kind), Some(name)) if !name.is_empty() => Principal::new(kind, name),
        _ => requester.clone(),
    };
    let mut response = CreateDelegationTokenResponse {
        principal_type: (&*owner.kind).into(),
        principal_name: (&*owner.name).into(),
        token_requester_principal_type: (&*requester.kind).into(),
        token_requester_principal_name: (&*requester.name).into(),
        issue_timestamp_ms: NO_TIME,
        expiry_timestamp_ms: NO_TIME,
        max_timestamp_ms: NO_TIME,
        ..Default::default()
    };
    match create(&broker, &context, &owner, &request).await {
        Ok((token, secret)) => {
            response.issue_timestamp_ms = token.issue_timestamp;
            response.expiry_timestamp_ms = token.expiration_timestamp;
            response.max_timestamp_ms = token.max_timestamp;
            response.token_id = token.token_id;
            response.hmac = secret;
        }
        Err(code) => response.error_code = code,
    }
    response
}

async fn create(
    broker: &Broker,
    context: &RequestContext,
    owner: &Principal,
    request: &CreateDelegationTokenRequest,
) -> Result<(DelegationTokenRecord, SecretBytes), ErrorCode> {
    let requester = &context.peer.requester;
    if !requester.principal.may_use_tokens() {
        return Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED);
    }
    // Such a token would have all permissions, and tokens are handed to applications.
    if owner.is_of_nodes() {
        return Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED);
    }
    let owner = owner.to_string();
    let is_own = owner == requester.principal.to_string();
    let user = AclResource::User(&owner);
    if !is_own && !broker.allows(context, AclOperation::CreateTokens, user) {
        return Err(ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED);
    }
    if request.renewers.iter().any(|renewer| renewer.principal_type != USER) {
        return Err(ErrorCode::INVALID_PRINCIPAL_TYPE);
    }
    let key = broker.security.token_key.get().ok_or(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED)?;
    let renewers = request.renewers.iter();
    let max_lifetime = u64::try_from(request.max_lifetime_ms).ok().filter(|millis| *millis > 0);
    let token = NewToken {
        id: new_uuid().to_string().into(),
        owner: owner.into(),
        requester: requester.principal.to_string().into(),
        renewers: renewers.map(|it| format!("{USER}:{}", it.principal_name).into()).collect(),
        max_lifetime: max_lifetime.map(Duration::from_millis),
        origin: request.origin.detach(),
    };
    let decided = client_change::decide(broker, context, |controller, now| {
        controller.create_token(now, token)
    });
    let token = decided.await.flatten().map_err(|rejected: ControllerError| rejected.code)?;
    let secret = SecretBytes::from(key.secret_of(&token.token_id));
    Ok((token, secret))
}
