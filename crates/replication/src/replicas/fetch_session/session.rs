//! The partitions of one fetch session, and which of them a fetch must visit.
//!
//! A fetch skips the *idle* partitions: those that had nothing to report, and that neither the
//! client nor the partition has signalled a change for. So its cost depends on the traffic, not on
//! the size of the session.
//!
//! A follower rarely needs a new high watermark at once, and usually gets it with the partition's
//! next records. Such a change is therefore *deferred*: it wakes no fetch, and is reported with
//! others once the partition has had no records for a short time, or when a fetch times out.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::super::partition_waiters::{PartitionWaiters, ProgressWatcher};
use super::super::sweep::{Sweep, sweep_interval};

/// How often deferred changes are reviewed while responses are being sent. A change is reported at
/// the first review that no records have preceded.
pub(super) const OFFSETS_DELAY: Duration = Duration::from_millis(200);
/// A response reports at most this many deferred changes, unless its fetch has timed out or the
/// next review is due.
const MAX_DUE: usize = 128;
/// A session may keep this many free slots for later partitions.
const KEPT_FREE_SLOTS: usize = 256;

/// A partition as a request names it: by name up to version 12, by id from 13 on.
#[derive(Clone, Debug, Eq)]
pub struct FetchPartitionKey {
    /// The topic's id; zero if the request has its name.
    pub topic_id: Uuid,
    /// The topic's name; empty if the request has its id.
    pub topic: Text,
    pub partition: PartitionIndex,
}

impl FetchPartitionKey {
    /// Whether it names this topic.
    #[inline]
    pub fn has_topic(&self, topic_id: Uuid, name: &str) -> bool {
        // An empty name has no valid address, for which `memcmp` takes a slow path.
        self.topic_id == topic_id
            && self.topic.len() == name.len()
            && (name.is_empty() || self.topic == name)
    }

    /// Whether both name the same topic.
    #[inline]
    pub fn has_topic_of(&self, other: &Self) -> bool {
        self.has_topic(other.topic_id, &other.topic)
    }
}

impl PartialEq for FetchPartitionKey {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.partition == other.partition && self.has_topic_of(other)
    }
}

impl Hash for FetchPartitionKey {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        match self.topic.is_empty() {
            true => self.topic_id.hash(hasher),
            false => self.topic.hash(hasher),
        }
        self.partition.hash(hasher);
    }
}

/// A client's fetch parameters for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionFetchParams {
    pub fetch_offset: Offset,
    /// The leader epoch that the client knows; −1 if not provided.
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch of the record before the fetch offset; −1 if unknown.
    pub last_fetched_epoch: LeaderEpoch,
    /// The newest epoch whose leader has accepted a follower's log, if the follower reports it.
    pub followed_epoch: Option<LeaderEpoch>,
    /// Whether a follower has no space for records.
    pub is_full: bool,
    /// At most this many bytes.
    pub max_bytes: i32,
    /// The start of a follower's log.
    pub log_start_offset: Offset,
    /// The high watermark that a follower knows; the largest offset if not provided (KIP-1166), or
    /// if this broker has no use for it.
    pub high_watermark: Offset,
}

/// A partition that a fetch reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedPartition {
    pub key: FetchPartitionKey,
    pub params: PartitionFetchParams,
    /// Where its session keeps it. Set by the session, and meaningless without one.
    pub slot: usize,
}

/// The offsets that a response reports for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentOffsets {
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
}

/// A partition's state in a response.
#[derive(Clone, Copy, Debug)]
pub struct PartitionUpdate {
    pub offsets: SentOffsets,
    /// Whether there are records.
    pub has_records: bool,
    /// Whether there is an error, a diverging epoch or a preferred replica.
    pub must_include: bool,
}

/// The wake-ups that end a partition's idleness.
#[derive(Clone, Copy)]
pub struct WatchedLists<'a> {
    /// These wake the fetch.
    pub urgent: &'a [&'a PartitionWaiters],
    /// This one signals a change of offsets, which is deferred. Without it, none is deferred.
    pub deferred: Option<&'a PartitionWaiters>,
}

/// The slots whose partitions have signalled progress.
#[derive(Debug, Default)]
struct Signals {
    urgent: Mutex<Vec<usize>>,
    deferred: Mutex<Vec<usize>>,
    added: Arc<Notify>,
}

