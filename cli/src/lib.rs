//! The `milena` binary: broker, controller, HTTP server and command line.
//!
//! Every command except `serve`, `dev`, `fault`, `debug`, `config explain`, `profile`, `quorum
//! recover` and `log dump` is built on the `client` crate and works with any broker that speaks
//! Kafka's protocol.

#![forbid(unsafe_code)]

mod acl;
mod address;
mod allocator;
mod bench;
mod client;
mod cluster;
mod config_explain;
mod confirmation;
mod connect;
mod debug;
mod denial;
mod dev;
mod fault;
mod group;
mod help_groups;
mod local_node;
mod lock;
mod log_dump;
mod manifest;
mod mirror;
mod namespace;
mod near_names;
mod one_command;
mod outage;
mod output;
mod permitted;
mod platform;
mod producer_options;
mod profile;
mod queue;
mod quorum;
mod quota;
mod schema;
mod secure_start;
mod setting;
mod shell_docs;
mod stop_signals;
mod table;
mod text_file;
mod tier;
mod time;
mod token;
mod topic;
mod txn;
mod usage_error;
mod user;
mod vocabulary;
mod wait_notice;
mod watch;
mod zookeeper;

use std::io::IsTerminal as _;
use std::mem::ManuallyDrop;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::builder::FalseyValueParser;
use clap::{Args, FromArgMatches as _, Parser, Subcommand, ValueEnum};
use milena_broker::monitoring::logging;
use milena_broker::server::{Node, ServeError, StartError, StartupBanner};
use milena_client::settings::ProfileName;
use milena_http::StartupServer;
use milena_runtime::config::ConfigSources;
use milena_runtime::system::{descriptors, log_output, service_manager, workers};

use crate::acl::AclCommand;
use crate::bench::BenchCommand;
use crate::client::ClientCommand;
use crate::cluster::ClusterCommand;
use crate::config_explain::ConfigExplain;
use crate::debug::Debug;
use crate::dev::Dev;
use crate::dev::node::LogOptions;
use crate::fault::Fault;
use crate::group::GroupCommand;
use crate::lock::Lock;
use crate::log_dump::LogCommand;
use crate::manifest::apply::{self, Apply};
use crate::manifest::export::{self, Export};
use crate::mirror::MirrorCommand;
use crate::namespace::NamespaceCommand;
use crate::output::{CliError, CliResult, print_failure, print_stderr};
use crate::profile::ProfileCommand;
use crate::queue::QueueCommand;
use crate::quorum::QuorumCommand;
use crate::quota::QuotaCommand;
use crate::schema::SchemaCommand;
use crate::secure_start::{FirstLogin, JoinTarget};
use crate::shell_docs::{Completion, Man};
use crate::stop_signals::StopSignals;
use crate::tier::TierCommand;
use crate::tier::restore::{self, Restore};
use crate::token::TokenCommand;
use crate::topic::TopicCommand;
use crate::txn::TxnCommand;
use crate::user::UserCommand;
use crate::watch::Watch;
use crate::zookeeper::ZooKeeperCommand;

/// What the programs of `benches` share with `milena bench`. This is not a stable API.
#[doc(hidden)]
pub mod bench_parts {
    pub use crate::address::bootstrap;
    pub use crate::bench::meter::{latency_histogram, wait_until};
    pub use crate::bench::payloads::{MIN_PERIOD_BYTES, Payloads};
    pub use crate::bench::prepared::{
        BatchShape, PreparedProduce, check_partition, check_produced,
    };
    pub use crate::bench::target::{count, seconds};
    pub use crate::bench::usage::ProcessUsage;
    pub use crate::bench::warn_if_unoptimized;
    pub use crate::connect::{Connect, run_on};
    pub use crate::exit_code_of;
    pub use crate::outage::await_controller;
    pub use crate::output::{
        CliError, CliResult, format_count, json_object, print_failure, print_stderr, write_json,
    };
    pub use crate::table::{Table, printable};
}

