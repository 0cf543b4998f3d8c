//! The partitions of one fetch session, and which of them a fetch must visit. A fetch without a
//! session has one of its own, which ends with it.
//!
//! A fetch skips the *idle* partitions: those that had nothing to report, and that neither the
//! client nor the partition has signalled a change for. So its cost depends on the traffic, not on
//! the size of the session. A slot becomes idle only by a visit that began while it was watched,
//! after its signals were taken. Progress is therefore either seen by that visit or signalled.
//!
//! A follower rarely needs a new high watermark at once, and usually gets it with the partition's
//! next records. Such a change is therefore *deferred*: it wakes no fetch, and is reported with
//! others once the partition has had no records for a short time, or when a fetch times out. It
//! needs no signal, because the high watermark can move only while it is below the log end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use milena_protocol::api::fetch::{FetchForgottenTopic, FetchTopic};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_runtime::security::Requester;

use super::super::partition::Partition;
use super::super::slot_signals::SlotSignals;
use super::super::sweep::{Sweep, sweep_interval};
use super::slot::{
    Deferral, FetchInterest, FetchSlot, FetchTopicKey, PartitionFetchParams, SentOffsets, SlotId,
    UNRESOLVED,
};

/// How often deferred changes are reviewed while responses are being sent. A change is reported at
/// the first review that no records have preceded.
pub(super) const OFFSETS_DELAY: Duration = Duration::from_millis(200);
/// A response reports at most this many deferred changes, unless its fetch has timed out or the
/// next review is due.
const MAX_DUE: usize = 128;
/// A session may keep this many free slots for later partitions.
const KEPT_FREE_SLOTS: usize = 256;
/// A slot with its entries in the index and the lists.
pub(super) const SLOT_BYTES: usize = size_of::<FetchSlot>() + 48;
/// A topic with its key and the first node of its index, without its name.
pub(super) const TOPIC_BYTES: usize = 320;

/// What decides, besides the requester, which partitions a fetch may read and how it watches them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchAccess {
    /// The replica id of the request.
    pub replica: NodeId,
    /// Whether it claims to be a follower without that permission.
    pub is_impostor: bool,
    /// The version of the ACLs, read before any authorization.
    pub security_version: u64,
    pub interest: FetchInterest,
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

/// The partitions that one client fetches.
#[derive(Debug)]
pub struct FetchSession {
    pub(super) id: i32,
    pub(super) is_incremental: bool,
    by_id: bool,
    /// For whom the partitions were resolved. Only a cached session needs it.
    requester: Option<Requester>,
    access: FetchAccess,
    slots: Vec<Option<FetchSlot>>,
    free_slots: Vec<SlotId>,
    /// Ordered, so that no choice of keys makes a lookup slow.
    topics: BTreeMap<Arc<FetchTopicKey>, TopicSlots>,
    /// The memory of `topics`.
    topic_bytes: usize,
    next_turn: u64,
    /// Each slot that is not idle, once. Until [`Self::remove_idle`], also those that just became
    /// idle.
    active: Vec<SlotId>,
    signals: SlotSignals,
    /// The slots whose deferred changes the next review considers.
    deferred: Vec<SlotId>,
    /// The slots whose deferred changes the next responses report.
    due: Vec<SlotId>,
    reviewed_at: Instant,
    sweep: Sweep,
}

#[derive(Debug)]
struct TopicSlots {
    key: Arc<FetchTopicKey>,
    by_index: BTreeMap<PartitionIndex, SlotId>,
}

fn topic_bytes(key: &FetchTopicKey) -> usize {
    match key {
        FetchTopicKey::Name(name) => TOPIC_BYTES + name.len(),
        FetchTopicKey::Id(_) => TOPIC_BYTES,
    }
}

#[inline]
fn find(slots: &mut [Option<FetchSlot>], id: SlotId) -> Option<&mut FetchSlot> {
    slots.get_mut(id.0 as usize)?.as_mut()
}

/// The steps of a fetch.
impl FetchSession {
    /// Its id; 0 if it ends with this fetch.
    #[inline]
    pub fn id(&self) -> i32 {
        self.id
    }

    /// Whether the response has only the partitions that have changed.
    #[inline]
    pub fn is_incremental(&self) -> bool {
        self.is_incremental
    }