#[derive(Debug)]
struct SlotWatcher {
    slot: usize,
    is_urgent: bool,
    signals: Arc<Signals>,
}

impl ProgressWatcher for SlotWatcher {
    fn notify(&self) {
        if self.is_urgent {
            let mut urgent = self.signals.urgent.lock();
            urgent.push(self.slot);
            let is_first = urgent.len() == 1;
            drop(urgent);
            // The fetch takes all slots at once.
            if is_first {
                self.signals.added.notify_one();
            }
        } else {
            self.signals.deferred.lock().push(self.slot);
        }
    }
}

/// A watcher that is reused, so that becoming idle allocates nothing.
#[derive(Debug, Default)]
struct Watch {
    watcher: Option<Arc<SlotWatcher>>,
    /// The watcher is in the partition's lists, or its signal has not been taken yet.
    is_armed: bool,
}

impl Watch {
    fn arm(&mut self, lists: &[&PartitionWaiters], create: impl FnOnce() -> SlotWatcher) {
        if !std::mem::replace(&mut self.is_armed, true) {
            // Only one list has fired, and the others must not accumulate entries.
            if lists.len() > 1 {
                self.watcher = None;
            }
            let watcher = self.watcher.get_or_insert_with(|| Arc::new(create()));
            lists.iter().for_each(|list| list.watch(Arc::<SlotWatcher>::downgrade(watcher)));
        }
    }
}

#[derive(Debug)]
struct CachedPartition {
    wanted: WantedPartition,
    /// `None` forces the partition into the next response.
    sent: Option<SentOffsets>,
    /// Partitions are read in this order. One whose records were sent goes last, so none starves.
    turn: u64,
    is_idle: bool,
    /// Whether records were sent since its deferred changes were last reviewed.
    has_sent_records: bool,
    deferral: Deferral,
    urgent: Watch,
    deferred: Watch,
}

/// The state of a partition's changed offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deferral {
    None,
    Queued,
    /// They must not be deferred again before a response has considered them.
    Due,
}

/// The partitions that one client fetches.
#[derive(Debug)]
pub struct FetchSession {
    id: i32,
    pub(super) next_epoch: i32,
    pub(super) by_id: bool,
    pub(super) used_at: Instant,
    /// The version of the ACLs when all partitions were last visited.
    pub(super) security_version: u64,
    slots: Vec<Option<CachedPartition>>,
    free_slots: Vec<usize>,
    slot_of: HashMap<FetchPartitionKey, usize>,
    next_turn: u64,
    /// Includes every slot that is not idle, possibly more than once.
    active: Vec<usize>,
    signals: Arc<Signals>,
    /// An empty list to exchange for that of the signals, so that neither is allocated again.
    spare: Vec<usize>,
    /// The slots whose deferred changes the next responses report.
    due: Vec<usize>,
    reviewed_at: Instant,
    sweep: Sweep,
}

impl FetchSession {
    pub(super) fn new(id: i32, by_id: bool, security_version: u64, now: Instant) -> Self {
        Self {
            id,
            next_epoch: 1,
            by_id,
            used_at: now,
            security_version,
            slots: Vec::new(),
            free_slots: Vec::new(),
            slot_of: HashMap::new(),
            next_turn: 0,
            active: Vec::new(),
            signals: Arc::default(),
            spare: Vec::new(),
            due: Vec::new(),
            reviewed_at: now,
            sweep: Sweep::new(now),
        }
    }

    pub fn id(&self) -> i32 {
        self.id
    }

    pub(super) fn partition_count(&self) -> usize {
        self.slot_of.len()
    }

    /// Notified when an idle partition has made progress that a fetch must see.
    pub(super) fn progress(&self) -> Arc<Notify> {
        Arc::clone(&self.signals.added)
    }

    /// Adds or updates the partitions of a request, and sets their slots.
    pub(super) fn want_all(&mut self, partitions: &mut [WantedPartition]) {
        // New partitions of a topic share one copy of its name.
        let mut topic = Text::default();
        for wanted in partitions {
            if let Some(&slot) = self.slot_of.get(&wanted.key) {
                wanted.slot = slot;
                if let Some(cached) = self.cached(slot)
                    && std::mem::replace(&mut cached.wanted.params, wanted.params) != wanted.params
                {
                    self.activate(slot);
                }
                continue;
            }
            if wanted.key.topic != topic {
                topic = wanted.key.topic.detach();
            }
            let key = FetchPartitionKey { topic: topic.clone(), ..wanted.key };
            wanted.slot = self.add(key, wanted.params);
        }
    }

