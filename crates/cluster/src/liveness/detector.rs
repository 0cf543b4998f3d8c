//! The failure detector of one node, as a stepped machine.
//!
//! ```text
//! last contact ──700 ms──► suspect: three probes ──900 ms──► unresponsive: reported every 300 ms
//! ```
//!
//! Any contact resets the sequence, and so does a pause of this node.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::time::Duration;

use milena_protocol::ids::NodeId;

use super::rules::{DefaultDetectorRules, DetectorRules};
use crate::time::MonotonicTime;

/// Silence after which a peer is probed. A fetch of the metadata log waits at most 500 ms, in
/// Apache Kafka too.
const SUSPECT_AFTER: Duration = Duration::from_millis(700);
/// How long a suspect has to respond to any of its probes.
const PROBE_WINDOW: Duration = Duration::from_millis(900);
/// The time between probes within the window, so that one lost packet decides nothing.
const PROBE_INTERVAL: Duration = Duration::from_millis(300);
/// The time between later probes, which pile up in a frozen process's accept queue.
const LATE_PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// The time between reports: an election may fail, and new partitions may be placed on the peer.
const REPORT_INTERVAL: Duration = Duration::from_millis(300);
/// The longest time between steps while a peer is suspected, so that this node notices its own
/// pauses.
const TICK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DetectorInput {
    /// Watch exactly these peers from now on.
    Watch(BTreeSet<NodeId>),
    /// The [deadline](FailureDetector::deadline) has passed. Harmless at any other time.
    Tick,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DetectorOutput {
    /// Probe the peer, and [record](FailureDetector::record_contact) its response.
    Probe(NodeId),
    /// The peer is frozen or unreachable. Repeated until there is contact again.
    Unresponsive(NodeId),
}

#[derive(Clone, Debug)]
pub struct FailureDetector<R = DefaultDetectorRules> {
    peers: BTreeMap<NodeId, PeerState>,
    deadline: Option<MonotonicTime>,
    rules: PhantomData<R>,
}

#[derive(Clone, Copy, Debug)]
enum PeerState {
    /// In contact; the time of the last one.
    Alive(MonotonicTime),
    Suspect {
        /// When the first probe was sent.
        since: MonotonicTime,
        probe_at: MonotonicTime,
        report_at: MonotonicTime,
    },
}

impl<R> Default for FailureDetector<R> {
    fn default() -> Self {
        Self { peers: BTreeMap::new(), deadline: None, rules: PhantomData }
    }
}

impl<R: DetectorRules> FailureDetector<R> {
    /// Records contact with a peer, if it is watched. This never moves the deadline earlier, so the
    /// driver need not be woken.
    pub fn record_contact(&mut self, now: MonotonicTime, peer: NodeId) {
        if let Some(state) = self.peers.get_mut(&peer) {
            *state = PeerState::Alive(now);
        }
    }

    /// The watched peers that have been silent for long enough to be probed.
    pub fn suspects(&self) -> Vec<NodeId> {
        let suspects = self.peers.iter().filter(|(_, it)| matches!(it, PeerState::Suspect { .. }));
        suspects.map(|(id, _)| *id).collect()
    }

    /// When the next [`DetectorInput::Tick`] is due; none while no peer is watched.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.deadline
    }

    pub fn step(
        &mut self,
        now: MonotonicTime,
        input: DetectorInput,
        outputs: &mut Vec<DetectorOutput>,
    ) {
        if self.deadline.is_some_and(|deadline| R::was_paused(now.since(deadline))) {
            self.peers.values_mut().for_each(|state| *state = PeerState::Alive(now));
        }
        if let DetectorInput::Watch(peers) = input {
            self.watch(now, &peers);
        }
        self.probe(now, outputs);
        self.report(now, outputs);
        let due_at = |state: &PeerState| match *state {
            PeerState::Alive(at) => at.plus(SUSPECT_AFTER),
            PeerState::Suspect { probe_at, report_at, .. } => {
                now.plus(TICK_INTERVAL).min(probe_at).min(report_at)
            }
        };
        self.deadline = self.peers.values().map(due_at).min();
    }

    fn watch(&mut self, now: MonotonicTime, peers: &BTreeSet<NodeId>) {
        self.peers.retain(|id, _| peers.contains(id) && R::keeps_silence());
        for id in peers {
            // This node may have a new role, in which it acts on a verdict differently.
            if let PeerState::Suspect { since, report_at, .. } =
                self.peers.entry(*id).or_insert(PeerState::Alive(now))
            {
                *report_at = since.plus(PROBE_WINDOW);
            }
        }
    }

    fn probe(&mut self, now: MonotonicTime, outputs: &mut Vec<DetectorOutput>) {
        for (id, state) in &mut self.peers {
            if matches!(*state, PeerState::Alive(at) if now.since(at) >= SUSPECT_AFTER) {
                let report_at = now.plus(PROBE_WINDOW);
                *state = PeerState::Suspect { since: now, probe_at: now, report_at };
            }
            if let PeerState::Suspect { since, probe_at, .. } = state
                && *probe_at <= now
            {
                let is_early = now.since(*since) + PROBE_INTERVAL < PROBE_WINDOW;
                *probe_at = now.plus(if is_early { PROBE_INTERVAL } else { LATE_PROBE_INTERVAL });
                outputs.push(DetectorOutput::Probe(*id));
            }
        }
    }

    fn report(&mut self, now: MonotonicTime, outputs: &mut Vec<DetectorOutput>) {
        let is_suspect = |state: &&PeerState| matches!(state, PeerState::Suspect { .. });
        let suspects = self.peers.values().filter(is_suspect).count();
        let may_report = R::may_report(suspects, self.peers.len() + 1);
        for (id, state) in &mut self.peers {
            let PeerState::Suspect { since, probe_at, report_at } = state else { continue };
            if !may_report {
                // When this node's network returns, its peers do not all respond at the same
                // moment, so each needs a whole window with new probes.
                *since = now;
                *probe_at = now.plus(PROBE_INTERVAL).min(*probe_at);
                *report_at = now.plus(PROBE_WINDOW);
            } else if *report_at <= now {
                *report_at = now.plus(REPORT_INTERVAL);
                outputs.push(DetectorOutput::Unresponsive(*id));
            }
        }
    }
}
