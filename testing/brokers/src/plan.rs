//! Derives a fault schedule from a seed. The plan is made up front, so it does not depend on the
//! course of the run.
//!
//! Faults stay within the durability guarantee: at most `min.insync.replicas` − 1 nodes lose data
//! at a time. Whether an earlier loss has been repaired is known only at run time (`run`), so a
//! fault that would exceed the limit is downgraded to a kill. All nodes lose power at once only if
//! every record is synced before it is acknowledged.

use std::time::Duration;

use milena_seeds::Rng;

use crate::disk_speed::DiskSpeed;
use crate::shape::ClusterShape;

/// The number of brokers, and of voters.
pub const NODES: usize = 3;
/// How long faults are injected.
pub const FAULT_PERIOD: Duration = Duration::from_secs(25);
/// The maximum latency of a healthy link, in milliseconds.
pub const FAST_MILLIS: u64 = 8;
/// The downtime of a process that is restarted immediately.
const DOWN: Duration = Duration::from_millis(10);
/// The delay before the first fault, which lets the cluster form and clients produce.
const FIRST_AT: Duration = Duration::from_secs(2);
/// How long after a fault all nodes are assumed to have the same metadata again.
const SETTLED_AFTER: Duration = Duration::from_secs(2);
/// Separates the random numbers of a shape's faults, so that the plain schedules stay as they are.
const SHAPE_STREAM: u64 = 0x5a << 56;
/// The limits of a clock's jump in seconds, of which each is as likely.
const JUMP_SECONDS: [u64; 4] = [10, 600, 6 * 3_600, 3 * 86_400];

pub type NodeIndex = usize;
pub type DirectoryIndex = usize;

/// The hosts at the other end of a node's links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remote {
    Node(NodeIndex),
    /// The controller that is active when the fault begins.
    Controller,
    Peers,
    Clients,
}

/// What a power cut does to the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerCut {
    /// All unsynced writes are lost.
    LosesUnsynced,
    /// Any subset of the unsynced sectors is lost.
    Tears,
    /// So are sectors of the last syncs, which the drive had only cached.
    LosesDriveCache,
}

/// The mount in which a process starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mount {
    /// That of the previous process.
    Same,
    /// A new one with the same page cache, as after a container restart.
    New,
    /// The file system was unmounted, which wrote the dirty pages and dropped the others.
    Remounted,
    /// The same, and the kernel is a new one.
    Rebooted,
}

/// A fault, or the repair of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The process is killed. Its machine refuses connections until it restarts.
    Kill(NodeIndex),
    /// The process shuts down gracefully and hands over its leaderships.
    Stop(NodeIndex),
    /// The machine loses power, and does not respond until it restarts.
    CutPower(NodeIndex, PowerCut),
    /// All machines lose power.
    Blackout,
    /// The process restarts.
    Start(NodeIndex, Mount),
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
    /// Traffic between a node and these hosts is dropped.
    Sever(NodeIndex, Remote),
    /// The open connections between a node and these hosts go silent, while new ones work.
    Silence(NodeIndex, Remote),
    /// All links of the node work again, and silent connections deliver what they have held.
    Reconnect(NodeIndex),
    /// The node's wall clock jumps by this many milliseconds.
    Jump(NodeIndex, i64),
    /// Messages between two nodes have this latency, in milliseconds.
    Slow(NodeIndex, NodeIndex, u64),
    /// The node's disks have this speed from now on.
    Disk(NodeIndex, DiskSpeed),
    /// The directory's disk is full.
    Fill(NodeIndex, DirectoryIndex),
    /// The directory's disk has free space again.
    Empty(NodeIndex, DirectoryIndex),
    /// An operation on the directory's disk fails after this many steps.
    FailStep(NodeIndex, DirectoryIndex, u64),
    /// The first sync after this many steps fails, and leaves its pages clean.
    FailSync(NodeIndex, DirectoryIndex, u64),
    /// A write is torn after this many steps, and the node loses power.
    TearStep(NodeIndex, DirectoryIndex, u64),
}

/// A fault and its time, measured from when the cluster starts serving.
pub type ScheduledFault = (Duration, Fault);

/// Returns whether all topics of a seed have `flush.messages=1`. Otherwise only one has.
pub fn syncs_every_record(seed: u64) -> bool {
    seed % 5 == 3
}

/// Returns whether a seed's cluster runs the balancer and the ZooKeeper service.
pub fn has_services(seed: u64) -> bool {
    // An odd modulus, so that these seeds use both group protocols.
    matches!(seed % 7, 1 | 3)
}

/// Returns whether a seed's nodes use the schema registry.
pub fn has_registry(seed: u64) -> bool {
    matches!(seed % 7, 5 | 6)
}

/// Returns whether a seed has slow and hung disks, and demotes their nodes.
pub fn has_slow_disks(seed: u64) -> bool {
    matches!(seed % 11, 3 | 8 | 9)
}

