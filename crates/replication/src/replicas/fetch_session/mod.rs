//! Incremental fetch sessions (KIP-227): the broker remembers what a client fetches, so that
//! requests and responses list only what has changed. This file finds and bounds the sessions.
//!
//! Session epochs: −1 no session; 0 a new session, which closes the one that is named; n ≥ 1 the
//! n-th request of a session, wrapping from 2³¹−1 to 1. The cache is bounded: when it is full, new
//! clients get no session.
//!
//! A fetch takes its session out of the cache and returns it with the response, so it needs no lock
//! in between. The next epoch is valid only from then on.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milena_protocol::api::fetch::{FetchForgottenTopic, FetchTopic};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::limits::memory_plan::MemoryPart;
use milena_runtime::security::Requester;
use parking_lot::Mutex;

use super::partition::Partition;
pub use session::{FetchAccess, FetchSession, PartitionUpdate};
use session::{SLOT_BYTES, TOPIC_BYTES};
pub use slot::{
    FetchInterest, FetchSlot, FetchTopicKey, PartitionFetchParams, SentOffsets, SlotId,
};

mod session;
mod slot;

/// A session that is idle for this long may be dropped for a new one.
const EVICT_AFTER: Duration = Duration::from_secs(120);
/// Fetches find their sessions under this many different locks.
const SHARDS: usize = 32;

/// The session fields of a request.
#[derive(Debug)]
pub struct FetchSessionRequest<'a> {
    /// The session's id; 0 for none.
    pub id: i32,
    pub epoch: i32,
    /// Whether the request has topics by id.
    pub by_id: bool,
    /// Partitions that are new or have changed; all of them for a new session.
    pub wanted: Vec<FetchTopic>,
    /// Partitions that leave the session.
    pub forgotten: Vec<FetchForgottenTopic>,
    /// Whether a repeated partition must be read only once even without a session.
    pub merges_repeats: bool,
    /// Whether the fetch waits for records. One that does not skips no partition, because a record
    /// may be acknowledged just before its partition signals it.
    pub may_wait: bool,
    /// The longest time in which a sweep visits all partitions.
    pub max_sweep_interval: Duration,
    pub requester: &'a Requester,
    pub access: FetchAccess,
}

/// Closes a session if its fetch is cancelled. Without the response, the client cannot continue the
/// session, which would occupy the cache until it is evicted.
#[derive(Debug)]
pub struct UnansweredFetch<'a> {
    cache: &'a FetchSessionCache,
    id: i32,
}

impl UnansweredFetch<'_> {
    /// Returns the session to the cache, because the response is ready.
    pub fn complete(mut self, mut session: Box<FetchSession>) {
        let id = std::mem::take(&mut self.id);
        if id == 0 {
            return;
        }
        loop {
            let mut shard = self.cache.shard(id).lock();
            let Some(entry) = shard.get_mut(&id) else { return };
            if !std::mem::take(&mut entry.may_hold_retired) {
                entry.session = Some(session);
                return;
            }
            // The last reference to a partition closes its files.
            drop(shard);
            session.release(Partition::is_retired);
        }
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
    /// The limit of [`CacheUsage::bytes`].
    max_bytes: usize,
    /// Locked before a shard, and held whenever a session is added, removed or resized.
    usage: Mutex<CacheUsage>,
    shards: Box<[Shard; SHARDS]>,
}

#[derive(Debug, Default)]
#[repr(align(64))]
struct Shard(Mutex<BTreeMap<i32, CachedFetchSession>>);

#[derive(Debug, Default)]
struct CacheUsage {
    sessions: usize,
    /// The memory of all sessions together.
    bytes: usize,
    last_id: i32,
}

#[derive(Debug)]
struct CachedFetchSession {
    /// `None` while a fetch has it.
    session: Option<Box<FetchSession>>,
    /// Whether partitions were retired during that fetch.
    may_hold_retired: bool,
    by_id: bool,
    next_epoch: i32,
    used_at: Instant,
    /// Its share of [`CacheUsage::bytes`].
    bytes: usize,
}

impl FetchSessionCache {
    /// Creates a cache for up to `slots` sessions.
    pub fn new(slots: usize) -> Self {
        let max_bytes = MemoryPart::FetchSessions.bytes();
        Self { slots, max_bytes, usage: Mutex::default(), shards: Box::default() }
    }

    /// How many sessions there are.
    pub fn count(&self) -> usize {
        self.usage.lock().sessions
    }

    /// Takes the session of a request, or opens one.
    ///
    /// # Errors
    /// The top-level error code for the response.
    pub fn begin_fetch(
        &self,
        requested: FetchSessionRequest<'_>,
        now: Instant,
    ) -> Result<(Box<FetchSession>, UnansweredFetch<'_>), ErrorCode> {
        let session = match requested.epoch {
            ..=0 => self.full(requested, now),
            _ => self.incremental(requested, now)?,
        };
        let id = session.id;
        Ok((session, UnansweredFetch { cache: self, id }))
    }

    /// Makes all sessions drop the retired partitions, whose logs they would keep open. Call it
    /// once no fetch can look those up any more.
    pub(super) fn release_retired(&self) {
        for Shard(shard) in self.shards.iter() {
            for entry in shard.lock().values_mut() {
                match &mut entry.session {
                    Some(session) => session.release(Partition::is_retired),
                    None => entry.may_hold_retired = true,
                }
            }
        }
    }

