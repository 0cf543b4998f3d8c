//! Runs one seed in this process, or a range of them in a process each.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use milena_nemesis::operator::{Plan, Transcript, operate};
use milena_seeds::Rng;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use turmoil::Builder;

use super::bugs::BucketBug;
use super::site::SimulatedSite;
use super::store::Bucket;
use crate::check::InvariantViolation;
use crate::history::RunHistory;
use crate::panics;
use crate::run::SimulationOutcome;

/// The interval between two network deliveries.
const TICK: Duration = Duration::from_millis(10);
const LONGEST: Duration = Duration::from_secs(600);
/// A task that spins stops the virtual time, so only the kernel can end that run.
const CPU_SECONDS: u64 = 20;
/// The start of every run, in seconds since the Unix epoch. The real times of files are long
/// before it, so that they do not influence retention.
const EPOCH: u64 = 4_000_000_000;

/// Runs a plan, with the nodes' files in an empty directory.
///
/// # Errors
/// If the CPU time of this process cannot be limited.
pub fn simulate(
    plan: Plan,
    bug: Option<BucketBug>,
    directory: &Path,
) -> io::Result<SimulationOutcome> {
    let seconds = getrlimit(Resource::Cpu).maximum.unwrap_or(u64::MAX).min(CPU_SECONDS);
    setrlimit(Resource::Cpu, Rlimit { current: Some(seconds), maximum: Some(seconds) })?;
    panics::watch();
    milena_client::simulation::seed(plan.seed);
    if let Some(switch) = bug.and_then(BucketBug::switch) {
        switch.plant();
    }
    let mut sim = Builder::new()
        .rng_seed(plan.seed)
        .epoch(SystemTime::UNIX_EPOCH + Duration::from_secs(EPOCH))
        .tick_duration(TICK)
        .simulation_duration(LONGEST)
        .min_message_latency(Duration::ZERO)
        .max_message_latency(Duration::ZERO)
        .tcp_capacity(1 << 14)
        .build();
    let history = RunHistory::default();
    let bucket = Bucket::new(Rng::new(plan.seed << 32), bug != Some(BucketBug::PutsLackChecksums));
    let site =
        SimulatedSite::new(&mut sim, directory, (plan.clone(), bug), bucket.clone(), &history);
    let (machines, notes) = (site.machines.clone(), history.clone());
    let transcript = Transcript {
        now: || turmoil::since_epoch().unwrap_or_default().as_millis() as i64,
        write: Rc::new(move |line| notes.note(None, line)),
    };
    sim.client("operator", async move { operate(&plan, site, transcript).await });
    let failure = loop {
        match sim.step() {
            _ if panics::first().is_some() => break panics::first(),
            Ok(false) => machines.iter().for_each(|machine| machine.supervise(&mut sim)),
            Ok(true) => break None,
            Err(error) => break Some(error.to_string()),
        }
    };
    let ended_at = sim.elapsed();
    history.note(Some(ended_at), format_args!("the bucket's checksum: {:08x}", bucket.checksum()));
    let mut seen = history.into_observations();
    seen.ended_at = ended_at;
    Ok(SimulationOutcome { seen, violation: failure.map(InvariantViolation) })
}

/// Runs each seed in a new process of this binary, and prints the violations and a summary, in the
/// form that `cargo xtask sim` reads. Returns whether there was no violation.
pub fn run_range(seeds: Range<u64>, bug: Option<BucketBug>) -> io::Result<bool> {
    let (mut steps, mut millis, mut violations) = (0, 0, 0);
    for seed in seeds.clone() {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["bucket", &seed.to_string()]).args(bug.map(BucketBug::name));
        let output = command.stderr(Stdio::inherit()).output()?;
        let transcript = String::from_utf8_lossy(&output.stdout);
        let end = transcript.lines().last().and_then(|line| line.split_once(" ms: "));
        let (ended_at, violation) = end.unwrap_or(("0", "the process crashed, or a task spins"));
        steps += transcript.lines().count();
        millis += ended_at.parse().unwrap_or(0_u64);
        if !output.status.success() {
            println!("BUCKET_SEED={seed}: {violation}");
            violations += 1;
        }
    }
    let count = seeds.count();
    println!("BUCKET: {count} seeds, {steps} steps, {millis} ms, {violations} violations");
    Ok(violations == 0)
}
