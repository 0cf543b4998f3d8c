//! The blocks and indexes that are in memory or being loaded.
//!
//! Memory is reserved before a request is sent, and is released when the last response that refers
//! to it has been sent. Loads run as tasks of their own: a fetch that gives up waiting finds the
//! block when it returns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::tier::{ObjectId, TierPartition};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;

use crate::error::TierError;
use crate::format::object::ObjectIndex;

/// How long a loaded part is kept for its reader, even if others wait for memory.
const UNREAD_GRACE: Duration = Duration::from_secs(2);
/// A part that is unused for this long is dropped.
const MAX_IDLE: Duration = Duration::from_secs(30);
/// How long a failure is repeated to readers, so that they do not flood a failing store.
const FAILURE_PAUSE: Duration = Duration::from_millis(500);
const RESERVE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a load that waits for memory looks for parts that it may evict.
const EVICTION_INTERVAL: Duration = Duration::from_millis(100);
/// A block that was loaded this quickly came from the page cache, or from a store as fast as that.
const QUICK_LOAD: Duration = Duration::from_millis(2);
/// The blocks that are read ahead of a store without latency. Each millisecond adds one.
const LEAST_WINDOW: usize = 2;
/// The unit of the budget.
const UNIT_BYTES: u64 = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PartKey {
    pub(super) partition: TierPartition,
    pub(super) object: ObjectId,
    /// `None` for the index.
    pub(super) block: Option<usize>,
}

#[derive(Clone, Debug)]
pub(super) enum Part {
    Index(Arc<ObjectIndex>, #[expect(dead_code, reason = "released on drop")] Arc<Reservation>),
    Block(Bytes),
}

pub(super) type Reservation = OwnedSemaphorePermit;
type Outcome = Option<Result<Part, TierError>>;

/// How far readers have got with a part. Those that are further are evicted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    Finished,
    Started,
    Unread,
}

#[derive(Debug)]
struct Entry {
    outcome: watch::Receiver<Outcome>,
    progress: Progress,
    /// `None` while it is being loaded.
    used_at: Option<Instant>,
    /// How many blocks to read ahead when a reader arrives at this one.
    window: usize,
    /// Zero while it is being loaded.
    load_time: Duration,
}

/// The duty to load a part.
pub(super) struct Load {
    key: PartKey,
    outcome: watch::Sender<Outcome>,
    started_at: Instant,
}

#[derive(Debug)]
pub(super) struct Cache {
    entries: Mutex<BTreeMap<PartKey, Entry>>,
    memory: Arc<Semaphore>,
    capacity: u32,
    /// Lets one load at a time wait for memory, in the order of arrival.
    turn: tokio::sync::Mutex<()>,
}

impl Cache {
    pub(super) fn new(budget_bytes: u64) -> Self {
        let capacity = (budget_bytes / UNIT_BYTES).clamp(4, 1 << 28) as u32;
        Self {
            entries: Mutex::default(),
            memory: Arc::new(Semaphore::new(capacity as usize)),
            capacity,
            turn: tokio::sync::Mutex::new(()),
        }
    }

    pub(super) fn used_bytes(&self) -> u64 {
        (u64::from(self.capacity) - self.memory.available_permits() as u64) * UNIT_BYTES
    }

    pub(super) fn contains(&self, key: PartKey) -> bool {
        self.entries.lock().contains_key(&key)
    }

    /// Returns where the part will appear, and the duty to load it if no load has started.
    pub(super) fn find(
        &self,
        key: PartKey,
        window: usize,
    ) -> (watch::Receiver<Outcome>, Option<Load>) {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get(&key) {
            let has_failed = matches!(*entry.outcome.borrow(), Some(Err(_)));
            if !has_failed || entry.used_at.is_none_or(|at| at.elapsed() < FAILURE_PAUSE) {
                return (entry.outcome.clone(), None);
            }
        }
        let (sender, outcome) = watch::channel(None);
        let (progress, load_time) = (Progress::Unread, Duration::ZERO);
        let entry = Entry { outcome: outcome.clone(), progress, used_at: None, window, load_time };
        entries.insert(key, entry);
        (outcome, Some(Load { key, outcome: sender, started_at: Instant::now() }))
    }

