//! A run: starts a cluster and clients, injects faults one after the other, reads everything at the
//! end, and judges the history.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;

use crate::cluster::broker::BrokerProgram;
use crate::cluster::members::NodeProcesses;
use crate::cluster::plan::{self, ClusterNode, NodeId};
use crate::cluster::properties::min_in_sync;
use crate::cluster::watch::ClusterWatcher;
use crate::fault::injector::FaultInjector;
use crate::fault::kills::KillSchedule;
use crate::fault::kind::Kind;
use crate::fault::schedule::{DurationRange, FaultSchedule, FaultTarget, PlannedFault};
use crate::fault::wiring::NetworkMode;
use crate::fault::{disk, sync};
use crate::history::check::facts::HistoryIndex;
use crate::history::check::verdict::HistoryVerdict;
use crate::history::file;
use crate::history::operation::PartitionKey;
use crate::history::queue::QueueRecorder;
use crate::history::recorder::HistoryRecorder;
use crate::namespace;
use crate::network::faults::FaultyNetwork;
use crate::network::proxies::ProxyNetwork;
use crate::network::wires::VethNetwork;
use crate::random::SeededRng;
use crate::report::figures::AcknowledgementTimes;
use crate::report::outcome::{self, RunOutcome, RunParameters};
use crate::report::rounds::FaultRound;
use crate::workload::clients::{ClientCounts, ClientThreads};
use crate::workload::probe::ControllerProbe;
use crate::workload::queue::{finish, setup};
use crate::workload::settings::{ClientSettings, TOPIC};
use crate::workload::{churn, final_read, topics};

/// Why a run could not be made.
pub type RunError = Box<dyn Error + Send + Sync>;

/// How long a cluster may take to recover from a fault.
const RECOVERY: Duration = Duration::from_secs(120);
/// How often the state of the cluster is checked.
const LOOK: Duration = Duration::from_millis(10);
/// How long clients run before the first fault, once each partition has a record, and after the
/// last one.
const CALM: Duration = Duration::from_secs(2);

/// When faults come, and how long they last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultPace {
    /// Each lasts for a time, and the cluster rests before it.
    Rests {
        /// How long a fault lasts.
        lasting: DurationRange,
        /// How long the cluster is left alone before it.
        rest: DurationRange,
    },
    /// A node is killed again as soon as it has served for a moment: see [`KillSchedule`].
    Rapid,
}

/// What is to be run.
#[derive(Clone, Debug)]
pub struct RunPlan {
    /// The broker under test.
    pub broker: BrokerProgram,
    /// The number of nodes.
    pub nodes: usize,
    /// What connects them.
    pub wiring: NetworkMode,
    /// The kinds of faults.
    pub faults: Vec<Kind>,
    /// When they come.
    pub pace: FaultPace,
    /// For how many seconds they go on; without it, until all rounds are done.
    pub seconds: Option<u64>,
    /// The largest number of faults.
    pub rounds: usize,
    /// The seed of all that is random.
    pub seed: u64,
    /// Records that all producers together send in a second.
    pub rate: u64,
    /// Partitions of the topic.
    pub partitions: u32,
    /// Bytes of a record.
    pub size: usize,
    /// The clients.
    pub counts: ClientCounts,
    /// Whether topics are created and deleted all the time.
    pub has_topic_churn: bool,
    /// Whether every record that a producer sends must be acknowledged, and with its offset.
    pub must_confirm_all: bool,
    /// Whether brokers sync each record before they acknowledge it.
    pub is_durable: bool,
    /// The size of a node's disk in MiB, if the disk is to fill up.
    pub disk_mib: u64,
    /// More settings of the nodes, as `KEY=VALUE`.
    pub settings: Vec<String>,
    /// Where the nodes keep their files.
    pub directory: PathBuf,
    /// Where the history is written. Without it, that of a run that fails goes into `directory`.
    pub history: Option<PathBuf>,
}

