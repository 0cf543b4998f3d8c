//! A run: starts a cluster and clients, injects rounds of faults, reads everything at the end, and
//! checks the history.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use milena_seeds::Rng;
use tokio::runtime::Handle;

use crate::cluster::broker::BrokerProgram;
use crate::cluster::clock;
use crate::cluster::gateway::TlsGateways;
use crate::cluster::members::{LaunchOptions, NodeProcesses};
use crate::cluster::metrics;
use crate::cluster::plan::{self, ClusterNode};
use crate::cluster::properties::{QuorumKind, min_in_sync};
use crate::cluster::secure::ClientIdentity;
use crate::cluster::store::ObjectStore;
use crate::cluster::watch::ClusterWatcher;
use crate::fault::damage::Damage;
use crate::fault::injector::FaultInjector;
use crate::fault::kills::KillSchedule;
use crate::fault::kind::Kind;
use crate::fault::schedule::{DurationRange, FaultSchedule, PlannedFault};
use crate::fault::wiring::NetworkMode;
use crate::fault::{disk, freeze, sync};
use crate::history::check::facts::HistoryIndex;
use crate::history::check::verdict::HistoryVerdict;
use crate::history::file;
use crate::history::queue::QueueRecorder;
use crate::history::recorder::HistoryRecorder;
use crate::namespace;
use crate::network::faults::FaultyNetwork;
use crate::network::proxies::ProxyNetwork;
use crate::network::wires::VethNetwork;
use crate::report::outcome::{self, RunOutcome, RunParameters};
use crate::report::rounds::FaultRound;
use crate::report::statistics::AcknowledgementTimes;
use crate::runner::{FaultRunner, describe_round};
use crate::workload::clients::{ClientCounts, ClientThreads};
use crate::workload::probe::ControllerProbe;
use crate::workload::queue::{finish, setup};
use crate::workload::settings::{ClientSettings, TOPIC};
use crate::workload::{churn, final_read, offload, topics};

pub type RunError = Box<dyn Error + Send + Sync>;

/// Settings for runs with damage or a compacted topic: many sealed segments, and a cleaner and a
/// scrubber that reach them within a round.
const BUSY_STORAGE: [&str; 4] = [
    "log.roll.ms=10000",
    "log.cleaner.backoff.ms=200",
    "milena.log.scrub.interval.ms=3000",
    "milena.log.scrub.bytes.per.second=268435456",
];
/// How long clients run before the first fault, once each partition has a record, and after the
/// last one.
const CALM: Duration = Duration::from_secs(2);

/// When faults occur, and how long they last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultPace {
    /// Each fault lasts for a while and follows a pause.
    Rests {
        /// How long a fault lasts.
        lasting: DurationRange,
        /// The pause before each fault.
        rest: DurationRange,
        /// The percentage of rounds with two simultaneous faults.
        overlap_percent: u64,
    },
    /// A node is killed again as soon as it has served for a moment: see [`KillSchedule`].
    Rapid,
}

#[derive(Clone, Debug)]
pub struct RunPlan {
    pub broker: BrokerProgram,
    /// Its previous release, for rollbacks.
    pub previous: Option<BrokerProgram>,
    /// The MinIO server, if the topics are tiered.
    pub minio: Option<PathBuf>,
    /// Whether the nodes run with `--secure`.
    pub is_secure: bool,
    pub nodes: usize,
    /// Whether each start of a node is in new mounts.
    pub has_new_mounts: bool,
    /// The factor by which the pauses, polls and backoffs of clients are longer than usual.
    pub slowdown: u32,
    pub wiring: NetworkMode,
    pub faults: Vec<Kind>,
    /// The kinds of damage to files.
    pub damages: Vec<Damage>,
    pub pace: FaultPace,
    /// How long to inject faults, in seconds. If `None`, until all rounds are done.
    pub seconds: Option<u64>,
    pub rounds: usize,
    pub seed: u64,
    /// The total produce rate, in records per second.
    pub rate: u64,
    pub partitions: u32,
    /// The record size in bytes.
    pub size: usize,
    pub counts: ClientCounts,
    /// Whether topics are created and deleted continuously.
    pub has_topic_churn: bool,
    /// Whether a compacted topic is written and audited.
    pub has_compacted_topic: bool,
    /// Whether every produced record must be acknowledged with its offset.
    pub must_confirm_all: bool,
    /// Whether brokers sync each record before they acknowledge it.
    pub is_durable: bool,
    /// A metric that must be above 0 on every node before each fault.
    pub awaited_metric: Option<String>,
    /// The size of a node's disk in MiB, if the disk is to fill up or freeze.
    pub disk_mib: u64,
    /// Additional node settings, as `KEY=VALUE`.
    pub settings: Vec<String>,
    /// Where the nodes keep their files.
    pub directory: PathBuf,
    /// Where to write the history. If `None`, the history of a failed run goes into `directory`.
    pub history: Option<PathBuf>,
}

