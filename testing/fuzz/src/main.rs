//! The `milena-fuzz` command. Runs the canaries first, then the other targets.

#![forbid(unsafe_code)]

use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use clap::Parser;
use clap::builder::PossibleValuesParser;
use milena_fuzz::runner::{self, FuzzFinding, FuzzReport};
use milena_fuzz::target::TargetKind;
use milena_fuzz::{corpus, security};
use milena_seeds::{Rng, fresh_seed, seeds_for};

/// The number of executions within which a canary's bug must be found.
const CANARY_EXECUTIONS: u64 = 200_000;
/// Fixed, so that no run fails by bad luck.
const CANARY_SEED: u64 = 1;

/// Fuzzes the parsers. Fails if it finds a bug, or misses a planted one.
#[derive(Parser)]
struct Arguments {
    /// The number of executions that the decoders and the security parsers share. Each other
    /// parser runs a fraction of it that depends on its speed.
    #[arg(long, default_value_t = 1_000_000)]
    execs: u64,
    /// The random seed. Defaults to a fresh one.
    #[arg(long, default_value_t = fresh_seed(), hide_default_value = true)]
    seed: u64,
    /// Start again with the next seed until this time has passed.
    #[arg(long, default_value_t = 0, conflicts_with = "replay")]
    seconds: u64,
    /// The stack size. The default is that of a broker's threads. Unoptimized code needs 16.
    #[arg(long, default_value_t = 2)]
    stack_mib: usize,
    /// Run only this target, for all executions.
    #[arg(long, value_parser = target_names())]
    target: Option<String>,
    /// Only the decoders of Kafka's and ZooKeeper's protocols.
    #[arg(long, conflicts_with_all = ["target", "security", "parsers"])]
    decoders: bool,
    /// Only the parsers of keystores, tokens and SASL messages.
    #[arg(long, conflicts_with_all = ["target", "parsers"])]
    security: bool,
    /// Only the parsers of schemas, stored data, settings and user input.
    #[arg(long, conflicts_with = "target")]
    parsers: bool,
    /// The number of threads. Defaults to one per CPU.
    #[arg(long)]
    threads: Option<usize>,
    /// Run a single input, given in the format in which findings are printed.
    #[arg(long, requires = "target")]
    replay: Option<String>,
}

fn target_names() -> PossibleValuesParser {
    let kinds = TargetKind::without_canaries().chain(TargetKind::CANARIES);
    PossibleValuesParser::new(kinds.map(TargetKind::name))
}

