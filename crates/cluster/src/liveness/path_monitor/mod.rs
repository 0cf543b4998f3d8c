//! Finds the brokers whose data this one cannot get, as a stepped machine.
//!
//! An overdue fetch only raises a suspicion, since the leader may be waiting for its disk. Rounds
//! of probes decide. They go to the leader and to two other brokers, and name the overdue fetches,
//! so that those brokers probe both ends at the same time. Nothing is sent without a suspicion.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_protocol::ids::NodeId;

use super::network_hold::PathCondition;
use super::rules::{DefaultDetectorRules, DetectorRules};
use crate::time::MonotonicTime;

/// How long a probe may take, including its connection.
pub const PATH_PROBE_TIMEOUT: Duration = Duration::from_millis(1200);
/// The time between steps while anything is suspected, so that this node notices its own pauses.
const TICK_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest time between the starts of two rounds to one broker.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);
/// A fetch that is overdue by this much raises a suspicion.
const SUSPECT_AFTER: Duration = Duration::from_millis(200);
/// One silent round breaks a path within this time of a fetch that was overdue by as much.
const BLOCKED_AFTER: Duration = Duration::from_secs(1);
/// Otherwise this many in a row do. A demotion ends the overdue fetches, but not the fault.
const BROKEN_ROUNDS: u32 = 3;
/// A fetch that is overdue by this much gets a new connection if probes pass.
const RECONNECT_AFTER: Duration = Duration::from_millis(1500);
/// How long probes continue after a suspicion.
const WATCH_TIME: Duration = Duration::from_secs(5);
/// The number of brokers that are probed besides the suspected ones.
const WITNESSES: usize = 2;
/// Just below TCP's shortest retransmission timeout.
const RETRANSMISSION_DELAY: Duration = Duration::from_millis(180);
/// A path is lossy if this many of its last eight rounds were uneven.
const LOSSY_ROUNDS: u32 = 5;
/// A path is doubtful if this many of its last 32 rounds were uneven.
const DOUBTFUL_ROUNDS: u32 = 3;
/// A path is also doubtful while a round has taken this long.
const DOUBT_AFTER: Duration = Duration::from_millis(600);
/// This node is overloaded if this many of its last eight steps were late. A freeze delays one.
const OVERLOADED_STEPS: u32 = 3;
/// The shortest time between two resignations, since the other voters may be no better off.
const RESIGNATION_INTERVAL: Duration = Duration::from_secs(600);
/// How long a path must work to recover. Each relapse doubles that.
const RECOVERY_TIME: Duration = Duration::from_secs(2);
const MAX_RELAPSES: u32 = 3;
/// How long a path's relapses are remembered after a fault, and its reconnections after a probe.
const MEMORY: Duration = Duration::from_secs(30);

/// The result of simultaneous probes on several connections to one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeRound {
    Even,
    /// Some took much longer than others. A lost packet delays one connection, whereas distance or
    /// a lack of CPU time delays all of them.
    Uneven,
    /// None got a response.
    Silent,
}

impl ProbeRound {
    /// Takes the duration of each probe, without those that ended in an error.
    pub fn of(durations: &[Duration]) -> Self {
        let fastest = durations.iter().copied().min().filter(|it| *it < PATH_PROBE_TIMEOUT);
        let Some(fastest) = fastest else { return Self::Silent };
        let limit = (fastest + RETRANSMISSION_DELAY).max(fastest * 4);
        if durations.iter().any(|it| *it >= limit) { Self::Uneven } else { Self::Even }
    }
}

