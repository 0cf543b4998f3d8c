//! The authenticated sessions of a node: each ends as soon as one of its credentials does.
//!
//! A session is a Kafka connection, an HTTP connection with a client certificate, or an HTTP
//! request with its response. Nothing polls. Credentials are checked when a session opens, and
//! again when the thing that they depend on changes:
//!
//! | Credential | Changes with | Hook |
//! | --- | --- | --- |
//! | password, tokens | users, tokens and sign-outs in the metadata | [`Sessions::follow`] |
//! | node | any metadata | [`Sessions::follow`] |
//! | bearer token | the provider's key set | [`Sessions::recheck`] |
//! | certificate | the truststore and its CRLs | [`Sessions::recheck`] |
//! | tokens, certificate, previous password | the clock | [`Sessions::end_expired`] |
//!
//! Whoever authenticates a client passes a [`Credential`] to [`Sessions::open`]. Whoever replaces a
//! key set or a truststore calls [`Sessions::recheck`] afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::codec::SecretBytes;
use milena_protocol::ids::Timestamp;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::credential::{Credential, CredentialKind, CredentialStatus};
use super::session_state::{SessionEnd, SessionState, SessionWatch};
use crate::system::clock::WallClock;

/// The longest sleep before an expiry, which bounds the delay if the wall clock is set forward.
const MAX_SLEEP: Duration = Duration::from_secs(60);
/// The most stored keys that a session accumulates by changing its own password.
const MAX_STORED_KEYS: usize = 8;

/// A credential's kind, and the number of its session.
type EntryKey = (CredentialKind, u64);

/// The open sessions of a node.
#[derive(Default)]
pub struct Sessions {
    registry: Mutex<Registry>,
    next_id: AtomicU64,
    /// Wakes [`Sessions::end_expired`] for an expiry before the one that it sleeps for.
    expires_sooner: Notify,
}

#[derive(Default)]
struct Registry {
    /// Never older than the image that handlers read.
    image: Arc<MetadataImage>,
    entries: BTreeMap<EntryKey, Entry>,
    expiries: BTreeSet<(Timestamp, EntryKey)>,
    /// The expiry that the timer sleeps for.
    timer_at: Option<Timestamp>,
}

struct Entry {
    credential: Arc<Credential>,
    state: Arc<SessionState>,
    expires_at: Option<Timestamp>,
}

/// An open session. Dropping it removes it from the registry.
#[derive(Debug)]
pub struct Session {
    sessions: Arc<Sessions>,
    id: u64,
    state: Arc<SessionState>,
}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sessions").finish_non_exhaustive()
    }
}

impl Sessions {
    /// Opens a session that lasts while all of these credentials are valid; `None` without any. If
    /// one was revoked since it was verified, the session has already ended.
    pub fn open(
        self: &Arc<Self>,
        credentials: impl IntoIterator<Item = Credential>,
    ) -> Option<Arc<Session>> {
        let mut credentials = credentials.into_iter().peekable();
        credentials.peek()?;
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let session = Session { sessions: self.clone(), id, state: Arc::default() };
        credentials.for_each(|credential| session.add(credential));
        Some(Arc::new(session))
    }

    /// Ends the sessions that a new image revokes. Call it before handlers can read the image, so
    /// that no revoked session sees it.
    pub fn follow(&self, image: &Arc<MetadataImage>, changes: &MetadataChanges) {
        let mut registry = self.registry.lock();
        let _previous = std::mem::replace(&mut registry.image, image.clone());
        if !changes.removed_users.is_empty() {
            // The user may have been recreated within this image, with the same salt and password.
            for entry in registry.entries.values() {
                if let Credential::Password { user, .. } = &*entry.credential
                    && changes.removed_users.contains(user)
                {
                    entry.state.set(Some(SessionEnd::Revoked(CredentialKind::Password)));
                }
            }
        }
        drop(registry);
        if changes.security {
            CredentialKind::SASL.into_iter().for_each(|kind| self.recheck(kind));
        }
        self.recheck(CredentialKind::Node);
    }

    /// Checks all credentials of a kind again, and ends the sessions of those that are rejected.
    /// For certificates this verifies signatures: call it only after a change.
    pub fn recheck(&self, kind: CredentialKind) {
        let registry = self.registry.lock();
        let image = registry.image.clone();
        let entries = registry.entries.range((kind, 0)..=(kind, u64::MAX));
        let entries: Vec<_> = entries.map(|(key, it)| (*key, it.credential.clone())).collect();
        drop(registry);
        let ended = entries.iter().filter(|(key, credential)| self.check(*key, credential, &image));
        let sessions = ended.count();
        if sessions > 0 {
            info!(sessions, credential = %kind, "ended sessions of revoked credentials");
        }
    }

