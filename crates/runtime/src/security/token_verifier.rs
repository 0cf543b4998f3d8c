//! Validates bearer tokens (OAUTHBEARER) with the current key set of the identity provider.
//!
//! Every successful fetch replaces the whole set, also with an empty one. A failed fetch leaves it
//! as it is, so that an outage of the provider does not disconnect all clients.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_ok;
use milena_auth::token::{
    KeySet, KeySetSchedule, SigningKeyId, TokenError, TokenOwner, TokenRules,
};
use milena_cluster::sign_out::SignOut;
use milena_protocol::ids::Timestamp;
use milena_reports::health::ProblemKind;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::key_set_source::KeySetSource;
use super::{Credential, CredentialKind, Sessions};
use crate::system::clock::WallClock;
use crate::system::log_suppressor::LogSuppressor;
use crate::telemetry::problems::{Failure, ProblemBoard};

/// How long an authentication waits for a key set with the key of its token: the longest pause
/// between two fetches on demand, and time for the fetch.
const MAX_KEY_WAIT: Duration = Duration::from_secs(8);

/// How often a key set in a file is read, so that a removed key is revoked within a second.
const FILE_INTERVAL: Duration = Duration::from_millis(500);

/// The rules for tokens, with the key set that verifies their signatures.
pub struct TokenVerifier {
    rules: TokenRules,
    /// Whether no token may have this user name.
    is_reserved: fn(&str) -> bool,
    source: KeySetSource,
    /// Notifies only when the keys differ from the previous ones.
    keys: watch::Sender<KeySet>,
    /// The number of the last successful fetch, which is sent after its keys; 0 before the first.
    last_fetch: watch::Sender<u64>,
    schedule: Mutex<KeySetSchedule>,
    /// Time 0 of the schedule.
    created_at: Instant,
    /// Wakes [`TokenVerifier::keep_keys_current`] when the next fetch may be due sooner.
    demand: Arc<Notify>,
}

impl fmt::Debug for TokenVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenVerifier")
            .field("rules", &self.rules)
            .field("source", &self.source.to_string())
            .finish_non_exhaustive()
    }
}

impl TokenVerifier {
    /// A verifier without keys. It rejects all tokens until [`TokenVerifier::keep_keys_current`]
    /// runs.
    pub fn new(rules: TokenRules, source: KeySetSource, schedule: KeySetSchedule) -> Self {
        let schedule = match source {
            KeySetSource::File(_) => schedule.with_max_interval(FILE_INTERVAL),
            KeySetSource::Provider(..) | KeySetSource::Discovered(_) => schedule,
        };
        Self {
            rules,
            is_reserved: |_| false,
            source,
            keys: watch::Sender::default(),
            last_fetch: watch::Sender::default(),
            schedule: Mutex::new(schedule),
            created_at: Instant::now(),
            demand: Arc::default(),
        }
    }

    /// Also rejects the tokens of the users for whom `is_reserved` holds.
    #[must_use]
    pub fn reserving(self, is_reserved: fn(&str) -> bool) -> Self {
        Self { is_reserved, ..self }
    }

    /// Whether the provider still publishes a key; `None` until the key set has been fetched.
    pub fn has_key(&self, key: &SigningKeyId) -> Option<bool> {
        let is_fetched = *self.last_fetch.borrow() > 0;
        is_fetched.then(|| self.keys.borrow().contains(key))
    }

    /// Validates a token. If the key set lacks its key, this waits a few seconds for a new key set:
    /// clients take a rejection as final, and would stop when the provider rotates its keys.
    pub async fn check(&self, token: &str) -> Result<TokenOwner, TokenError> {
        let mut fetches = self.last_fetch.subscribe();
        let mut outcome = self.check_with_current_keys(token);
        if !matches!(outcome, Err(TokenError::UnknownKey(_))) {
            return outcome;
        }
        let conclusive_fetch = self.schedule.lock().demand_fetch(self.elapsed_ms());
        self.demand.notify_one();
        let deadline = Instant::now() + MAX_KEY_WAIT;
        while let Ok(Ok(())) = tokio::time::timeout_at(deadline, fetches.changed()).await {
            let is_conclusive = *fetches.borrow_and_update() >= conclusive_fetch;
            outcome = self.check_with_current_keys(token);
            if is_conclusive || !matches!(outcome, Err(TokenError::UnknownKey(_))) {
                break;
            }
        }
        outcome
    }