pub fn faults_for_seed(seed: u64, shape: ClusterShape) -> Vec<ScheduledFault> {
    let mut planner = FaultPlanner {
        rng: Rng::new(seed),
        shape,
        shape_rng: Rng::new(seed ^ SHAPE_STREAM),
        plan: Vec::new(),
        syncs_every_record: syncs_every_record(seed),
    };
    if has_slow_disks(seed) {
        planner.add_slow_disks();
    }
    let mut at = FIRST_AT;
    while at < FAULT_PERIOD {
        planner.add(at);
        at = at.max(planner.recovered_at());
        // A verdict on a disk needs some seconds with healthy peers.
        let longest_rest = if has_slow_disks(seed) { 10_000 } else { 4_000 };
        at += Duration::from_millis(planner.rng.within(200, longest_rest));
    }
    if shape.has_own_clocks {
        planner.add_clock_jumps();
    }
    planner.plan.sort_by_key(|(at, _)| *at);
    planner.plan
}

struct FaultPlanner {
    rng: Rng,
    shape: ClusterShape,
    shape_rng: Rng,
    plan: Vec<ScheduledFault>,
    syncs_every_record: bool,
}

impl FaultPlanner {
    fn add(&mut self, at: Duration) {
        let node = self.rng.below(NODES as u64) as NodeIndex;
        let other = (node + 1 + self.rng.below(NODES as u64 - 1) as NodeIndex) % NODES;
        let until = at + Duration::from_millis(self.rng.within(50, 6_000));
        let (node, other) = (node + self.choose_role(), other + self.choose_role());
        if self.shape.has_link_faults && self.shape_rng.one_in(3) {
            return self.add_link_fault(at, until, node, other);
        }
        let has_second = self.shape.has_two_directories && node < NODES;
        let directory = usize::from(has_second && self.shape_rng.one_in(2));
        let start = self.start(node);
        // A broker keeps running without its second directory, so that one fails more often.
        let kind = match directory == 1 && self.shape_rng.one_in(3) {
            true => [11, 12, 16][self.shape_rng.index(3)],
            false => self.rng.below(18),
        };
        let (fault, repair) = match kind {
            0..3 => (Fault::Kill(node), start),
            14 | 15 => (Fault::Stop(node), start),
            3..5 => (Fault::CutPower(node, self.power_cut(at)), start),
            5 => (Fault::TearStep(node, directory, self.rng.within(1, 60)), start),
            6 => (Fault::Hold(node, other), Fault::Release(node, other)),
            7 => (Fault::Isolate(node), Fault::Rejoin(node)),
            8 => (Fault::Drop(node, other), Fault::Repair(node, other)),
            9 => (Fault::DropOneWay(node, other), Fault::Repair(node, other)),
            10 => {
                let slow = Fault::Slow(node, other, self.rng.within(20, 400));
                (slow, Fault::Slow(node, other, FAST_MILLIS))
            }
            11 => (Fault::Fill(node, directory), Fault::Empty(node, directory)),
            12 => {
                let failing = Fault::FailStep(node, directory, self.rng.within(1, 200));
                self.plan.push((at, failing));
                return self.add_fault_and_repair(until, until + DOWN, Fault::Kill(node), start);
            }
            13 if self.syncs_every_record => return self.add_blackout(at, until),
            13 => return self.add_cluster_outage(at, until, node),
            16 => return self.add_failed_sync(at, until, node, directory),
            _ => return self.add_fault_and_repair(at, at + DOWN, Fault::Kill(node), start),
        };
        self.add_fault_and_repair(at, until, fault, repair);
    }

    /// Returns the index of the first broker, or less often of the first dedicated controller.
    fn choose_role(&mut self) -> NodeIndex {
        if self.shape.has_dedicated_controllers && self.shape_rng.one_in(3) { NODES } else { 0 }
    }

    fn add_link_fault(&mut self, at: Duration, until: Duration, node: NodeIndex, other: NodeIndex) {
        let remotes = [Remote::Node(other), Remote::Controller, Remote::Peers, Remote::Clients];
        // A dedicated controller has no clients.
        let remote = remotes[self.shape_rng.index(remotes.len() - usize::from(node >= NODES))];
        let fault = if self.shape_rng.one_in(2) { Fault::Sever } else { Fault::Silence };
        // Most of them outlast a broker's session and a request's timeout.
        let until = until + Duration::from_millis(self.shape_rng.below(4_000));
        self.add_fault_and_repair(at, until, fault(node, remote), Fault::Reconnect(node));
    }

