//! Nodes with real detectors, under one fault after the other. The quorum has its own simulation;
//! here a follower that reports the frozen controller replaces it after a fixed time.

use std::collections::BTreeSet;

use milena_cluster::liveness::{DetectorInput, DetectorOutput, DetectorRules, FailureDetector};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::NodeId;
use milena_seeds::Rng;
use milena_seeds::simulation::Report;

use crate::liveness_sim::bugs::DriverBug;

// All times are milliseconds.
const STEP: u64 = 10;
const EPISODES: usize = 6;
/// The time of one fault, and of the recovery from it.
const EPISODE: u64 = 7_000;
const FETCH_INTERVAL: u64 = 500;
const MAX_DELAY: u64 = 50;
const ELECTION: u64 = 400;
/// No node is reported for a shorter fault.
const TOLERATED: u64 = 900;
/// The time by which the active controller must have reported a frozen broker.
const BROKER_LIMIT: u64 = 1_750;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FaultKind {
    /// SIGSTOP.
    Freeze,
    /// The node's network drops everything.
    Isolation,
    /// The thread that handles the metadata log waits for the disk.
    SlowSync,
}

#[derive(Clone, Copy, Debug)]
struct Fault {
    kind: FaultKind,
    node: usize,
    start: u64,
    end: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Message {
    /// A fetch of the metadata log, or its response.
    Fetch,
    Probe,
    ProbeResponse,
}

struct Node<R> {
    detector: FailureDetector<R>,
    watched: BTreeSet<NodeId>,
    /// Messages with their time of arrival and their sender.
    inbox: Vec<(u64, usize, Message)>,
    /// When it next exchanges a fetch with the active controller.
    fetch_at: u64,
}

pub struct LivenessSimulation<R> {
    rng: Rng,
    bug: DriverBug,
    now: u64,
    nodes: Vec<Node<R>>,
    controller: usize,
    /// The winner of the election in progress, and when it takes over.
    election: Option<(usize, u64)>,
    fault: Fault,
    /// Whether the active controller has reported the node of the fault.
    is_reported: bool,
    /// The probes that the network still loses during this fault.
    probes_to_lose: u64,
    is_traced: bool,
    report: Report,
}

fn id_of(node: usize) -> NodeId {
    NodeId(node as i32)
}

impl<R: DetectorRules> LivenessSimulation<R> {
    pub fn new(seed: u64, bug: DriverBug, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let count = rng.within(3, 5);
        let node = |_| Node {
            detector: FailureDetector::default(),
            watched: BTreeSet::new(),
            inbox: Vec::new(),
            fetch_at: rng.below(FETCH_INTERVAL),
        };
        Self {
            nodes: (0..count).map(node).collect(),
            rng,
            bug,
            now: 0,
            controller: 0,
            election: None,
            fault: Fault { kind: FaultKind::SlowSync, node: 0, start: 0, end: 0 },
            is_reported: false,
            probes_to_lose: 0,
            is_traced,
            report: Report::default(),
        }
    }

    pub fn report(self) -> Report {
        Report { millis: self.now, ..self.report }
    }

    pub fn run(&mut self) -> Result<(), String> {
        (0..EPISODES).try_for_each(|_| self.run_episode())
    }

