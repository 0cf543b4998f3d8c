//! The leader's state: how far each replica has fetched, the delayed fetches, and what a majority
//! holds.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_protocol::ids::{NodeId, Offset, Timestamp, Uuid};

use super::input::QuorumEnvelope;
use super::message::{CorrelationId, ReplicaDescription};
use super::rules::QuorumRules;
use super::voters::{ReplicaKey, VoterSet};
use crate::time::{ClockReading, MonotonicTime};

/// An observer that has not fetched for this long is forgotten.
const OBSERVER_SESSION: Duration = Duration::from_secs(300);
/// Upper bound on remembered observers; beyond it the one that has been silent longest is dropped.
const MAX_OBSERVERS: usize = 10_000;

#[derive(Clone, Debug)]
pub struct QuorumLeader {
    me: ReplicaKey,
    pub epoch_start_offset: Offset,
    /// The time from which the silence of voters is measured.
    listening_since: MonotonicTime,
    voters: BTreeMap<NodeId, ReplicaProgress>,
    observers: BTreeMap<ReplicaKey, ReplicaProgress>,
    waiting: BTreeMap<ReplicaKey, DelayedFetch>,
    /// Voters that were sent BeginQuorumEpoch, with the correlation id of the request.
    pub pending_epoch_notices: BTreeMap<NodeId, CorrelationId>,
    /// When BeginQuorumEpoch is sent again to voters that do not fetch.
    pub next_epoch_notice_at: MonotonicTime,
    /// The change of voters that is not committed yet.
    pub change: Option<PendingVoterChange>,
}

#[derive(Clone, Copy, Debug)]
struct ReplicaProgress {
    key: ReplicaKey,
    end_offset: Option<Offset>,
    contact: Option<ClockReading>,
    /// The leader's log end offset at the last fetch.
    leader_end: Offset,
    caught_up: Option<ClockReading>,
    /// The high watermark that it reported in its last fetch, if any.
    high_watermark: Option<Offset>,
}

/// A fetch that waits for new records or a new high watermark.
#[derive(Clone, Debug)]
pub struct DelayedFetch {
    /// The response, complete except for the batches.
    pub response: QuorumEnvelope,
    /// The first offset that the replica wants.
    pub fetch_offset: Offset,
    /// The high watermark that the replica knows.
    pub high_watermark: Option<Offset>,
    /// When it completes even without new data.
    pub deadline: MonotonicTime,
    pub max_bytes: usize,
}

#[derive(Clone, Debug)]
pub struct PendingVoterChange {
    /// The offset of its record.
    pub offset: Offset,
    /// The response to the request, if it is waiting for the commit.
    pub response: Option<QuorumEnvelope>,
}

impl QuorumLeader {
    pub fn new(
        me: ReplicaKey,
        voters: &VoterSet,
        epoch_start_offset: Offset,
        now: ClockReading,
    ) -> Self {
        let mut leader = Self {
            me,
            epoch_start_offset,
            listening_since: now.instant,
            voters: BTreeMap::new(),
            observers: BTreeMap::new(),
            waiting: BTreeMap::new(),
            pending_epoch_notices: BTreeMap::new(),
            next_epoch_notice_at: now.instant,
            change: None,
        };
        leader.set_voters(voters);
        leader
    }

    /// Adopts a new voter set and keeps what is known of each replica.
    pub fn set_voters(&mut self, voters: &VoterSet) {
        let before = std::mem::take(&mut self.voters);
        for (id, progress) in before {
            if !voters.contains(&progress.key) && id != self.me.id {
                self.observers.insert(progress.key, progress);
            }
            self.voters.insert(id, progress);
        }
        self.voters.retain(|id, progress| voters.contains(&progress.key) && *id != self.me.id);
        for key in voters.keys().into_iter().filter(|key| key.id != self.me.id) {
            let observer = self.observers.keys().find(|known| known.matches(&key)).copied();
            let known = observer.and_then(|observer| self.observers.remove(&observer));
            if known.is_some() {
                // Forgets the disk that it replaces. One in use returns with its next fetch.
                self.observers.retain(|other, _| other.id != key.id);
            }
            self.voters.entry(key.id).or_insert(known.unwrap_or(ReplicaProgress::unknown(key)));
        }
        self.pending_epoch_notices.retain(|id, _| voters.voter(*id).is_some());
        let others = voters.ids().filter(|id| *id != self.me.id);
        assert!(others.eq(self.voters.keys().copied()), "the tracked voters differ from the set");
    }