/// What the driver has observed since the last step.
#[derive(Clone, Debug, Default)]
pub struct PathSample {
    /// The other unfenced brokers.
    pub peers: Vec<NodeId>,
    /// By how much the longest wait for the bytes of a fetch from each leader exceeds
    /// `replica.fetch.wait.max.ms`.
    pub overdue: BTreeMap<NodeId, Duration>,
    /// The same for both ends of the fetches that the probes of other brokers have named.
    pub hints: BTreeMap<NodeId, Duration>,
    /// On a dedicated controller, the brokers whose fetch of the metadata is late.
    pub late: Vec<NodeId>,
    pub rounds: Vec<(NodeId, ProbeRound)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathOutput {
    /// Run a round of probes, and put its result into a later sample.
    Probe(NodeId),
    /// Replace the connections whose fetches from this broker are overdue.
    Reconnect(NodeId),
}

/// Judges the network paths from one broker to the others.
#[derive(Clone, Debug, Default)]
pub struct PathMonitor {
    paths: BTreeMap<NodeId, PathState>,
    blocked_until: MonotonicTime,
    resigned_at: Option<MonotonicTime>,
    deadline: Option<MonotonicTime>,
    /// One bit for each of the last steps, set if it was late.
    late_steps: u32,
    overloaded_until: MonotonicTime,
}

impl PathMonitor {
    pub fn step(&mut self, now: MonotonicTime, sample: &PathSample, outputs: &mut Vec<PathOutput>) {
        let lateness = self.deadline.map_or(Duration::ZERO, |at| now.since(at));
        self.late_steps <<= 1;
        if DefaultDetectorRules::was_paused(lateness) {
            self.late_steps |= 1;
            if count_last(self.late_steps, 8) >= OVERLOADED_STEPS {
                self.overloaded_until = now.plus(WATCH_TIME);
            }
            self.paths.values_mut().for_each(|path| path.paused += lateness);
        }
        self.paths.retain(|_, path| path.is_watched(now) || now.since(path.probed_at) < MEMORY);
        self.raise_suspicions(now, sample);
        self.paths.retain(|id, _| sample.peers.contains(id));
        for (id, round) in &sample.rounds {
            let Some(path) = self.paths.get_mut(id) else { continue };
            if !std::mem::take(&mut path.is_probing) || path.is_void(*round) {
                continue;
            }
            path.record_round(now, *round, now < self.blocked_until);
            let overdue = sample.overdue.get(id).copied().unwrap_or_default();
            if *round != ProbeRound::Silent && path.try_reconnect(now, overdue) {
                outputs.push(PathOutput::Reconnect(*id));
            }
        }
        for (id, path) in &mut self.paths {
            let is_due = !path.is_probing && now.since(path.probed_at) >= ROUND_INTERVAL;
            if is_due && path.is_watched(now) {
                (path.is_probing, path.probed_at, path.paused) = (true, now, Duration::ZERO);
                outputs.push(PathOutput::Probe(*id));
            }
        }
        let is_active = self.paths.values().any(|path| path.is_watched(now))
            || sample.overdue.keys().any(|id| sample.peers.contains(id));
        self.deadline = is_active.then(|| now.plus(TICK_INTERVAL));
    }

    /// When the next step is due; `None` if any time within a second will do.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.deadline
    }

    /// The brokers to which the path is not healthy, in the order of their ids.
    pub fn findings(&self, now: MonotonicTime) -> Vec<(NodeId, PathCondition)> {
        self.paths.iter().filter_map(|(id, path)| Some((*id, path.finding(now)?))).collect()
    }

    /// Whether this node has lately run too slowly to respond to the probes of others in time.
    pub fn is_overloaded(&self, now: MonotonicTime) -> bool {
        now < self.overloaded_until
    }

    /// Whether a dedicated controller that is active should resign now: several of its paths are
    /// faulty, and none that it probes is healthy.
    pub fn try_resign(&mut self, now: MonotonicTime) -> bool {
        let is_healthy = |path: &PathState| path.is_watched(now) && path.finding(now).is_none();
        let is_due = self.findings(now).iter().filter(|(_, it)| it.is_faulty()).count() > 1
            && !self.paths.values().any(is_healthy)
            && self.resigned_at.is_none_or(|at| now.since(at) >= RESIGNATION_INTERVAL);
        if is_due {
            self.resigned_at = Some(now);
        }
        is_due
    }

    fn raise_suspicions(&mut self, now: MonotonicTime, sample: &PathSample) {
        let late = sample.late.iter().map(|id| (id, &SUSPECT_AFTER));
        for (suspect, overdue) in sample.overdue.iter().chain(&sample.hints).chain(late) {
            if *overdue < SUSPECT_AFTER || !sample.peers.contains(suspect) {
                continue;
            }
            if *overdue >= BLOCKED_AFTER {
                self.blocked_until = now.plus(BLOCKED_AFTER);
            }
            let others = sample.peers.iter().filter(|id| *id != suspect);
            for id in others.take(WITNESSES).chain([suspect]) {
                let path = self.paths.entry(*id).or_default();
                if !path.is_watched(now) {
                    (path.uneven_rounds, path.silent_rounds) = (0, 0);
                }
                path.is_optional = !sample.late.is_empty();
                path.watched_until = now.plus(WATCH_TIME);
            }
        }
    }
}