/// Private parsers, for the fuzzer.
#[doc(hidden)]
pub mod parsers {
    pub use crate::log_dump::{LogCommand, run as run_log_command};
    pub use crate::manifest::file::parse as parse_manifest;
    pub use crate::topic::json_record::parse as parse_json_record;
    pub use crate::topic::lines::{InputLine, LineReader, detect_line_end};
    pub use crate::topic::text_input::open_text;

    /// Returns the definition of the command line.
    pub fn command() -> clap::Command {
        let root = <super::Line as clap::CommandFactory>::command();
        crate::help_groups::apply(crate::vocabulary::synonyms::add(root))
    }
}

/// A Kafka-compatible event streaming broker. Without a command, runs a broker.
#[derive(Debug, Parser)]
#[command(
    version,
    about,
    max_term_width = 100,
    after_help = "\
Examples:
  milena
  milena topic create orders --partitions 3
  milena cluster health --bootstrap kafka1,kafka2
  milena --profile prod topic list

Exit codes: 0 success, 1 failure, 2 invalid arguments, 3 conflict with another client."
)]
struct Line<C: Subcommand = Command> {
    #[command(subcommand)]
    command: Option<C>,
    #[command(flatten)]
    serve: Serve,
    /// The profile for commands that connect to a cluster. They accept the option too; this one
    /// lets it precede the command name.
    #[arg(long, value_name = "NAME", global = true, hide = true)]
    profile: Option<ProfileName>,
}

/// The arguments that run a broker, without the other commands and without help.
#[derive(Debug, Parser)]
#[command(disable_help_flag = true)]
struct ServeLine {
    /// The word `serve`. Options may come before or after it.
    #[arg(value_parser = ["serve"])]
    _command: Option<String>,
    #[command(flatten)]
    serve: Serve,
}

/// The arguments of `milena dev`, likewise. It reads none of the variables of [`Serve`].
#[derive(Debug, Parser)]
#[command(disable_help_flag = true)]
struct DevLine {
    #[arg(value_parser = ["dev"])]
    _name: String,
    #[command(flatten)]
    dev: Dev,
    #[arg(long, value_enum, default_value_t)]
    log_format: LogFormat,
    #[arg(long)]
    log_level: Option<String>,
}

impl Line {
    /// Parses the process's arguments, or exits with help or an error. The full parser takes 0.7 MB
    /// of memory that a broker would never release, so it runs only if no smaller one accepts the
    /// arguments.
    fn of_process() -> Self {
        if is_first_argument("dev")
            && let Ok(DevLine { dev, log_format, log_level, .. }) = DevLine::try_parse()
        {
            let serve = Serve { log_format, log_level, ..Serve::default() };
            return Self { command: Some(Command::Dev(dev)), serve, profile: None };
        }
        let matches = match one_command::parse() {
            Some(matches) => Ok(matches),
            None => match ServeLine::try_parse() {
                Ok(line) => return Self { command: None, serve: line.serve, profile: None },
                Err(_) => parsers::command().try_get_matches(),
            },
        };
        let line = matches.and_then(|matches| Self::of_command(&matches));
        line.unwrap_or_else(|error| usage_error::exit(error, &parsers::command()))
    }