    /// Sets one clock at a time ahead or back, and corrects it again.
    fn add_clock_jumps(&mut self) {
        let mut at = FIRST_AT;
        while at < FAULT_PERIOD {
            let node = self.choose_role() + self.shape_rng.index(NODES);
            let limit = JUMP_SECONDS[self.shape_rng.index(JUMP_SECONDS.len())] * 1_000;
            let millis = self.shape_rng.within(0, 2 * limit) as i64 - limit as i64;
            let until = at + Duration::from_millis(self.shape_rng.within(200, 6_000));
            let correction = Fault::Jump(node, -millis);
            self.add_fault_and_repair(at, until, Fault::Jump(node, millis), correction);
            at = until + Duration::from_millis(self.shape_rng.below(3_000));
        }
    }

    /// Fills the whole period, so that the cluster never counts as settled: a demoted node may lack
    /// records.
    fn add_slow_disks(&mut self) {
        let mut until = Duration::ZERO;
        while until < FAULT_PERIOD {
            let at = (until + Duration::from_millis(self.rng.within(200, 2_000))).min(FAULT_PERIOD);
            until = at + Duration::from_millis(self.rng.within(100, 12_000));
            let slow = DiskSpeed::SlowSyncs(self.rng.within(20, 2_500));
            let speeds = [slow, slow, DiskSpeed::Hung, DiskSpeed::Hung, DiskSpeed::SeemsHung];
            let speed = speeds[self.rng.index(speeds.len())];
            let (first, count) = (self.rng.index(NODES), [1, 1, 1, 1, 2, NODES][self.rng.index(6)]);
            let role = self.choose_role();
            for node in (first..first + count).map(|node| role + node % NODES) {
                let repair = Fault::Disk(node, DiskSpeed::Normal);
                self.add_fault_and_repair(at, until, Fault::Disk(node, speed), repair);
            }
        }
    }

    /// When the node whose drive has just lost synced writes has fetched them again. It stays
    /// eligible for a topic with `flush.messages=1`, so another fault could make it lead before.
    fn recovered_at(&self) -> Duration {
        match self.plan[..] {
            [.., (_, Fault::CutPower(_, PowerCut::LosesDriveCache)), (started_at, _)] => {
                started_at + 2 * SETTLED_AFTER
            }
            _ => Duration::ZERO,
        }
    }

    fn start(&mut self, node: NodeIndex) -> Fault {
        use Mount::{New, Rebooted, Remounted, Same};
        let mounts = [Same, Same, New, New, Remounted, Rebooted];
        Fault::Start(node, mounts[self.rng.index(mounts.len())])
    }

    /// A drive that loses synced writes breaks what the quorum and `flush.messages=1` rely on. A
    /// cluster survives that only while its other nodes have everything.
    fn power_cut(&mut self, at: Duration) -> PowerCut {
        let is_settled = self.plan.iter().all(|(before, _)| *before + SETTLED_AFTER <= at);
        match self.rng.below(3) {
            0 => PowerCut::LosesUnsynced,
            _ if is_settled && !self.syncs_every_record => PowerCut::LosesDriveCache,
            _ => PowerCut::Tears,
        }
    }

    /// The next process finds the pages of a failed sync in the cache, and the one after it does
    /// not.
    fn add_failed_sync(
        &mut self,
        at: Duration,
        until: Duration,
        node: NodeIndex,
        directory: DirectoryIndex,
    ) {
        self.plan.push((at, Fault::FailSync(node, directory, self.rng.within(1, 200))));
        let later = until + Duration::from_millis(self.rng.within(2_000, 6_000));
        for (at, mount) in [(until, Mount::Same), (later, Mount::Remounted)] {
            self.add_fault_and_repair(at, at + DOWN, Fault::Kill(node), Fault::Start(node, mount));
        }
    }

    fn add_blackout(&mut self, at: Duration, until: Duration) {
        self.plan.push((at, Fault::Blackout));
        for node in 0..self.shape.node_count(NODES) {
            let back_at = until + Duration::from_millis(self.rng.below(4_000));
            self.plan.push((back_at.min(FAULT_PERIOD), Fault::Start(node, Mount::Same)));
        }
    }

    /// Takes all nodes down almost at once. One of them loses its unsynced writes and restarts
    /// first.
    fn add_cluster_outage(&mut self, at: Duration, until: Duration, node: NodeIndex) {
        let others = (0..self.shape.node_count(NODES)).filter(|other| *other != node);
        for other in others {
            let moment = Duration::from_millis(self.rng.below(300));
            let later = Duration::from_millis(self.rng.within(1, 4_000));
            let start = self.start(other);
            self.add_fault_and_repair(
                at + moment,
                until + moment + later,
                Fault::Kill(other),
                start,
            );
        }
        let last = Duration::from_millis(300);
        self.add_fault_and_repair(
            at + last,
            until + last,
            Fault::CutPower(node, PowerCut::Tears),
            Fault::Start(node, Mount::Same),
        );
    }

    fn add_fault_and_repair(&mut self, at: Duration, until: Duration, begins: Fault, ends: Fault) {
        self.plan.push((at, begins));
        self.plan.push((until.min(FAULT_PERIOD), ends));
    }
}