    /// Validates a token with several verifiers, and waits for new key sets only if none has its
    /// key. Returns the verifier that accepts it; `None` if there are no verifiers.
    pub async fn check_with_any<'a>(
        verifiers: &'a [Arc<Self>],
        token: &str,
    ) -> Option<Result<(&'a Arc<Self>, TokenOwner), TokenError>> {
        verifiers.first()?;
        let mut rejection = None;
        for verifier in verifiers {
            match verifier.check_with_current_keys(token) {
                Ok(owner) => return Some(Ok((verifier, owner))),
                Err(TokenError::UnknownKey(_)) => {}
                Err(error) => rejection = Some(Err(error)),
            }
        }
        if rejection.is_some() {
            return rejection;
        }
        let mut checks = Vec::with_capacity(verifiers.len());
        for verifier in verifiers {
            checks.push(Box::pin(async move {
                verifier.check(token).await.map(|owner| (verifier, owner))
            }));
        }
        Some(select_ok(checks).await.map(|(accepted, _)| accepted))
    }

    fn check_with_current_keys(&self, token: &str) -> Result<TokenOwner, TokenError> {
        let owner = self.rules.check(token, &self.keys.borrow(), WallClock.now().0)?;
        if super::principal::Principal::user(&owner.name).is_of_nodes() {
            return Err(TokenError::Claim("the token's subject is reserved for nodes"));
        }
        if (self.is_reserved)(&owner.name) {
            return Err(TokenError::Claim(
                "the token's subject is the built-in super user; list that user in super.users to \
                 allow this",
            ));
        }
        Ok(owner)
    }

    /// The credential of a session that has authenticated with the token of `owner`. It is valid
    /// while the key set has the key that signed the token, and its user has not signed out.
    pub fn credential(&self, owner: &TokenOwner) -> Credential {
        let (keys, signing_key) = (self.keys.subscribe(), owner.signing_key);
        let token_id = owner.token_id.clone();
        Credential::BearerToken {
            expires_at: Timestamp(owner.valid_until_ms),
            signing_key,
            check: Arc::new(move |image| {
                signing_key.is_some_and(|key| keys.borrow().contains(&key))
                    && !SignOut::exists(image, &token_id)
            }),
        }
    }

    /// Ends the sessions of tokens whose key leaves the key set, until the verifier is dropped.
    pub fn revoke_with_keys(&self, sessions: Arc<Sessions>) -> impl Future<Output = ()> + use<> {
        let mut keys = self.keys.subscribe();
        async move {
            while keys.changed().await.is_ok() {
                sessions.recheck(CredentialKind::BearerToken);
            }
        }
    }

    /// Fetches the key set whenever it is due, until the verifier is used nowhere else. Call it
    /// once.
    pub fn keep_keys_current(
        self: Arc<Self>,
        board: &ProblemBoard,
    ) -> impl Future<Output = ()> + use<> {
        let problems = board.source(ProblemKind::FailingAuxiliaryJob, "OAuth key set");
        let (verifier, demand) = (Arc::downgrade(&self), Arc::clone(&self.demand));
        drop(self);
        async move {
            let mut failures = LogSuppressor::default();
            while let Some(verifier) = verifier.upgrade() {
                let due_at_ms = verifier.schedule.lock().due_at_ms();
                let wait_ms = due_at_ms.saturating_sub(verifier.elapsed_ms());
                if let Ok(wait_ms @ 1..) = u64::try_from(wait_ms) {
                    drop(verifier);
                    tokio::select! {
                        () = tokio::time::sleep(Duration::from_millis(wait_ms)) => {}
                        () = demand.notified() => {}
                    }
                } else if let Err(error) = verifier.fetch_keys().await {
                    if failures.is_news() {
                        let source = verifier.source.to_string();
                        warn!(source, error, "cannot fetch the OAuth key set; retrying");
                    }
                    let cause = "it cannot be fetched; the node's log has the reason";
                    problems.report(vec![Failure::new(&cause)]);
                } else {
                    problems.report(Vec::new());
                }
            }
        }
    }

    async fn fetch_keys(&self) -> Result<(), String> {
        let number = self.schedule.lock().start_fetch();
        let fetched = self.source.fetch().await;
        self.schedule.lock().finish_fetch(fetched.is_ok(), self.elapsed_ms());
        let keys = fetched?;
        if *self.last_fetch.borrow() == 0 || *self.keys.borrow() != keys {
            self.log_key_set(&keys);
            self.keys.send_replace(keys);
        }
        self.last_fetch.send_replace(number);
        Ok(())
    }

    fn log_key_set(&self, keys: &KeySet) {
        let source = self.source.to_string();
        if keys.is_empty() {
            warn!(
                source,
                "the OAuth key set has no usable signing key (RSA of 2048 to 8192 bits, P-256, \
                 P-384, P-521, Ed25519, Ed448); all bearer tokens are rejected"
            );
        } else {
            info!(source, ?keys, "loaded the OAuth key set");
        }
    }

    fn elapsed_ms(&self) -> i64 {
        i64::try_from(self.created_at.elapsed().as_millis()).unwrap_or(i64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A key set and tokens as jose4j writes them.
    const JOSE4J: &str =
        include_str!("../../../../foundation/auth/tests/fixtures/jose4j-tokens.txt");

    /// A verifier whose key set is in `file`, and a token that [`JOSE4J`]'s keys accept.
    fn verifier_of(file: &tempfile::NamedTempFile) -> (Arc<TokenVerifier>, &'static str) {
        let (keys, tokens) = JOSE4J.split_once('\n').unwrap();
        std::fs::write(file.path(), keys).unwrap();
        let source = KeySetSource::File(file.path().to_owned());
        let mut rules = TokenRules::new("https://id.example".into(), vec!["kafka".into()]);
        // The tokens expired in 1970.
        rules.clock_skew = Duration::from_secs(1 << 40);
        let seconds = Duration::from_secs;
        let schedule = KeySetSchedule::new(seconds(3600), seconds(1), seconds(10));
        let verifier = Arc::new(TokenVerifier::new(rules, source, schedule));
        (verifier, tokens.split_whitespace().nth(2).unwrap())
    }

    #[tokio::test]
    async fn an_authentication_waits_for_the_first_key_set() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (verifier, token) = verifier_of(&file);
        let fetching = verifier.clone().keep_keys_current(&ProblemBoard::default());
        let owner = tokio::select! {
            biased;
            owner = verifier.check(token) => owner,
            () = fetching => unreachable!(),
        };
        assert_eq!(owner.unwrap().name, "alice");
    }

    #[tokio::test(start_paused = true)]
    async fn an_unreadable_key_set_is_a_problem() {
        let (file, board) = (tempfile::NamedTempFile::new().unwrap(), ProblemBoard::default());
        let (verifier, _) = verifier_of(&file);
        drop(file);
        tokio::spawn(verifier.clone().keep_keys_current(&board));
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(board.current().len(), 1);
    }

    #[tokio::test]
    async fn a_token_does_not_wait_for_the_keys_of_another_provider() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let ((other, _), (own, token)) = (verifier_of(&file), verifier_of(&file));
        own.fetch_keys().await.unwrap();
        let verifiers = [other, own];
        let checked = TokenVerifier::check_with_any(&verifiers, token);
        let checked = futures_util::FutureExt::now_or_never(checked).expect("it does not wait");
        assert!(Arc::ptr_eq(checked.unwrap().unwrap().0, &verifiers[1]));
    }

    #[tokio::test]
    async fn a_fetch_with_the_same_keys_rechecks_no_session() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (verifier, _) = verifier_of(&file);
        verifier.fetch_keys().await.unwrap();
        let keys = verifier.keys.subscribe();
        verifier.fetch_keys().await.unwrap();
        assert!(!keys.has_changed().unwrap());
    }
}