    /// Checks one credential, outside the lock. Returns whether this has ended its session.
    fn check(
        &self,
        key: EntryKey,
        credential: &Arc<Credential>,
        image: &Arc<MetadataImage>,
    ) -> bool {
        let status = credential.status(image);
        let mut registry = self.registry.lock();
        let entry = registry.entries.get(&key);
        // The session may have closed or re-authenticated in the meantime.
        let Some(entry) = entry.filter(|entry| Arc::ptr_eq(&entry.credential, credential)) else {
            return false;
        };
        let end = match status {
            CredentialStatus::Revoked => SessionEnd::Revoked(key.0),
            CredentialStatus::ValidUntil(Some(at)) if at <= WallClock.now() => {
                SessionEnd::Expired(key.0)
            }
            CredentialStatus::ValidUntil(expires_at) => {
                // A later image may have moved the expiry.
                let expires_at = match key.0 {
                    CredentialKind::DelegationToken | CredentialKind::Password => {
                        match credential.status(&registry.image) {
                            CredentialStatus::ValidUntil(latest) => latest,
                            CredentialStatus::Revoked => expires_at,
                        }
                    }
                    _ => expires_at,
                };
                if registry.schedule(key, expires_at) {
                    self.expires_sooner.notify_one();
                }
                return false;
            }
        };
        entry.state.set(Some(end))
    }

    /// Ends sessions when their credentials expire, until the runtime ends.
    pub async fn end_expired(self: Arc<Self>) {
        loop {
            let now = WallClock.now();
            let next = self.registry.lock().expire(now);
            let sooner = self.expires_sooner.notified();
            match next {
                None => sooner.await,
                Some(at) => {
                    let left = Duration::from_millis(at.0.abs_diff(now.0));
                    let _ = timeout(left.min(MAX_SLEEP), sooner).await;
                }
            }
        }
    }
}

impl Registry {
    /// Sets when an entry expires. Returns whether the timer has to wake sooner.
    fn schedule(&mut self, key: EntryKey, expires_at: Option<Timestamp>) -> bool {
        let Some(entry) = self.entries.get_mut(&key) else { return false };
        if let Some(previous) = std::mem::replace(&mut entry.expires_at, expires_at) {
            self.expiries.remove(&(previous, key));
        }
        let Some(at) = expires_at else { return false };
        self.expiries.insert((at, key));
        self.timer_at.is_none_or(|timer_at| at < timer_at)
    }

    /// Ends the sessions that have expired. Returns the next expiry.
    fn expire(&mut self, now: Timestamp) -> Option<Timestamp> {
        while let Some((at, key)) = self.expiries.first().copied()
            && at <= now
        {
            self.expiries.pop_first();
            if let Some(entry) = self.entries.get(&key) {
                entry.state.set(Some(SessionEnd::Expired(key.0)));
            }
        }
        self.timer_at = self.expiries.first().map(|(at, _)| *at);
        self.timer_at
    }

    fn remove(&mut self, key: EntryKey) {
        self.schedule(key, None);
        self.entries.remove(&key);
    }
}

impl Session {
    /// Why the session has ended; `None` while it is valid.
    pub fn end(&self) -> Option<SessionEnd> {
        self.state.end()
    }

    /// A watch for the one task that serves the session. It is woken only while the session is
    /// kept open.
    pub fn watch(&self) -> SessionWatch {
        SessionWatch::new(self.state.clone())
    }

    /// The credentials that a client has authenticated with.
    pub fn credentials(&self) -> Vec<Arc<Credential>> {
        let registry = self.sessions.registry.lock();
        let kinds = CredentialKind::SASL.into_iter().chain(CredentialKind::TLS);
        let entries = kinds.filter_map(|kind| registry.entries.get(&(kind, self.id)));
        entries.map(|entry| entry.credential.clone()).collect()
    }

    /// Replaces the SASL credential after a re-authentication, which resumes a session whose bearer
    /// token had expired.
    pub fn reauthenticate(&self, credential: Credential) {
        let mut registry = self.sessions.registry.lock();
        CredentialKind::SASL.into_iter().for_each(|kind| registry.remove((kind, self.id)));
        self.state.set(None);
        drop(registry);
        self.add(credential);
    }

    /// Lets the session continue once `user` has these stored keys, if it rests on that user's
    /// password. A client that changes its own password needs one request for each mechanism.
    pub fn accept_stored_keys(&self, user: &str, new_keys: Vec<SecretBytes>) {
        let registry = self.sessions.registry.lock();
        let entry = registry.entries.get(&(CredentialKind::Password, self.id));
        let current = entry.map(|entry| entry.credential.clone());
        drop(registry);
        if let Some(Credential::Password { user: own, stored_keys }) = current.as_deref()
            && own == user
        {
            let keys = new_keys.into_iter().chain(stored_keys.iter().cloned());
            let stored_keys = keys.take(MAX_STORED_KEYS).collect();
            self.add(Credential::Password { user: own.clone(), stored_keys });
        }
    }

    /// Registers first and checks afterwards, so that no revocation falls in between.
    fn add(&self, credential: Credential) {
        let (key, credential) = ((credential.kind(), self.id), Arc::new(credential));
        let entry =
            Entry { credential: credential.clone(), state: self.state.clone(), expires_at: None };
        let mut registry = self.sessions.registry.lock();
        registry.remove(key);
        registry.entries.insert(key, entry);
        let image = registry.image.clone();
        drop(registry);
        self.sessions.check(key, &credential, &image);
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let mut registry = self.sessions.registry.lock();
        for kind in CredentialKind::SASL.into_iter().chain(CredentialKind::TLS) {
            registry.remove((kind, self.id));
        }
    }
}

#[cfg(test)]
mod tests;
