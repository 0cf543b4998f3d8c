//! Incremental fetch sessions (KIP-227): the broker remembers what a client fetches, so that
//! requests and responses list only what has changed.
//!
//! Session epochs: −1 no session; 0 a new session, which closes the one that is named; n ≥ 1 the
//! n-th request of a session, wrapping from 2³¹−1 to 1. The cache is bounded: when it is full, new
//! clients get no session.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use parking_lot::Mutex;

/// A session that is idle for this long may be dropped for a new one.
const EVICT_AFTER: Duration = Duration::from_secs(120);

/// A partition as a request names it: by name up to version 12, by id from 13 on.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FetchPartitionKey {
    /// The topic's id; zero if the request has its name.
    pub topic_id: Uuid,
    /// The topic's name; empty if the request has its id.
    pub topic: Text,
    pub partition: PartitionIndex,
}

/// A client's fetch parameters for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionFetchParams {
    /// The offset to read from.
    pub fetch_offset: Offset,
    /// The leader epoch that the client knows; −1 if not provided.
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch of the record before the fetch offset; −1 if unknown.
    pub last_fetched_epoch: LeaderEpoch,
    /// At most this many bytes.
    pub max_bytes: i32,
    /// The start of a follower's log.
    pub log_start_offset: Offset,
    /// The high watermark that a follower knows; the largest offset if not provided (KIP-1166).
    pub high_watermark: Offset,
}

/// The offsets that a response reports for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentOffsets {
    /// The high watermark. −1 forces the partition into the next response.
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
}

#[derive(Clone, Debug)]
struct CachedPartition {
    key: FetchPartitionKey,
    wanted: PartitionFetchParams,
    sent: SentOffsets,
}

/// The partitions that one client fetches.
#[derive(Debug)]
pub struct FetchSession {
    id: i32,
    next_epoch: i32,
    by_id: bool,
    used_at: Instant,
    /// In the order of reading. A partition whose records were sent moves to the end, so that none
    /// starves.
    order: BTreeMap<u64, CachedPartition>,
    places: HashMap<FetchPartitionKey, u64>,
    next_place: u64,
}

impl FetchSession {
    fn new(id: i32, by_id: bool, now: Instant) -> Self {
        Self {
            id,
            next_epoch: 1,
            by_id,
            used_at: now,
            order: BTreeMap::new(),
            places: HashMap::new(),
            next_place: 0,
        }
    }

    fn want(&mut self, key: FetchPartitionKey, wanted: PartitionFetchParams) {
        if let Some(cached) = self.places.get(&key).and_then(|place| self.order.get_mut(place)) {
            cached.wanted = wanted;
            return;
        }
        let sent = SentOffsets { high_watermark: Offset::NONE, log_start_offset: Offset::NONE };
        self.places.insert(key.clone(), self.next_place);
        self.order.insert(self.next_place, CachedPartition { key, wanted, sent });
        self.next_place += 1;
    }

    /// Adds or updates the partitions of a request. Those of a topic share one copy of its name.
    fn want_all(&mut self, wanted: &[(FetchPartitionKey, PartitionFetchParams)]) {
        let mut topic = Text::default();
        for (key, wanted) in wanted {
            if key.topic != topic {
                topic = key.topic.detach();
            }
            self.want(FetchPartitionKey { topic: topic.clone(), ..*key }, *wanted);
        }
    }

    fn forget(&mut self, key: &FetchPartitionKey) {
        if let Some(place) = self.places.remove(key) {
            self.order.remove(&place);
        }
    }

    #[must_use]
    pub fn id(&self) -> i32 {
        self.id
    }

    /// The partitions, in the order of reading.
    #[must_use]
    pub fn wanted(&self) -> Vec<(FetchPartitionKey, PartitionFetchParams)> {
        self.order.values().map(|cached| (cached.key.clone(), cached.wanted)).collect()
    }

    /// Records a partition's state for a response. Returns true if it has changed since the last
    /// response, so that the partition must be included.
    pub fn update(&mut self, key: &FetchPartitionKey, update: PartitionUpdate) -> bool {
        let Some(place) = self.places.get(key).copied() else {
            return true;
        };
        let Some(mut cached) = self.order.remove(&place) else {
            return true;
        };
        let before = cached.sent;
        cached.sent = update.offsets;
        if update.must_include {
            // The client must also learn when the error or the divergence is over.
            cached.sent.high_watermark = Offset::NONE;
        }
        let place = if update.has_records {
            self.next_place += 1;
            self.next_place - 1
        } else {
            place
        };
        self.places.insert(key.clone(), place);
        self.order.insert(place, cached);
        update.has_records || update.must_include || before != update.offsets
    }
}

/// A partition's state in a response.
#[derive(Clone, Copy, Debug)]
pub struct PartitionUpdate {
    /// The current offsets.
    pub offsets: SentOffsets,
    /// Whether there are records.
    pub has_records: bool,
    /// Whether there is an error, a diverging epoch or a preferred replica.
    pub must_include: bool,
}

/// The session of a fetch, and the partitions to read.
#[derive(Debug)]
pub enum FetchContext {
    /// No session. The response has all partitions, and session id 0.
    Sessionless(Vec<(FetchPartitionKey, PartitionFetchParams)>),
    /// A new session. The response has all partitions.
    Full(Arc<Mutex<FetchSession>>, Vec<(FetchPartitionKey, PartitionFetchParams)>),
    /// An existing session. The response has only the partitions that have changed.
    Incremental(Arc<Mutex<FetchSession>>, Vec<(FetchPartitionKey, PartitionFetchParams)>),
}