/// Makes a run. Every process that it started has ended when it returns.
///
/// # Errors
/// When the cluster does not start, or this machine cannot inject a fault.
pub fn run(plan: &RunPlan) -> Result<RunOutcome, RunError> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let mut random = SeededRng::of(plan.seed);
    let mut injector = prepare(plan, runtime.handle(), &mut random)?;
    let bootstrap = injector.members.bootstrap();
    let settings = ClientSettings { bootstrap, partitions: plan.partitions, size: plan.size };
    injector.start()?;
    let made = topics::create(&settings, plan.nodes, min_in_sync(plan.nodes), plan.is_durable);
    runtime.block_on(made).map_err(|why| startup_failure(&injector.members, &why))?;
    let has_queue = plan.counts.share_members > 0;
    if has_queue {
        let (copies, in_sync) = (plan.nodes.min(3), min_in_sync(plan.nodes));
        runtime.block_on(setup::prepare(&settings, copies, in_sync))?;
    }

    let recorder = HistoryRecorder::default();
    let queue = QueueRecorder::default();
    let watch = ClusterWatcher::begin(runtime.handle(), injector.members.nodes(), TOPIC);
    let probe = ControllerProbe::begin(runtime.handle(), &settings.bootstrap, &recorder);
    if plan.has_topic_churn {
        churn::begin(runtime.handle(), &settings.bootstrap);
    }
    let mut stage = NemesisRunner { plan, injector, watch, recorder: recorder.clone() };
    stage.wait_until_whole();
    let mut chance = random.fork();
    let clients =
        ClientThreads::start(&settings, &recorder, &queue, &plan.counts, plan.rate, &mut chance);
    stage.wait_until_busy();
    std::thread::sleep(CALM);
    let rounds = stage.run_schedule(random.fork());
    std::thread::sleep(CALM);
    clients.stop()?;
    let was_read_to_the_end = final_read::run(&settings, &recorder)?;
    let changes = probe.acknowledged();
    let history = recorder.take();
    let verdict = has_queue.then(|| {
        let facts = HistoryIndex::of(&history);
        runtime.block_on(finish::run(&settings, &recorder, &queue, &facts, chance))
    });
    let queue = verdict.transpose()?;
    runtime.shutdown_background();
    let nodes = stage.injector.members.nodes().to_vec();
    drop(stage);
    if plan.faults.contains(&Kind::DiskFull) {
        nodes.iter().for_each(|node| namespace::unmount(&node.directory));
    }

    if let Some(path) = &plan.history {
        file::write(path, &history)?;
    }
    let rounds = rounds?;
    let outcome = RunOutcome {
        setting: RunParameters {
            broker: plan.broker.name(),
            nodes: plan.nodes,
            network: plan.wiring.name(),
            partitions: plan.partitions,
            rate: plan.rate,
            seed: plan.seed,
            seconds: plan.seconds,
        },
        verdict: HistoryVerdict::of(&history),
        queue,
        was_read_to_the_end,
        unconfirmed: plan.must_confirm_all.then(|| outcome::count_unconfirmed(&history)),
        not_whole: rounds.iter().filter(|round| round.whole.is_none()).count(),
        ended_by_itself: rounds.iter().map(|round| round.ended.len()).sum(),
        figures: AcknowledgementTimes::of(&history, changes).figures(&rounds),
        rounds,
    };
    if plan.history.is_none() && !outcome.is_good() {
        file::write(&plan.directory.join("history"), &history)?;
    }
    Ok(outcome)
}

/// Makes the nodes and what connects them, and starts none.
fn prepare(
    plan: &RunPlan,
    runtime: &Handle,
    random: &mut SeededRng,
) -> Result<FaultInjector, RunError> {
    let is_behind_proxies = plan.wiring == NetworkMode::Proxies;
    let mut nodes = plan::nodes(plan.nodes, &plan.directory, is_behind_proxies)?;
    std::fs::create_dir_all(&plan.directory)?;
    let has_wires = plan.wiring == NetworkMode::Namespaces;
    let wires = has_wires.then(|| VethNetwork::create_networks(&mut nodes)).transpose()?;
    let members = members(plan, nodes)?;
    // A seed must give the same faults whatever connects the nodes.
    let is_disturbed = plan.faults.iter().any(|kind| kind.is_of_network());
    let mut chance = if is_disturbed { random.fork() } else { random.clone() };
    let proxies = is_behind_proxies.then(|| ProxyNetwork::begin(runtime, &members, &mut chance));
    let network = wires.map(FaultyNetwork::Wires).or(proxies.map(FaultyNetwork::Proxies));
    Ok(FaultInjector::new(members, network))
}

fn members(plan: &RunPlan, nodes: Vec<ClusterNode>) -> Result<NodeProcesses, RunError> {
    if plan.faults.contains(&Kind::Fsync) {
        sync::require_strace()?;
    }
    if plan.faults.contains(&Kind::DiskFull) {
        let directories = nodes.iter().map(|node: &ClusterNode| -> &Path { &node.directory });
        for directory in directories {
            disk::mount_small(directory, plan.disk_mib)?;
        }
    }
    Ok(NodeProcesses::prepare(plan.broker.clone(), nodes, &plan.settings)?)
}

/// Says why the cluster did not start, with the last lines that each node printed.
fn startup_failure(members: &NodeProcesses, why: &str) -> String {
    let words = |node: &ClusterNode| format!("node {}:\n{}", node.id.0, members.log_tail(node.id));
    let words: Vec<String> = members.nodes().iter().map(words).collect();
    format!("the cluster did not start: {why}\n{}", words.join("\n"))
}

struct NemesisRunner<'a> {
    plan: &'a RunPlan,
    injector: FaultInjector,
    watch: ClusterWatcher,
    recorder: HistoryRecorder,
}

