//! Expires the delegation tokens that have outlived the credential behind them.
//!
//! The controller removes tokens together with a SCRAM password. This job covers the rest: other
//! credentials, the permission to create tokens for others, an active controller of Apache Kafka,
//! more tokens than one change can remove, and stored tokens whose user was removed without them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_auth::sasl::token::TokenKey;
use milena_cluster::controller::tokens::{OriginWatch, orphaned_tokens, tokens_of_unknown_users};
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::api::ApiKey;
use milena_protocol::api::expire_delegation_token::ExpireDelegationTokenRequest;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_protocol::message::Message;
use milena_runtime::config::{Config, NODE_LISTENER};
use milena_runtime::jobs::{Failure, Job, JobError, JobSpec, Step, Wake};
use milena_runtime::request::{ConnectionPeer, ListenerScope, RequestContext};
use milena_runtime::security::Principal;
use milena_runtime::security::sasl::SaslMechanism;
use milena_runtime::system::clock::WallClock;

use crate::broker::Broker;
use crate::handlers::change_delegation_token;
use crate::request_steps::forward::forward_to_controller;
use crate::request_steps::token_origin::TokenOrigin;

/// How often a secure node checks whether it has recovered a lost key.
const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the tokens are compared with the truststores and key sets.
const ORIGIN_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Starts the job, unless delegation tokens are disabled.
pub fn spawn_job(broker: &Arc<Broker>) {
    if broker.security.token_key.get().is_none() && broker.config.secure.is_none() {
        return;
    }
    let (seen, mut orphans) = (broker.metadata.image_owned(), Vec::new());
    if has_only_scram_users(&broker.config) {
        let is_node = |name: &str| Principal::parse(name).is_some_and(|it| it.is_of_nodes());
        orphans = tokens_of_unknown_users(&seen, is_node);
    }
    let (origins, started_at) = (BTreeMap::new(), WallClock.now());
    let job = TokenExpiry { broker: broker.clone(), seen, orphans, origins, started_at };
    broker.diagnostics.jobs.spawn(JobSpec::essential("token expiry"), Box::new(job));
}

struct TokenExpiry {
    broker: Arc<Broker>,
    seen: Arc<MetadataImage>,
    orphans: Vec<Text>,
    /// The origin of each token; `None` if it has none, or is among the orphans.
    origins: BTreeMap<Text, Option<(TokenOrigin, OriginWatch)>>,
    started_at: Timestamp,
}

impl Job for TokenExpiry {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.expire_orphans())
    }

    fn pause(&self) -> Option<Duration> {
        if self.origins.values().any(Option::is_some) {
            return Some(ORIGIN_CHECK_INTERVAL);
        }
        let lacks_key = self.broker.security.token_key.get().is_none();
        (lacks_key && !self.orphans.is_empty()).then_some(KEY_CHECK_INTERVAL)
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            let seen = self.seen.offset();
            self.broker.metadata.until(|image| image.offset() > seen).await;
        })
    }
}

impl TokenExpiry {
    /// Adds the tokens whose origin was revoked to the orphans.
    fn check_origins(&mut self) {
        self.origins.retain(|id, _| self.seen.token(id).is_some());
        for token in self.seen.tokens() {
            let watched = self.origins.entry(token.token_id.clone()).or_insert_with(|| {
                let origin = TokenOrigin::of(token)?;
                let is_known = origin.node == self.broker.node_id.0
                    || origin.accepted_at_ms < self.started_at.0;
                Some((origin, OriginWatch::new(is_known)))
            });
            let is_revoked = watched.as_mut().is_some_and(|(origin, watch)| {
                origin.is_accepted(&self.broker, token).is_some_and(|it| watch.is_revoked(it))
            });
            if is_revoked {
                *watched = None;
                self.orphans.push(token.token_id.clone());
            }
        }
    }

    async fn expire_orphans(&mut self) -> Result<(), JobError> {
        let image = self.broker.metadata.image_owned();
        self.orphans.extend(orphaned_tokens(&self.seen, &image));
        self.seen = image;
        self.check_origins();
        // A lost key is among the warnings about the CA.
        let Some(key) = self.broker.security.token_key.get() else { return Ok(()) };
        let mut error = None;
        for id in std::mem::take(&mut self.orphans) {
            if let Err(code) = expire(&self.broker, key, &id).await {
                debug!(token = %id, %code, "cannot expire a delegation token yet");
                error = Some(code);
                self.orphans.push(id);
            }
        }
        let Some(code) = error else { return Ok(()) };
        let cause = format!(
            "cannot expire a delegation token whose creator's access was revoked ({code}); run \
             `milena token expire`"
        );
        Err(Failure::new(&cause).into())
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

async fn expire(broker: &Arc<Broker>, key: &TokenKey, id: &Text) -> Result<(), ErrorCode> {
    let owner = broker.metadata.image().token(id).and_then(|it| Principal::parse(&it.owner));
    let Some(owner) = owner else { return Ok(()) };
    let request =
        ExpireDelegationTokenRequest { hmac: key.secret_of(id).into(), expiry_time_period_ms: -1 };
    let context = context_of_owner(owner.clone());
    let decide = change_delegation_token::expire;
    match forward_to_controller(broker.clone(), context, request, decide).await.error_code {
        ErrorCode::NONE => {
            info!(%owner, "expired a delegation token whose creator's access was revoked");
            Ok(())
        }
        // Another node was faster, or its lifetime has ended.
        ErrorCode::DELEGATION_TOKEN_NOT_FOUND | ErrorCode::DELEGATION_TOKEN_EXPIRED => Ok(()),
        code => Err(code),
    }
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