    #[inline]
    pub fn partition_count(&self) -> usize {
        self.slots.len() - self.free_slots.len()
    }

    /// The slots to visit, in order.
    #[inline]
    pub fn active(&self) -> &[SlotId] {
        &self.active
    }

    /// A slot that has been active during this fetch.
    #[inline]
    pub fn slot(&self, id: SlotId) -> &FetchSlot {
        self.slots[id.0 as usize].as_ref().expect("only a new request frees a slot")
    }

    /// Sets the result of looking up a slot's partition.
    pub fn set_partition(&mut self, id: SlotId, partition: Result<Arc<Partition>, ErrorCode>) {
        let Some(slot) = find(&mut self.slots, id) else { return };
        slot.unwatch(id, &self.signals);
        (slot.partition, slot.is_in_sync) = (partition, false);
        slot.activate(id, &mut self.active);
    }

    /// Sets [`FetchSlot::is_in_sync`].
    #[inline]
    pub fn set_in_sync(&mut self, id: SlotId, is_in_sync: bool) {
        if let Some(slot) = find(&mut self.slots, id) {
            slot.is_in_sync = is_in_sync;
        }
    }

    /// Makes all active partitions signal their later progress. Returns whether some did not yet.
    pub fn watch_active(&mut self) -> bool {
        let mut has_added = false;
        for &id in &self.active {
            if let Some(slot) = find(&mut self.slots, id).filter(|it| it.watched.is_none()) {
                slot.watch(id, self.access.interest, &mut self.signals);
                has_added = true;
            }
        }
        has_added
    }

    /// Ready if a watched partition may have made progress since its signals were last taken.
    pub fn poll_progress(&self, context: &Context<'_>) -> Poll<()> {
        self.signals.poll(context)
    }

    /// Activates the partitions that have signalled, and replaces `signalled` with their slots.
    /// They stay watched, so the wait can continue once these are checked.
    pub fn take_signalled(&mut self, signalled: &mut Vec<SlotId>) {
        signalled.clear();
        self.activate_signalled(|id| signalled.push(id));
        for &id in signalled.iter() {
            if let Some(slot) = find(&mut self.slots, id).filter(|it| it.watched.is_none()) {
                slot.watch(id, self.access.interest, &mut self.signals);
            }
        }
    }

    /// Activates the partitions that have changed during a wait. After the last wait, that includes
    /// all whose report was deferred.
    pub fn resume(&mut self, is_last: bool, now: Instant) {
        if is_last {
            self.signals.stop_waiting();
        }
        self.activate_changed(if is_last { Duration::ZERO } else { OFFSETS_DELAY }, now);
    }

    /// Makes fetches skip a partition in which a visit has found nothing to read, until it signals
    /// or the client changes its parameters. Returns false if it must stay active.
    /// Call [`Self::remove_idle`] before anything that activates slots.
    #[inline]
    pub fn mark_idle(&mut self, id: SlotId, offsets: SentOffsets) -> bool {
        let Some(slot) = find(&mut self.slots, id) else { return false };
        let (Some(sent), Some(interest)) = (slot.sent, slot.watched) else { return false };
        let (has_changed, defers) = (offsets != sent, interest == FetchInterest::LogEnd);
        // DeleteRecords waits until the followers know the new start.
        let has_new_start = offsets.log_start_offset != sent.log_start_offset;
        if has_changed && (!defers || has_new_start || slot.deferral == Deferral::Due) {
            return false;
        }
        if defers && slot.deferral != Deferral::Queued {
            slot.deferral = Deferral::None;
            if has_changed || offsets.high_watermark < slot.params.fetch_offset {
                slot.deferral = Deferral::Queued;
                self.deferred.push(id);
            }
        }
        slot.is_idle = true;
        true
    }

    /// Removes the slots that have become idle from [`Self::active`].
    pub fn remove_idle(&mut self) {
        self.active.retain(|id| find(&mut self.slots, *id).is_some_and(|slot| !slot.is_idle));
    }