    fn close(&self, id: i32) {
        let removed = self.remove(&mut self.usage.lock(), id);
        // Without the lock, because it visits all its partitions.
        drop(removed);
    }

    fn shard(&self, id: i32) -> &Mutex<BTreeMap<i32, CachedFetchSession>> {
        &self.shards[id.unsigned_abs() as usize % SHARDS].0
    }

    fn full(&self, requested: FetchSessionRequest<'_>, now: Instant) -> Box<FetchSession> {
        let FetchSessionRequest { by_id, access, wanted, merges_repeats, .. } = requested;
        if requested.id != 0 {
            self.close(requested.id);
        }
        let count: usize = wanted.iter().map(|topic| topic.partitions.len()).sum();
        let capacity = if merges_repeats { 0 } else { count };
        let mut session = Box::new(FetchSession::new(by_id, access, capacity, now));
        if requested.epoch == 0 && count > 0 {
            let topic_bytes: usize = wanted.iter().map(|it| TOPIC_BYTES + it.topic.len()).sum();
            session.id = self.reserve(by_id, count * SLOT_BYTES + topic_bytes, now).unwrap_or(0);
            session.set_access(requested.requester, access);
        }
        for topic in wanted {
            match session.id != 0 || merges_repeats {
                true => session.want(topic),
                false => session.want_once(topic),
            }
        }
        session
    }

    /// Adds the entry of a new session and returns its id, unless the cache is full.
    fn reserve(&self, by_id: bool, bytes: usize, now: Instant) -> Option<i32> {
        let mut usage = self.usage.lock();
        if !self.has_capacity(&mut usage, bytes, now) {
            return None;
        }
        let id = self.fresh_id(&mut usage);
        usage.sessions += 1;
        usage.bytes += bytes;
        let cached = CachedFetchSession {
            session: None,
            may_hold_retired: false,
            by_id,
            next_epoch: 1,
            used_at: now,
            bytes,
        };
        let replaced = self.shard(id).lock().insert(id, cached);
        assert!(replaced.is_none(), "two sessions have one id");
        assert!(usage.sessions <= self.slots, "the cache has too many sessions");
        Some(id)
    }

    fn incremental(
        &self,
        requested: FetchSessionRequest<'_>,
        now: Instant,
    ) -> Result<Box<FetchSession>, ErrorCode> {
        let FetchSessionRequest { id, epoch, may_wait, max_sweep_interval, .. } = requested;
        let mut shard = self.shard(id).lock();
        let entry = shard.get_mut(&id).ok_or(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)?;
        if entry.by_id != requested.by_id {
            return Err(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
        }
        let session = entry.session.take_if(|_| entry.next_epoch == epoch);
        let mut session = session.ok_or(ErrorCode::INVALID_FETCH_SESSION_EPOCH)?;
        entry.next_epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        entry.used_at = now;
        let counted = entry.bytes;
        drop(shard);
        session.is_incremental = true;
        session.set_access(requested.requester, requested.access);
        requested.wanted.into_iter().for_each(|topic| session.want(topic));
        if !requested.forgotten.is_empty() {
            session.forget_all(requested.forgotten);
        }
        session.activate_unnamed(if may_wait { max_sweep_interval } else { Duration::ZERO }, now);
        if session.partition_count() == 0 {
            self.close(id);
            session.id = 0;
        } else if session.size_bytes() != counted && !self.resize(id, session.size_bytes()) {
            // The client continues without a session.
            self.close(id);
            return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        }
        Ok(session)
    }

    fn has_capacity(&self, usage: &mut CacheUsage, bytes: usize, now: Instant) -> bool {
        let fits = |usage: &CacheUsage| {
            usage.sessions < self.slots && usage.bytes + bytes <= self.max_bytes
        };
        if fits(usage) {
            return true;
        }
        let is_idle = |entry: &CachedFetchSession| now - entry.used_at >= EVICT_AFTER;
        let mut idle = Vec::new();
        for Shard(shard) in self.shards.iter() {
            idle.extend(shard.lock().iter().filter(|(_, it)| is_idle(it)).map(|(id, _)| *id));
        }
        for id in idle {
            self.remove(usage, id);
        }
        fits(usage)
    }

    fn remove(&self, usage: &mut CacheUsage, id: i32) -> Option<CachedFetchSession> {
        let entry = self.shard(id).lock().remove(&id)?;
        assert!(usage.sessions > 0 && usage.bytes >= entry.bytes, "an uncounted session");
        usage.sessions -= 1;
        usage.bytes -= entry.bytes;
        assert!(usage.sessions > 0 || usage.bytes == 0, "memory without a session");
        Some(entry)
    }

    /// Updates the size of a session. False if all of them together are too large.
    fn resize(&self, id: i32, bytes: usize) -> bool {
        let mut usage = self.usage.lock();
        if let Some(entry) = self.shard(id).lock().get_mut(&id) {
            usage.bytes = usage.bytes - entry.bytes + bytes;
            entry.bytes = bytes;
        }
        usage.bytes <= self.max_bytes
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
