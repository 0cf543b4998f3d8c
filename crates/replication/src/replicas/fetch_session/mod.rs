//! Incremental fetch sessions (KIP-227): the broker remembers what a client fetches, so that
//! requests and responses list only what has changed. This file finds and bounds the sessions.
//!
//! Session epochs: −1 no session; 0 a new session, which closes the one that is named; n ≥ 1 the
//! n-th request of a session, wrapping from 2³¹−1 to 1. The cache is bounded: when it is full, new
//! clients get no session.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_protocol::error_code::ErrorCode;
use parking_lot::Mutex;
use tokio::sync::Notify;

use session::OFFSETS_DELAY;
pub use session::{
    FetchPartitionKey, FetchSession, PartitionFetchParams, PartitionUpdate, SentOffsets,
    WantedPartition, WatchedLists,
};

mod session;

/// A session that is idle for this long may be dropped for a new one.
const EVICT_AFTER: Duration = Duration::from_secs(120);
/// Upper bound on the partitions of all sessions together, some 80 MB.
const MAX_PARTITIONS: usize = 200_000;
/// Fetches find their sessions under this many different locks.
const SHARDS: usize = 32;

/// The partitions that a waiting fetch skips.
#[derive(Debug)]
pub struct IdlePartitions {
    pub session: Arc<Mutex<FetchSession>>,
    progress: Arc<Notify>,
}

impl IdlePartitions {
    /// Waits until some of them have made progress, and returns those. Cancel-safe.
    pub async fn changed(&self) -> Vec<WantedPartition> {
        loop {
            self.progress.notified().await;
            let activated = self.activate(OFFSETS_DELAY);
            if !activated.is_empty() {
                return activated;
            }
        }
    }

    /// Returns those that have changed by now, including those whose report was deferred.
    pub fn take_all_changed(&self) -> Vec<WantedPartition> {
        self.activate(Duration::ZERO)
    }

    fn activate(&self, delay: Duration) -> Vec<WantedPartition> {
        let (mut activated, now) = (Vec::new(), tokio::time::Instant::now().into_std());
        self.session.lock().activate_changed(delay, now, |it| activated.push(it.clone()));
        activated
    }
}

/// The session of a fetch, and the partitions to read.
#[derive(Debug)]
pub enum FetchContext {
    /// No session. The response has all partitions, and session id 0.
    Sessionless(Vec<WantedPartition>),
    /// A new session. The response has all partitions.
    Full(Arc<Mutex<FetchSession>>, Vec<WantedPartition>),
    /// An existing session. The response has only the partitions that have changed. Idle ones may
    /// be skipped.
    Incremental(Arc<Mutex<FetchSession>>, Vec<WantedPartition>, Option<IdlePartitions>),
}

/// The session fields of a request.
#[derive(Debug)]
pub struct FetchSessionRequest {
    /// The session's id; 0 for none.
    pub id: i32,
    pub epoch: i32,
    /// Whether the request has topics by id.
    pub by_id: bool,
    /// Partitions that are new or have changed; all of them for a new session.
    pub wanted: Vec<WantedPartition>,
    /// Partitions that leave the session.
    pub forgotten: Vec<FetchPartitionKey>,
    /// Whether the fetch waits for records. One that does not skips no partition, because a record
    /// may be acknowledged just before its partition signals it.
    pub may_wait: bool,
    /// The longest time in which a sweep visits all partitions.
    pub max_sweep_interval: Duration,
    /// The current version of the ACLs.
    pub security_version: u64,
}

/// Closes a session if its fetch is cancelled. Without the response, the client cannot continue the
/// session, which would occupy the cache until it is evicted.
#[derive(Debug)]
pub struct UnansweredFetch<'a> {
    cache: &'a FetchSessionCache,
    id: i32,
}

impl UnansweredFetch<'_> {
    /// Keeps the session, because the response is ready.
    pub fn complete(mut self) {
        self.id = 0;
    }
}

impl Drop for UnansweredFetch<'_> {
    fn drop(&mut self) {
        if self.id != 0 {
            self.cache.close(self.id);
        }
    }
}

/// All sessions of a broker.
#[derive(Debug)]
pub struct FetchSessionCache {
    slots: usize,
    /// Locked before a shard, and held whenever a session is added, removed or resized.
    usage: Mutex<CacheUsage>,
    shards: Box<[Shard; SHARDS]>,
}

#[derive(Debug, Default)]
#[repr(align(64))]
struct Shard(Mutex<HashMap<i32, CachedFetchSession>>);

#[derive(Debug, Default)]
struct CacheUsage {
    sessions: usize,
    /// The partitions of all sessions together.
    partitions: usize,
    last_id: i32,
}

#[derive(Clone, Debug)]
struct CachedFetchSession {
    session: Arc<Mutex<FetchSession>>,
    /// Its share of [`CacheUsage::partitions`].
    partitions: usize,
}

impl FetchSessionCache {
    /// Creates a cache for up to `slots` sessions.
    pub fn new(slots: usize) -> Self {
        Self { slots, usage: Mutex::default(), shards: Box::default() }
    }

    /// How many sessions there are.
    pub fn count(&self) -> usize {
        self.usage.lock().sessions
    }

    /// Finds the session of a request, or opens one.
    ///
    /// # Errors
    /// The top-level error code for the response.
    pub fn resolve(
        &self,
        requested: FetchSessionRequest,
        now: Instant,
    ) -> Result<FetchContext, ErrorCode> {
        match requested.epoch {
            ..=0 => Ok(self.full(requested, now)),
            _ => self.incremental(requested, now),
        }
    }