    /// Records a partition's state for a response. Returns true if it has changed since the last
    /// response, so that the partition must be included.
    #[inline]
    pub fn update(&mut self, id: SlotId, update: PartitionUpdate) -> bool {
        let Some(slot) = find(&mut self.slots, id) else { return true };
        // The client must also learn when the error or the divergence is over.
        let sent = (!update.must_include).then_some(update.offsets);
        let before = std::mem::replace(&mut slot.sent, sent);
        if slot.deferral == Deferral::Due {
            slot.deferral = Deferral::None;
        }
        if update.has_records {
            self.next_turn += 1;
            (slot.turn, slot.has_sent_records) = (self.next_turn, true);
        }
        update.has_records || update.must_include || before != sent
    }
}

/// The changes between two fetches.
impl FetchSession {
    pub(super) fn new(by_id: bool, access: FetchAccess, capacity: usize, now: Instant) -> Self {
        Self {
            id: 0,
            is_incremental: false,
            by_id,
            requester: None,
            access,
            slots: Vec::with_capacity(capacity),
            free_slots: Vec::new(),
            topics: BTreeMap::new(),
            topic_bytes: 0,
            next_turn: 0,
            active: Vec::with_capacity(capacity),
            signals: SlotSignals::default(),
            deferred: Vec::new(),
            due: Vec::new(),
            reviewed_at: now,
            sweep: Sweep::new(now),
        }
    }

    /// The memory of its topics and partitions.
    pub(super) fn size_bytes(&self) -> usize {
        self.slots.len() * SLOT_BYTES + self.topic_bytes
    }

    /// Releases all partitions, unless they were resolved with the same permissions. Any client can
    /// name any session.
    pub(super) fn set_access(&mut self, requester: &Requester, access: FetchAccess) {
        if self.access != access || self.requester.as_ref() != Some(requester) {
            self.release(|_| true);
            (self.requester, self.access) = (Some(requester.clone()), access);
        }
    }

    /// Drops some partitions, so that the next request looks them up again.
    #[cold]
    pub(super) fn release(&mut self, is_released: fn(&Partition) -> bool) {
        for id in (0..self.slots.len() as u32).map(SlotId) {
            let slot = find(&mut self.slots, id);
            if slot.is_some_and(|slot| slot.partition.as_deref().is_ok_and(is_released)) {
                self.set_partition(id, Err(UNRESOLVED));
            }
        }
    }

    /// Adds partitions that no later request refers to. A repeated one is read again.
    pub(super) fn want_once(&mut self, topic: FetchTopic) {
        let key = FetchTopicKey::new(self.by_id, topic.topic, topic.topic_id).detach();
        for wanted in &topic.partitions {
            let params = PartitionFetchParams::new(wanted, self.access.interest);
            self.active.push(SlotId(self.slots.len() as u32));
            self.slots.push(Some(FetchSlot::new(Arc::clone(&key), wanted.partition, params, 0)));
        }
    }

    /// Adds or updates the partitions of a topic.
    pub(super) fn want(&mut self, topic: FetchTopic) {
        let key = FetchTopicKey::new(self.by_id, topic.topic, topic.topic_id);
        let known = match self.topics.get_mut(&key) {
            Some(known) => known,
            None if topic.partitions.is_empty() => return,
            None => {
                self.topic_bytes += topic_bytes(&key);
                let key = key.detach();
                let entry = self.topics.entry(Arc::clone(&key));
                entry.or_insert(TopicSlots { key, by_index: BTreeMap::new() })
            }
        };
        for wanted in &topic.partitions {
            let params = PartitionFetchParams::new(wanted, self.access.interest);
            if let Some(&id) = known.by_index.get(&wanted.partition) {
                if let Some(slot) = find(&mut self.slots, id).filter(|it| it.params != params) {
                    (slot.params, slot.was_requested) = (params, true);
                    slot.activate(id, &mut self.active);
                }
                continue;
            }
            let id = self.free_slots.pop().unwrap_or_else(|| {
                self.slots.push(None);
                SlotId(self.slots.len() as u32 - 1)
            });
            self.next_turn += 1;
            let slot = FetchSlot::new(known.key.clone(), wanted.partition, params, self.next_turn);
            let replaced = self.slots[id.0 as usize].replace(slot);
            assert!(replaced.is_none(), "a free slot has a partition");
            known.by_index.insert(wanted.partition, id);
            self.active.push(id);
        }
    }

