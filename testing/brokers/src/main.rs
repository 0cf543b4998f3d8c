//! `simulate-brokers SEED [BUG]`: runs one seed and prints its transcript.
//!
//! `simulate-brokers enumerate [PATTERN [N]]`: runs the cases of the enumeration whose names match,
//! or one in N of them, and prints those that fail.
//!
//! `simulate-brokers steps [PATTERN [N [BUG]]]`: the same for the faults at every step of an
//! operation. `step CASE [BUG]` prints the transcript of one case, and `step SCENARIO` its cases.
//!
//! `simulate-brokers bucket|mirror|regions|queues SEED [BUG]`: runs one seed of that
//! simulation. `cargo xtask sim` runs many seeds. `BROKERS_SHAPE` overrides the shape of a seed.
//!
//! `mad_turmoil` replaces `getrandom` and `clock_gettime` in this process. The order of hash maps,
//! tokio's random choices and every `Instant` therefore follow from the seed, in the product and in
//! its dependencies. A process runs only one seed, because tokio numbers tasks across runtimes, and
//! those numbers determine the order in which a killed host's sockets close.
#![forbid(unsafe_code)]

use std::error::Error;
use std::fmt;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use milena_brokers::bucket::{self, BucketBug};
use milena_brokers::enumeration::{self, Selection};
use milena_brokers::mirror;
use milena_brokers::planted::PlantedBug;
use milena_brokers::queues;
use milena_brokers::run::{self, SimulationOutcome};
use milena_brokers::shape::ClusterShape;
use milena_brokers::steps;
use milena_nemesis::operator::Plan;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;

const USAGE: &str = "usage: simulate-brokers SEED [BUG], enumerate [PATTERN [N]], \
                     steps [PATTERN [N [BUG]]], step CASE|SCENARIO [BUG], or \
                     bucket|mirror|regions|queues SEED [BUG]";
const STACK_BYTES: usize = 16 << 20;

type CommandResult = Result<ExitCode, Box<dyn Error>>;

fn main() -> CommandResult {
    if !cfg!(debug_assertions) {
        return Err("a release build cannot simulate; use `--profile simulation`".into());
    }
    if let Ok(filter) = std::env::var("BROKERS_LOG") {
        print_logs(&filter);
    }
    let memory = Path::new("/dev/shm");
    let mut directory =
        if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() }?;
    if std::env::var_os("BROKERS_KEEP").is_some() {
        directory.disable_cleanup(true);
        eprintln!("the nodes' directories: {}", directory.path().display());
    }
    let mut arguments = std::env::args().skip(1);
    match arguments.next().ok_or(USAGE)?.as_str() {
        "enumerate" => enumerate(arguments, directory.path()),
        "steps" => run_steps(arguments),
        "step" => run_step(arguments, directory.path()),
        suite @ ("bucket" | "queues" | "mirror" | "regions") => {
            run_seed(suite, &arguments.next().ok_or(USAGE)?, arguments.next(), directory.path())
        }
        seed => run_seed("brokers", seed, arguments.next(), directory.path()),
    }
}

fn enumerate(mut arguments: impl Iterator<Item = String>, directory: &Path) -> CommandResult {
    let selection = parse_selection(&mut arguments)?;
    let tally = with_seed(0, || enumeration::run(&selection, directory))?;
    println!("{tally}");
    Ok(if tally.has_passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn parse_selection(
    arguments: &mut impl Iterator<Item = String>,
) -> Result<Selection, &'static str> {
    let pattern = arguments.next().unwrap_or_else(|| "*".to_owned());
    let one_in = arguments.next().map_or(Ok(1), |number| number.parse()).map_err(|_| USAGE)?;
    Ok(Selection { pattern, one_in })
}

fn find_bug<B: Copy>(
    bugs: &[B],
    name_of: fn(B) -> &'static str,
    name: Option<String>,
) -> Result<Option<B>, &'static str> {
    let find = |name: String| bugs.iter().copied().find(|bug| name_of(*bug) == name);
    name.map(|name| find(name).ok_or("no such bug")).transpose()
}