    pub fn close(&self, id: i32) {
        self.remove(&mut self.usage.lock(), id);
    }

    /// Returns the guard for a fetch in a session; id 0 stands for none.
    pub fn begin_fetch(&self, id: i32) -> UnansweredFetch<'_> {
        UnansweredFetch { cache: self, id }
    }

    fn shard(&self, id: i32) -> &Mutex<HashMap<i32, CachedFetchSession>> {
        &self.shards[id.unsigned_abs() as usize % SHARDS].0
    }

    fn full(&self, mut requested: FetchSessionRequest, now: Instant) -> FetchContext {
        if requested.id != 0 {
            self.close(requested.id);
        }
        let partitions = requested.wanted.len();
        if requested.epoch < 0 || partitions == 0 {
            return FetchContext::Sessionless(requested.wanted);
        }
        let mut usage = self.usage.lock();
        if !self.has_capacity(&mut usage, partitions, now) {
            return FetchContext::Sessionless(requested.wanted);
        }
        let id = self.fresh_id(&mut usage);
        let mut session = FetchSession::new(id, requested.by_id, requested.security_version, now);
        session.want_all(&mut requested.wanted);
        let session = Arc::new(Mutex::new(session));
        usage.sessions += 1;
        usage.partitions += partitions;
        let cached = CachedFetchSession { session: Arc::clone(&session), partitions };
        let replaced = self.shard(id).lock().insert(id, cached);
        assert!(replaced.is_none(), "two sessions have one id");
        assert!(usage.sessions <= self.slots, "the cache has too many sessions");
        FetchContext::Full(session, requested.wanted)
    }

    fn incremental(
        &self,
        mut requested: FetchSessionRequest,
        now: Instant,
    ) -> Result<FetchContext, ErrorCode> {
        let FetchSessionRequest { id, epoch, may_wait, security_version, .. } = requested;
        let known = self.shard(id).lock().get(&id).cloned();
        let CachedFetchSession { session: shared, partitions: counted } =
            known.ok_or(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)?;
        let mut session = shared.lock();
        if session.by_id != requested.by_id {
            return Err(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
        }
        if session.next_epoch != epoch {
            return Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH);
        }
        session.next_epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        session.used_at = now;
        session.want_all(&mut requested.wanted);
        session.forget_all(&requested.forgotten);
        // Deferred changes cost less when a waiting fetch takes them, so that comes first.
        session.activate_changed(2 * OFFSETS_DELAY, now, |_| ());
        session.activate_swept(requested.max_sweep_interval, now);
        let checked_version = std::mem::replace(&mut session.security_version, security_version);
        if !may_wait || checked_version != security_version {
            session.activate_all();
        }
        let wanted = session.active_partitions();
        let idle = may_wait
            .then(|| IdlePartitions { session: Arc::clone(&shared), progress: session.progress() });
        let (is_empty, partitions) = (session.partition_count() == 0, session.slot_count());
        drop(session);
        if is_empty {
            self.close(id);
            return Ok(FetchContext::Sessionless(wanted));
        }
        if partitions != counted && !self.resize(id, partitions) {
            // The client continues without a session.
            self.close(id);
            return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        }
        Ok(FetchContext::Incremental(shared, wanted, idle))
    }

    fn has_capacity(&self, usage: &mut CacheUsage, partitions: usize, now: Instant) -> bool {
        let fits = |usage: &CacheUsage| {
            usage.sessions < self.slots && usage.partitions + partitions <= MAX_PARTITIONS
        };
        if fits(usage) {
            return true;
        }
        let is_idle = |entry: &CachedFetchSession| {
            // A locked session is in use.
            entry.session.try_lock().is_some_and(|known| now - known.used_at >= EVICT_AFTER)
        };
        let mut idle = Vec::new();
        for Shard(shard) in self.shards.iter() {
            idle.extend(shard.lock().iter().filter(|(_, it)| is_idle(it)).map(|(id, _)| *id));
        }
        idle.into_iter().for_each(|id| self.remove(usage, id));
        fits(usage)
    }

    fn remove(&self, usage: &mut CacheUsage, id: i32) {
        let removed = self.shard(id).lock().remove(&id);
        if let Some(entry) = removed {
            assert!(
                usage.sessions > 0 && usage.partitions >= entry.partitions,
                "an uncounted session"
            );
            usage.sessions -= 1;
            usage.partitions -= entry.partitions;
            assert!(usage.sessions > 0 || usage.partitions == 0, "partitions without a session");
        }
    }

    /// Updates the size of a session. False if all of them together are too large.
    fn resize(&self, id: i32, partitions: usize) -> bool {
        let mut usage = self.usage.lock();
        if let Some(entry) = self.shard(id).lock().get_mut(&id) {
            usage.partitions = usage.partitions - entry.partitions + partitions;
            entry.partitions = partitions;
        }
        usage.partitions <= MAX_PARTITIONS
    }

    fn fresh_id(&self, usage: &mut CacheUsage) -> i32 {
        loop {
            usage.last_id = if usage.last_id == i32::MAX { 1 } else { usage.last_id + 1 };
            if !self.shard(usage.last_id).lock().contains_key(&usage.last_id) {
                return usage.last_id;
            }
        }
    }
}

#[cfg(test)]
mod tests;