    fn add(&mut self, key: FetchPartitionKey, params: PartitionFetchParams) -> usize {
        let slot = self.free_slots.pop().unwrap_or(self.slots.len());
        let known = self.slot_of.insert(key.clone(), slot);
        assert!(known.is_none(), "a partition has two slots");
        assert!(self.cached(slot).is_none(), "a free slot has a partition");
        self.next_turn += 1;
        let cached = Some(CachedPartition {
            wanted: WantedPartition { key, params, slot },
            sent: None,
            turn: self.next_turn,
            is_idle: false,
            has_sent_records: false,
            deferral: Deferral::None,
            urgent: Watch::default(),
            deferred: Watch::default(),
        });
        match self.slots.get_mut(slot) {
            Some(free) => *free = cached,
            None => self.slots.push(cached),
        }
        self.active.push(slot);
        slot
    }

    pub(super) fn forget_all(&mut self, keys: &[FetchPartitionKey]) {
        for key in keys {
            if let Some(slot) = self.slot_of.remove(key)
                && let Some(cached) = self.slots.get_mut(slot)
            {
                *cached = None;
                self.free_slots.push(slot);
            }
        }
        // A follower's session outlives large topics.
        if !keys.is_empty() && self.free_slots.len() > self.slot_of.len().max(KEPT_FREE_SLOTS) {
            self.release_free_slots();
        }
        assert_eq!(self.slot_of.len() + self.free_slots.len(), self.slots.len(), "a slot is lost");
    }

    /// Releases the memory of the slots after the last partition.
    fn release_free_slots(&mut self) {
        let end = self.slots.iter().rposition(Option::is_some).map_or(0, |last| last + 1);
        if end <= self.slots.len() / 2 {
            self.slots.truncate(end);
            self.free_slots.retain(|slot| *slot < end);
            self.slots.shrink_to_fit();
            self.free_slots.shrink_to_fit();
            self.slot_of.shrink_to_fit();
        }
    }

    /// The number of partitions that the session holds memory for.
    pub(super) fn slot_count(&self) -> usize {
        self.slots.len()
    }

    fn cached(&mut self, slot: usize) -> Option<&mut CachedPartition> {
        self.slots.get_mut(slot)?.as_mut()
    }

    /// Makes fetches visit a slot's partition. Returns it if it was idle.
    fn activate(&mut self, slot: usize) -> Option<&WantedPartition> {
        let cached = self.slots.get_mut(slot)?.as_mut().filter(|cached| cached.is_idle)?;
        cached.is_idle = false;
        self.active.push(slot);
        Some(&cached.wanted)
    }

    pub(super) fn activate_all(&mut self) {
        for slot in 0..self.slots.len() {
            self.activate(slot);
        }
    }

    /// Activates the partitions that the periodic sweep is due to visit.
    pub(super) fn activate_swept(&mut self, max_interval: Duration, now: Instant) {
        let count = self.slots.len();
        for slot in self.sweep.step(count, sweep_interval(count).min(max_interval), now) {
            self.activate(slot);
        }
    }

    /// Activates the idle partitions that have made progress, and passes them to `activated`.
    /// Deferred changes are reviewed if that was last done `delay` ago; zero takes them all.
    pub(super) fn activate_changed(
        &mut self,
        delay: Duration,
        now: Instant,
        mut activated: impl FnMut(&WantedPartition),
    ) {
        let mut urgent = std::mem::take(&mut self.spare);
        std::mem::swap(&mut urgent, &mut *self.signals.urgent.lock());
        for slot in urgent.drain(..) {
            let Some(cached) = self.cached(slot) else { continue };
            cached.urgent.is_armed = false;
            self.activate(slot).into_iter().for_each(&mut activated);
        }
        self.spare = urgent;
        if delay.is_zero()
            || self.due.is_empty() && now.saturating_duration_since(self.reviewed_at) >= delay
        {
            self.reviewed_at = now;
            self.review_deferred(delay.is_zero());
        }
        let is_late = now.saturating_duration_since(self.reviewed_at) >= delay;
        let left = if is_late { 0 } else { self.due.len().saturating_sub(MAX_DUE) };
        for slot in self.due.split_off(left) {
            let Some(cached) = self.cached(slot) else { continue };
            // The slot may have been queued without its watcher, which must not be listed twice.
            (cached.deferred, cached.deferral) = (Watch::default(), Deferral::Due);
            self.activate(slot).into_iter().for_each(&mut activated);
        }
    }