impl NemesisRunner<'_> {
    fn run_schedule(&mut self, random: SeededRng) -> Result<Vec<FaultRound>, RunError> {
        let plan = self.plan;
        let schedule: Box<dyn Iterator<Item = PlannedFault>> = match plan.pace {
            FaultPace::Rapid => Box::new(KillSchedule::from_seed(plan.seed)),
            FaultPace::Rests { lasting, rest } => Box::new(FaultSchedule {
                kinds: plan.faults.clone(),
                nodes: plan.nodes,
                partitions: plan.partitions,
                fault_duration: lasting,
                rest,
                random,
            }),
        };
        let deadline = plan.seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds));
        let mut rounds = Vec::new();
        for planned in schedule.take(plan.rounds) {
            std::thread::sleep(planned.rest);
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                break;
            }
            let round = self.round(&planned)?;
            eprintln!("{}", describe_round(rounds.len() + 1, &round));
            let is_whole = round.whole.is_some();
            rounds.push(round);
            // A cluster that did not recover would not recover from one more fault either.
            if !is_whole {
                return Ok(rounds);
            }
        }
        if let Some(deadline) = deadline.filter(|_| plan.faults.is_empty()) {
            std::thread::sleep(deadline.saturating_duration_since(Instant::now()));
        }
        Ok(rounds)
    }

    fn victim(&self, target: FaultTarget) -> NodeId {
        let nth = |index: usize| {
            let nodes = self.injector.members.nodes();
            nodes.get(index).or(nodes.first()).map_or(NodeId(1), |node| node.id)
        };
        let found = match target {
            FaultTarget::Leader(partition) => {
                self.watch.leader(i32::try_from(partition).unwrap_or(0))
            }
            FaultTarget::Controller => self.watch.controller(None),
            FaultTarget::Node(index) => Some(nth(index)),
        };
        found.unwrap_or_else(|| nth(0))
    }

    fn round(&mut self, planned: &PlannedFault) -> Result<FaultRound, RunError> {
        let node = self.victim(planned.target);
        let keys = |indexes: Vec<i32>| {
            indexes
                .into_iter()
                .filter_map(|index| u32::try_from(index).ok().map(PartitionKey))
                .collect()
        };
        let mut round = FaultRound {
            kind: planned.kind,
            node,
            led: keys(self.watch.led_by(node)),
            followed: keys(self.watch.followed_by(node)),
            was_controller: self.watch.controller(None) == Some(node),
            began: self.recorder.now(),
            elected: None,
            healed: self.recorder.now(),
            in_sync: None,
            whole: None,
            ended: Vec::new(),
        };
        self.injector.inject(planned, node)?;
        self.watch.forget(node);
        let over = Instant::now() + planned.duration;
        while Instant::now() < over {
            self.observe(&mut round)?;
            std::thread::sleep(LOOK);
        }
        round.healed = self.recorder.now();
        self.injector.heal(planned.kind, node)?;
        let deadline = Instant::now() + RECOVERY;
        while Instant::now() < deadline && round.whole.is_none() {
            std::thread::sleep(LOOK);
            self.observe(&mut round)?;
            self.injector.start()?;
            if round.in_sync.is_none() && self.watch.is_in_sync(node) {
                round.in_sync = Some(self.recorder.now());
            }
            if self.watch.is_fully_replicated(self.plan.nodes) {
                round.whole = Some(self.recorder.now());
            }
        }
        Ok(round)
    }

    fn observe(&mut self, round: &mut FaultRound) -> Result<(), RunError> {
        for (node, status) in self.injector.members.take_exited()? {
            round.ended.push((node, status.to_string()));
        }
        if round.elected.is_none() && round.was_controller {
            let controller = self.watch.controller(Some(round.node));
            if controller.is_some_and(|controller| controller != round.node) {
                round.elected = Some(self.recorder.now());
            }
        }
        Ok(())
    }

    /// Waits until each partition has a record. The figures of an earlier fault would include the
    /// time that clients take to start.
    fn wait_until_busy(&self) {
        let deadline = Instant::now() + RECOVERY;
        while self.recorder.acknowledged().len() < self.plan.partitions as usize
            && Instant::now() < deadline
        {
            std::thread::sleep(LOOK * 10);
        }
    }

    fn wait_until_whole(&self) {
        let deadline = Instant::now() + RECOVERY;
        while !self.watch.is_fully_replicated(self.plan.nodes) && Instant::now() < deadline {
            std::thread::sleep(LOOK);
        }
    }
}

fn describe_round(number: usize, round: &FaultRound) -> String {
    let seconds = |from: u64, to: u64| to.saturating_sub(from) as f64 / 1e9;
    let healed = round.healed.0;
    let after = |at: Option<crate::history::operation::HistoryInstant>| match at {
        Some(at) => format!("{:.2} s", seconds(healed, at.0)),
        None => "NEVER".to_owned(),
    };
    let led: Vec<String> = round.led.iter().map(|key| key.0.to_string()).collect();
    format!(
        "{number}: {} of node {} (leads {}{}) for {:.1} s; in sync after {}, whole after {}{}",
        round.kind.name(),
        round.node.0,
        led.join(" "),
        if round.was_controller { ", controller" } else { "" },
        seconds(round.began.0, healed),
        after(round.in_sync),
        after(round.whole),
        if round.ended.is_empty() { String::new() } else { format!("; ended: {:?}", round.ended) }
    )
}
