//! Expires the delegation tokens that have outlived the password behind them.
//!
//! The controller removes tokens together with the password. This task covers the rest: an active
//! controller of an earlier release or of Apache Kafka, more tokens than one change can remove, and
//! tokens of users that an earlier release removed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_auth::sasl::token::TokenKey;
use milena_cluster::controller::tokens::{orphaned_tokens, tokens_of_unknown_users};
use milena_protocol::api::ApiKey;
use milena_protocol::api::expire_delegation_token::ExpireDelegationTokenRequest;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::message::Message;
use milena_runtime::config::{Config, NODE_LISTENER};
use milena_runtime::request::{ConnectionPeer, ListenerScope, RequestContext};
use milena_runtime::security::Principal;
use milena_runtime::security::sasl::SaslMechanism;

use crate::broker::Broker;
use crate::handlers::change_delegation_token;
use crate::request_steps::forward::forward_to_controller;

/// How often the removal of a token is attempted.
const MAX_ATTEMPTS: usize = 60;
/// The pause between two attempts.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Runs until the runtime ends; returns at once if delegation tokens are disabled.
pub async fn expire_orphaned_tokens(broker: Arc<Broker>) {
    let mut before = broker.metadata.image_owned();
    let key = loop {
        match broker.security.token_key.get() {
            Some(key) => break key,
            // A secure node recovers a lost key while it runs.
            None if broker.config.secure.is_some() => tokio::time::sleep(RETRY_BACKOFF).await,
            None => return,
        }
    };
    if has_only_scram_users(&broker.config) {
        let is_node = |name: &str| Principal::parse(name).is_some_and(|it| it.is_of_nodes());
        for id in tokens_of_unknown_users(&before, is_node) {
            expire(&broker, key, &id).await;
        }
    }
    loop {
        broker.metadata.until(|image| image.offset() > before.offset()).await;
        let after = broker.metadata.image_owned();
        let orphans = orphaned_tokens(&before, &after);
        before = after;
        for id in orphans {
            expire(&broker, key, &id).await;
        }
    }
}

/// Whether every client must be a SCRAM user of the metadata. Only then does a missing password
/// prove that a user was removed.
fn has_only_scram_users(config: &Config) -> bool {
    let listeners = config.listener_security.iter();
    let mut for_clients = listeners.filter(|(name, _)| name.as_str() != NODE_LISTENER);
    config.secure.is_some()
        && for_clients.all(|(_, security)| {
            security.sasl.as_ref().is_some_and(|sasl| {
                sasl.mechanisms.iter().all(|it| matches!(it.mechanism, SaslMechanism::Scram(_)))
            })
        })
}

async fn expire(broker: &Arc<Broker>, key: &TokenKey, id: &Text) {
    let mut error = ErrorCode::NONE;
    for _ in 0..MAX_ATTEMPTS {
        let owner = broker.metadata.image().token(id).and_then(|it| Principal::parse(&it.owner));
        let Some(owner) = owner else { return };
        let request = ExpireDelegationTokenRequest {
            hmac: key.secret_of(id).into(),
            expiry_time_period_ms: -1,
        };
        let context = context_of_owner(owner.clone());
        let decide = change_delegation_token::expire;
        error = forward_to_controller(broker.clone(), context, request, decide).await.error_code;
        match error {
            ErrorCode::NONE => {
                info!(%owner, "expired a delegation token whose user's password was removed");
                return;
            }
            // Another node was faster.
            ErrorCode::DELEGATION_TOKEN_NOT_FOUND => return,
            _ => tokio::time::sleep(RETRY_BACKOFF).await,
        }
    }
    error!(
        token = %id,
        %error,
        "cannot expire a delegation token whose user's password was removed; run `milena token \
         expire`"
    );
}

/// Other controllers accept the request only from the token's owner or a renewer.
fn context_of_owner(owner: Principal) -> RequestContext {
    let here = ([127, 0, 0, 1], 0).into();
    let mut peer = ConnectionPeer::anonymous(NODE_LISTENER.into(), ListenerScope::All, here, here);
    peer.requester.principal = owner;
    RequestContext {
        peer: Arc::new(peer),
        api: ApiKey::ExpireDelegationToken,
        version: ExpireDelegationTokenRequest::VERSIONS.max,
        correlation_id: 0,
        client_id: "orphaned-tokens".into(),
        received_at: Instant::now(),
        frame_bytes: 0,
    }
}