    pub(super) fn forget_all(&mut self, topics: Vec<FetchForgottenTopic>) {
        for topic in topics {
            let key = FetchTopicKey::new(self.by_id, topic.topic, topic.topic_id);
            let Some(known) = self.topics.get_mut(&key) else { continue };
            for id in topic.partitions.iter().filter_map(|index| known.by_index.remove(index)) {
                let mut slot = self.slots[id.0 as usize].take().expect("a known slot is not free");
                slot.unwatch(id, &self.signals);
                self.free_slots.push(id);
            }
            if known.by_index.is_empty() {
                self.topics.remove(&key);
                self.topic_bytes -= topic_bytes(&key);
            }
        }
        for list in [&mut self.active, &mut self.deferred, &mut self.due] {
            list.retain(|id| find(&mut self.slots, *id).is_some());
        }
        // A follower's session outlives large topics.
        if self.free_slots.len() > self.partition_count().max(KEPT_FREE_SLOTS) {
            self.release_free_slots();
        }
    }

    /// Releases the memory of the slots after the last partition.
    fn release_free_slots(&mut self) {
        let end = self.slots.iter().rposition(Option::is_some).map_or(0, |last| last + 1);
        if end <= self.slots.len() / 2 {
            self.slots.truncate(end);
            self.free_slots.retain(|id| (id.0 as usize) < end);
            self.slots.shrink_to_fit();
            self.free_slots.shrink_to_fit();
        }
    }

    /// Activates the partitions that a request visits although it does not name them. A sweep
    /// visits each within `max_sweep_interval`.
    pub(super) fn activate_unnamed(&mut self, max_sweep_interval: Duration, now: Instant) {
        // Deferred changes cost less when a waiting fetch takes them, so that comes first.
        self.activate_changed(2 * OFFSETS_DELAY, now);
        let count = self.slots.len();
        let interval = sweep_interval(count).min(max_sweep_interval);
        // A visit since the last sweep replaces this one, which at most doubles the interval.
        let may_skip = 2 * interval < max_sweep_interval;
        for index in self.sweep.step(count, interval, now) {
            if let Some(slot) = &mut self.slots[index]
                && !(std::mem::take(&mut slot.was_requested) && may_skip)
            {
                slot.activate(SlotId(index as u32), &mut self.active);
            }
        }
        assert!(self.active.len() <= self.partition_count(), "a partition would be read twice");
        self.active.sort_unstable_by_key(|id| find(&mut self.slots, *id).map_or(0, |it| it.turn));
    }

    /// Takes the signals, and passes each of their slots to `report`.
    fn activate_signalled(&mut self, mut report: impl FnMut(SlotId)) {
        self.signals.take(|slot, has_lapsed| {
            let id = SlotId(slot);
            let Some(slot) = find(&mut self.slots, id) else { return };
            if has_lapsed {
                slot.unwatch(id, &self.signals);
            }
            slot.is_in_sync = false;
            slot.activate(id, &mut self.active);
            report(id);
        });
    }

    /// Activates the idle partitions that have made progress. Deferred changes are reviewed if that
    /// was last done `delay` ago; zero takes them all.
    fn activate_changed(&mut self, delay: Duration, now: Instant) {
        self.activate_signalled(|_| {});
        if self.access.interest != FetchInterest::LogEnd {
            return;
        }
        let mut is_late = now.saturating_duration_since(self.reviewed_at) >= delay;
        if delay.is_zero() || self.due.is_empty() && is_late {
            (self.reviewed_at, is_late) = (now, delay.is_zero());
            self.review_deferred(delay.is_zero());
        }
        let left = if is_late { 0 } else { self.due.len().saturating_sub(MAX_DUE) };
        for id in self.due.drain(left..) {
            let Some(slot) = find(&mut self.slots, id) else { continue };
            slot.deferral = Deferral::Due;
            slot.activate(id, &mut self.active);
        }
    }

    /// Makes deferred changes due, unless their partition's next records will probably carry them.
    fn review_deferred(&mut self, takes_all: bool) {
        self.deferred.retain(|id| {
            let Some(slot) = find(&mut self.slots, *id) else { return false };
            let stays = std::mem::take(&mut slot.has_sent_records) && !takes_all;
            if !stays {
                self.due.push(*id);
            }
            stays
        });
    }
}

impl Drop for FetchSession {
    fn drop(&mut self) {
        for (id, slot) in (0..).map(SlotId).zip(&mut self.slots) {
            slot.iter_mut().for_each(|slot| slot.unwatch(id, &self.signals));
        }
    }
}
