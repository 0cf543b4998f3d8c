//! RenewDelegationToken (39) and ExpireDelegationToken (40), versions 1–2: change when a token
//! expires (KIP-48). They name the token by its secret.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::controller::Controller;
use milena_cluster::controller::tokens::TokenDecision;
use milena_protocol::api::expire_delegation_token::{
    ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
};
use milena_protocol::api::renew_delegation_token::{
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::request_steps::client_change;

/// Stands for the expiry of a token that was not changed.
const NO_TIME: Timestamp = Timestamp(-1);

/// Extends a token's expiry time.
pub async fn renew(
    broker: Arc<Broker>,
    context: RequestContext,
    request: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    // Zero also requests the default period.
    let period = period(request.renew_period_ms).filter(|period| !period.is_zero());
    let renew = move |controller: &Controller, now, id: &str, requester: &str| {
        controller.renew_token(now, id, requester, period)
    };
    let (error_code, expiry_timestamp_ms) = change(&broker, &context, &request.hmac, renew).await;
    RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() }
}

/// Expires a token earlier, or immediately.
pub async fn expire(
    broker: Arc<Broker>,
    context: RequestContext,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let period = period(request.expiry_time_period_ms);
    // Permission to remove a user includes expiring its tokens. Without an authorizer, Kafka's rule
    // applies.
    let (requester, authorizer) = (&context.peer.requester, &broker.security.authorizer);
    let is_administrator = authorizer.is_enforced()
        && authorizer.sees(requester, AclOperation::Alter, AclResource::Cluster);
    let expire =
        move |controller: &Controller, now, id: &str, requester: &str| match is_administrator {
            true => controller.expire_any_token(now, id, requester, period),
            false => controller.expire_token(now, id, requester, period),
        };
    let (error_code, expiry_timestamp_ms) = change(&broker, &context, &request.hmac, expire).await;
    ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() }
}

/// A period in milliseconds; none if it is negative.
fn period(millis: i64) -> Option<Duration> {
    u64::try_from(millis).ok().map(Duration::from_millis)
}

/// Changes the token with this secret. Returns an error code, and when the token expires.
async fn change(
    broker: &Broker,
    context: &RequestContext,
    secret: &[u8],
    decide: impl FnOnce(&Controller, Timestamp, &str, &str) -> TokenDecision + Send + 'static,
) -> (ErrorCode, Timestamp) {
    match try_change(broker, context, secret, decide).await {
        Ok(expires_at) => (ErrorCode::NONE, expires_at),
        Err(code) => (code, NO_TIME),
    }
}

async fn try_change(
    broker: &Broker,
    context: &RequestContext,
    secret: &[u8],
    decide: impl FnOnce(&Controller, Timestamp, &str, &str) -> TokenDecision + Send + 'static,
) -> Result<Timestamp, ErrorCode> {
    let requester = &context.peer.requester.principal;
    if !requester.may_use_tokens() {
        return Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED);
    }
    let key = broker.security.token_key.get().ok_or(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED)?;
    // Secrets are not stored, so each token's must be computed. Keep that work off the controller
    // thread.
    let image = broker.controllers.local.committed().await?;
    let token = image.tokens().find(|token| key.is_secret_of(secret, &token.token_id));
    let id = token.ok_or(ErrorCode::DELEGATION_TOKEN_NOT_FOUND)?.token_id.clone();
    let requester = requester.to_string();
    let decided = client_change::decide(broker, context, move |controller, now| {
        decide(controller, now, &id, &requester)
    });
    let token = decided.await.flatten().map_err(|rejected| rejected.code)?;
    Ok(token.expiration_timestamp)
}
