//! Decides from the reports of all brokers which ones the partitions continue without.
//!
//! Brokers are held only if every faulty or doubtful path ends at one of them. Otherwise their
//! demotion would cost redundancy and leave the fault.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use milena_protocol::ids::NodeId;

use super::network_hold::{NetworkHold, PathCondition};
use crate::time::MonotonicTime;

/// How long the reports must point to the same brokers, so that all others can report.
const BROKEN_SETTLE_TIME: Duration = Duration::from_millis(400);
/// The same if no path is broken. A lossy path can pass a few probes by chance.
const LOSSY_SETTLE_TIME: Duration = Duration::from_secs(2);
/// Paths that stay broken for this long are avoided even if the remaining ones lose packets.
const OVERRULE_TIME: Duration = Duration::from_secs(6);
/// A fault has lasted at least this long when it is first reported.
const DETECTION_TIME: Duration = Duration::from_secs(1);
/// How long a faulty active controller has to resign, before it tries to commit its own demotion.
const RESIGN_TIME: Duration = Duration::from_millis(700);
/// The most brokers that are held at once. At least half of all brokers remain.
const MAX_HOLDS: usize = 2;

/// One broker's finding about its connections to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathFault {
    pub from: NodeId,
    pub to: NodeId,
    pub condition: PathCondition,
    /// When the controller last got a heartbeat from `to`.
    pub heartbeat_at: MonotonicTime,
}

impl PathFault {
    fn other_end(&self, id: NodeId) -> Option<NodeId> {
        if self.from == id { Some(self.to) } else { (self.to == id).then_some(self.from) }
    }
}

/// All current findings about the paths between unfenced brokers.
#[derive(Clone, Debug)]
pub struct NetworkReports {
    pub controller: NodeId,
    pub broker_count: usize,
    pub faults: Vec<PathFault>,
}

impl NetworkReports {
    fn max_holds(&self) -> usize {
        MAX_HOLDS.min(self.broker_count / 2)
    }

    fn select(&self, is_selected: fn(PathCondition) -> bool) -> Vec<PathFault> {
        self.faults.iter().copied().filter(|it| is_selected(it.condition)).collect()
    }
}

/// Grants and ends the [`NetworkHold`]s on the active controller.
#[derive(Clone, Debug, Default)]
pub struct NetworkArbiter {
    holds: Vec<NetworkHold>,
    /// The brokers at the ends of all faulty and doubtful paths.
    suspects: Suspects,
    /// The same for the broken paths alone.
    unreachable: Suspects,
    /// Since when the active controller itself is blamed.
    controller_blamed_at: Option<MonotonicTime>,
    awaits_resignation: bool,
}

impl NetworkArbiter {
    pub fn update(&mut self, now: MonotonicTime, reports: &NetworkReports) {
        let mut held = self.find_culprits(now, reports);
        let (has_verdict, faulty) = (!held.is_empty(), reports.select(PathCondition::is_faulty));
        let is_widespread = find_covers(&faulty, reports.max_holds()).is_empty();
        // An earlier hold lasts until its paths have recovered, unless it has become useless.
        for hold in &self.holds {
            let is_useless = is_widespread && hold.condition != PathCondition::Broken;
            if !is_useless && !held.contains(&hold.broker) && held.len() < reports.max_holds() {
                held.push(hold.broker);
            }
        }
        let hold_of = |id: &NodeId| self.build_hold(*id, has_verdict, &reports.faults);
        self.holds = held.iter().filter_map(hold_of).collect();
        let is_blamed = self.holds.iter().any(|hold| hold.blames(reports.controller));
        self.controller_blamed_at = is_blamed.then_some(self.controller_blamed_at.unwrap_or(now));
        self.awaits_resignation =
            self.controller_blamed_at.is_some_and(|at| now.since(at) < RESIGN_TIME);
    }

    pub fn holds(&self) -> &[NetworkHold] {
        &self.holds
    }

    /// The holds whose brokers are to lose the ISRs and the leaderships that they still have.
    pub fn due_demotions(&self) -> impl Iterator<Item = &NetworkHold> {
        self.holds.iter().filter(|hold| hold.condition.is_faulty() && !self.awaits_resignation)
    }

