//! Decides from the reports of all brokers which one the partitions continue without.
//!
//! A broker is held only if it is at one end of every faulty path. Otherwise its demotion would
//! cost redundancy and leave the fault. Neither the reports nor the hold are in the metadata log.

use std::time::Duration;

use milena_base::collections::OrdSet;
use milena_protocol::ids::NodeId;

use super::disk_hold::HeldReplica;
use crate::metadata::image::PartitionImage;
use crate::time::MonotonicTime;

/// How long a verdict must stand before it takes effect, so that all brokers can report.
const BROKEN_SETTLE_TIME: Duration = Duration::from_millis(400);
/// The same for packet loss, which brokers detect at different times.
const LOSSY_SETTLE_TIME: Duration = Duration::from_secs(2);
/// A fault has lasted at least this long when it is reported.
const DETECTION_TIME: Duration = Duration::from_millis(1500);
/// How long a faulty active controller has to resign, before it tries to commit its own demotion.
const RESIGN_TIME: Duration = Duration::from_secs(1);

/// The state of the network path to a broker, in order of severity. The numbers are part of the
/// protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathCondition {
    /// It works again, but not yet for long enough.
    Recovering = 0,
    Lossy = 1,
    /// No request of more than one packet gets a response.
    Broken = 2,
}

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

/// The one broker that is kept out of the write path because of the network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkHold {
    pub broker: NodeId,
    /// The brokers at the other ends of its faulty paths.
    pub peers: Vec<NodeId>,
    /// The worst condition of those paths.
    pub condition: PathCondition,
}

impl NetworkHold {
    /// The hold that these faults would give a broker; `None` if it has no part in them.
    fn of(broker: NodeId, faults: &[PathFault]) -> Option<Self> {
        let (mut peers, mut condition) = (OrdSet::new(), None);
        for fault in faults {
            if let Some(peer) = fault.other_end(broker) {
                peers.insert(peer);
                condition = condition.max(Some(fault.condition));
            }
        }
        Some(Self { broker, peers: peers.iter().copied().collect(), condition: condition? })
    }

    /// Returns the held replica of a partition that has both ends of a faulty path.
    pub fn replica_of(&self, partition: &PartitionImage) -> Option<HeldReplica> {
        let has = |id: &NodeId| partition.replicas.contains(id);
        let is_hung = self.condition == PathCondition::Broken;
        (has(&self.broker) && self.peers.iter().any(has))
            .then_some(HeldReplica { broker: self.broker, is_hung })
    }

    /// Whether this node itself is faulty now, and not only its path to one other.
    pub fn blames(&self, node: NodeId) -> bool {
        self.broker == node && self.peers.len() > 1 && self.condition > PathCondition::Recovering
    }
}

/// Grants and ends the [`NetworkHold`] on the active controller.
#[derive(Clone, Debug, Default)]
pub struct NetworkArbiter {
    hold: Option<NetworkHold>,
    /// The broker that the latest reports point to, and since when they do.
    suspect: (Option<NodeId>, MonotonicTime),
    may_demote: bool,
}

impl NetworkArbiter {
    /// Takes all current findings about paths between unfenced brokers.
    pub fn update(&mut self, now: MonotonicTime, controller: NodeId, faults: &[PathFault]) {
        let held = self.hold.as_ref().map(|hold| hold.broker);
        let mut active = faults.to_vec();
        active.retain(|fault| fault.condition > PathCondition::Recovering);
        let suspect = find_suspect(&active, held, controller);
        if suspect != self.suspect.0 {
            self.suspect = (suspect, now);
        }
        let is_broken = active.iter().any(|fault| fault.condition == PathCondition::Broken);
        let settle_time = if is_broken { BROKEN_SETTLE_TIME } else { LOSSY_SETTLE_TIME };
        let age = now.since(self.suspect.1);
        // A broker is not to blame for being unable to reach others that have stopped running.
        let is_excuse = |fault: &PathFault| {
            Some(fault.from) == suspect && self.suspect.1.since(fault.heartbeat_at) > DETECTION_TIME
        };
        let is_settled = age >= settle_time && !active.iter().any(is_excuse);
        // Recovering paths prolong a hold, but start none.
        let held = if active.is_empty() || !is_settled { held } else { suspect };
        self.hold = held.and_then(|broker| NetworkHold::of(broker, faults));
        let may_resign = self.hold.as_ref().is_some_and(|hold| hold.blames(controller));
        self.may_demote = held == suspect && (!may_resign || age >= settle_time + RESIGN_TIME);
    }