    fn run_episode(&mut self) -> Result<(), String> {
        let kinds = [FaultKind::Freeze, FaultKind::Isolation, FaultKind::SlowSync];
        let kind = *self.rng.pick(&kinds).expect("there are kinds");
        let node = self.rng.below(self.nodes.len() as u64) as usize;
        let start = self.now + self.rng.within(1_000, 1_500);
        self.fault = Fault { kind, node, start, end: start + self.rng.within(50, 4_000) };
        self.is_reported = false;
        self.probes_to_lose = u64::from(self.rng.chance(500));
        self.note(format!("{:?}, controller {}", self.fault, self.controller));
        // A pause of the whole machine is a jump of every clock. During a slow sync it finds probes
        // in flight.
        let mut jump_at = (kind == FaultKind::SlowSync).then(|| start + self.rng.below(2_000));
        let limit = BROKER_LIMIT + if node == self.controller { ELECTION } else { 0 };
        let end = self.now + EPISODE;
        while self.now < end {
            self.now += STEP;
            if jump_at.take_if(|at| *at <= self.now).is_some() {
                self.now += self.rng.below(2_000);
            }
            self.step()?;
            let is_overdue = self.suffers(node, FaultKind::Freeze) && self.now > start + limit;
            if is_overdue && !self.is_reported {
                return Err(format!("frozen node {node} is not reported within {limit} ms"));
            }
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), String> {
        if let Some((winner, _)) = self.election.take_if(|(_, at)| *at <= self.now) {
            self.controller = winner;
            self.count("controller replaced");
        }
        for node in 0..self.nodes.len() {
            if node != self.controller && self.nodes[node].fetch_at <= self.now {
                self.nodes[node].fetch_at = self.now + FETCH_INTERVAL;
                for (from, to) in [(node, self.controller), (self.controller, node)] {
                    if !self.is_blocked(from) {
                        self.send(from, to, Message::Fetch);
                    }
                }
            }
            // After a pause the timers fire before the sockets are read.
            if !self.suffers(node, FaultKind::Freeze) {
                self.step_detector(node)?;
                self.receive(node);
            }
        }
        Ok(())
    }

    fn step_detector(&mut self, node: usize) -> Result<(), String> {
        let is_watched =
            |peer: &usize| *peer != node && (node == self.controller || *peer == self.controller);
        let peers: BTreeSet<NodeId> = (0..self.nodes.len()).filter(is_watched).map(id_of).collect();
        let (now, state) = (MonotonicTime(self.now), &mut self.nodes[node]);
        let input = if peers != state.watched {
            state.watched.clone_from(&peers);
            DetectorInput::Watch(peers)
        } else if state.detector.deadline().is_some_and(|deadline| deadline <= now) {
            DetectorInput::Tick
        } else {
            return Ok(());
        };
        let mut outputs = Vec::new();
        state.detector.step(now, input, &mut outputs);
        self.report.steps += 1;
        for output in outputs {
            self.note(format!("{node}: {output:?}"));
            match output {
                DetectorOutput::Probe(_) if self.probes_to_lose > 0 => {
                    self.probes_to_lose -= 1;
                    self.count("probe lost");
                }
                DetectorOutput::Probe(peer) => self.send(node, peer.0 as usize, Message::Probe),
                DetectorOutput::Unresponsive(peer) => self.check_verdict(node, peer.0 as usize)?,
            }
        }
        Ok(())
    }

    fn check_verdict(&mut self, node: usize, peer: usize) -> Result<(), String> {
        let Fault { kind, node: faulty, start, end } = self.fault;
        // The pre-vote keeps an isolated follower from disturbing the others.
        if kind == FaultKind::Isolation && node == faulty && node != self.controller {
            return Ok(());
        }
        let is_long = self.now.min(end) >= start + TOLERATED;
        let is_recent = self.now <= end + FETCH_INTERVAL + 2 * MAX_DELAY;
        if !(peer == faulty && kind != FaultKind::SlowSync && is_long && is_recent) {
            return Err(format!("{node} reports {peer} at {} during {:?}", self.now, self.fault));
        }
        if node == self.controller {
            self.is_reported = true;
            self.count("broker reported");
        } else if kind == FaultKind::Freeze {
            self.election.get_or_insert((node, self.now + ELECTION));
        }
        Ok(())
    }

    fn receive(&mut self, node: usize) {
        let is_blocked = self.is_blocked(node);
        for (at, from, message) in std::mem::take(&mut self.nodes[node].inbox) {
            let needs_disk = message == Message::Fetch
                || (message == Message::Probe && self.bug == DriverBug::ProbeWaitsForDisk);
            if at > self.now || (is_blocked && needs_disk) {
                self.nodes[node].inbox.push((at, from, message));
            } else if message == Message::Probe {
                self.count("probe served");
                self.send(node, from, Message::ProbeResponse);
            } else {
                self.nodes[node].detector.record_contact(MonotonicTime(self.now), id_of(from));
            }
        }
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        if !self.suffers(from, FaultKind::Isolation) && !self.suffers(to, FaultKind::Isolation) {
            let at = self.now + self.rng.within(1, MAX_DELAY);
            self.nodes[to].inbox.push((at, from, message));
        }
    }

    fn suffers(&self, node: usize, kind: FaultKind) -> bool {
        let fault = self.fault;
        (fault.node, fault.kind) == (node, kind) && (fault.start..fault.end).contains(&self.now)
    }

    /// Returns whether the node's metadata log thread is blocked.
    fn is_blocked(&self, node: usize) -> bool {
        self.suffers(node, FaultKind::Freeze) || self.suffers(node, FaultKind::SlowSync)
    }

    fn count(&mut self, situation: &'static str) {
        *self.report.met.entry(situation).or_default() += 1;
    }

    fn note(&mut self, line: String) {
        if self.is_traced {
            self.report.transcript.push(format!("{:>6} {line}", self.now));
        }
    }
}