    /// Returns the brokers to which the reports have pointed for long enough.
    fn find_culprits(&mut self, now: MonotonicTime, reports: &NetworkReports) -> Vec<NodeId> {
        let unhealthy = reports.select(|it| it != PathCondition::Recovering);
        let broken = reports.select(|it| it == PathCondition::Broken);
        let faulty = reports.select(PathCondition::is_faulty);
        // Only a fault moves a hold. A passing doubt would move it to the other end of its path.
        let current = self.holds.iter().filter(|hold| hold.condition.is_faulty());
        let current: Vec<NodeId> = current.map(|hold| hold.broker).collect();
        let mut suspects = self.choose_cover(reports, &faulty, Some(&current));
        if suspects.is_empty() {
            suspects = self.choose_cover(reports, &unhealthy, None);
        }
        let unreachable = self.choose_cover(reports, &broken, None);
        self.suspects.update(now, suspects);
        self.unreachable.update(now, unreachable);
        let is_confirmed = |id: &NodeId| {
            broken.len() > 1 && unhealthy.iter().filter(|fault| fault.to == *id).count() > 1
        };
        let settle_time = if broken.is_empty() {
            LOSSY_SETTLE_TIME
        } else if matches!(self.suspects.brokers.as_slice(), [only] if is_confirmed(only)) {
            // Two brokers report it, and have no doubts about each other.
            Duration::ZERO
        } else {
            BROKEN_SETTLE_TIME
        };
        if self.suspects.is_settled(now, settle_time, &faulty) {
            self.choose_cover(reports, &faulty, Some(&self.suspects.brokers))
        } else if self.unreachable.is_settled(now, OVERRULE_TIME, &broken) {
            self.unreachable.brokers.clone()
        } else {
            Vec::new()
        }
    }

    /// Returns the fewest brokers at which all faults end, or none if that takes too many. It
    /// prefers those that are held, then those that cannot be reached, and spares the controller.
    fn choose_cover(
        &self,
        reports: &NetworkReports,
        faults: &[PathFault],
        among: Option<&Vec<NodeId>>,
    ) -> Vec<NodeId> {
        let mut covers = find_covers(faults, reports.max_holds());
        covers.retain(|cover| among.is_none_or(|ids| cover.iter().all(|id| ids.contains(id))));
        let best = covers.into_iter().max_by_key(|cover| {
            let held = self.holds.iter().filter(|hold| cover.contains(&hold.broker)).count();
            let unreached = faults.iter().filter(|fault| cover.contains(&fault.to)).count();
            let spares_controller = !cover.contains(&reports.controller);
            (Reverse(cover.len()), held, unreached, spares_controller, cover.clone())
        });
        best.unwrap_or_default()
    }

    /// Returns `None` if nothing is left to hold the broker for.
    fn build_hold(
        &self,
        broker: NodeId,
        has_verdict: bool,
        faults: &[PathFault],
    ) -> Option<NetworkHold> {
        let before = self.holds.iter().find(|hold| hold.broker == broker);
        let suspects = &self.suspects.brokers;
        let (mut peers, mut condition) = (BTreeSet::new(), None);
        for fault in faults {
            let Some(peer) = fault.other_end(broker) else { continue };
            let is_peers_fault = suspects.contains(&peer) && !suspects.contains(&broker);
            // The first doubts become faults a moment later. Further ones must not widen the hold.
            let is_relevant = before.is_none_or(|hold| hold.peers.contains(&peer))
                || has_verdict && fault.condition.is_faulty();
            if is_relevant && !is_peers_fault {
                peers.insert(peer);
                condition = condition.max(Some(fault.condition));
            }
        }
        Some(NetworkHold { broker, peers: peers.iter().copied().collect(), condition: condition? })
    }
}

/// The brokers that the latest reports point to, and since when they do.
#[derive(Clone, Debug, Default)]
struct Suspects {
    brokers: Vec<NodeId>,
    since: MonotonicTime,
}

impl Suspects {
    fn update(&mut self, now: MonotonicTime, brokers: Vec<NodeId>) {
        if brokers != self.brokers {
            *self = Self { brokers, since: now };
        }
    }

    fn is_settled(&self, now: MonotonicTime, time: Duration, faults: &[PathFault]) -> bool {
        // A broker is not to blame for being unable to reach others that have stopped running.
        let is_excuse = |fault: &PathFault| {
            !self.brokers.contains(&fault.to)
                && self.since.since(fault.heartbeat_at) > DETECTION_TIME
        };
        !self.brokers.is_empty() && now.since(self.since) >= time && !faults.iter().any(is_excuse)
    }
}

/// Returns sorted sets of at most `limit` brokers at which all faults end, including all smallest.
fn find_covers(faults: &[PathFault], limit: usize) -> Vec<Vec<NodeId>> {
    let Some(first) = faults.first() else { return vec![Vec::new()] };
    let Some(limit) = limit.checked_sub(1) else { return Vec::new() };
    let mut covers = Vec::new();
    for end in [first.from, first.to] {
        let mut rest = faults.to_vec();
        rest.retain(|fault| fault.other_end(end).is_none());
        for mut cover in find_covers(&rest, limit) {
            cover.insert(cover.partition_point(|id| *id < end), end);
            covers.push(cover);
        }
    }
    covers
}

#[cfg(test)]
mod tests;
