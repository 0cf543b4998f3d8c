//! Checks the tokens of clients (OAUTHBEARER) with the current key set of the identity provider.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use milena_auth::http::HttpsUrl;
use milena_auth::jaas::JaasConfig;
use milena_auth::rustls::ClientConfig;
use milena_auth::token::{KeySet, KeySetSchedule, TokenError, TokenOwner, TokenRules};
use milena_client::https;
use milena_protocol::ids::Timestamp;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::{Credential, CredentialKind, Sessions};
use crate::system::blocking;
use crate::system::clock::WallClock;

/// How long a login waits for a key set with the key of its token.
const MAX_KEY_WAIT: Duration = Duration::from_secs(5);

/// How often a key set in a file is read, so that changes soon have an effect.
const FILE_INTERVAL: Duration = Duration::from_secs(10);

/// Where the key set comes from: `sasl.oauthbearer.jwks.endpoint.url`.
#[derive(Clone)]
pub enum KeySetSource {
    /// A file on this machine.
    File(PathBuf),
    /// An identity provider, with the TLS configuration for it.
    Provider(HttpsUrl, Arc<ClientConfig>),
}

impl fmt::Display for KeySetSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Provider(url, _) => f.write_str(&url.host),
        }
    }
}

impl KeySetSource {
    /// Reads a `file:` or `https:` URL. `sasl.jaas.config` may name the authorities of the identity
    /// provider, as [`https::provider_tls`] says.
    ///
    /// # Errors
    /// When the URL has another form, or the authorities cannot be used.
    pub fn read(url: &str, jaas: Option<&JaasConfig>) -> Result<Self, String> {
        if let Some(path) = url.strip_prefix("file:") {
            return Ok(Self::File(PathBuf::from(path.strip_prefix("//").unwrap_or(path))));
        }
        let url = HttpsUrl::read(url).map_err(|error| format!("{error}, or file:///PATH"))?;
        Ok(Self::Provider(url, https::provider_tls(jaas)?))
    }

    /// Fetches the key set.
    ///
    /// # Errors
    /// When there is none, with the reason.
    pub async fn fetch(&self) -> Result<KeySet, String> {
        let text = match self {
            Self::File(path) => {
                let path = path.clone();
                let read = blocking::spawn(move || std::fs::read(path)).await;
                read.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?
            }
            Self::Provider(url, tls) => {
                let answer = https::ask(url, &url.get(), tls).await;
                let answer = answer.map_err(|error| error.to_string())?;
                answer.successful().map_err(|error| error.to_string())?
            }
        };
        KeySet::read(&text).map_err(|error| error.to_string())
    }
}

/// The rules for tokens, with the key set that checks their signatures.
pub struct TokenVerifier {
    rules: TokenRules,
    source: KeySetSource,
    keys: watch::Sender<KeySet>,
    schedule: Mutex<KeySetSchedule>,
    /// Wakes [`TokenVerifier::keep_keys_current`] when the next fetch is due sooner.
    is_due_sooner: Arc<Notify>,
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
    /// A verifier without keys, which refuses all tokens. Call [`TokenVerifier::fetch_keys`] before
    /// clients can log in, and then [`TokenVerifier::keep_keys_current`].
    #[must_use]
    pub fn new(rules: TokenRules, source: KeySetSource, schedule: KeySetSchedule) -> Self {
        let schedule = match source {
            KeySetSource::File(_) => schedule.with_interval(FILE_INTERVAL),
            KeySetSource::Provider(..) => schedule,
        };
        Self {
            rules,
            source,
            keys: watch::Sender::default(),
            schedule: Mutex::new(schedule),
            is_due_sooner: Arc::default(),
        }
    }

    /// Checks a token. If the key set lacks its key, this waits a few seconds for a new key set:
    /// clients take a refusal as final, and would stop when the identity provider changes its keys.
    ///
    /// # Errors
    /// When the token is not accepted.
    pub async fn check(&self, token: &str) -> Result<TokenOwner, TokenError> {
        let mut newer_keys = self.keys.subscribe();
        let checked = self.check_with_current_keys(token);
        let Err(TokenError::UnknownKey(id)) = &checked else { return checked };
        if !self.expects_keys(id) {
            return checked;
        }
        let _ = tokio::time::timeout(MAX_KEY_WAIT, newer_keys.changed()).await;
        self.check_with_current_keys(token)
    }