/// Executes a run. Every process that it started has exited when it returns.
///
/// # Errors
/// When the cluster does not start, or this machine cannot inject a fault.
pub fn run(plan: &RunPlan) -> Result<RunOutcome, RunError> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let mut random = Rng::from_state(plan.seed);
    let mut injector = prepare(plan, runtime.handle(), &mut random)?;
    let bootstrap = injector.members.bootstrap();
    let settings = ClientSettings {
        bootstrap,
        partitions: plan.partitions,
        size: plan.size,
        slowdown: plan.slowdown,
    };
    injector.start()?;
    let made = topics::create(&settings, plan.nodes, min_in_sync(plan.nodes), plan.is_durable);
    runtime.block_on(made).map_err(|why| startup_failure(&injector.members, &why))?;
    if plan.minio.is_some() {
        offload::enable(&injector.members)?;
    }
    let has_queue = plan.counts.share_members > 0;
    if has_queue {
        let (copies, in_sync) = (plan.nodes.min(3), min_in_sync(plan.nodes));
        runtime.block_on(setup::prepare(&settings, copies, in_sync))?;
    }

    let recorder = HistoryRecorder::default();
    let queue = QueueRecorder::default();
    let watch =
        ClusterWatcher::begin(runtime.handle(), injector.members.nodes(), TOPIC, plan.slowdown);
    let probe = ControllerProbe::begin(runtime.handle(), &settings, &recorder);
    if plan.has_topic_churn {
        churn::begin(runtime.handle(), &settings.bootstrap);
    }
    let is_milena = matches!(plan.broker, BrokerProgram::Milena { .. });
    let checks_health = is_milena && plan.pace != FaultPace::Rapid;
    let mut runner = FaultRunner { injector, watch, recorder: recorder.clone(), checks_health };
    runner.await_full_replication();
    let mut chance = random.fork();
    let mut clients =
        ClientThreads::start(&settings, &recorder, &queue, &plan.counts, plan.rate, &mut chance);
    let table =
        plan.has_compacted_topic.then(|| clients.start_table(&settings, &recorder, chance.fork()));
    runner.await_records(plan.partitions);
    if plan.previous.is_some() {
        upgrade_all(&mut runner)?;
    }
    std::thread::sleep(CALM);
    let rounds = run_schedule(plan, &mut runner, random.fork());
    std::thread::sleep(CALM);
    clients.stop()?;
    let offloaded =
        plan.minio.as_ref().map(|_| runtime.block_on(offload::wait(&settings.bootstrap)));
    let was_read_to_the_end = final_read::run(&settings, &recorder)?;
    let table = table.map(|table| table.finish(&settings)).transpose()?;
    let changes = probe.acknowledged();
    let history = recorder.take();
    let verdict = has_queue.then(|| {
        let facts = HistoryIndex::of(&history);
        runtime.block_on(finish::run(&settings, &recorder, &queue, &facts, chance))
    });
    let queue = verdict.transpose()?;
    runtime.shutdown_background();
    let tier_violations = offloaded.map(|offloaded| {
        let verified = verify_bucket(plan, &mut runner.injector).map_err(|it| it.to_string());
        [offloaded, verified].into_iter().filter_map(Result::err).collect()
    });
    let nodes = runner.injector.members.nodes().to_vec();
    drop(runner);
    if plan.faults.contains(&Kind::DiskFull) {
        nodes.iter().for_each(|node| namespace::unmount(&node.directory));
    }
    if plan.faults.contains(&Kind::Fsfreeze) {
        nodes.iter().for_each(|node| namespace::unmount(&node.data()));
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
        table,
        tier_violations,
        was_read_to_the_end,
        unconfirmed: plan.must_confirm_all.then(|| outcome::count_unconfirmed(&history)),
        not_whole: rounds.iter().filter(|round| round.whole.is_none()).count(),
        ended_by_itself: rounds.iter().map(|round| round.ended.len()).sum(),
        figures: AcknowledgementTimes::of(&history, changes).metrics(&rounds),
        rounds,
    };
    if plan.history.is_none() && !outcome.is_good() {
        file::write(&plan.directory.join("history"), &history)?;
    }
    Ok(outcome)
}

