//! A ZooKeeper client that writes a register with compare-and-set, watches it, or takes a lock.
//!
//! Each step returns `None` if it has failed. After a lost connection, the next one resumes the
//! session on the next server.

use std::sync::Arc;
use std::time::Duration;

use milena_client::security::Security;
use milena_seeds::Rng;
use milena_zookeeper::wire::{ANY_VERSION, Create, CreateMode, ErrorCode, Request, SetWatches};
use tokio::time::{sleep, timeout};

use super::recorder::ServiceRecorder;
use super::znode_session::{ZnodeResponse, ZnodeSession};
use crate::history::znodes::{AccessOutcome, INITIAL_VALUE, RegisterAccess, ZnodeEvent};

const REGISTER: &str = "/register";
const LOCK: &str = "/lock";
/// How long a client waits for a server before it tries the next one.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const REQUESTS_PER_TENURE: usize = 6;
const CLOSE_ATTEMPTS: usize = 6;

/// What all clients of a run share.
#[derive(Clone)]
pub struct ZnodeOptions {
    pub servers: Vec<String>,
    pub security: Security,
    pub session_timeout_ms: i32,
    pub max_pause_ms: u64,
    pub history: Arc<ServiceRecorder<ZnodeEvent>>,
}

pub struct ZnodeClient {
    /// A planted bug: a compare-and-set succeeds whatever the version.
    pub ignores_versions: bool,
    options: ZnodeOptions,
    random: Rng,
    session: ZnodeSession,
}

impl ZnodeClient {
    pub fn new(mut options: ZnodeOptions, mut random: Rng) -> Self {
        let first = random.index(options.servers.len());
        options.servers.rotate_left(first);
        Self { ignores_versions: false, options, random, session: ZnodeSession::default() }
    }

    pub async fn pause(&mut self) {
        sleep(Duration::from_millis(self.random.below(self.options.max_pause_ms + 1))).await;
    }

    pub async fn create_register(&mut self) -> Option<()> {
        let value = INITIAL_VALUE.to_be_bytes();
        let create = Create::new(REGISTER, &value, CreateMode::Persistent);
        self.call(Request::Create(create), Some(ErrorCode::NodeExists)).await.map(drop)
    }

    /// Reads the register after a sync, and returns its version.
    pub async fn read(&mut self) -> Option<i32> {
        let invoked_at = self.now();
        self.call(Request::Sync { path: REGISTER }, None).await?;
        let response = self.call(Request::GetData { path: REGISTER, watch: false }, None).await?;
        let value = response.data.try_into().map_or(u64::MAX, u64::from_be_bytes);
        let version = response.stat?.version;
        Some(self.record_access(AccessOutcome::Read, version, value, invoked_at).version)
    }

    pub async fn compare_and_set(&mut self) -> Option<RegisterAccess> {
        let read_version = self.read().await?;
        self.pause().await;
        let (value, invoked_at) = (self.options.history.unique_number(), self.now());
        let version = if self.ignores_versions { ANY_VERSION } else { read_version };
        let data = value.to_be_bytes();
        let request = Request::SetData { path: REGISTER, data: Some(&data), version };
        let outcome = match self.call(request, Some(ErrorCode::BadVersion)).await {
            Some(ZnodeResponse { stat: Some(stat), .. }) => AccessOutcome::Written(stat.version),
            Some(_) => AccessOutcome::Rejected,
            None => AccessOutcome::Unknown,
        };
        Some(self.record_access(outcome, read_version + 1, value, invoked_at))
    }

    /// Sets the watch, or reads the register. A newer version must have fired the watch by then.
    pub async fn watch(&mut self) -> Option<()> {
        let Some(watched_version) = self.session.watched_version else {
            let response =
                self.call(Request::GetData { path: REGISTER, watch: true }, None).await?;
            self.session.watched_version = Some(response.stat?.version);
            return Some(());
        };
        let response = self.call(Request::Exists { path: REGISTER, watch: false }, None).await?;
        let (version, was_notified) =
            (response.stat?.version, self.session.watched_version.is_none());
        self.record(ZnodeEvent::WatchedRead { watched_version, version, was_notified });
        Some(())
    }