    pub fn hold(&self) -> Option<&NetworkHold> {
        self.hold.as_ref()
    }

    /// The hold, if its broker is to lose the ISRs and the leaderships that it still has.
    pub fn due_demotion(&self) -> Option<&NetworkHold> {
        self.hold().filter(|_| self.may_demote)
    }
}

/// Finds the broker at one end of all faults. Of the two ends of a single path, it prefers the one
/// that is held already, then one that cannot be reached, and then spares the active controller.
fn find_suspect(faults: &[PathFault], held: Option<NodeId>, controller: NodeId) -> Option<NodeId> {
    let first = faults.first()?;
    let explains_all = |id: &NodeId| faults.iter().all(|fault| fault.other_end(*id).is_some());
    [first.from, first.to].into_iter().filter(explains_all).max_by_key(|id| {
        (Some(*id) == held, faults.iter().any(|fault| fault.to == *id), *id != controller, *id)
    })
}

#[cfg(test)]
mod tests {
    use super::PathCondition::*;
    use super::*;

    const PATHS: [(i32, i32); 6] = [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)];

    /// Returns the held broker. Node 3 is the active controller.
    fn update(
        arbiter: &mut NetworkArbiter,
        at: u64,
        paths: &[(i32, i32)],
        condition: PathCondition,
    ) -> Option<i32> {
        let fault = |it: &(i32, i32)| PathFault {
            from: NodeId(it.0),
            to: NodeId(it.1),
            condition,
            heartbeat_at: MonotonicTime(at),
        };
        arbiter.update(MonotonicTime(at), NodeId(3), &paths.iter().map(fault).collect::<Vec<_>>());
        arbiter.hold().map(|hold| hold.broker.0)
    }

    #[test]
    fn after_any_change_of_the_faults_the_hold_removes_all_of_them_and_stays() {
        for case in 0..64 * 64_usize {
            let mut arbiter = NetworkArbiter::default();
            for (start, bits) in [(0, case % 64), (10_000, case / 64)] {
                let chosen = (0..6_usize).filter(|index| ((bits >> *index) & 1) == 1);
                let paths: Vec<_> = chosen.map(|index| PATHS[index]).collect();
                let [_, held, later] =
                    [0, 400, 9000].map(|at| update(&mut arbiter, start + at, &paths, Broken));
                let helps = |id: i32| paths.iter().all(|it| it.0 == id || it.1 == id);
                assert_eq!(held.is_some(), bits != 0 && (1..=3).any(helps), "{paths:?}");
                assert!(held.is_none_or(helps) && held == later, "{paths:?}");
            }
        }
    }

    #[test]
    fn equally_lossy_paths_demote_none_although_one_broker_reports_first() {
        let mut arbiter = NetworkArbiter::default();
        for (at, count) in [(0, 2), (1500, 2), (1600, 6), (9000, 6)] {
            assert_eq!(update(&mut arbiter, at, &PATHS[..count], Lossy), None);
        }
    }

    #[test]
    fn a_recovering_path_prolongs_a_hold_but_starts_none() {
        let (mut arbiter, mut at) = (NetworkArbiter::default(), 0);
        let held = [Recovering, Recovering, Broken, Broken, Recovering, Recovering].map(|it| {
            at += 5000;
            update(&mut arbiter, at, &[(2, 1)], it)
        });
        assert_eq!(held, [None, None, None, Some(1), Some(1), Some(1)]);
    }

    #[test]
    fn the_last_running_broker_is_not_blamed_for_frozen_ones() {
        let (from, heartbeat_at) = (NodeId(1), MonotonicTime(0));
        let fault = |to| PathFault { from, to: NodeId(to), condition: Broken, heartbeat_at };
        let mut arbiter = NetworkArbiter::default();
        for at in [3000, 6000] {
            arbiter.update(MonotonicTime(at), NodeId(9), &[fault(2), fault(3)]);
        }
        assert_eq!(arbiter.hold(), None);
    }

    #[test]
    fn a_faulty_controller_has_time_to_resign() {
        let mut arbiter = NetworkArbiter::default();
        let states = [0, 400, 1400].map(|at| {
            (update(&mut arbiter, at, &[(1, 3), (2, 3)], Broken), arbiter.due_demotion().is_some())
        });
        assert_eq!(states, [(None, false), (Some(3), false), (Some(3), true)]);
    }
}