/// Kills the nodes, so that compaction replaces no object meanwhile, and checks the bucket.
fn verify_bucket(plan: &RunPlan, injector: &mut FaultInjector) -> std::io::Result<()> {
    injector.node_ids().into_iter().try_for_each(|id| injector.members.kill(id))?;
    match (&injector.store, &plan.broker) {
        (Some(store), BrokerProgram::Milena { binary }) => store.verify(binary),
        _ => Ok(()),
    }
}

/// Creates the nodes and their network, without starting any node.
fn prepare(plan: &RunPlan, runtime: &Handle, random: &mut Rng) -> Result<FaultInjector, RunError> {
    check_plan(plan)?;
    let is_behind_proxies = plan.wiring == NetworkMode::Proxies;
    let has_spare = plan.faults.contains(&Kind::Address);
    if has_spare && is_behind_proxies {
        return Err("address changes do not work behind proxies: use `--network namespaces`".into());
    }
    let addresses = plan.nodes + usize::from(has_spare);
    let mut nodes = plan::nodes(addresses, &plan.directory, is_behind_proxies)?;
    std::fs::create_dir_all(&plan.directory)?;
    let has_wires = plan.wiring == NetworkMode::Namespaces;
    let wires = has_wires.then(|| VethNetwork::create_networks(&mut nodes)).transpose()?;
    let clients = plan.is_secure.then(|| ClientIdentity::create(&plan.directory)).transpose()?;
    let mut gateways = None;
    if let Some(clients) = clients.clone() {
        plan::add_gateways(&mut nodes)?;
        gateways = Some(TlsGateways::begin(runtime, clients, &nodes)?);
    }
    let spare = nodes.split_off(plan.nodes).pop();
    let prepare_store = |binary: &PathBuf| ObjectStore::prepare(binary, &plan.directory);
    let store = plan.minio.as_ref().map(prepare_store).transpose()?;
    let members = members(plan, nodes, spare, clients, store.as_ref())?;
    // A seed must give the same faults in every network mode.
    let is_disturbed = plan.faults.iter().any(|kind| kind.is_of_network());
    let mut chance = if is_disturbed { random.fork() } else { random.clone() };
    let proxies = is_behind_proxies.then(|| ProxyNetwork::begin(runtime, &members, &mut chance));
    let network = wires.map(FaultyNetwork::Wires).or(proxies.map(FaultyNetwork::Proxies));
    Ok(FaultInjector::new(members, store, network, plan.damages.clone(), gateways))
}

fn check_plan(plan: &RunPlan) -> Result<(), RunError> {
    if let Some(kind) = plan.faults.iter().find(|kind| kind.needs_secure() && !plan.is_secure) {
        return Err(format!("{} needs `--secure`", kind.name()).into());
    }
    if plan.faults.contains(&Kind::NodeRemove) && plan.nodes < 4 {
        return Err("node-remove needs `--nodes 4` or more".into());
    }
    // These replace the data directory or its file system.
    let replaces = |kind: &&Kind| matches!(kind, Kind::DiskFull | Kind::Wipe | Kind::NodeRemove);
    if plan.faults.contains(&Kind::Fsfreeze)
        && let Some(kind) = plan.faults.iter().find(replaces)
    {
        return Err(format!("fsfreeze and {} need separate runs", kind.name()).into());
    }
    let is_current = matches!(plan.broker, BrokerProgram::Milena { .. }) && plan.previous.is_none();
    if let Some(kind) = plan.faults.iter().find(|kind| kind.is_of_store() && plan.minio.is_none()) {
        return Err(format!("{} needs `--tiered`", kind.name()).into());
    }
    if plan.minio.is_some() && !is_current {
        return Err("`--tiered` needs `--broker milena`".into());
    }
    if plan.is_secure && !is_current {
        return Err("`--secure` needs `--broker milena`, without `--previous`".into());
    }
    Ok(())
}