    /// Holds the lock for a moment if it is free. Sometimes it goes silent instead of releasing it.
    pub async fn hold_lock(&mut self) -> Option<()> {
        let create = Create::new(LOCK, b"", CreateMode::Ephemeral);
        self.call(Request::Create(create), Some(ErrorCode::NodeExists)).await?;
        let session = self.session.id;
        let token = self.token_of(session).await??;
        let (start, mut end) = (self.now(), self.session.guaranteed_until);
        for _ in 0..REQUESTS_PER_TENURE {
            self.pause().await;
            if self.random.one_in(2) {
                self.call(Request::Ping, None).await;
            } else if let Some(found) = self.token_of(session).await {
                self.record(ZnodeEvent::Ephemeral {
                    session,
                    is_open: true,
                    exists: found.is_some(),
                });
            }
            if self.session.id != session {
                break;
            }
            end = self.session.guaranteed_until;
        }
        if self.session.id == session && !self.random.one_in(50) {
            end = end.min(self.now());
            self.release_lock().await;
        } else {
            self.session = ZnodeSession::default();
        }
        self.record(ZnodeEvent::Tenure { token, start, end });
        Some(())
    }

    /// Closing the session cannot delete the znode of the next holder, and is safe to repeat.
    async fn release_lock(&mut self) -> Option<()> {
        let session = self.session.id;
        self.close().await?;
        self.call(Request::Sync { path: LOCK }, None).await?;
        let exists = self.token_of(session).await?.is_some();
        self.record(ZnodeEvent::Ephemeral { session, is_open: false, exists });
        Some(())
    }

    /// Ends the session, or abandons it if no server responds.
    async fn close(&mut self) -> Option<()> {
        let mut response = None;
        for _ in 0..CLOSE_ATTEMPTS {
            if response.is_none() && self.connect().await == Some(true) {
                response = self.exchange(&Request::CloseSession).await;
            }
        }
        self.session = ZnodeSession::default();
        response?.error.is_none().then_some(())
    }

    /// Reads the lock, and returns its fencing token if this session holds it.
    async fn token_of(&mut self, session: i64) -> Option<Option<i64>> {
        let request = Request::Exists { path: LOCK, watch: false };
        let stat = self.call(request, Some(ErrorCode::NoNode)).await?.stat;
        Some(stat.filter(|it| it.ephemeral_owner == session).map(|it| it.czxid))
    }

    async fn call(
        &mut self,
        request: Request<'_>,
        allowed: Option<ErrorCode>,
    ) -> Option<ZnodeResponse> {
        if !self.connect().await? {
            let ZnodeSession { id, guaranteed_until, .. } = std::mem::take(&mut self.session);
            self.record(ZnodeEvent::Expiry { session: id, at: self.now(), guaranteed_until });
            return None;
        }
        let sent_at = self.now();
        let response = self.exchange(&request).await?;
        self.session.guaranteed_until = sent_at + self.session.timeout;
        let (session, zxid) = (self.session.id, response.zxid);
        let previous = std::mem::replace(&mut self.session.last_zxid, zxid);
        if zxid != previous {
            self.record(ZnodeEvent::Zxid { session, previous, zxid });
        }
        if response.error.is_some() && response.error != allowed {
            self.record(ZnodeEvent::Unexpected(format!("{response:?} to {request:?}")));
            return None;
        }
        Some(response)
    }

    /// Connects if necessary, and restores the watch. Returns `false` if the session has expired.
    async fn connect(&mut self) -> Option<bool> {
        if self.session.is_connected() {
            return Some(true);
        }
        self.options.servers.rotate_left(1);
        let ZnodeOptions { servers, security, session_timeout_ms, .. } = &self.options;
        let handshake = self.session.connect(&servers[0], security, *session_timeout_ms);
        let is_alive = timeout(RESPONSE_TIMEOUT, handshake).await.ok()??;
        if is_alive && self.session.watched_version.is_some() {
            let (relative_zxid, data) = (self.session.last_zxid, vec![REGISTER]);
            let watches = SetWatches { relative_zxid, data, ..SetWatches::default() };
            self.exchange(&Request::SetWatches(watches)).await?;
        }
        Some(is_alive)
    }

    async fn exchange(&mut self, request: &Request<'_>) -> Option<ZnodeResponse> {
        timeout(RESPONSE_TIMEOUT, self.session.call(request)).await.ok()?
    }

    fn record_access(
        &self,
        outcome: AccessOutcome,
        version: i32,
        value: u64,
        invoked_at: Duration,
    ) -> RegisterAccess {
        let (zxid, completed_at) = (self.session.last_zxid, self.now());
        let access = RegisterAccess { outcome, version, value, zxid, invoked_at, completed_at };
        self.record(ZnodeEvent::Access(access));
        access
    }

    fn record(&self, event: ZnodeEvent) {
        self.options.history.record(event);
    }

    fn now(&self) -> Duration {
        self.options.history.now()
    }
}
