//! Authenticates each request: by password (Basic), by an identity provider's token (Bearer), or by
//! client certificate (mTLS).
//!
//! The users are the same as for the Kafka protocol: PLAIN users from the configuration and SCRAM
//! users from the metadata. As in that protocol, the response to a failed authentication is
//! delayed.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use milena_auth::basic::BasicLogin;
use milena_auth::sasl::SaslError;
use milena_auth::token::TokenOwner;
use milena_cluster::configs::broker_keys;
use milena_cluster::liveness::ClientService;
use milena_runtime::system::tasks;
use tokio::time::Instant;

use crate::context::connection::{Caller, ClientConnection, LISTENER};
use crate::context::error::Failure;
use crate::server::claimed_identity::Claim;
use crate::server::passwords::PasswordCheck;
use crate::server::revocation;
use milena_broker::access::{Credential, Principal, Sessions, THROTTLED, TokenVerifier};
use milena_broker::admission::RejectedClients;
use milena_broker::api::Broker;

/// Served without authentication, ignoring any credentials. Otherwise a supervisor would restart a
/// healthy node after a password change.
const LIVENESS: &str = "/healthz";
/// Also served without authentication, but then without details.
const READINESS: [&str; 3] = ["/readyz", "/readyz/in-sync", "/v1/status/ready"];

/// Served without authentication where the rest of the API is only for this machine.
pub const METRICS: [&str; 2] = ["/metrics", "/public_metrics"];
const ONLY_MONITORING: &str = "this node serves other machines only its metrics and probes; for \
    the API and the console, connect to 127.0.0.1 on its machine, use https:// in http.listeners, \
    or set http.allow.unauthenticated=true on a trusted network";
const OUTDATED_USERS: &str = "this node cannot apply metadata, so its users and ACLs may be \
    outdated; use another node";
/// The authentication schemes offered in the `WWW-Authenticate` header.
const BY_PASSWORD: &str = r#"Basic realm="Milena", charset="UTF-8""#;
const BY_PASSWORD_OR_TOKEN: &str =
    r#"Basic realm="Milena", charset="UTF-8", Bearer realm="Milena""#;
/// A colon alone, in base64.
const EMPTY_BASIC: &str = "Og==";

#[derive(Debug, thiserror::Error)]
enum LoginRefusal {
    /// The header is repeated or is not text.
    #[error("the Authorization header is duplicated or is not valid text")]
    Header,
    #[error(
        "the Authorization header must be Basic with a user and password or, where OAUTHBEARER is \
         enabled, Bearer with a token"
    )]
    Scheme,
    /// The password or token is wrong or malformed.
    #[error(transparent)]
    Credentials(SaslError),
}

/// Marks a request that is served without authentication.
#[derive(Clone, Copy, Debug)]
pub struct Public;

/// Marks a probe whose response must have no details.
#[derive(Clone, Copy, Debug)]
pub struct Untrusted;

/// Whether a path is that of a liveness or readiness probe.
pub fn is_probe(path: &str) -> bool {
    path == LIVENESS || READINESS.contains(&path)
}

/// In the extensions of a request, it is the user of a browser's session.
#[derive(Clone, Debug)]
pub struct RequestUser {
    principal: Principal,
    /// The credential whose revocation ends the request. A certificate's ends the connection.
    credential: Option<Credential>,
}

impl RequestUser {
    pub fn of_token(verifier: &TokenVerifier, owner: &TokenOwner) -> Self {
        Self { principal: Principal::of_token(owner), credential: Some(verifier.credential(owner)) }
    }
}

impl From<Principal> for RequestUser {
    fn from(principal: Principal) -> Self {
        Self { principal, credential: None }
    }
}

pub struct Logins {
    pub broker: Arc<Broker>,
    passwords: PasswordCheck,
    sessions: Arc<Sessions>,
    pause_after_failure: Duration,
    /// Clients that failed to authenticate, by address. Each is logged at most once a minute.
    refused: RejectedClients,
}

impl Logins {
    pub fn new(broker: &Arc<Broker>) -> Self {
        if let Some(verifier) = broker.config.single_sign_on.as_ref().map(|it| &it.verifier) {
            tasks::spawn(verifier.revoke_with_keys(broker.security.sessions.clone()));
            tasks::spawn(verifier.clone().keep_keys_current(&broker.metrics.observed.problems));
        }
        let pause = broker_keys::CONNECTION_FAILED_AUTHENTICATION_DELAY_MS;
        Self {
            broker: broker.clone(),
            passwords: PasswordCheck::new(broker),
            sessions: broker.security.sessions.clone(),
            pause_after_failure: broker.config.get(pause),
            refused: RejectedClients::default(),
        }
    }

    fn tokens(&self) -> Vec<Arc<TokenVerifier>> {
        self.broker.listeners.config().http_tokens()
    }

    async fn user(&self, header: &HeaderValue) -> Result<RequestUser, LoginRefusal> {
        let text = header.to_str().map_err(|_| LoginRefusal::Header)?;
        let (scheme, credentials) = text.split_once(' ').unwrap_or((text, ""));
        let user = if scheme.eq_ignore_ascii_case("basic") {
            self.owner_of_password(credentials).await
        } else if scheme.eq_ignore_ascii_case("bearer") && !self.tokens().is_empty() {
            self.owner_of_token(credentials.trim()).await
        } else {
            return Err(LoginRefusal::Scheme);
        };
        user.map_err(LoginRefusal::Credentials)
    }

    async fn owner_of_password(&self, credentials: &str) -> Result<RequestUser, SaslError> {
        let login = BasicLogin::read(credentials)?;
        let principal = Principal::user(login.user());
        Ok(RequestUser { principal, credential: self.passwords.check(login).await? })
    }

