//! Derives a fault schedule from a seed. The plan is made up front, so it does not depend on the
//! course of the run.
//!
//! Faults stay within the durability guarantee: at most `min.insync.replicas` − 1 nodes lose data
//! at a time. Whether an earlier loss has been repaired is known only at run time (`run`), so a
//! fault that would exceed the limit is downgraded to a kill.

use std::time::Duration;

use milena_seeds::Rng;

/// The number of nodes in the cluster.
pub const NODES: usize = 3;
/// How long faults are injected.
pub const FAULT_PERIOD: Duration = Duration::from_secs(25);
/// The maximum latency of a healthy link, in milliseconds.
pub const FAST_MILLIS: u64 = 8;
/// The downtime of a process that is restarted immediately.
const DOWN: Duration = Duration::from_millis(10);
/// The delay before the first fault, which lets the cluster form and clients produce.
const FIRST_AT: Duration = Duration::from_secs(2);

pub type NodeIndex = usize;

/// A fault, or the repair of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The process is killed. Its machine refuses connections until it restarts.
    Kill(NodeIndex),
    /// The process shuts down gracefully and hands over its leaderships.
    Stop(NodeIndex),
    /// The machine loses power and all unsynced writes, and does not respond until it restarts.
    CutPower(NodeIndex),
    /// The process restarts.
    Start(NodeIndex),
    /// Traffic between two nodes is held back, as in a network partition that TCP survives.
    Hold(NodeIndex, NodeIndex),
    /// The held traffic is delivered.
    Release(NodeIndex, NodeIndex),
    /// A node is cut off from all nodes and clients.
    Isolate(NodeIndex),
    /// The node is reconnected, and the held traffic is delivered.
    Rejoin(NodeIndex),
    /// Traffic between two nodes is dropped.
    Drop(NodeIndex, NodeIndex),
    /// Traffic from the first node to the second is dropped.
    DropOneWay(NodeIndex, NodeIndex),
    /// Traffic is no longer dropped.
    Repair(NodeIndex, NodeIndex),
    /// Messages between two nodes have this latency, in milliseconds.
    Slow(NodeIndex, NodeIndex, u64),
    /// The node's disk is full.
    Fill(NodeIndex),
    /// The node's disk has free space again.
    Empty(NodeIndex),
    /// An operation on the node's disk fails after this many steps.
    FailStep(NodeIndex, u64),
    /// A write is torn after this many steps, and the node loses power.
    TearStep(NodeIndex, u64),
}

/// A fault and its time, measured from when the cluster starts serving.
pub type ScheduledFault = (Duration, Fault);

/// Returns the fault schedule of a seed.
#[must_use]
pub fn faults_for_seed(seed: u64) -> Vec<ScheduledFault> {
    let mut planner = FaultPlanner { rng: Rng::new(seed), plan: Vec::new() };
    let mut at = FIRST_AT;
    while at < FAULT_PERIOD {
        planner.add(at);
        at += Duration::from_millis(planner.rng.within(200, 4_000));
    }
    planner.plan.sort_by_key(|(at, _)| *at);
    planner.plan
}

struct FaultPlanner {
    rng: Rng,
    plan: Vec<ScheduledFault>,
}

impl FaultPlanner {
    fn add(&mut self, at: Duration) {
        let node = self.rng.below(NODES as u64) as NodeIndex;
        let other = (node + 1 + self.rng.below(NODES as u64 - 1) as NodeIndex) % NODES;
        let until = at + Duration::from_millis(self.rng.within(50, 6_000));
        match self.rng.below(16) {
            0..3 => self.add_fault_and_repair(at, until, Fault::Kill(node), Fault::Start(node)),
            14 => self.add_fault_and_repair(at, until, Fault::Stop(node), Fault::Start(node)),
            3..5 => self.add_fault_and_repair(at, until, Fault::CutPower(node), Fault::Start(node)),
            5 => {
                let torn = Fault::TearStep(node, self.rng.within(1, 60));
                self.add_fault_and_repair(at, until, torn, Fault::Start(node));
            }
            6 => self.add_fault_and_repair(
                at,
                until,
                Fault::Hold(node, other),
                Fault::Release(node, other),
            ),
            7 => self.add_fault_and_repair(at, until, Fault::Isolate(node), Fault::Rejoin(node)),
            8 => self.add_fault_and_repair(
                at,
                until,
                Fault::Drop(node, other),
                Fault::Repair(node, other),
            ),
            9 => self.add_fault_and_repair(
                at,
                until,
                Fault::DropOneWay(node, other),
                Fault::Repair(node, other),
            ),
            10 => {
                let slow = Fault::Slow(node, other, self.rng.within(20, 400));
                self.add_fault_and_repair(at, until, slow, Fault::Slow(node, other, FAST_MILLIS));
            }
            11 => self.add_fault_and_repair(at, until, Fault::Fill(node), Fault::Empty(node)),
            12 => {
                let failing = Fault::FailStep(node, self.rng.within(1, 200));
                self.plan.push((at, failing));
                self.add_fault_and_repair(
                    until,
                    until + DOWN,
                    Fault::Kill(node),
                    Fault::Start(node),
                );
            }
            13 => self.add_cluster_outage(at, until, node),
            _ => self.add_fault_and_repair(at, at + DOWN, Fault::Kill(node), Fault::Start(node)),
        }
    }

    /// Takes all nodes down almost at once. One of them loses its unsynced writes and restarts
    /// first.
    fn add_cluster_outage(&mut self, at: Duration, until: Duration, node: NodeIndex) {
        let others = (0..NODES).filter(|other| *other != node);
        for other in others {
            let moment = Duration::from_millis(self.rng.below(300));
            let later = Duration::from_millis(self.rng.within(1, 4_000));
            self.add_fault_and_repair(
                at + moment,
                until + moment + later,
                Fault::Kill(other),
                Fault::Start(other),
            );
        }
        let last = Duration::from_millis(300);
        self.add_fault_and_repair(
            at + last,
            until + last,
            Fault::CutPower(node),
            Fault::Start(node),
        );
    }

    fn add_fault_and_repair(&mut self, at: Duration, until: Duration, begins: Fault, ends: Fault) {
        self.plan.push((at, begins));
        self.plan.push((until.min(FAULT_PERIOD), ends));
    }
}