/// The session fields of a request.
#[derive(Debug)]
pub struct FetchSessionRequest {
    /// The session's id; 0 for none.
    pub id: i32,
    /// The session epoch of the request.
    pub epoch: i32,
    /// Whether the request has topics by id.
    pub by_id: bool,
    /// Partitions that are new or have changed; all of them for a new session.
    pub wanted: Vec<(FetchPartitionKey, PartitionFetchParams)>,
    /// Partitions that leave the session.
    pub forgotten: Vec<FetchPartitionKey>,
}

/// All sessions of a broker.
#[derive(Debug)]
pub struct FetchSessionCache {
    slots: usize,
    state: Mutex<SessionCacheState>,
}

/// Upper bound on the partitions of all sessions together, some 50 MB.
const MAX_PARTITIONS: usize = 200_000;

#[derive(Debug, Default)]
struct SessionCacheState {
    sessions: HashMap<i32, CachedFetchSession>,
    /// The partitions of all sessions together.
    partitions: usize,
    last_id: i32,
}

#[derive(Debug)]
struct CachedFetchSession {
    session: Arc<Mutex<FetchSession>>,
    /// Its share of [`SessionCacheState::partitions`].
    partitions: usize,
}

impl FetchSessionCache {
    /// Creates a cache for up to `slots` sessions.
    #[must_use]
    pub fn new(slots: usize) -> Self {
        Self { slots, state: Mutex::default() }
    }

    /// How many sessions there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.state.lock().sessions.len()
    }

    /// Finds the session of a request, or opens one.
    ///
    /// # Errors
    /// The top-level error code for the response.
    pub fn resolve(
        &self,
        asked: FetchSessionRequest,
        now: Instant,
    ) -> Result<FetchContext, ErrorCode> {
        match asked.epoch {
            ..=0 => Ok(self.full(asked, now)),
            epoch => self.incremental(asked, epoch, now),
        }
    }

    /// Closes a session.
    pub fn close(&self, id: i32) {
        self.state.lock().remove(id);
    }

    fn full(&self, asked: FetchSessionRequest, now: Instant) -> FetchContext {
        let mut state = self.state.lock();
        if asked.id != 0 {
            state.remove(asked.id);
        }
        let partitions = asked.wanted.len();
        if asked.epoch < 0 || partitions == 0 || !state.has_room(self.slots, partitions, now) {
            return FetchContext::Sessionless(asked.wanted);
        }
        let id = state.fresh_id();
        let mut session = FetchSession::new(id, asked.by_id, now);
        session.want_all(&asked.wanted);
        let session = Arc::new(Mutex::new(session));
        state.partitions += partitions;
        state.sessions.insert(id, CachedFetchSession { session: session.clone(), partitions });
        FetchContext::Full(session, asked.wanted)
    }

    fn incremental(
        &self,
        asked: FetchSessionRequest,
        epoch: i32,
        now: Instant,
    ) -> Result<FetchContext, ErrorCode> {
        let mut state = self.state.lock();
        let known = state.sessions.get(&asked.id).map(|entry| entry.session.clone());
        let shared = known.ok_or(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)?;
        let mut session = shared.lock();
        if session.by_id != asked.by_id {
            return Err(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
        }
        if session.next_epoch != epoch {
            return Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH);
        }
        session.next_epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        session.used_at = now;
        session.want_all(&asked.wanted);
        asked.forgotten.iter().for_each(|key| session.forget(key));
        let wanted = session.wanted();
        drop(session);
        if wanted.is_empty() {
            state.remove(asked.id);
            return Ok(FetchContext::Sessionless(wanted));
        }
        if !state.count(asked.id, wanted.len()) {
            // The client continues without a session.
            state.remove(asked.id);
            return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        }
        Ok(FetchContext::Incremental(shared, wanted))
    }
}

impl SessionCacheState {
    fn has_room(&mut self, slots: usize, partitions: usize, now: Instant) -> bool {
        let fits = |state: &Self| {
            state.sessions.len() < slots && state.partitions + partitions <= MAX_PARTITIONS
        };
        if fits(self) {
            return true;
        }
        let is_idle = |entry: &CachedFetchSession| {
            // A locked session is in use.
            entry.session.try_lock().is_some_and(|known| now - known.used_at >= EVICT_AFTER)
        };
        let idle = self.sessions.iter().filter(|(_, entry)| is_idle(entry));
        let idle: Vec<i32> = idle.map(|(id, _)| *id).collect();
        idle.into_iter().for_each(|id| self.remove(id));
        fits(self)
    }

    fn remove(&mut self, id: i32) {
        if let Some(entry) = self.sessions.remove(&id) {
            self.partitions -= entry.partitions;
        }
    }

    /// Updates the size of a session. False if all of them together are too large.
    fn count(&mut self, id: i32, partitions: usize) -> bool {
        if let Some(entry) = self.sessions.get_mut(&id) {
            self.partitions = self.partitions - entry.partitions + partitions;
            entry.partitions = partitions;
        }
        self.partitions <= MAX_PARTITIONS
    }

    fn fresh_id(&mut self) -> i32 {
        loop {
            self.last_id = if self.last_id == i32::MAX { 1 } else { self.last_id + 1 };
            if !self.sessions.contains_key(&self.last_id) {
                return self.last_id;
            }
        }
    }
}

#[cfg(test)]
mod tests;