    fn of_command(matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
        denial::remember_command(matches);
        usage_error::check_broker_options(matches)?;
        Self::from_arg_matches(matches)
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a broker.
    #[command(after_help = "\
Examples:
  milena serve --config server.properties
  milena serve --secure
  milena serve --set node.id=1 --join kafka1,kafka2,kafka3")]
    Serve(Serve),
    /// Run a temporary cluster for tests, on free ports of this machine.
    #[command(after_help = "\
Examples:
  milena dev -- pytest
  milena dev --nodes 3 --topic orders:6 --json
  milena dev --port 9092 --data .milena --apply cluster.toml
  milena dev --security-protocol SASL_SSL -- pytest
  milena dev --advertise kafka:9092 --registry-port 8081
  milena dev --detach
  milena dev --stop

The command gets MILENA_BOOTSTRAP, KAFKA_BOOTSTRAP_SERVERS, SCHEMA_REGISTRY_URL and
MILENA_CONTROL_URL, and its exit code is returned. Without --detach, the cluster also stops when the
process that started it exits.")]
    Dev(Dev),
    /// Faults under `milena dev`: kill, freeze and restart nodes, fail or delay requests.
    Fault(Fault),
    /// Run a broker in a child process, and restart it when it fails or hangs.
    #[command(after_help = "\
Examples:
  milena watch -- milena serve --config server.properties
  milena watch --patience 60 --bootstrap localhost:9093 -- milena serve --config other.properties")]
    Watch(Watch),
    /// Report what a broker on this machine is doing, even if it does not respond.
    #[command(after_help = "\
Examples:
  milena debug
  milena debug --pid 4711 --output report.txt")]
    Debug(Debug),
    /// Topics: create, list, describe, alter, delete, produce, consume, trim.
    #[command(subcommand)]
    Topic(TopicCommand),
    /// Schemas: list, show, compare, check, register, delete, configure.
    #[command(subcommand)]
    Schema(SchemaCommand),
    /// Groups: list, describe with consumer lag, reset offsets, configure, delete.
    #[command(subcommand)]
    Group(GroupCommand),
    /// Queues: create one, retry or skip a job, purge.
    #[command(subcommand)]
    Queue(QueueCommand),
    /// Clients: connections, wait times and metrics.
    #[command(subcommand)]
    Client(ClientCommand),
    /// Transactions: list, describe, find hanging ones, abort.
    #[command(subcommand)]
    Txn(TxnCommand),
    /// Run a command while it holds a lock, and stop it before the lock can be lost.
    #[command(after_help = "\
Examples:
  milena lock billing -- ./billing-service
  milena lock backup --wait 0 --server kafka1,kafka2,kafka3 -- ./backup.sh

The command gets a fencing token in MILENA_LOCK_TOKEN, and the path of its znode in
MILENA_LOCK_ZNODE. Exit codes: that of the command, 3 if the lock is not free, 4 if it was lost.")]
    Lock(Lock),
    /// Run the command of `milena lock`, and kill it if that process cannot.
    #[command(hide = true)]
    LockGuard(lock::guard::GuardArguments),
    /// Znodes: list, get, set, delete, watch, import from Apache ZooKeeper.
    #[command(subcommand, visible_alias = "zk")]
    Zookeeper(ZooKeeperCommand),
    /// Namespaces of teams, with owners, rules and limits: create, alter, list, describe, delete.
    #[command(subcommand)]
    Namespace(NamespaceCommand),
    /// Users that authenticate with a password, and groups of users.
    #[command(subcommand)]
    User(UserCommand),
    /// Quotas for users, client ids and IP addresses: list, set, remove.
    #[command(subcommand)]
    Quota(QuotaCommand),
    /// Delegation tokens for time-limited authentication: create, list, renew, expire.
    #[command(subcommand)]
    Token(TokenCommand),
    /// ACLs: list, add, remove, check permissions.
    #[command(subcommand)]
    Acl(AclCommand),
    /// Make topics, schemas, ACLs and quotas match a file. Deletes nothing without --prune.
    #[command(after_help = "\
Examples:
  milena apply -f cluster.toml --dry-run
  milena apply -f cluster.toml --prune acls,quotas
  milena apply -f teams/pay --namespace pay --prune topics
  milena apply -f teams --check")]
    Apply(Apply),
    /// Print the topics, schemas, ACLs, quotas and group settings as a file for `milena apply`.
    #[command(after_help = "\
Examples:
  milena export > cluster.toml
  milena export --only topics
  milena export --namespace pay")]
    Export(Export),
    /// The cluster: health, brokers, leaders, settings, features, voters.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Profiles that store a cluster's brokers and credentials: add, list, show, use, remove.
    #[command(subcommand)]
    Profile(ProfileCommand),
    /// Mirroring from another cluster: create a link, show its lag, promote, fail over, verify.
    #[command(subcommand)]
    Mirror(MirrorCommand),
    /// Tiered storage: upload lag and failures, verification of a bucket.
    #[command(subcommand)]
    Tier(TierCommand),
    /// Prepare an empty node to start as a cluster that is restored from a bucket.
    #[command(after_help = "\
Examples:
  milena restore s3://backups/prod --dry-run
  milena restore s3://backups/prod --log-dir /data")]
    Restore(Restore),
    /// Recovery of the metadata quorum after the loss of its majority.
    #[command(subcommand)]
    Quorum(QuorumCommand),
    /// Inspection of log files, without a broker.
    #[command(subcommand)]
    Log(LogCommand),
    /// Benchmarks for any broker that speaks Kafka's protocol.
    #[command(subcommand)]
    Bench(BenchCommand),
    /// Configuration keys: meaning, value and source.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Print a script that completes commands and options in a shell.
    #[command(after_help = "\
Examples:
  milena completion bash > ~/.local/share/bash-completion/completions/milena
  milena completion fish > ~/.config/fish/completions/milena.fish")]
    Completion(Completion),
    /// Write a man page for each command.
    #[command(after_help = "Example:\n  milena man ~/.local/share/man/man1")]
    Man(Man),
}

impl Command {
    /// Returns whether the command connects to a cluster, which a profile can select.
    fn takes_profile(&self) -> bool {
        !matches!(
            self,
            Self::Serve(_)
                | Self::Dev(_)
                | Self::Fault(_)
                | Self::Debug(_)
                | Self::Lock(_)
                | Self::LockGuard(_)
                | Self::Zookeeper(_)
                | Self::Profile(_)
                | Self::Quorum(_)
                | Self::Restore(_)
                | Self::Tier(TierCommand::Verify(_))
                | Self::Mirror(MirrorCommand::Export(_))
                | Self::Log(_)
                | Self::Completion(_)
                | Self::Man(_)
        )
    }
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Explain one key, or all keys.
    #[command(after_help = "\
Examples:
  milena config explain log.retention.hours
  milena config explain retention.ms --bootstrap kafka1")]
    Explain(ConfigExplain),
}

#[derive(Clone, Debug, Default, Args)]
struct Serve {
    /// A configuration file in the format of Kafka's server.properties.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A setting, such as `log.dirs=/data`. Later values override earlier ones.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// The addresses of the cluster's first three nodes, separated by commas; they create the
    /// cluster if it is new. Or the address of one node of an existing cluster, or a token that
    /// `milena cluster token` printed there. By default, this node is a cluster of its own.
    #[arg(long, value_name = "HOST:PORT,…|TOKEN", env = "MILENA_JOIN", hide_env_values = true,
        value_parser = JoinTarget::parse)]
    join: Option<JoinTarget>,
    /// Encrypts all connections and requires all clients to authenticate. The first start creates
    /// certificates and an administrator.
    #[arg(long, env = "MILENA_SECURE", value_parser = FalseyValueParser::new())]
    secure: bool,
    /// The format of log lines.
    #[arg(long, value_enum, default_value_t, global = true)]
    log_format: LogFormat,
    /// Which events to log, such as `info` or `milena_broker=debug`.
    #[arg(long, value_name = "FILTER", global = true)]
    log_level: Option<String>,
}

