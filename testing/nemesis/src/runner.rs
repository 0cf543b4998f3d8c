//! Runs rounds of faults: injects one or two, heals them, and waits for the recovery.

use std::io;
use std::time::{Duration, Instant};

use crate::cluster::plan::NodeId;
use crate::cluster::watch::ClusterWatcher;
use crate::fault::injector::FaultInjector;
use crate::fault::kind::Kind;
use crate::fault::schedule::{FaultTarget, PlannedFault};
use crate::history::operation::{HistoryInstant, PartitionKey};
use crate::history::recorder::HistoryRecorder;
use crate::report::rounds::FaultRound;

/// How long a cluster may take to recover from a fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// How much longer a node whose disk keeps relapsing may stay out of the ISRs.
const LONGEST_DISK_HOLD: Duration = Duration::from_secs(16 * 60);
/// How often the state of the cluster is checked.
const POLL_PAUSE: Duration = Duration::from_millis(10);
/// How often the health check and the check of damaged files run until they pass.
const HEALTH_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub struct FaultRunner {
    pub injector: FaultInjector,
    pub watch: ClusterWatcher,
    /// The clock of the history.
    pub recorder: HistoryRecorder,
    /// Whether recovery also requires `milena cluster health` to succeed.
    pub checks_health: bool,
}

impl FaultRunner {
    /// Runs faults at the same time, for the duration of the first. Returns one entry for each.
    ///
    /// # Errors
    /// When this machine cannot inject or heal one of them.
    pub fn run_round(&mut self, faults: &[PlannedFault]) -> io::Result<Vec<FaultRound>> {
        let mut rounds: Vec<FaultRound> = Vec::new();
        for planned in faults {
            let node = self.choose_victim(planned.target, rounds.first().map(|first| first.node));
            rounds.push(self.begin_round(planned, node, faults.len() > 1));
        }
        for (planned, round) in faults.iter().zip(&mut rounds) {
            round.detail = self.injector.inject(planned, round.node)?;
            self.watch.forget(round.node);
        }
        self.watch.update_addresses(self.injector.members.nodes());
        let over = Instant::now() + faults.first().map_or(Duration::ZERO, |first| first.duration);
        while Instant::now() < over {
            self.observe(&mut rounds)?;
            std::thread::sleep(POLL_PAUSE);
        }
        let healed = self.recorder.now();
        for round in &mut rounds {
            round.healed = healed;
            self.injector.heal(round.kind, round.node)?;
        }
        self.injector.start()?;
        // A response from before a restart must not count as a recovery.
        self.injector.members.nodes().iter().for_each(|node| self.watch.forget(node.id));
        self.await_recovery(&mut rounds)?;
        Ok(rounds)
    }

    /// Waits until every replica is in sync, up to the recovery timeout.
    pub fn await_full_replication(&self) {
        self.poll_until(|| self.is_fully_replicated());
    }

    /// Waits until this many partitions have a record. Otherwise, the first fault's recovery times
    /// would include client startup.
    pub fn await_records(&self, partitions: u32) {
        self.poll_until(|| self.recorder.acknowledged().len() >= partitions as usize);
    }

    fn poll_until(&self, holds: impl Fn() -> bool) {
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        while !holds() && Instant::now() < deadline {
            std::thread::sleep(POLL_PAUSE * 5);
        }
    }

    fn is_fully_replicated(&self) -> bool {
        self.watch.is_fully_replicated(self.injector.members.nodes().len())
    }

    /// Resolves a target to a node, choosing another one if that node is `taken`.
    fn choose_victim(&self, target: FaultTarget, taken: Option<NodeId>) -> NodeId {
        let nodes = self.injector.members.nodes();
        let wanted = match target {
            FaultTarget::Leader(partition) => {
                self.watch.leader(i32::try_from(partition).unwrap_or(0))
            }
            FaultTarget::Controller => self.watch.controller(None),
            FaultTarget::Node(index) => nodes.get(index).map(|node| node.id),
        };
        let mut candidates = wanted.into_iter().chain(nodes.iter().map(|node| node.id));
        candidates.find(|node| Some(*node) != taken).unwrap_or(NodeId(1))
    }