fn run_steps(mut arguments: impl Iterator<Item = String>) -> CommandResult {
    let selection = parse_selection(&mut arguments)?;
    let seconds = std::env::var("STEPS_SECONDS").ok().map(|seconds| seconds.parse()).transpose();
    let budget = seconds.map_err(|_| "STEPS_SECONDS must be a number")?.map(Duration::from_secs);
    let bug = find_bug(steps::BUGS, |bug| bug.name, arguments.next())?;
    let has_passed = steps::run_cases(&selection, bug, budget)?;
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn run_step(mut arguments: impl Iterator<Item = String>, directory: &Path) -> CommandResult {
    let case = steps::Case::parse(&arguments.next().ok_or(USAGE)?).ok_or("no such case")?;
    let bug = find_bug(steps::BUGS, |bug| bug.name, arguments.next())?;
    Ok(print_outcome(with_seed(0, || steps::simulate(&case, bug, directory))?))
}

fn run_seed(suite: &str, seed: &str, bug: Option<String>, directory: &Path) -> CommandResult {
    let seed: u64 = seed.parse().map_err(|_| USAGE)?;
    let variable = |name: &str| std::env::var(name).ok();
    let shape = ClusterShape::parse(variable("BROKERS_SHAPE").as_deref().unwrap_or("drawn"), seed)?;
    let outcome = match suite {
        "brokers" => {
            let bug = find_bug(&PlantedBug::ALL, PlantedBug::name, bug)?;
            with_seed(seed, || run::simulate(seed, shape, bug, directory))
        }
        "bucket" => {
            let bug = find_bug(&BucketBug::ALL, BucketBug::name, bug)?;
            let plan = Plan::new(seed, variable("BUCKET_ACTIONS").as_deref())?;
            with_seed(seed, || bucket::simulate(plan, bug, directory))
        }
        "queues" => {
            let bug = find_bug(&queues::BUGS, |bug| bug.name, bug)?;
            with_seed(seed, || queues::simulate(seed, shape, bug, directory))
        }
        _ => {
            let bug = find_bug(&mirror::BUGS, |bug| bug.name, bug)?;
            let plan = mirror::Plan::new(suite, seed, variable("MIRROR_ACTIONS").as_deref())?;
            with_seed(seed, || mirror::simulate(plan, shape, bug, directory))
        }
    };
    Ok(print_outcome(outcome?))
}

fn print_outcome(outcome: SimulationOutcome) -> ExitCode {
    outcome.seen.transcript.iter().for_each(|line| println!("{line}"));
    let ended_at = outcome.seen.ended_at.as_millis();
    let Some(violation) = outcome.violation else {
        println!("{ended_at} ms: -");
        return ExitCode::SUCCESS;
    };
    println!("{ended_at} ms: {}", violation.to_string().replace('\n', " "));
    ExitCode::FAILURE
}

/// Simulates on a new thread, because the main thread has already drawn the keys of its hash
/// maps from the operating system.
fn with_seed<T: Send>(
    seed: u64,
    simulate: impl FnOnce() -> std::io::Result<T> + Send,
) -> std::io::Result<T> {
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
    let _clocks = mad_turmoil::time::SimClocksGuard::init();
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().stack_size(STACK_BYTES);
        let thread = builder.spawn_scoped(scope, simulate)?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Prints the nodes' logs to stderr, with a filter such as `info,turmoil=warn`.
fn print_logs(filter: &str) {
    let virtual_time: fn(&mut Writer<'_>) -> fmt::Result =
        |writer| write!(writer, "{:>7}", turmoil::sim_elapsed().unwrap_or_default().as_millis());
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(filter))
        .with_timer(virtual_time)
        .with_ansi(false)
        .with_writer(std::io::stderr)
        .init();
}