impl Serve {
    /// Merges these options with those given after the command, which take precedence.
    fn followed_by(self, later: Self) -> Self {
        Self {
            config: later.config.or(self.config),
            set: [self.set, later.set].concat(),
            join: later.join.or(self.join),
            secure: later.secure || self.secure,
            ..later
        }
    }
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum LogFormat {
    /// Plain text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

impl From<LogFormat> for logging::LogFormat {
    fn from(format: LogFormat) -> Self {
        match format {
            LogFormat::Text => Self::Text,
            LogFormat::Json => Self::Json,
        }
    }
}

/// Runs the command line of this process. This is not a stable API.
pub fn main() -> ExitCode {
    let began = Instant::now();
    if is_first_argument(dev::node::COMMAND) {
        return dev::node::main();
    }
    let line = Line::of_process();
    if let Some(profile) = &line.profile
        && !line.command.as_ref().is_some_and(Command::takes_profile)
    {
        print_failure(format_args!(
            "this command does not connect to a cluster, so omit --profile {profile}"
        ));
        return ExitCode::from(2);
    }
    // Locked for each write only, because a broker's threads log to it too.
    let out = || std::io::stdout().lock();
    exit_code_of(match line.command {
        None => serve(line.serve, began),
        Some(Command::Serve(later)) => serve(line.serve.followed_by(later), began),
        Some(Command::Config(ConfigCommand::Explain(mut explain))) => {
            explain.config = explain.config.or(line.serve.config);
            explain.set = [line.serve.set, explain.set].concat();
            config_explain::run(explain, &mut out())
        }
        Some(Command::Watch(_)) if has_broker_option_before("watch") => {
            print_failure("pass the broker's options to its own command: milena watch -- milena …");
            return ExitCode::from(2);
        }
        Some(Command::Watch(watch)) => watch::run(&watch),
        Some(Command::Dev(_)) if has_broker_option_before("dev") => {
            print_failure("put the options after `dev`; `milena dev --help` lists them");
            return ExitCode::from(2);
        }
        Some(Command::Dev(arguments)) => {
            let is_json = matches!(line.serve.log_format, LogFormat::Json);
            let log = LogOptions { is_json, filter: line.serve.log_level };
            return exit_code_of_child(dev::run(&arguments, &log));
        }
        Some(Command::Fault(command)) => fault::run(command, &mut out()),
        Some(Command::Debug(debug)) => debug::run(&debug, &mut out()),
        Some(Command::Topic(command)) => topic::run(command, &mut out()),
        Some(Command::Schema(command)) => schema::run(command, &mut out()),
        Some(Command::Group(command)) => group::run(command, &mut out()),
        Some(Command::Queue(command)) => queue::run(command, &mut out()),
        Some(Command::Client(command)) => client::run(command, &mut out()),
        Some(Command::Acl(command)) => acl::run(command, &mut out()),
        Some(Command::Apply(command)) => apply::run(&command, &mut out()),
        Some(Command::Export(command)) => export::run(&command, &mut out()),
        Some(Command::Completion(shell)) => {
            shell_docs::print_completion(&shell, parsers::command(), &mut out())
        }
        Some(Command::Man(man)) => {
            shell_docs::write_man_pages(&man, parsers::command(), &mut out())
        }
        Some(Command::Txn(command)) => txn::run(command, &mut out()),
        Some(Command::Lock(lock)) => return exit_code_of_child(lock::run(&lock)),
        Some(Command::LockGuard(guard)) => return exit_code_of_child(lock::guard::run(&guard)),
        Some(Command::Zookeeper(command)) => zookeeper::run(command, &mut out()),
        Some(Command::User(command)) => user::run(command, &mut out()),
        Some(Command::Namespace(command)) => namespace::run(command, &mut out()),
        Some(Command::Quota(command)) => quota::run(command, &mut out()),
        Some(Command::Token(command)) => token::run(command, &mut out()),
        Some(Command::Bench(command)) => bench::run(command, &mut out()),
        Some(Command::Log(command)) => log_dump::run(command, &mut out()),
        Some(Command::Profile(command)) => profile::run(command, &mut out()),
        Some(Command::Mirror(command)) => mirror::run(command, &mut out()),
        Some(Command::Tier(command)) => tier::run(command, &mut out()),
        Some(Command::Restore(line)) => restore::run(&line, &mut out()),
        Some(Command::Quorum(command)) => quorum::run(command, &mut out()),
        Some(Command::Cluster(command)) => cluster::run(command, &mut out()),
    })
}

fn is_first_argument(word: &str) -> bool {
    std::env::args_os().nth(1).is_some_and(|first| first == word)
}

/// Returns the exit code of a command that passes on that of another process.
fn exit_code_of_child(result: CliResult<u8>) -> ExitCode {
    result.map_or_else(|error| exit_code_of(Err(error)), ExitCode::from)
}

/// Returns whether a broker-only option precedes the command. The parsed values do not show this,
/// because some may come from environment variables that are meant for a broker in another process.
fn has_broker_option_before(command: &str) -> bool {
    std::env::args_os().skip(1).take_while(|word| word != command).any(|word| {
        let word = word.to_string_lossy();
        matches!(word.split('=').next(), Some("--config" | "--set" | "--join" | "--secure"))
    })
}

/// Returns the exit code of a client command. A closed pipe, as after `head`, is not a failure.
#[doc(hidden)]
pub fn exit_code_of(result: CliResult) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is_closed_pipe() => ExitCode::SUCCESS,
        Err(error) => {
            let error = connect::with_suggestion(error);
            if !error.is_reported() {
                print_failure(&error);
            }
            if let Some(file) = connect::used_file() {
                print_stderr(format_args!("        connected with {file}"));
            }
            if connect::has_variable_failed() {
                print_stderr("        the address comes from MILENA_BOOTSTRAP");
            }
            ExitCode::from(error.exit_code())
        }
    }
}

