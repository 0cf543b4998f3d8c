//! The command line of the nemesis.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime};

use clap::{Args, Parser, Subcommand, ValueEnum};
use milena_nemesis::cluster::broker::BrokerProgram;
use milena_nemesis::cluster::{kafka, process, store};
use milena_nemesis::fault::damage::Damage;
use milena_nemesis::fault::kind::Kind;
use milena_nemesis::fault::schedule::DurationRange;
use milena_nemesis::fault::wiring::{NetworkMode, WiringRequest};
use milena_nemesis::history::check::verdict::HistoryVerdict;
use milena_nemesis::history::{file, model};
use milena_nemesis::pairs::{self, PairsOutcome, PairsPlan};
use milena_nemesis::run::{self, FaultPace, RunPlan};
use milena_nemesis::workload::clients::ClientCounts;
use milena_nemesis::workload::foreign::{self, Language};
use milena_nemesis::{kill9, namespace};
use tempfile::TempDir;

type CommandError = Box<dyn std::error::Error + Send + Sync>;

/// Runs real brokers under faults and checks what their clients saw.
#[derive(Debug, Parser)]
#[command(version, about)]
struct Line {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start brokers, inject faults under load, and check what clients saw.
    Run(Box<Run>),
    /// Do many short runs on several clusters at once, with two faults in every round.
    Pairs(Pairs),
    /// Kill one node repeatedly, including during startup, while an idempotent producer writes to
    /// it.
    Kill9(Kill9),
    /// Check a history file, which has one operation per line.
    Check(Check),
    /// Generate a history of a correct log, to test the checker.
    Model(Model),
    /// Exec a program that is killed when its parent exits.
    #[command(hide = true)]
    Under {
        /// The process id of the parent.
        parent: u32,
        /// The program and its arguments.
        #[arg(last = true, required = true)]
        program: Vec<OsString>,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum BrokerName {
    Milena,
    Kafka,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ProducerName {
    Librdkafka,
    Java,
    Go,
}

#[derive(Args, Debug)]
#[command(args_override_self = true)]
struct Run {
    /// The broker under test.
    #[arg(long, value_enum, default_value = "milena")]
    broker: BrokerName,
    /// The number of nodes. Each is both broker and controller.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=7))]
    nodes: u8,
    /// Run the nodes with --secure. Clients reach them through TLS gateways.
    #[arg(long)]
    secure: bool,
    /// Fail if any record of a producer is not acknowledged with its offset.
    #[arg(long)]
    confirm_all: bool,
    /// The kinds of faults to inject.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "kill")]
    faults: Vec<Kind>,
    /// The percentage of rounds with two simultaneous faults.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=100))]
    overlap: u64,
    /// The kinds of damage that the `damage` fault applies. Defaults to all.
    #[arg(long, value_enum, value_delimiter = ',')]
    damages: Vec<Damage>,
    /// The binary of the previous release, for the `rollback` fault. The cluster starts on this
    /// release and is then upgraded under load.
    #[arg(long, required_if_eq("faults", "rollback"))]
    previous: Option<PathBuf>,
    /// How the nodes are connected.
    #[arg(long, value_enum, default_value = "auto")]
    network: WiringRequest,
    /// How long to inject faults, in seconds.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// The maximum number of faults.
    #[arg(long, default_value_t = usize::MAX)]
    rounds: usize,
    /// The random seed. Defaults to one derived from the clock.
    #[arg(long)]
    seed: Option<u64>,
    /// The total produce rate, in records per second.
    #[arg(long, default_value_t = 1_000)]
    rate: u64,
    /// The record size in bytes.
    #[arg(long, default_value_t = 100)]
    size: usize,
    /// The number of partitions of the topic.
    #[arg(long, default_value_t = 6)]
    partitions: u32,
    /// The number of idempotent producers.
    #[arg(long, default_value_t = 4)]
    producers: u64,
    /// The number of consumers without a group.
    #[arg(long, default_value_t = 1)]
    readers: u64,
    /// The number of members of a consumer group.
    #[arg(long, default_value_t = 2)]
    members: u64,
    /// The number of share group members, which consume all records as a queue.
    #[arg(long, default_value_t = 0)]
    share_members: u64,
    /// The number of transactional clients.
    #[arg(long, default_value_t = 1)]
    movers: u64,
    /// Add one producer for each of these clients. Requires their compilers.
    #[arg(long, value_enum, value_delimiter = ',')]
    foreign: Vec<Language>,
    /// Also create and delete topics continuously.
    #[arg(long)]
    churn: bool,
    /// Also write a compacted topic, and check that no deleted or aborted value reappears.
    #[arg(long)]
    compacted: bool,
    /// Tier the topics into a MinIO server, with a local retention of two seconds. The nodes share
    /// the loopback interface with it.
    #[arg(long, conflicts_with_all = ["network", "previous"])]
    tiered: bool,
    /// The MinIO server. Defaults to the one that `cargo xtask nemesis` installs.
    #[arg(long, requires = "tiered")]
    minio: Option<PathBuf>,
    /// How long a fault lasts, in seconds.
    #[arg(long, default_value = "1..5", value_parser = span)]
    fault_seconds: DurationRange,
    /// The pause before each fault, in seconds.
    #[arg(long, default_value = "1..3", value_parser = span)]
    rest_seconds: DurationRange,
    /// Make the pauses, polls and backoffs of clients this many times as long. That saves CPU time,
    /// and makes the measured recovery times less precise.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10))]
    slowdown: u32,
    /// Make brokers sync each record before they acknowledge it.
    #[arg(long)]
    durable: bool,
    /// Before each fault, wait until this metric is above 0 on every node. Needs
    /// `--network proxy`.
    #[arg(long)]
    await_metric: Option<String>,
    /// The size of a node's disk in MiB, for `disk-full` and `fsfreeze`.
    #[arg(long, default_value_t = 1_024)]
    disk_mib: u64,
    /// A configuration override for the nodes, as KEY=VALUE.
    #[arg(long)]
    set: Vec<String>,
    #[command(flatten)]
    programs: Programs,
    /// The directory for the nodes' files. Defaults to a temporary directory.
    #[arg(long)]
    directory: Option<PathBuf>,
    /// Write the history to a file.
    #[arg(long)]
    history: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
struct Pairs {
    /// The number of faults in all runs together.
    #[arg(long, default_value_t = 2_000)]
    rounds: u64,
    /// The number of clusters that run at a time.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..=64))]
    clusters: u64,
    /// The kinds of faults to inject.
    #[arg(long, value_enum, value_delimiter = ',', default_value = pairs::FAULTS)]
    faults: Vec<Kind>,
    /// The seed of the first run. Defaults to one derived from the clock.
    #[arg(long)]
    seed: Option<u64>,
    /// The directory for the files of the runs. Defaults to a temporary directory.
    #[arg(long)]
    directory: Option<PathBuf>,
    /// Further options of each `nemesis run`, such as `--binary`.
    #[arg(last = true)]
    run_options: Vec<OsString>,
}

#[derive(Args, Debug)]
struct Kill9 {
    /// How many times to kill the node.
    #[arg(long, default_value_t = 10)]
    rounds: usize,
    /// The random seed for the kill times. Defaults to one derived from the clock.
    #[arg(long)]
    seed: Option<u64>,
    /// The producer client. If several are given, each is tested in turn against a new node.
    #[arg(long = "client", value_enum, default_values = ["librdkafka", "java"])]
    clients: Vec<ProducerName>,
    #[command(flatten)]
    programs: Programs,
    /// The directory for the nodes' files and the histories. Defaults to a temporary directory.
    #[arg(long)]
    directory: Option<PathBuf>,
}

#[derive(Args, Debug)]
struct Programs {
    /// The `milena` binary. Defaults to `MILENA_BIN`, or else to the local build.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// The directory of Apache Kafka's jars. Defaults to the one that `cargo xtask interop`
    /// installs.
    #[arg(long)]
    jars: Option<PathBuf>,
    /// Restart nodes in the same mounts. By default each start has new ones, as in a container.
    #[arg(long)]
    same_mounts: bool,
}

#[derive(Args, Debug)]
struct Check {
    /// The history file to check.
    file: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
struct Model {
    /// The file to write.
    file: PathBuf,
    /// The number of operations.
    #[arg(long, default_value_t = 100_000)]
    operations: usize,
    /// The random seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

fn main() -> ExitCode {
    let outcome = match Line::parse().command {
        Command::Run(run) => run_nemesis(&run),
        Command::Pairs(pairs) => run_pairs(pairs),
        Command::Kill9(kill9) => run_kill9(&kill9),
        Command::Under { parent, program } => {
            Err(process::exec_with_parent_death_signal(parent, &program).into())
        }
        Command::Check(check) => judge(&check),
        Command::Model(model) => write_model(&model),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(2),
        Err(failure) => {
            eprintln!("nemesis: {failure}");
            ExitCode::FAILURE
        }
    }
}

/// Parses `A..B`, or a single number for both bounds.
fn span(text: &str) -> Result<DurationRange, String> {
    let (least, most) = text.split_once("..").unwrap_or((text, text));
    let seconds = |text: &str| {
        let seconds: f64 =
            text.parse().map_err(|_| format!("{text} is not a number of seconds"))?;
        Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string())
    };
    let span = DurationRange { least: seconds(least)?, most: seconds(most)? };
    if span.least > span.most { Err("it ends before it begins".to_owned()) } else { Ok(span) }
}

fn seed_or_clock(seed: Option<u64>) -> u64 {
    let clock = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    seed.unwrap_or_else(|| clock.map_or(1, |since| since.as_secs()))
}

fn scratch() -> std::io::Result<TempDir> {
    tempfile::Builder::new().prefix("nemesis-").tempdir()
}

impl Programs {
    fn has_new_mounts(&self) -> bool {
        let report = |error: &std::io::Error| eprintln!("no mount namespaces here: {error}");
        let has_new = !self.same_mounts && namespace::check_mounts().inspect_err(report).is_ok();
        eprintln!("mounts: {}", if has_new { "new at each start" } else { "the same" });
        has_new
    }

    fn build(&self, language: Language, into: &Path) -> std::io::Result<foreign::ProducerCommand> {
        foreign::build(language, into, &|| kafka::class_path(self.jars.as_deref()))
    }
}

/// Selects the network mode. If the faults need namespaces, this process re-executes itself in
/// them.
fn select_network(run: &Run) -> Result<NetworkMode, CommandError> {
    if namespace::has_network() {
        return Ok(NetworkMode::Namespaces);
    }
    if namespace::is_entered() {
        return Ok(NetworkMode::on_loopback(&run.faults));
    }
    let request = if run.tiered { WiringRequest::Proxy } else { run.network };
    let wiring = NetworkMode::choose(request, &run.faults, namespace::check_network)?;
    let has_network = wiring == NetworkMode::Namespaces;
    if has_network {
        // The new network namespace has no outside access, so fetch the build dependencies first.
        run.foreign.iter().try_for_each(|language| foreign::fetch(*language))?;
    }
    if has_network || run.faults.iter().any(|it| matches!(it, Kind::DiskFull | Kind::Fsfreeze)) {
        return Err(namespace::enter(has_network).into());
    }
    Ok(wiring)
}

fn run_nemesis(run: &Run) -> Result<bool, CommandError> {
    let wiring = select_network(run)?;
    let scratch = scratch()?;
    let directory = run.directory.clone().unwrap_or_else(|| scratch.path().to_owned());
    let build = |language: &Language| run.programs.build(*language, scratch.path());
    let foreign = run.foreign.iter().map(build).collect::<Result<Vec<_>, _>>()?;
    let previous = run.previous.as_deref().map(|binary| BrokerProgram::milena(Some(binary)));
    let mut damages = run.damages.clone();
    if damages.is_empty() {
        damages.extend(Damage::value_variants());
        // A link stays for the whole run, and the previous release empties linked segments.
        damages.retain(|damage| previous.is_none() || *damage != Damage::LinkDirectory);
    }
    let plan = RunPlan {
        broker: match run.broker {
            BrokerName::Milena => BrokerProgram::milena(run.programs.binary.as_deref())?,
            BrokerName::Kafka => BrokerProgram::kafka(run.programs.jars.as_deref())?,
        },
        previous: previous.transpose()?,
        minio: run.tiered.then(|| store::find_minio(run.minio.as_deref())).transpose()?,
        nodes: usize::from(run.nodes),
        has_new_mounts: run.programs.has_new_mounts(),
        slowdown: run.slowdown,
        wiring,
        faults: run.faults.clone(),
        damages,
        pace: FaultPace::Rests {
            lasting: run.fault_seconds,
            rest: run.rest_seconds,
            overlap_percent: run.overlap,
        },
        seconds: Some(run.seconds),
        rounds: run.rounds,
        seed: seed_or_clock(run.seed),
        rate: run.rate,
        partitions: run.partitions,
        size: run.size,
        counts: ClientCounts {
            producers: run.producers,
            readers: run.readers,
            members: run.members,
            share_members: run.share_members,
            transactional_clients: run.movers,
            foreign,
        },
        has_topic_churn: run.churn,
        has_compacted_topic: run.compacted,
        is_secure: run.secure,
        must_confirm_all: run.confirm_all,
        is_durable: run.durable,
        awaited_metric: run.await_metric.clone(),
        disk_mib: run.disk_mib,
        settings: run.set.clone(),
        directory,
        history: run.history.clone(),
    };
    eprintln!("seed {}", plan.seed);
    eprintln!("network: {}", wiring.name());
    let outcome = run::run(&plan)?;
    if run.json {
        println!("{}", serde_json::to_string_pretty(&outcome)?);
    } else {
        println!("{outcome}");
    }
    if !outcome.is_good() {
        keep_evidence(scratch, &plan);
    }
    Ok(outcome.is_good())
}

/// Keeps the files of a failed run, because a rare violation may not recur.
fn keep_evidence(scratch: TempDir, plan: &RunPlan) {
    if plan.directory == scratch.path() {
        drop(scratch.keep());
    }
    eprintln!("the files of this run are kept in {}", plan.directory.display());
}

fn run_pairs(pairs: Pairs) -> Result<bool, CommandError> {
    let scratch = scratch()?;
    let kinds: Vec<&str> = pairs.faults.iter().map(|kind| kind.name()).collect();
    let faults = ["--faults".into(), kinds.join(",").into()];
    let plan = PairsPlan {
        faults: pairs.rounds,
        clusters: pairs.clusters,
        seed: seed_or_clock(pairs.seed),
        directory: pairs.directory.unwrap_or_else(|| scratch.path().to_owned()),
        arguments: faults.into_iter().chain(pairs.run_options).collect(),
    };
    let began = Instant::now();
    let PairsOutcome { faults, acknowledged, failed_runs } = plan.run()?;
    let seconds = began.elapsed().as_secs();
    println!(
        "{faults} faults in {seconds} s, {acknowledged} acknowledged, {failed_runs} runs failed"
    );
    if failed_runs > 0 && plan.directory == scratch.path() {
        drop(scratch.keep());
    }
    Ok(failed_runs == 0)
}

fn run_kill9(kill9: &Kill9) -> Result<bool, CommandError> {
    let (seed, has_new_mounts) = (seed_or_clock(kill9.seed), kill9.programs.has_new_mounts());
    for client in &kill9.clients {
        let (name, language) = match client {
            ProducerName::Librdkafka => ("librdkafka", None),
            ProducerName::Java => ("java", Some(Language::Java)),
            ProducerName::Go => ("go", Some(Language::Go)),
        };
        let scratch = scratch()?;
        let kept = kill9.directory.as_ref().map(|directory| directory.join(name));
        let build = |language| kill9.programs.build(language, scratch.path());
        let producer = language.map(build).transpose()?;
        let broker = BrokerProgram::milena(kill9.programs.binary.as_deref())?;
        let directory = kept.clone().unwrap_or_else(|| scratch.path().to_owned());
        let mut plan = kill9::plan(broker, producer, kill9.rounds, seed, directory, has_new_mounts);
        plan.history = kept.map(|directory| directory.join("history"));
        println!("{} kills under {name}, seed {seed}", kill9.rounds);
        let outcome = run::run(&plan)?;
        println!("{outcome}\n");
        if !outcome.is_good() {
            keep_evidence(scratch, &plan);
            return Ok(false);
        }
    }
    Ok(true)
}

fn judge(check: &Check) -> Result<bool, CommandError> {
    let verdict = HistoryVerdict::of(&file::read(&check.file)?);
    if check.json {
        println!("{}", serde_json::to_string_pretty(&verdict)?);
    } else {
        println!("{verdict}");
    }
    Ok(verdict.is_good())
}

fn write_model(model: &Model) -> Result<bool, CommandError> {
    file::write(&model.file, &model::history(model.seed, model.operations))?;
    Ok(true)
}