    fn begin_round(&self, planned: &PlannedFault, node: NodeId, overlaps: bool) -> FaultRound {
        let keys = |indexes: Vec<i32>| {
            let indexes = indexes.into_iter().filter_map(|index| u32::try_from(index).ok());
            indexes.map(PartitionKey).collect()
        };
        FaultRound {
            kind: planned.kind,
            node,
            detail: String::new(),
            overlaps,
            led: keys(self.watch.led_by(node)),
            followed: keys(self.watch.followed_by(node)),
            was_controller: self.watch.controller(None) == Some(node),
            began: self.recorder.now(),
            elected: None,
            healed: self.recorder.now(),
            in_sync: None,
            whole: None,
            ended: Vec::new(),
        }
    }

    fn await_recovery(&mut self, rounds: &mut [FaultRound]) -> io::Result<()> {
        let mut deadline = Instant::now() + RECOVERY_TIMEOUT;
        if rounds.iter().any(|round| matches!(round.kind, Kind::Fsfreeze | Kind::SlowSync)) {
            deadline += LONGEST_DISK_HOLD;
        }
        let mut obstacle = String::new();
        while Instant::now() < deadline {
            std::thread::sleep(POLL_PAUSE);
            self.observe(rounds)?;
            self.injector.start()?;
            for round in rounds.iter_mut().filter(|round| self.watch.is_in_sync(round.node)) {
                round.in_sync.get_or_insert(self.recorder.now());
            }
            if !self.is_fully_replicated() {
                "replicas are out of sync, or nodes do not respond".clone_into(&mut obstacle);
                continue;
            }
            let now = self.recorder.now();
            let Err(error) = self.check_health() else {
                rounds.iter_mut().for_each(|round| round.whole = Some(now));
                return Ok(());
            };
            obstacle = error.to_string();
            std::thread::sleep(HEALTH_PAUSE);
        }
        eprintln!("the cluster did not recover: {obstacle}");
        Ok(())
    }

    fn check_health(&mut self) -> io::Result<()> {
        self.injector.complete_recovery()?;
        if !self.checks_health {
            return Ok(());
        }
        let members = &self.injector.members;
        // Nodes that join with a token become voters only until there are three.
        let [brokers, voters] =
            [members.nodes().len(), members.nodes().len().min(3)].map(|it| it.to_string());
        members.administer(&["cluster", "health", "--brokers", &brokers, "--voters", &voters])
    }

    fn observe(&mut self, rounds: &mut [FaultRound]) -> io::Result<()> {
        for (node, status) in self.injector.members.take_exited()? {
            let is_damaged = rounds.iter().any(|round| round.kind.is_damage());
            if is_damaged && self.injector.members.has_requested_replay(node, status) {
                eprintln!("node {} has exited to restore a segment from its journal", node.0);
                continue;
            }
            let index = rounds.iter().position(|round| round.node == node).unwrap_or(0);
            if let Some(round) = rounds.get_mut(index) {
                round.ended.push((node, status.to_string()));
            }
        }
        for round in rounds.iter_mut().filter(|it| it.elected.is_none() && it.was_controller) {
            let controller = self.watch.controller(Some(round.node));
            if controller.is_some_and(|controller| controller != round.node) {
                round.elected = Some(self.recorder.now());
            }
        }
        Ok(())
    }
}

/// Formats a one-line progress message for a fault.
pub fn describe_round(round: &FaultRound) -> String {
    let seconds = |from: u64, to: u64| to.saturating_sub(from) as f64 / 1e9;
    let after = |at: Option<HistoryInstant>| match at {
        Some(at) => format!("{:.2} s", seconds(round.healed.0, at.0)),
        None => "NEVER".to_owned(),
    };
    let led: Vec<String> = round.led.iter().map(|key| key.0.to_string()).collect();
    let role = if round.was_controller { ", controller" } else { "" };
    let victim = format!(" of node {} (leads {}{role})", round.node.0, led.join(" "));
    let mut line = format!(
        "{}{}{} for {:.1} s; in sync after {}, recovered after {}",
        if round.overlaps { "+" } else { "" },
        round.kind.name(),
        if round.kind.is_of_store() { "" } else { victim.as_str() },
        seconds(round.began.0, round.healed.0),
        after(round.in_sync),
        after(round.whole),
    );
    if !round.detail.is_empty() {
        line += &format!("; {}", round.detail);
    }
    if !round.ended.is_empty() {
        line += &format!("; ended: {:?}", round.ended);
    }
    line
}
