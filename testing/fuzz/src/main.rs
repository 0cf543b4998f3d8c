//! The `milena-fuzz` command. Runs the canaries first, then the other targets.

#![forbid(unsafe_code)]

use std::process::{Command, ExitCode, Stdio};
use std::time::Instant;

use clap::Parser;
use milena_fuzz::runner::{self, FuzzFinding, FuzzReport};
use milena_fuzz::target::TargetKind;
use milena_fuzz::{corpus, security};
use milena_seeds::Rng;

/// The number of executions within which a canary's bug must be found.
const CANARY_EXECUTIONS: u64 = 200_000;

/// Fuzzes the decoders. Fails if it finds a bug, or misses a planted one.
#[derive(Parser)]
struct Arguments {
    /// The total number of executions, divided among targets and threads.
    #[arg(long, default_value_t = 1_000_000)]
    execs: u64,
    /// The random seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Run only this target: frame, requests, responses, metadata-records, other-records, batches,
    /// codecs, login-frames, login-messages, login-files, canary-panic, canary-memory or
    /// canary-change.
    #[arg(long)]
    target: Option<String>,
    /// Only the security parsers. --target also takes their names: jks, pkcs12, pkcs12-encrypted,
    /// pem, subject, jaas, properties, join-token, plain, scram-first, scram-proof, oauthbearer,
    /// jwt, jwt-signed and jwks.
    #[arg(long, conflicts_with = "target")]
    security: bool,
    /// The number of threads. Defaults to one per CPU.
    #[arg(long)]
    threads: Option<usize>,
    /// Run a single input, given in the format in which findings are printed.
    #[arg(long, requires = "target")]
    replay: Option<String>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    runner::print_input_on_panic();
    match fuzz(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn fuzz(arguments: &Arguments) -> Result<(), String> {
    let only = match &arguments.target {
        Some(name) => Some(
            TargetKind::from_name(name)
                .ok_or_else(|| format!("there is no target {name}; see --help"))?,
        ),
        None => None,
    };
    if let (Some(kind), Some(line)) = (only, &arguments.replay) {
        let input = corpus::parse(line).ok_or("the input is not a number and hex digits")?;
        let accepted = runner::replay(kind, &input).map_err(|finding| describe(&finding))?;
        println!("{}", if accepted { "accepted" } else { "refused" });
        return Ok(());
    }
    if let Some(kind) = only {
        return run(kind, arguments, arguments.execs).map(drop);
    }
    check_canaries(arguments.seed)?;
    let started = Instant::now();
    let mut total = 0;
    let mut security_executions = arguments.execs;
    if !arguments.security {
        security_executions /= 10;
        let others = arguments.execs - security_executions;
        for kind in TargetKind::DECODERS {
            total += run(kind, arguments, execution_budget(kind, others))?;
        }
    }
    let weights: u64 = security::PARSERS.iter().map(|parser| parser.weight).sum();
    for parser in &security::PARSERS {
        let executions = security_executions.saturating_mul(parser.weight).div_ceil(weights);
        total += run(TargetKind::Security(parser), arguments, executions)?;
    }
    let seconds = started.elapsed().as_secs_f64();
    println!("{total} executions in {seconds:.1} s, seed {}, nothing found", arguments.seed);
    Ok(())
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
        println!("{:<17} found, as expected", kind.name());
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
                scope.spawn(move || runner::run(kind, seed, executions.div_ceil(threads as u64)))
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
        "{:<17} {:>11} executions, {:>3} % accepted, {:>9.0} per second",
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