    /// The credential of a session that has authenticated with this token.
    #[must_use]
    pub fn credential(self: &Arc<Self>, token: &str, owner: &TokenOwner) -> Credential {
        let (verifier, token) = (Arc::clone(self), token.to_owned());
        Credential::BearerToken {
            expires_at: Timestamp(owner.valid_until_ms),
            check: Arc::new(move |_| verifier.check_with_current_keys(&token).is_ok()),
        }
    }

    /// Ends the sessions of tokens whose key leaves the key set, until the verifier is dropped.
    pub fn revoke_with_keys(&self, sessions: Arc<Sessions>) -> impl Future<Output = ()> + use<> {
        let mut keys = self.keys.subscribe();
        async move {
            while keys.changed().await.is_ok() {
                let sessions = sessions.clone();
                let recheck = move || sessions.recheck(CredentialKind::BearerToken);
                let _ = blocking::spawn(recheck).await;
            }
        }
    }

    fn check_with_current_keys(&self, token: &str) -> Result<TokenOwner, TokenError> {
        self.rules.check(token, &self.keys.borrow(), WallClock.now().0)
    }

    /// Notes that a key is not known. Returns whether a new key set may come soon.
    fn expects_keys(&self, unknown_id: &str) -> bool {
        let now_ms = WallClock.now().0;
        let mut schedule = self.schedule.lock();
        if schedule.unknown_key(unknown_id, now_ms) {
            self.is_due_sooner.notify_one();
        }
        let wait_ms = schedule.due_at_ms().saturating_sub(now_ms);
        u128::try_from(wait_ms).unwrap_or(0) < MAX_KEY_WAIT.as_millis()
    }

    /// Fetches the key set.
    ///
    /// # Errors
    /// When there is none, with the reason. The last key set stays in use.
    pub async fn fetch_keys(&self) -> Result<(), String> {
        let fetched = self.source.fetch().await;
        self.schedule.lock().fetched(fetched.is_ok(), WallClock.now().0);
        self.keys.send_replace(fetched?);
        Ok(())
    }

    /// Fetches the key set whenever it is due, until the verifier is used nowhere else.
    pub fn keep_keys_current(self: Arc<Self>) -> impl Future<Output = ()> {
        let (verifier, is_due_sooner) = (Arc::downgrade(&self), Arc::clone(&self.is_due_sooner));
        drop(self);
        async move {
            while let Some(verifier) = verifier.upgrade() {
                let wait_ms =
                    verifier.schedule.lock().due_at_ms().saturating_sub(WallClock.now().0);
                if let Ok(wait_ms @ 1..) = u64::try_from(wait_ms) {
                    drop(verifier);
                    milena_client::select! {
                        () = tokio::time::sleep(Duration::from_millis(wait_ms)) => {}
                        () = is_due_sooner.notified() => {}
                    }
                } else if let Err(error) = verifier.fetch_keys().await {
                    let source = verifier.source.to_string();
                    tracing::warn!(source, error, "the keys that check tokens cannot be fetched");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Key sets and tokens as jose4j writes them.
    const JOSE4J: &str = include_str!("../../../auth/tests/fixtures/jose4j-tokens.txt");

    /// Clients that log in before the keys are there would give up, since a refusal is final for
    /// them.
    #[tokio::test]
    async fn logins_wait_for_the_key_of_their_token() {
        let (keys, tokens) = JOSE4J.split_once('\n').unwrap();
        let token = tokens.split_whitespace().nth(2).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), keys).unwrap();
        let source = KeySetSource::File(file.path().to_owned());
        let mut rules = TokenRules::new("https://id.example".into(), vec!["kafka".into()]);
        // The tokens ended in 1970.
        rules.clock_skew = Duration::from_secs(1 << 40);
        let seconds = Duration::from_secs;
        let schedule = KeySetSchedule::new(seconds(3600), seconds(1), seconds(10));
        let verifier = Arc::new(TokenVerifier::new(rules, source, schedule));
        let owner = tokio::select! {
            biased;
            owner = verifier.check(token) => owner,
            () = verifier.clone().keep_keys_current() => unreachable!(),
        };
        assert_eq!(owner.unwrap().name, "alice");
    }

    /// A typing error would be found only when clients log in.
    #[tokio::test]
    async fn sources_without_keys_are_reported() {
        for wrong in ["http://id.example/keys", "id.example", ""] {
            assert!(KeySetSource::read(wrong, None).is_err(), "{wrong}");
        }
        let file = KeySetSource::read("file:///missing/keys.json", None).unwrap();
        assert_eq!(file.to_string(), "/missing/keys.json");
        assert!(file.fetch().await.is_err());
    }
}
