//! Incremental fetch sessions (KIP-227): the broker remembers what a client fetches, so that
//! requests and responses list only what has changed.
//!
//! Session epochs: −1 no session; 0 a new session, which closes the one that is named; n ≥ 1 the
//! n-th request of a session, wrapping from 2³¹−1 to 1. The cache is bounded: when it is full, new
//! clients get no session.
//!
//! A fetch skips the *idle* partitions of its session: those that had nothing to report, and that
//! neither the client nor the partition has signalled a change for. A periodic *sweep* visits all,
//! which records a follower's liveness and finds changes that wake no fetch.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use super::partition_waiters::{PartitionWaiters, ProgressWatcher};

/// A session that is idle for this long may be dropped for a new one.
const EVICT_AFTER: Duration = Duration::from_secs(120);

/// Returns the time between two sweeps over this many partitions. Visiting one takes some
/// microseconds, so sweeps use less than a percent of a core.
#[must_use]
pub fn sweep_interval(partitions: usize) -> Duration {
    Duration::from_millis((2 * partitions as u64).clamp(100, 10_000))
}

/// Returns the longest time between two sweeps of a follower whose fetches wait for `max_wait`. An
/// idle partition's follower counts as caught up as of the last sweep, which must therefore be well
/// within `max_lag` when a record arrives.
#[must_use]
pub fn max_follower_sweep_interval(max_lag: Duration, max_wait: Duration) -> Duration {
    max_lag.saturating_sub(max_wait) / 4
}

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

#[derive(Debug)]
struct CachedPartition {
    key: FetchPartitionKey,
    wanted: PartitionFetchParams,
    sent: SentOffsets,
    /// Present while the partition is idle.
    watcher: Option<Arc<IdleWatcher>>,
}

/// The idle partitions of a session that have made progress.
#[derive(Debug, Default)]
struct ChangedPartitions {
    keys: Mutex<Vec<FetchPartitionKey>>,
    added: Notify,
}

#[derive(Debug)]
struct IdleWatcher {
    key: FetchPartitionKey,
    changed: Arc<ChangedPartitions>,
}

impl ProgressWatcher for IdleWatcher {
    fn notify(&self) {
        self.changed.keys.lock().push(self.key.clone());
        self.changed.added.notify_one();
    }
}

/// The partitions that a fetch has skipped.
#[derive(Debug)]
pub struct IdlePartitions {
    session: Arc<Mutex<FetchSession>>,
    changed: Arc<ChangedPartitions>,
}

impl IdlePartitions {
    /// Waits until some of them have made progress, and returns those. Cancel-safe.
    pub async fn changed(&self) -> Vec<(FetchPartitionKey, PartitionFetchParams)> {
        loop {
            self.changed.added.notified().await;
            let activated = self.session.lock().activate_changed();
            if !activated.is_empty() {
                return activated;
            }
        }
    }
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
    /// The keys of `order` whose partitions are not idle.
    active: BTreeSet<u64>,
    changed: Arc<ChangedPartitions>,
    swept_at: Instant,
    /// The version of the ACLs at the last sweep.
    security_version: u64,
}

impl FetchSession {
    fn new(id: i32, request: &FetchSessionRequest, now: Instant) -> Self {
        Self {
            id,
            next_epoch: 1,
            by_id: request.by_id,
            used_at: now,
            order: BTreeMap::new(),
            places: HashMap::new(),
            next_place: 0,
            active: BTreeSet::new(),
            changed: Arc::default(),
            swept_at: now,
            security_version: request.security_version,
        }
    }