    /// Records a fetch. `end_offset` is the end of what the replica has on stable storage, or none
    /// if its log diverges from the leader's.
    pub fn fetched(
        &mut self,
        key: ReplicaKey,
        end_offset: Option<Offset>,
        leader_end: Offset,
        now: ClockReading,
    ) {
        self.pending_epoch_notices.remove(&key.id);
        let voter = self.voters.get_mut(&key.id).filter(|known| known.key.matches(&key));
        match voter {
            Some(progress) => progress.fetched(key, end_offset, leader_end, now),
            None => {
                let observer = self.observers.entry(key).or_insert(ReplicaProgress::unknown(key));
                observer.fetched(key, end_offset, leader_end, now);
                self.bound_observers();
            }
        }
    }

    /// Counts a configured voter that fetches from another directory than before, once it has
    /// caught up within the last `span` and the old directory has been silent for twice as long.
    /// Until then it is an observer, as is a second node with the id of a live voter.
    pub fn adopt_new_directory(
        &mut self,
        key: ReplicaKey,
        voters: &VoterSet,
        now: MonotonicTime,
        span: Duration,
    ) {
        let is_lost = |known: &ReplicaProgress| {
            known.contact.is_some_and(|contact| now.since(contact.instant) >= 2 * span)
        };
        if voters.contains(&key)
            && self.voters.get(&key.id).is_some_and(is_lost)
            && self.is_caught_up(&key, now, span)
            && let Some(progress) = self.observers.remove(&key)
        {
            self.voters.insert(key.id, progress);
        }
    }

    fn bound_observers(&mut self) {
        if self.observers.len() <= MAX_OBSERVERS {
            return;
        }
        let contact = |progress: &ReplicaProgress| progress.contact.map(|contact| contact.instant);
        let silent = self.observers.values().min_by_key(|progress| contact(progress));
        if let Some(key) = silent.map(|progress| progress.key) {
            self.observers.remove(&key);
        }
    }

    /// The largest offset up to which a majority of the voters has the log on stable storage.
    pub fn majority_end<R: QuorumRules>(&self, voters: &VoterSet, flushed: Offset) -> Offset {
        let end_of = |id: NodeId| {
            if id == self.me.id {
                return flushed;
            }
            self.voters.get(&id).and_then(|known| known.end_offset).unwrap_or(Offset::ZERO)
        };
        let mut ends: Vec<Offset> = voters.ids().map(end_of).collect();
        ends.sort_unstable_by(|a, b| b.cmp(a));
        let place = R::majority(ends.len()).saturating_sub(1);
        ends.get(place).copied().unwrap_or(Offset::ZERO)
    }

    /// When this leader has to resign unless more voters fetch: after `span` without fetches from a
    /// majority. None if the leader alone is a majority.
    pub fn quorum_deadline<R: QuorumRules>(
        &self,
        voters: &VoterSet,
        span: Duration,
    ) -> Option<MonotonicTime> {
        let own = usize::from(voters.contains(&self.me));
        let needed = R::majority(voters.len()).saturating_sub(own);
        let place = needed.checked_sub(1)?;
        let contact = |known: &ReplicaProgress| {
            known.contact.map_or(self.listening_since, |at| at.instant.max(self.listening_since))
        };
        let mut contacts: Vec<MonotonicTime> = self.voters.values().map(contact).collect();
        contacts.sort_unstable_by(|a, b| b.cmp(a));
        contacts.get(place).map(|at| at.plus(span))
    }

    pub fn restart_quorum_timeout(&mut self, now: MonotonicTime) {
        self.listening_since = now;
    }

    pub fn directory_of(&self, id: NodeId) -> Uuid {
        if id == self.me.id {
            return self.me.directory_id;
        }
        self.voters.get(&id).map_or(Uuid::ZERO, |known| known.key.directory_id)
    }

    pub fn silent_voters(&self, since: MonotonicTime) -> Vec<ReplicaKey> {
        let is_silent =
            |known: &&ReplicaProgress| known.contact.is_none_or(|at| at.instant < since);
        self.voters.values().filter(is_silent).map(|known| known.key).collect()
    }

    /// The other voters, the one with the longest log first.
    pub fn successors(&self) -> Vec<ReplicaKey> {
        let mut known: Vec<&ReplicaProgress> = self.voters.values().collect();
        known.sort_by_key(|known| std::cmp::Reverse(known.end_offset));
        known.into_iter().map(|known| known.key).collect()
    }

    pub fn has_majority_contact<R: QuorumRules>(
        &self,
        voters: &VoterSet,
        now: MonotonicTime,
        span: Duration,
    ) -> bool {
        let is_there = |id: &NodeId| {
            let contact = self.voters.get(id).and_then(|known| known.contact);
            *id == self.me.id || contact.is_some_and(|at| now.since(at.instant) <= span)
        };
        voters.ids().filter(is_there).count() >= R::majority(voters.len())
    }