    pub(super) fn complete(&self, load: Load, result: Result<Part, TierError>) {
        if let Ok(part) = &result {
            let is_block = matches!(part, Part::Block(_));
            assert_eq!(is_block, load.key.block.is_some(), "a part is cached under another's key");
        }
        if let Some(entry) = self.entries.lock().get_mut(&load.key) {
            entry.used_at = Some(Instant::now());
            entry.load_time = load.started_at.elapsed();
        }
        load.outcome.send_replace(Some(result));
    }

    /// Notes a use of a part, and returns its read-ahead window.
    pub(super) fn touch(&self, key: PartKey, progress: Progress) -> usize {
        let mut entries = self.entries.lock();
        let Some(entry) = entries.get_mut(&key) else { return 1 };
        entry.progress = progress;
        entry.used_at = entry.used_at.map(|_| Instant::now());
        entry.window.min(LEAST_WINDOW + entry.load_time.as_millis() as usize)
    }

    /// Drops a finished block that is quick to load again. A reader of a fast store then cycles
    /// through a few buffers, which stay in the processor's cache.
    pub(super) fn drop_if_quick(&self, key: PartKey) {
        let mut entries = self.entries.lock();
        let is_spent = |it: &Entry| it.progress == Progress::Finished && it.load_time < QUICK_LOAD;
        if entries.get(&key).is_some_and(is_spent) {
            entries.remove(&key);
        }
    }

    /// Reserves memory for a part that a reader is waiting for; `None` after a timeout.
    pub(super) async fn reserve(&self, bytes: u64) -> Option<Reservation> {
        let units = self.units(bytes);
        let waiting = async {
            let _turn = self.turn.lock().await;
            loop {
                self.evict(units, |progress, idle| {
                    progress < Progress::Unread || idle > UNREAD_GRACE
                });
                let acquiring = Arc::clone(&self.memory).acquire_many_owned(units);
                if let Ok(reservation) = tokio::time::timeout(EVICTION_INTERVAL, acquiring).await {
                    return reservation.ok();
                }
            }
        };
        tokio::time::timeout(RESERVE_TIMEOUT, waiting).await.ok().flatten()
    }

    /// Reserves memory for read-ahead, if half of the budget then remains for waiting readers.
    pub(super) fn reserve_spare(&self, bytes: u64) -> Option<Reservation> {
        let units = self.units(bytes);
        let wanted = units + self.capacity / 2;
        self.evict(wanted, |progress, idle| progress == Progress::Finished || idle > MAX_IDLE);
        if self.memory.available_permits() < wanted as usize {
            return None;
        }
        Arc::clone(&self.memory).try_acquire_many_owned(units).ok()
    }

    pub(super) fn drop_idle(&self) {
        self.entries.lock().retain(|_, it| it.used_at.is_none_or(|at| at.elapsed() <= MAX_IDLE));
    }

    /// A batch can be larger than the budget, and must still be readable.
    fn units(&self, bytes: u64) -> u32 {
        bytes.div_ceil(UNIT_BYTES).min(u64::from(self.capacity / 2)) as u32
    }

    /// Drops loaded parts until `wanted` units are free, or no more may be dropped.
    fn evict(&self, wanted: u32, may_evict: fn(Progress, Duration) -> bool) {
        let is_enough = || self.memory.available_permits() >= wanted as usize;
        if is_enough() {
            return;
        }
        let now = Instant::now();
        let mut entries = self.entries.lock();
        let mut candidates: Vec<_> = entries
            .iter()
            .filter_map(|(key, entry)| Some((entry.progress, entry.used_at?, *key)))
            .filter(|(progress, used_at, _)| may_evict(*progress, now - *used_at))
            .collect();
        // An index is small and serves many blocks, so it goes last.
        candidates.sort_unstable_by_key(|&(progress, at, key)| (key.block.is_none(), progress, at));
        for (_, _, key) in candidates {
            entries.remove(&key);
            if is_enough() {
                return;
            }
        }
    }
}

/// Ties a reservation to the life of the bytes and of all their slices.
pub(super) fn attach(bytes: Bytes, reservation: Reservation) -> Bytes {
    struct Reserved {
        bytes: Bytes,
        _reservation: Reservation,
    }
    impl AsRef<[u8]> for Reserved {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    Bytes::from_owner(Reserved { bytes, _reservation: reservation })
}