fn main() -> ExitCode {
    let mut arguments = Arguments::parse();
    runner::print_input_on_panic();
    let later = seeds_for(Duration::from_secs(arguments.seconds), arguments.seed + 1);
    let outcome = std::iter::once(arguments.seed).chain(later).try_for_each(|seed| {
        arguments.seed = seed;
        fuzz(&arguments)
    });
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn fuzz(arguments: &Arguments) -> Result<(), String> {
    let only = arguments.target.as_deref().and_then(TargetKind::from_name);
    if let (Some(kind), Some(line)) = (only, &arguments.replay) {
        let input = corpus::parse(line).ok_or("the input is not a number and hex digits")?;
        let accepted = runner::replay(kind, &input).map_err(|finding| describe(&finding))?;
        println!("{}", if accepted { "accepted" } else { "refused" });
        return Ok(());
    }
    println!("seed {}", arguments.seed);
    if let Some(kind) = only {
        return run(kind, arguments, arguments.execs).map(drop);
    }
    check_canaries(CANARY_SEED)?;
    let started = Instant::now();
    let (mut total, mut failed) = (0, Vec::new());
    for (kind, executions) in plan(arguments) {
        match run(kind, arguments, executions) {
            Ok(executions) => total += executions,
            Err(message) => {
                eprintln!("{message}");
                failed.push(kind.name());
            }
        }
    }
    if !failed.is_empty() {
        return Err(format!("failed with seed {}: {}", arguments.seed, failed.join(", ")));
    }
    let seconds = started.elapsed().as_secs_f64();
    println!("{total} executions in {seconds:.1} s, seed {}, nothing found", arguments.seed);
    Ok(())
}

/// Returns the selected targets, with the number of executions of each.
fn plan(arguments: &Arguments) -> Vec<(TargetKind, u64)> {
    let Arguments { execs, decoders, security, parsers, .. } = *arguments;
    let is_all = !(decoders || security || parsers);
    let security_executions = if is_all { execs / 10 } else { execs * u64::from(security) };
    let weights: u64 = security::PARSERS.iter().map(|parser| parser.weight).sum();
    let executions = |kind| match kind {
        TargetKind::Security(parser) => {
            security_executions.saturating_mul(parser.weight).div_ceil(weights)
        }
        TargetKind::Parser(parser) if is_all || parsers => {
            execs.saturating_mul(parser.weight).div_ceil(1000)
        }
        _ if is_all || decoders && TargetKind::DECODERS.contains(&kind) => {
            execution_budget(kind, execs - security_executions)
        }
        _ => 0,
    };
    let all = TargetKind::without_canaries().map(|kind| (kind, executions(kind)));
    all.filter(|(_, executions)| *executions > 0).collect()
}

/// Returns a target's share of the executions. The codecs get few, because they are slow and come
/// from well-tested libraries.
fn execution_budget(kind: TargetKind, executions: u64) -> u64 {
    match kind {
        TargetKind::Codecs => executions / 50,
        TargetKind::Batches => executions / 10,
        _ => {
            let others = TargetKind::DECODERS.len() as u64 - 2;
            (executions - executions / 50 - executions / 10).div_ceil(others)
        }
    }
}

/// Checks that every planted bug is found. The one that panics runs in a separate process.
fn check_canaries(seed: u64) -> Result<(), String> {
    for kind in TargetKind::CANARIES {
        let found = if kind == TargetKind::CanaryPanic {
            let this = std::env::current_exe().map_err(|error| error.to_string())?;
            let output = Command::new(this)
                .args(["--target", kind.name(), "--threads", "1"])
                .args(["--execs", &CANARY_EXECUTIONS.to_string(), "--seed", &seed.to_string()])
                .stdout(Stdio::null())
                .output()
                .map_err(|error| error.to_string())?;
            let errors = String::from_utf8_lossy(&output.stderr);
            !output.status.success() && errors.contains("panic in canary-panic")
        } else {
            runner::run(kind, seed, CANARY_EXECUTIONS).is_err()
        };
        if !found {
            return Err(format!(
                "{} was not found: the fuzzer would miss real bugs too",
                kind.name()
            ));
        }
        println!("{:<19} found, as expected", kind.name());
    }
    Ok(())
}

fn run(kind: TargetKind, arguments: &Arguments, executions: u64) -> Result<u64, String> {
    for input in corpus::corpus_inputs(kind) {
        runner::replay(kind, &input).map_err(|finding| describe(&finding))?;
    }
    let threads = arguments
        .threads
        .or_else(|| std::thread::available_parallelism().ok().map(usize::from))
        .unwrap_or(1);
    let mut seeds = Rng::from_state(arguments.seed);
    let started = Instant::now();
    let reports: Vec<Result<FuzzReport, FuzzFinding>> = std::thread::scope(|scope| {
        let runs: Vec<_> = (0..threads)
            .map(|_| {
                let seed = seeds.draw();
                let run = move || runner::run(kind, seed, executions.div_ceil(threads as u64));
                let thread = std::thread::Builder::new().stack_size(arguments.stack_mib << 20);
                thread.spawn_scoped(scope, run).expect("a thread can be started")
            })
            .collect();
        // A thread that panicked has printed its input.
        runs.into_iter().filter_map(|run| run.join().ok()).collect()
    });
    if reports.len() < threads {
        return Err(format!("a panic in {}", kind.name()));
    }
    let mut total = FuzzReport::default();
    for report in reports {
        let report = report.map_err(|finding| describe(&finding))?;
        total.executions += report.executions;
        total.accepted += report.accepted;
    }
    let seconds = started.elapsed().as_secs_f64();
    println!(
        "{:<19} {:>11} executions, {:>3} % accepted, {:>9.0} per second",
        kind.name(),
        total.executions,
        total.accepted * 100 / total.executions.max(1),
        total.executions as f64 / seconds.max(1e-9),
    );
    Ok(total.executions)
}

fn describe(finding: &FuzzFinding) -> String {
    let FuzzFinding { kind, what, input } = finding;
    let line = runner::format_input(input);
    let name = kind.name();
    format!("{name}: {what}\nreplay with --target {name} --replay '{line}'")
}