    /// Returns the lowest high watermark reported by the replicas that have fetched within the last
    /// `span`, or `None` if none of them reported one.
    pub fn known_high_watermark(&self, now: MonotonicTime, span: Duration) -> Option<Offset> {
        let replicas = self.voters.values().chain(self.observers.values());
        let is_live = |known: &&ReplicaProgress| {
            known.contact.is_some_and(|contact| now.since(contact.instant) <= span)
        };
        replicas.filter(is_live).filter_map(|known| known.high_watermark).min()
    }

    pub fn is_caught_up(&self, key: &ReplicaKey, now: MonotonicTime, span: Duration) -> bool {
        let caught_up = self.observers.get(key).and_then(|known| known.caught_up);
        caught_up.is_some_and(|at| now.since(at.instant) <= span)
    }

    /// Delays a fetch and returns the earlier delayed fetch of the same replica.
    pub fn delay_fetch(&mut self, key: ReplicaKey, waiting: DelayedFetch) -> Option<DelayedFetch> {
        let voter = self.voters.get_mut(&key.id).filter(|known| known.key.matches(&key));
        if let Some(known) = voter.or(self.observers.get_mut(&key)) {
            known.high_watermark = waiting.high_watermark;
        }
        self.waiting.insert(key, waiting)
    }

    /// Removes and returns the delayed fetches that have new data or have timed out.
    pub fn take_ready_fetches(
        &mut self,
        log_end: Offset,
        high_watermark: Option<Offset>,
        now: MonotonicTime,
    ) -> Vec<DelayedFetch> {
        let is_ready = |waiting: &DelayedFetch| {
            waiting.fetch_offset < log_end
                || waiting.high_watermark < high_watermark
                || waiting.deadline <= now
        };
        let ready = self.waiting.iter().filter(|(_, waiting)| is_ready(waiting));
        let keys: Vec<ReplicaKey> = ready.map(|(key, _)| *key).collect();
        keys.iter().filter_map(|key| self.waiting.remove(key)).collect()
    }

    pub fn into_delayed_responses(self) -> Vec<QuorumEnvelope> {
        let fetches = self.waiting.into_values().map(|waiting| waiting.response);
        fetches.chain(self.change.and_then(|change| change.response)).collect()
    }

    pub fn forget_observers(&mut self, now: MonotonicTime) {
        self.observers.retain(|_, known| {
            known.contact.is_some_and(|at| now.since(at.instant) < OBSERVER_SESSION)
        });
    }

    /// When to act next, apart from [`Self::quorum_deadline`].
    pub fn next_at(&self) -> Option<MonotonicTime> {
        let waiting = self.waiting.values().map(|waiting| waiting.deadline).min();
        let report = (!self.voters.is_empty()).then_some(self.next_epoch_notice_at);
        waiting.into_iter().chain(report).min()
    }

    /// Returns the progress of the voters and observers. For a voter that has never fetched, only
    /// the key is known.
    pub fn describe(
        &self,
        own: ReplicaDescription,
        is_voter: bool,
    ) -> (Vec<ReplicaDescription>, Vec<ReplicaDescription>) {
        let mut voters: Vec<_> = self.voters.values().map(ReplicaProgress::describe).collect();
        let mut observers: Vec<_> =
            self.observers.values().map(ReplicaProgress::describe).collect();
        if is_voter { &mut voters } else { &mut observers }.push(own);
        voters.sort_by_key(|replica| replica.key);
        (voters, observers)
    }
}

impl ReplicaProgress {
    fn unknown(key: ReplicaKey) -> Self {
        Self {
            key,
            end_offset: None,
            contact: None,
            leader_end: Offset::ZERO,
            caught_up: None,
            high_watermark: None,
        }
    }

    fn fetched(
        &mut self,
        key: ReplicaKey,
        end_offset: Option<Offset>,
        leader_end: Offset,
        now: ClockReading,
    ) {
        self.key = key;
        if let Some(end_offset) = end_offset {
            if end_offset >= leader_end {
                self.caught_up = Some(now);
            } else if end_offset >= self.leader_end && self.contact.is_some() {
                // It has everything that the log held at its previous fetch.
                self.caught_up = self.contact;
            }
        }
        self.end_offset = end_offset.or(self.end_offset);
        self.contact = Some(now);
        self.leader_end = leader_end;
    }

    fn describe(&self) -> ReplicaDescription {
        let wall = |at: Option<ClockReading>| at.map_or(Timestamp::NONE, |at| at.wall);
        ReplicaDescription {
            key: self.key,
            log_end_offset: self.end_offset.unwrap_or(Offset::NONE),
            last_fetch_at: wall(self.contact),
            last_caught_up_at: wall(self.caught_up),
        }
    }
}