fn members(
    plan: &RunPlan,
    nodes: Vec<ClusterNode>,
    spare: Option<ClusterNode>,
    secure: Option<ClientIdentity>,
    store: Option<&ObjectStore>,
) -> Result<NodeProcesses, RunError> {
    if plan.faults.contains(&Kind::Fsync) || plan.faults.contains(&Kind::SlowSync) {
        sync::require_strace()?;
    }
    if plan.faults.contains(&Kind::DiskFull) {
        let directories = nodes.iter().map(|node: &ClusterNode| -> &Path { &node.directory });
        for directory in directories {
            disk::mount_small(directory, plan.disk_mib)?;
        }
    }
    if plan.faults.contains(&Kind::Fsfreeze) {
        nodes.iter().try_for_each(|node| freeze::mount_image(&node.data(), plan.disk_mib))?;
    }
    let is_dynamic = plan.faults.iter().any(|kind| kind.needs_dynamic_quorum());
    let is_storage_busy =
        plan.has_compacted_topic || plan.faults.iter().any(|kind| kind.is_damage());
    let storage = BUSY_STORAGE.iter().filter(|_| is_storage_busy).map(ToString::to_string);
    let storage = storage.chain(store.into_iter().flat_map(ObjectStore::node_settings));
    let options = LaunchOptions {
        secure,
        has_new_mounts: plan.has_new_mounts,
        broker: plan.broker.clone(),
        previous: plan.previous.clone(),
        quorum: if is_dynamic { QuorumKind::Dynamic } else { QuorumKind::Static },
        settings: storage.chain(plan.settings.iter().cloned()).collect(),
        clock_library: plan.faults.contains(&Kind::Clock).then(clock::find_library).transpose()?,
    };
    Ok(NodeProcesses::prepare(options, nodes, spare)?)
}

/// Describes why the cluster did not start, with the last lines of each node's output.
fn startup_failure(members: &NodeProcesses, why: &str) -> String {
    let words = |node: &ClusterNode| format!("node {}:\n{}", node.id.0, members.log_tail(node.id));
    let words: Vec<String> = members.nodes().iter().map(words).collect();
    format!("the cluster did not start: {why}\n{}", words.join("\n"))
}

/// Performs a rolling upgrade of a cluster that was formed by the previous release.
fn upgrade_all(runner: &mut FaultRunner) -> Result<(), RunError> {
    for node in runner.injector.node_ids() {
        runner.injector.switch_release(node, false)?;
        runner.watch.forget(node);
        runner.injector.start()?;
        runner.await_full_replication();
    }
    Ok(())
}

fn run_schedule(
    plan: &RunPlan,
    runner: &mut FaultRunner,
    random: Rng,
) -> Result<Vec<FaultRound>, RunError> {
    let mut schedule: Box<dyn Iterator<Item = Vec<PlannedFault>>> = match plan.pace {
        FaultPace::Rapid => Box::new(KillSchedule::from_seed(plan.seed).map(|kill| vec![kill])),
        FaultPace::Rests { lasting, rest, overlap_percent } => {
            let mut schedule = FaultSchedule {
                kinds: plan.faults.clone(),
                nodes: plan.nodes,
                partitions: plan.partitions,
                fault_duration: lasting,
                rest,
                random,
            };
            Box::new(std::iter::from_fn(move || schedule.next_round(overlap_percent)))
        }
    };
    let deadline = plan.seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let mut rounds: Vec<FaultRound> = Vec::new();
    while rounds.len() < plan.rounds
        && let Some(faults) = schedule.next()
    {
        std::thread::sleep(faults.first().map_or(Duration::ZERO, |first| first.rest));
        if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            break;
        }
        if let Some(name) = &plan.awaited_metric {
            metrics::await_positive(runner.injector.members.nodes(), name)?;
        }
        for round in runner.run_round(&faults)? {
            eprintln!("{}: {}", rounds.len() + 1, describe_round(&round));
            rounds.push(round);
        }
        // A cluster that did not recover would not recover from one more fault either.
        if rounds.last().is_some_and(|round| round.whole.is_none()) {
            return Ok(rounds);
        }
    }
    if let Some(deadline) = deadline.filter(|_| plan.faults.is_empty()) {
        std::thread::sleep(deadline.saturating_duration_since(Instant::now()));
    }
    Ok(rounds)
}