    /// Makes deferred changes due, unless their partition's next records will probably carry them.
    fn review_deferred(&mut self, takes_all: bool) {
        let mut queue = std::mem::take(&mut *self.signals.deferred.lock());
        queue.sort_unstable();
        queue.dedup();
        queue.retain(|slot| {
            let Some(cached) = self.slots.get_mut(*slot).and_then(Option::as_mut) else {
                return false;
            };
            let stays = std::mem::take(&mut cached.has_sent_records) && !takes_all;
            cached.deferral = Deferral::Queued;
            if !stays {
                self.due.push(*slot);
            }
            stays
        });
        self.signals.deferred.lock().append(&mut queue);
    }

    /// The partitions that are not idle, in the order of reading.
    pub(super) fn active_partitions(&mut self) -> Vec<WantedPartition> {
        let slots = &self.slots;
        let active = |slot: &usize| slots.get(*slot)?.as_ref().filter(|cached| !cached.is_idle);
        self.active.retain(|slot| active(slot).is_some());
        self.active.sort_unstable_by_key(|slot| active(slot).map(|cached| cached.turn));
        self.active.dedup();
        assert!(self.active.len() <= self.slot_of.len(), "a partition would be read twice");
        self.active.iter().filter_map(active).map(|cached| cached.wanted.clone()).collect()
    }

    /// Makes fetches skip a partition until one of `lists` is woken or the client changes its
    /// parameters. Returns false if it has something to report.
    ///
    /// `current_offsets` returns the partition's offsets, or `None` if it must be read again.
    pub fn mark_idle(
        &mut self,
        wanted: &WantedPartition,
        lists: WatchedLists<'_>,
        current_offsets: impl FnOnce() -> Option<SentOffsets>,
    ) -> bool {
        let (slot, signals) = (wanted.slot, &self.signals);
        // Another request of the session may have changed the slot since the partition was read.
        let cached = self.slots.get_mut(slot).and_then(Option::as_mut);
        let Some(cached) = cached.filter(|cached| cached.wanted == *wanted) else { return false };
        let Some(sent) = cached.sent.filter(|_| cached.deferral != Deferral::Due) else {
            return false;
        };
        let watcher = |is_urgent| SlotWatcher { slot, is_urgent, signals: Arc::clone(signals) };
        cached.urgent.arm(lists.urgent, || watcher(true));
        if let Some(list) = lists.deferred.filter(|_| cached.deferral == Deferral::None) {
            cached.deferred.arm(&[list], || watcher(false));
        }
        // Only now, so that progress is either seen here or reported to a watcher.
        let Some(offsets) = current_offsets() else {
            // The partition may have been replaced, and its lists would never be woken again.
            (cached.urgent, cached.deferred) = Default::default();
            return false;
        };
        if offsets != sent {
            if lists.deferred.is_none() {
                return false;
            }
            if std::mem::replace(&mut cached.deferral, Deferral::Queued) == Deferral::None {
                signals.deferred.lock().push(slot);
            }
        }
        cached.is_idle = true;
        true
    }

    /// Records a partition's state for a response. Returns true if it has changed since the last
    /// response, so that the partition must be included.
    pub fn update(&mut self, wanted: &WantedPartition, update: PartitionUpdate) -> bool {
        self.next_turn += 1;
        let turn = self.next_turn;
        let Some(cached) = self.cached(wanted.slot).filter(|it| it.wanted.key == wanted.key) else {
            return true;
        };
        // The client must also learn when the error or the divergence is over.
        let sent = (!update.must_include).then_some(update.offsets);
        let before = std::mem::replace(&mut cached.sent, sent);
        if cached.deferral == Deferral::Due {
            cached.deferral = Deferral::None;
        }
        if update.has_records {
            (cached.turn, cached.has_sent_records) = (turn, true);
        }
        let has_changed = update.has_records || update.must_include || before != sent;
        if has_changed {
            self.activate(wanted.slot);
        }
        has_changed
    }
}