/// How long a removed node waits before it exits, so that a supervisor that keeps restarting it
/// does not flood the log.
const REMOVED_NODE_DELAY: Duration = Duration::from_secs(60);

fn serve(line: Serve, began: Instant) -> CliResult {
    allocator::limit_arenas();
    logging::init(line.log_format.into(), line.log_level.as_deref())
        .map_err(|error| CliError::Cannot(error.to_string()))?;
    if let Err(reason) = run_node(line, began) {
        log_output::write_last(&format!("milena: {reason}\n"));
        return Err(CliError::PartialFailure);
    }
    log_output::flush();
    Ok(())
}

fn run_node(line: Serve, began: Instant) -> Result<(), String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    descriptors::raise_limit();
    let runtime = workers::build_runtime(|builder| builder).map_err(|error| text(&error))?;
    // The process exits with its tasks running: nothing on disk depends on their end, and one that
    // blocks in place would panic at its next timer after a shutdown.
    let runtime = ManuallyDrop::new(runtime);
    let entered = runtime.enter();
    let signals = StopSignals::listen().map_err(|error| text(&error))?;
    let sources = ConfigSources::of_process(line.config, line.set);
    let config =
        secure_start::load(sources, line.secure, line.join).map_err(|error| text(&error))?;
    logging::export_lines(&config.otlp);
    let first_login = FirstLogin::find(&config);
    // Without a record, commands need --command-config, which the banner shows.
    let _record = config.secure.as_ref().and_then(|files| local_node::register(files).ok());
    for warning in config.warnings() {
        warning.log();
    }
    let mut node = match Node::start(config, began, StartupServer::spawn) {
        Ok(node) => node,
        Err(StartError::Removed(removed)) => {
            tracing::error!("{removed}");
            if !std::io::stderr().is_terminal() {
                std::thread::sleep(REMOVED_NODE_DELAY);
            }
            return Ok(());
        }
        Err(error) => return Err(text(&error)),
    };
    allocator::spawn_trimming(&node.broker().diagnostics.jobs);
    milena_http::serve(&mut node);
    drop(entered);
    let show = |screen: &StartupBanner| {
        signals.defer_to_node();
        service_manager::notify_ready();
        let mut banner = screen.to_string();
        banner.extend(first_login.map(|login| login.to_string()));
        if !std::io::stdout().is_terminal() {
            banner += &screen.kafka_start_lines();
        }
        log_output::print(banner);
    };
    let stop = || async {
        signals.next().await;
        Ok(())
    };
    match runtime.block_on(node.serve_until(stop, show)) {
        Err(ServeError::Removed(removed)) => {
            tracing::error!("{removed}");
            Ok(())
        }
        Err(claimed @ ServeError::Claimed(_)) => {
            tracing::warn!("{claimed}");
            Err(format!("{claimed}; start it again ({})", start_again()))
        }
        served => served.map_err(|error| text(&error)),
    }
}

/// Replaces this process with a new run of its command line. Returns only if that fails.
fn start_again() -> std::io::Error {
    log_output::flush();
    let mut line = std::env::args_os();
    let name = line.next().unwrap_or_default();
    let program = std::env::current_exe().unwrap_or_else(|_| name.clone().into());
    std::process::Command::new(program).arg0(name).args(line).exec()
}
