//! Runs a round of faults: injects one or two, heals them, and waits for the recovery.

use std::time::{Duration, Instant};

use milena_seeds::Rng;

use crate::cluster::inspect;
use crate::cluster::plan::NodeId;
use crate::cluster::watch::ClusterWatcher;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Effect, Fault, Hit, NoEffect, Victims};
use crate::fault::schedule::PlannedFault;
use crate::history::operation::PartitionKey;
use crate::history::recorder::HistoryRecorder;
use crate::report::rounds::FaultRound;

/// How long a cluster may take to recover.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// How much longer a node whose disk keeps relapsing may stay out of the ISRs.
const LONGEST_DISK_HOLD: Duration = Duration::from_secs(16 * 60);
/// How often the state of the cluster is checked.
const POLL_PAUSE: Duration = Duration::from_millis(10);
/// How often the health check and the faults' own checks run until they pass.
const HEALTH_PAUSE: Duration = Duration::from_millis(300);
/// How often a fault without an effect is repeated before the run fails.
const MAX_REPEATS: u64 = 3;
/// In this time, every link carries packets and every node checks its clock.
const SHORTEST_REPEAT: Duration = Duration::from_secs(4);

pub struct FaultRunner {
    pub deployment: Deployment,
    pub watch: ClusterWatcher,
    /// The clock of the run.
    pub recorder: HistoryRecorder,
    /// Whether recovery also requires `milena cluster health` to succeed.
    pub checks_health: bool,
    /// The factor by which polls are rarer than usual.
    pub slowdown: u32,
    /// Nodes that are not restarted, so that their leaks show.
    pub spared: Vec<NodeId>,
    /// The faults so far.
    pub rounds: Vec<FaultRound>,
    /// The nodes that exited under no fault that justifies it.
    pub crashes: Vec<String>,
}

struct Injected {
    fault: &'static Fault,
    active: ActiveFault,
    round: FaultRound,
    /// The kind of finding with which health must name the victim, or the empty string.
    finding: String,
}

impl FaultRunner {
    /// Runs faults at the same time. One that has no effect, as on a node that the other one has
    /// killed, is then repeated alone.
    ///
    /// # Errors
    /// When one cannot be injected or healed, never has an effect, or the cluster does not recover.
    pub fn run_round(&mut self, faults: &[PlannedFault], duration: Duration) -> RunResult {
        let ineffective = self.run_once(faults, duration)?;
        let mut repeated = faults.iter().filter(|it| ineffective.contains(&it.fault.name));
        repeated.try_for_each(|planned| self.repeat(planned, duration.max(SHORTEST_REPEAT)))
    }

    fn repeat(&mut self, planned: &PlannedFault, duration: Duration) -> RunResult {
        let mut random = Rng::new(planned.seed);
        for _ in 0..MAX_REPEATS {
            let again = PlannedFault { seed: random.draw(), ..planned.clone() };
            if self.run_once(&[again], duration)?.is_empty() {
                return Ok(());
            }
        }
        Err(format!("{} has had no effect, also in {MAX_REPEATS} repeats", planned.options).into())
    }