    fn want(&mut self, key: FetchPartitionKey, wanted: PartitionFetchParams) {
        if let Some(cached) = self.activate(&key) {
            cached.wanted = wanted;
            return;
        }
        let sent = SentOffsets { high_watermark: Offset::NONE, log_start_offset: Offset::NONE };
        self.places.insert(key.clone(), self.next_place);
        self.order.insert(self.next_place, CachedPartition { key, wanted, sent, watcher: None });
        self.active.insert(self.next_place);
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
            self.active.remove(&place);
        }
    }

    /// Makes fetches visit a partition, if it is in the session.
    fn activate(&mut self, key: &FetchPartitionKey) -> Option<&mut CachedPartition> {
        let position = *self.places.get(key)?;
        let cached = self.order.get_mut(&position)?;
        if cached.watcher.take().is_some() {
            self.active.insert(position);
        }
        Some(cached)
    }

    /// Activates the idle partitions that have made progress, and returns them.
    fn activate_changed(&mut self) -> Vec<(FetchPartitionKey, PartitionFetchParams)> {
        let keys = std::mem::take(&mut *self.changed.keys.lock());
        let activate = |key: FetchPartitionKey| {
            let was_idle = !self.active.contains(self.places.get(&key)?);
            let wanted = self.activate(&key)?.wanted;
            was_idle.then_some((key, wanted))
        };
        keys.into_iter().filter_map(activate).collect()
    }

    /// Makes fetches skip a partition until one of `lists` is woken or the client names it.
    /// `is_unchanged` checks that nothing has happened since it was read with `wanted`.
    pub fn mark_idle(
        &mut self,
        key: &FetchPartitionKey,
        wanted: PartitionFetchParams,
        lists: &[&PartitionWaiters],
        is_unchanged: impl FnOnce() -> bool,
    ) {
        let Some(position) = self.places.get(key).copied() else { return };
        let Some(cached) = self.order.get_mut(&position) else { return };
        if cached.watcher.is_none() {
            let changed = Arc::clone(&self.changed);
            let watcher = Arc::new(IdleWatcher { key: cached.key.clone(), changed });
            lists.iter().for_each(|list| list.watch(Arc::<IdleWatcher>::downgrade(&watcher)));
            cached.watcher = Some(watcher);
            self.active.remove(&position);
        }
        // Only now, so that progress is either seen here or reported to the watcher.
        if cached.wanted != wanted || !is_unchanged() {
            self.activate(key);
        }
    }

    /// Returns whether a request must visit all partitions, and records that it does.
    fn begin_sweep(&mut self, request: &FetchSessionRequest, now: Instant) -> bool {
        let interval = sweep_interval(self.order.len()).min(request.max_sweep_interval);
        let is_due = !request.may_wait
            || request.security_version != self.security_version
            || now.saturating_duration_since(self.swept_at) >= interval;
        if is_due {
            (self.swept_at, self.security_version) = (now, request.security_version);
        }
        is_due
    }

    /// The partitions that are not idle, in the order of reading.
    fn active_partitions(&self) -> Vec<(FetchPartitionKey, PartitionFetchParams)> {
        let active = self.active.iter().filter_map(|position| self.order.get(position));
        active.map(|cached| (cached.key.clone(), cached.wanted)).collect()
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
        let Some(cached) = self.order.get_mut(&place) else {
            return true;
        };
        let before = cached.sent;
        cached.sent = update.offsets;
        if update.must_include {
            // The client must also learn when the error or the divergence is over.
            cached.sent.high_watermark = Offset::NONE;
        }
        let has_changed = update.has_records || update.must_include || before != update.offsets;
        if has_changed {
            self.activate(key);
        }
        if update.has_records
            && let Some(cached) = self.order.remove(&place)
        {
            self.active.remove(&place);
            self.active.insert(self.next_place);
            self.places.insert(cached.key.clone(), self.next_place);
            self.order.insert(self.next_place, cached);
            self.next_place += 1;
        }
        has_changed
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
    /// An existing session. The response has only the partitions that have changed. Idle ones may
    /// be skipped.
    Incremental(
        Arc<Mutex<FetchSession>>,
        Vec<(FetchPartitionKey, PartitionFetchParams)>,
        Option<IdlePartitions>,
    ),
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
    pub wanted: Vec<(FetchPartitionKey, PartitionFetchParams)>,
    /// Partitions that leave the session.
    pub forgotten: Vec<FetchPartitionKey>,
    /// Whether the fetch waits for records. One that does not skips no partition, because a record
    /// may be acknowledged just before its partition signals it.
    pub may_wait: bool,
    /// An upper bound for [`sweep_interval`].
    pub max_sweep_interval: Duration,
    /// The current version of the ACLs.
    pub security_version: u64,
}

/// All sessions of a broker.
#[derive(Debug)]
pub struct FetchSessionCache {
    slots: usize,
    state: RwLock<SessionCacheState>,
}

/// Upper bound on the partitions of all sessions together, some 80 MB.
const MAX_PARTITIONS: usize = 200_000;

#[derive(Debug, Default)]
struct SessionCacheState {
    sessions: HashMap<i32, CachedFetchSession>,
    /// The partitions of all sessions together.
    partitions: usize,
    last_id: i32,
}

#[derive(Clone, Debug)]
struct CachedFetchSession {
    session: Arc<Mutex<FetchSession>>,
    /// Its share of [`SessionCacheState::partitions`].
    partitions: usize,
}

impl FetchSessionCache {
    /// Creates a cache for up to `slots` sessions.
    #[must_use]
    pub fn new(slots: usize) -> Self {
        Self { slots, state: RwLock::default() }
    }

    /// How many sessions there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.state.read().sessions.len()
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
            epoch => self.incremental(requested, epoch, now),
        }
    }

    /// Closes a session.
    pub fn close(&self, id: i32) {
        self.state.write().remove(id);
    }

    fn full(&self, requested: FetchSessionRequest, now: Instant) -> FetchContext {
        if requested.id == 0 && requested.epoch < 0 {
            return FetchContext::Sessionless(requested.wanted);
        }
        let mut state = self.state.write();
        if requested.id != 0 {
            state.remove(requested.id);
        }
        let partitions = requested.wanted.len();
        if requested.epoch < 0 || partitions == 0 || !state.has_room(self.slots, partitions, now) {
            return FetchContext::Sessionless(requested.wanted);
        }
        let id = state.fresh_id();
        let mut session = FetchSession::new(id, &requested, now);
        session.want_all(&requested.wanted);
        let session = Arc::new(Mutex::new(session));
        state.partitions += partitions;
        state.sessions.insert(id, CachedFetchSession { session: session.clone(), partitions });
        FetchContext::Full(session, requested.wanted)
    }

    fn incremental(
        &self,
        requested: FetchSessionRequest,
        epoch: i32,
        now: Instant,
    ) -> Result<FetchContext, ErrorCode> {
        let known = self.state.read().sessions.get(&requested.id).cloned();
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
        session.want_all(&requested.wanted);
        requested.forgotten.iter().for_each(|key| session.forget(key));
        session.activate_changed();
        let partitions = session.order.len();
        let is_sweep = session.begin_sweep(&requested, now);
        let wanted = if is_sweep { session.wanted() } else { session.active_partitions() };
        let idle = (wanted.len() < partitions).then(|| IdlePartitions {
            session: Arc::clone(&shared),
            changed: Arc::clone(&session.changed),
        });
        drop(session);
        if partitions == counted {
            return Ok(FetchContext::Incremental(shared, wanted, idle));
        }
        let mut state = self.state.write();
        if partitions == 0 {
            state.remove(requested.id);
            return Ok(FetchContext::Sessionless(wanted));
        }
        if !state.count(requested.id, partitions) {
            // The client continues without a session.
            state.remove(requested.id);
            return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        }
        Ok(FetchContext::Incremental(shared, wanted, idle))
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