#[derive(Clone, Debug, Default)]
struct PathState {
    condition: Option<PathCondition>,
    watched_until: MonotonicTime,
    is_probing: bool,
    /// Whether silence may be normal: a dedicated controller need not be able to reach brokers.
    is_optional: bool,
    /// When the last round began.
    probed_at: MonotonicTime,
    /// For how long this node itself has not run since then.
    paused: Duration,
    /// One bit for each of the last rounds with a response, set if it was uneven.
    uneven_rounds: u32,
    /// One bit for each of the last rounds, set if it was silent.
    silent_rounds: u32,
    /// When a round last found it broken or lossy.
    faulty_at: MonotonicTime,
    recoveries: u32,
    reconnected_at: MonotonicTime,
    reconnections: u32,
}

impl PathState {
    fn is_watched(&self, now: MonotonicTime) -> bool {
        self.is_probing || self.condition.is_some() || now < self.watched_until
    }

    /// Whether this node's own pauses can explain the result of the last round.
    fn is_void(&self, round: ProbeRound) -> bool {
        match round {
            ProbeRound::Even => false,
            ProbeRound::Uneven => !self.paused.is_zero(),
            ProbeRound::Silent => self.paused > PATH_PROBE_TIMEOUT / 3,
        }
    }

    fn finding(&self, now: MonotonicTime) -> Option<PathCondition> {
        let is_doubtful = count_last(self.uneven_rounds | self.silent_rounds, 3) > 0
            || self.uneven_rounds.count_ones() >= DOUBTFUL_ROUNDS
            || self.is_probing && now.since(self.probed_at) >= DOUBT_AFTER;
        let doubt = (is_doubtful && self.is_watched(now)).then_some(PathCondition::Doubtful);
        self.condition.filter(|it| it.is_faulty()).or(doubt).or(self.condition)
    }

    fn record_round(&mut self, now: MonotonicTime, round: ProbeRound, is_blocked: bool) {
        if now.since(self.faulty_at) >= MEMORY {
            self.recoveries = 0;
        }
        self.silent_rounds = (self.silent_rounds << 1) | u32::from(round == ProbeRound::Silent);
        if round == ProbeRound::Silent {
            // Heavy loss silences a whole round now and then.
            let may_be_loss =
                count_last(self.uneven_rounds, 8) > 1 && count_last(self.silent_rounds, 2) < 2;
            let is_lasting =
                !self.is_optional && self.silent_rounds.trailing_ones() >= BROKEN_ROUNDS;
            if !may_be_loss && (is_blocked || is_lasting || self.condition.is_some()) {
                (self.condition, self.faulty_at) = (Some(PathCondition::Broken), now);
                self.reconnections = 0;
            }
            return;
        }
        self.uneven_rounds = (self.uneven_rounds << 1) | u32::from(round == ProbeRound::Uneven);
        if round == ProbeRound::Uneven {
            self.watched_until = now.plus(WATCH_TIME);
        }
        // A few lucky rounds must not end a finding.
        let limit = if self.condition.is_some() { LOSSY_ROUNDS / 2 } else { LOSSY_ROUNDS };
        if count_last(self.uneven_rounds, 8) >= limit {
            (self.condition, self.faulty_at) = (Some(PathCondition::Lossy), now);
        } else if now.since(self.faulty_at) < RECOVERY_TIME * 2_u32.pow(self.recoveries) {
            self.condition = self.condition.and(Some(PathCondition::Recovering));
        } else if self.condition.take().is_some() {
            self.recoveries = MAX_RELAPSES.min(self.recoveries + 1);
        }
    }

    /// Whether to give up an overdue fetch. The limit doubles each time, so that a leader that is
    /// only slow responds in the end.
    fn try_reconnect(&mut self, now: MonotonicTime, overdue: Duration) -> bool {
        let limit = RECONNECT_AFTER * 2_u32.saturating_pow(self.reconnections);
        let is_due = overdue.min(now.since(self.reconnected_at)) >= limit;
        if is_due {
            self.reconnected_at = now;
            // After a break, the fetch is waiting for TCP's backoff.
            self.reconnections += u32::from(self.condition != Some(PathCondition::Recovering));
        }
        is_due
    }
}

/// Counts the set bits of the latest rounds in a history.
fn count_last(history: u32, rounds: u32) -> u32 {
    (history << (u32::BITS - rounds)).count_ones()
}

#[cfg(test)]
mod tests;