    /// Tries every verifier, since each client listener may accept tokens from a different identity
    /// provider.
    async fn owner_of_token(&self, token: &str) -> Result<RequestUser, SaslError> {
        let verifiers = self.tokens();
        let checked = TokenVerifier::check_with_any(&verifiers, token).await;
        let (verifier, owner) =
            checked.ok_or(SaslError::InvalidCredentials)?.map_err(SaslError::InvalidToken)?;
        Ok(RequestUser::of_token(verifier, &owner))
    }

    /// Whether a request rests on users or ACLs in metadata that this node knows to be outdated.
    /// Kafka clients are sent to other brokers then.
    fn may_miss_revocation(&self, credential: Option<&Credential>) -> bool {
        self.broker.readiness.client_service() != ClientService::Full
            && (self.broker.security.authorizer.is_enforced()
                || matches!(credential, Some(Credential::Password { .. })))
    }

    /// Builds the 401 response for a client that must authenticate or failed to.
    fn authentication_challenge(&self, message: String) -> Response {
        let ways = if self.tokens().is_empty() { BY_PASSWORD } else { BY_PASSWORD_OR_TOKEN };
        let mut answer = Failure::plain(StatusCode::UNAUTHORIZED, message).into_response();
        answer.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static(ways));
        answer
    }

    /// Authenticates a request by its header, or else by the connection's client certificate.
    async fn log_in(
        &self,
        client: &ClientConnection,
        headers: &mut HeaderMap,
    ) -> Result<Option<RequestUser>, LoginRefusal> {
        let is_repeated = headers.get_all(AUTHORIZATION).iter().count() > 1;
        // Remove the header, so that no later code can display or log it.
        match headers.remove(AUTHORIZATION) {
            Some(_) if is_repeated => Err(LoginRefusal::Header),
            Some(header) => self.user(&header).await.map(Some),
            None => Ok(client.certificate_owner.clone().map(RequestUser::from)),
        }
    }
}

/// Adds the [`Caller`] to a request, or rejects the request.
pub async fn check<F: Future<Output = Response>>(
    logins: &Logins,
    mut request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let began_at = Instant::now();
    let Some(client) = request.extensions().get::<Arc<ClientConnection>>().cloned() else {
        return Failure::without_connection().into_response();
    };
    if request.uri().path() == LIVENESS {
        request.headers_mut().remove(AUTHORIZATION);
        return next(request).await;
    }
    let is_probe = READINESS.contains(&request.uri().path());
    let is_scrape = METRICS.contains(&request.uri().path());
    if client.is_for_monitoring() {
        if !is_probe && !is_scrape {
            return Failure::plain(StatusCode::FORBIDDEN, ONLY_MONITORING).into_response();
        }
        // Passwords are not verified for a network that would see them.
        request.headers_mut().remove(AUTHORIZATION);
    }
    // Python's `AvroProducer` sends an empty user and password if it has no credentials.
    let is_empty = |header: &HeaderValue| {
        let parts = header.to_str().ok().and_then(|text| text.split_once(' '));
        parts.is_some_and(|it| it.0.eq_ignore_ascii_case("basic") && it.1.trim() == EMPTY_BASIC)
    };
    if request.headers().get_all(AUTHORIZATION).iter().all(is_empty) {
        request.headers_mut().remove(AUTHORIZATION);
    }
    let guard = logins.broker.guard(LISTENER, client.ends.remote.ip());
    let claim = Claim::of(request.headers());
    let permit = match claim.attempt(request.headers()) {
        Some(attempt) => match guard.permit(claim.mechanism, attempt).await {
            Some(permit) => Some(permit),
            None => return ([(RETRY_AFTER, "5")], Failure::throttled(THROTTLED)).into_response(),
        },
        None => None,
    };
    // The users may arrive while the password is hashed.
    let knows_users = logins.passwords.knows_users();
    let user = match logins.log_in(&client, request.headers_mut()).await {
        Ok(user) => user,
        Err(LoginRefusal::Credentials(SaslError::InvalidCredentials)) if !knows_users => {
            let message = "this node has just started and has not loaded its users yet; try again";
            return Failure::not_ready(message).into_response();
        }
        Err(refusal) => {
            drop(permit);
            guard.failed(claim.mechanism, claim.user.as_deref(), &refusal);
            logins.refused.log(client.ends.remote, LISTENER, &refusal);
            // Measure the delay from the start, so that it does not reveal how long the check took.
            tokio::time::sleep_until(began_at + logins.pause_after_failure).await;
            return logins.authentication_challenge(format!("authentication failed: {refusal}"));
        }
    };
    if let Some(permit) = permit {
        permit.succeeded();
    }
    let of_session = request.extensions_mut().remove::<RequestUser>();
    let can_sign_out = of_session.is_some();
    let user = of_session.or(user);
    let is_admitted = (user.is_some() || !client.requires_login)
        && request.extensions().get::<Untrusted>().is_none();
    let is_public = is_probe
        || (is_scrape && client.has_local_api)
        || request.extensions().get::<Public>().is_some();
    if !is_admitted && !is_public {
        let message = "authenticate with a user and a password, for example with curl -u USER";
        return logins.authentication_challenge(message.to_owned());
    }
    let RequestUser { principal, credential } =
        user.unwrap_or_else(|| Principal::anonymous().into());
    if !is_probe && !is_scrape && logins.may_miss_revocation(credential.as_ref()) {
        return Failure::not_ready(OUTDATED_USERS).into_response();
    }
    let session = logins.sessions.open(credential);
    let caller = Caller { principal, is_admitted, can_sign_out, session: session.clone() };
    request.extensions_mut().insert(caller);
    let response = revocation::while_valid(session, next(request));
    response.await.unwrap_or_else(|end| logins.authentication_challenge(end.to_string()))
}