    /// Returns the names of the faults that had no effect.
    fn run_once(
        &mut self,
        faults: &[PlannedFault],
        duration: Duration,
    ) -> RunResult<Vec<&'static str>> {
        let mut injected = Vec::new();
        let mut result = self.hold(faults, duration, &mut injected);
        for Injected { fault, active, round, .. } in &mut injected {
            let healed = active.heal(&mut self.deployment).or_else(|error| {
                round.had_no_effect = error.is::<NoEffect>();
                if round.had_no_effect { Ok(error.to_string()) } else { Err(error) }
            });
            let healed = healed.map(|more| {
                let separator = if round.detail.is_empty() || more.is_empty() { "" } else { ", " };
                round.detail.extend([separator, &more]);
            });
            result = result.and(healed.map_err(|error| format!("{}: {error}", fault.name).into()));
        }
        injected.iter_mut().for_each(|it| it.round.healed = self.recorder.now());
        let result = result.and_then(|()| self.await_recovery(&mut injected));
        let mut ineffective = Vec::new();
        for Injected { round, .. } in injected {
            ineffective.extend(round.had_no_effect.then_some(round.name));
            eprintln!("{}: {round}", self.rounds.len() + 1);
            self.rounds.push(round);
        }
        result.map(|()| ineffective)
    }

    fn hold(
        &mut self,
        faults: &[PlannedFault],
        duration: Duration,
        injected: &mut Vec<Injected>,
    ) -> RunResult {
        let (controller, mut claimed) = (self.watch.controller(None), Vec::new());
        for PlannedFault { fault, mut options, seed } in faults.iter().cloned() {
            let mut random = Rng::from_state(seed);
            let taken = injected.first().and_then(|first| first.round.node);
            let topic = options.take("leader-of", String::new())?;
            let finding = options.take("finding", String::new())?;
            let spares_controller = options.take("spare-controller", false)?;
            let except = controller.filter(|_| spares_controller);
            // During another fault, the cluster may not be able to name the leader.
            let is_aimed = !topic.is_empty() && injected.is_empty();
            let access = self.deployment.access();
            let leader =
                if is_aimed { inspect::find_leader(&access, &topic, except)? } else { None };
            let aim = if options.take("at-controller", false)? { controller } else { leader };
            let named = Some(NodeId(options.take("node", 0)?)).filter(|node| node.0 > 0);
            let aim = named.or(aim);
            let Some(victim) = self.choose_victim(fault, taken, aim, &mut random) else {
                continue;
            };
            let mut round = self.begin_round(fault, victim, faults);
            let (claimed, detail) = (&mut claimed, String::new());
            let mut hit =
                Hit { victim, controller, spares_controller, random, options, detail, claimed };
            let active = (fault.inject)(&mut self.deployment, &mut hit)
                .map_err(|error| format!("{} of node {}: {error}", fault.name, victim.0))?;
            round.detail = hit.detail;
            injected.push(Injected { fault, active, round, finding });
            hit.options.reject_unknown()?;
            self.watch.forget(victim);
        }
        self.watch.update_addresses(self.deployment.members.nodes());
        let over = Instant::now() + duration;
        while Instant::now() < over {
            self.observe(injected)?;
            std::thread::sleep(POLL_PAUSE * self.slowdown);
        }
        for Injected { round, finding, .. } in injected.iter().filter(|it| !it.finding.is_empty()) {
            let node = round.node.ok_or("`finding` needs a fault that hits a node")?;
            inspect::await_finding(
                &self.deployment.access(),
                finding,
                &format!("node {}", node.0),
            )?;
        }
        Ok(())
    }

    /// Prefers leaders and the active controller, because a fault can do more harm there.
    fn choose_victim(
        &self,
        fault: &Fault,
        taken: Option<NodeId>,
        requested: Option<NodeId>,
        random: &mut Rng,
    ) -> Option<NodeId> {
        let spared = if fault.has(Effect::Restarts) { self.spared.as_slice() } else { &[] };
        let mut nodes = match fault.victims {
            Victims::SeveralNodes | Victims::Mirror if !spared.is_empty() => return None,
            Victims::AnyNode => self.deployment.node_ids(),
            Victims::Controllers => self.deployment.controller_ids(),
            _ => self.deployment.broker_ids(),
        };
        nodes.retain(|node| Some(*node) != taken && !spared.contains(node));
        let mut preferred = nodes.clone();
        match random.below(4) {
            _ if requested.is_some() => preferred.retain(|node| Some(*node) == requested),
            0 | 1 => preferred.retain(|node| !self.watch.led_by(*node).is_empty()),
            2 => preferred.retain(|node| self.watch.controller(None) == Some(*node)),
            _ => {}
        }
        random.pick(if preferred.is_empty() { &nodes } else { &preferred }).copied()
    }

    fn begin_round(&self, fault: &Fault, victim: NodeId, all: &[PlannedFault]) -> FaultRound {
        let node = fault.hits_nodes().then_some(victim);
        let keys = |of: fn(&ClusterWatcher, NodeId) -> Vec<i32>| {
            let indexes = node.into_iter().flat_map(|node| of(&self.watch, node));
            indexes.map(|index| PartitionKey(index.cast_unsigned())).collect()
        };
        let tolerated = usize::from(self.deployment.broker_ids().len() >= 3);
        FaultRound {
            name: fault.name,
            node,
            overlaps: all.len() > 1,
            may_stop_service: all.iter().filter(|it| it.fault.hits_nodes()).count() > tolerated
                || all.iter().any(|it| it.fault.has(Effect::StopsService)),
            led: keys(ClusterWatcher::led_by),
            followed: keys(ClusterWatcher::followed_by),
            was_controller: node.is_some() && self.watch.controller(None) == node,
            began: self.recorder.now(),
            ..FaultRound::default()
        }
    }

    /// Waits until all nodes run, every replica is in sync, and health passes.
    pub fn await_health(&mut self) -> RunResult {
        self.await_recovery(&mut [])
    }

    fn await_recovery(&mut self, injected: &mut [Injected]) -> RunResult {
        self.deployment.start_missing()?;
        // A response from before a restart must not count as a recovery.
        self.deployment.node_ids().into_iter().for_each(|node| self.watch.forget(node));
        let mut deadline = Instant::now() + RECOVERY_TIMEOUT;
        if injected.iter().any(|it| it.fault.has(Effect::DegradesDisk)) {
            deadline += LONGEST_DISK_HOLD;
        }
        let mut obstacle = String::new();
        while Instant::now() < deadline {
            std::thread::sleep(POLL_PAUSE * self.slowdown);
            self.observe(injected)?;
            self.deployment.start_missing()?;
            let now = self.recorder.now();
            for Injected { round, .. } in &mut *injected {
                if round.node.is_some_and(|node| self.watch.is_in_sync(node)) {
                    round.in_sync.get_or_insert(now);
                }
            }
            if !self.watch.is_fully_replicated() {
                "replicas are out of sync, or nodes do not respond".clone_into(&mut obstacle);
                continue;
            }
            let Err(error) = self.check_recovery(injected) else {
                injected.iter_mut().for_each(|it| it.round.whole = Some(now));
                return Ok(());
            };
            obstacle = error.to_string();
            std::thread::sleep(HEALTH_PAUSE);
        }
        Err(format!("the cluster did not recover: {obstacle}").into())
    }

    fn check_recovery(&mut self, injected: &mut [Injected]) -> RunResult {
        injected.iter_mut().try_for_each(|it| it.active.recover(&mut self.deployment))?;
        if self.checks_health { Ok(self.deployment.check_health()?) } else { Ok(()) }
    }

    /// Notes the nodes that have exited, and the election of another controller. Fails at a
    /// demotion that the fault does not justify.
    fn observe(&mut self, injected: &mut [Injected]) -> RunResult {
        if let Some(mild) = injected.iter().find(|it| it.fault.has(Effect::DemotesNone)) {
            let mut partitions = self.watch.views().into_values().flat_map(|view| view.partitions);
            if let Some(shrunk) = partitions.find(|it| it.isr.len() < it.replicas.len()) {
                return Err(format!("{} has demoted a node: {shrunk:?}", mild.fault.name).into());
            }
        }
        let is_damaged = injected.iter().any(|it| it.fault.has(Effect::DamagesFiles));
        let Deployment { members, mirror, .. } = &mut self.deployment;
        for cluster in [members].into_iter().chain(mirror) {
            for (node, status) in cluster.take_exited()? {
                let exit =
                    format!("node {} has exited: {}", node.0, cluster.describe_exit(node, status));
                eprintln!("{exit}");
                let mut own = injected.iter().filter(|it| it.round.node == Some(node));
                let is_expected = own.any(|it| it.fault.has(Effect::MayEndNodes))
                    || (is_damaged && cluster.has_requested_replay(node, status));
                self.crashes.extend((!is_expected).then_some(exit));
            }
        }
        for Injected { round, .. } in injected.iter_mut().filter(|it| it.round.was_controller) {
            if self.watch.controller(round.node).is_some_and(|it| Some(it) != round.node) {
                round.elected.get_or_insert(self.recorder.now());
            }
        }
        Ok(())
    }
}
