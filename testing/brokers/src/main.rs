//! `simulate-brokers SEED [BUG]`: runs one seed and prints its transcript.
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

use milena_brokers::planted::PlantedBug;
use milena_brokers::run::{self, SimulationOutcome};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;

const USAGE: &str = "usage: simulate-brokers SEED [BUG]";
const STACK_BYTES: usize = 16 << 20;

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let seed = arguments.next().and_then(|seed| seed.parse().ok()).ok_or(USAGE)?;
    let find_bug = |name: String| PlantedBug::ALL.into_iter().find(|bug| bug.name() == name);
    let bug = arguments.next().map(|name| find_bug(name).ok_or("no such bug")).transpose()?;
    if let Ok(filter) = std::env::var("BROKERS_LOG") {
        print_logs(&filter);
    }
    let memory = Path::new("/dev/shm");
    let directory =
        if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() }?;
    let outcome = simulate(seed, bug, directory.path())?;
    if std::env::var_os("BROKERS_KEEP").is_some() {
        eprintln!("the nodes' directories: {}", directory.keep().display());
    }
    outcome.seen.transcript.iter().for_each(|line| println!("{line}"));
    let ended_at = outcome.seen.ended_at.as_millis();
    let Some(violation) = outcome.violation else {
        println!("{ended_at} ms: -");
        return Ok(ExitCode::SUCCESS);
    };
    println!("{ended_at} ms: {}", violation.to_string().replace('\n', " "));
    Ok(ExitCode::FAILURE)
}

/// Runs the seed on a new thread, because the main thread has already drawn the keys of its hash
/// maps from the operating system.
fn simulate(
    seed: u64,
    bug: Option<PlantedBug>,
    directory: &Path,
) -> std::io::Result<SimulationOutcome> {
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
    let _clocks = mad_turmoil::time::SimClocksGuard::init();
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().stack_size(STACK_BYTES);
        let thread = builder.spawn_scoped(scope, || run::simulate(seed, bug, directory))?;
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
