//! Shared parts of all simulations: the choice of seeds, and assertions that count as violations.
//!
//! A simulation runs its fixed seeds, and then fresh ones for a time, on all cores. Only the fixed
//! seeds count as coverage, so that it does not depend on luck or on the machine's speed.
//!
//! | Variable of the simulation NAME | Effect |
//! | --- | --- |
//! | `NAME_SEED=S` | shows only this seed |
//! | `NAME_SEEDS=N`, `NAME_FIRST_SEED=S` | the fixed seeds |
//! | `NAME_SECONDS=N` | the time for fresh seeds |
//! | `NAME_BUG_SEEDS=N` | counts in how many of N seeds each planted bug is found |

pub mod script;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, Once};
use std::time::Duration;

use crate::{fresh_seed, on_all_cores, quick_or_long, seeds_for};

/// The time that the long tests give each simulation for fresh seeds.
const FRESH_SECONDS: u64 = 10;

/// The number of seeds in which every planted bug has to be found.
const SEEDS_PER_BUG: u64 = 300;

/// At least this many seeds are needed to require that every expected situation occurs.
const SEEDS_FOR_ALL: u64 = 100;

/// The result of a seed.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The events of the run, if they were requested.
    pub transcript: Vec<String>,
    /// A hash over all events, if the simulation computes one.
    pub digest: u64,
    /// The number of inputs to machines.
    pub steps: u64,
    /// The virtual time in milliseconds.
    pub millis: u64,
    /// How often each situation occurred.
    pub met: BTreeMap<&'static str, u64>,
}

/// The report of a seed, and the violation if there was one.
pub type Outcome = (Report, Option<String>);

thread_local! {
    static IS_QUIET: Cell<bool> = const { Cell::new(false) };
}

/// Runs a function and converts a failed assertion to a violation.
pub fn quietly(run: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let default = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if !IS_QUIET.get() {
                default(info);
            }
        }));
    });
    IS_QUIET.set(true);
    let outcome = catch_unwind(AssertUnwindSafe(run));
    IS_QUIET.set(false);
    outcome.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        Err(panic.downcast_ref::<String>().cloned().or(text).unwrap_or_default())
    })
}

/// Reads a numeric environment variable of a simulation.
pub fn number(simulation: &str, what: &str) -> Option<u64> {
    let name = format!("{simulation}_{what}");
    let text = std::env::var(&name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is not a number: {text}")))
}

/// The fixed seeds of a campaign, and how often each situation occurred in them.
#[derive(Debug)]
pub struct Coverage {
    pub seeds: Range<u64>,
    pub met: BTreeMap<&'static str, u64>,
}

#[derive(Default)]
struct Totals {
    seeds: u64,
    steps: u64,
    millis: u64,
    violations: u64,
    met: BTreeMap<&'static str, u64>,
}

/// Runs the requested seeds. By default, these are `seeds` fixed ones and then fresh ones in a long
/// run, and one otherwise. Prints the violations and a summary, which `cargo xtask sim` reads.
///
/// # Panics
/// If there is a violation.
pub fn campaign(
    simulation: &str,
    seeds: u64,
    run: &(dyn Fn(u64, bool) -> Outcome + Sync),
) -> Coverage {
    if let Some(seed) = number(simulation, "SEED") {
        let (report, violation) = run(seed, true);
        report.transcript.iter().for_each(|line| println!("{line}"));
        assert_eq!(violation, None);
        return Coverage { seeds: seed..seed + 1, met: report.met };
    }
    let first = number(simulation, "FIRST_SEED").unwrap_or(0);
    let fixed = first..first + number(simulation, "SEEDS").unwrap_or(quick_or_long(1, seeds));
    let totals = Mutex::new(Totals::default());
    let run_seed = |seed| {
        let outcome = catch_unwind(AssertUnwindSafe(|| run(seed, false)));
        let (report, violation) = outcome.unwrap_or((Report::default(), Some("a panic".into())));
        let mut totals = totals.lock().unwrap();
        if let Some(violation) = violation {
            println!("{simulation}_SEED={seed}: {violation}");
            totals.violations += 1;
        }
        totals.seeds += 1;
        totals.steps += report.steps;
        totals.millis += report.millis;
        for (what, count) in report.met.into_iter().filter(|_| fixed.contains(&seed)) {
            *totals.met.entry(what).or_default() += count;
        }
    };
    on_all_cores(fixed.clone(), run_seed);
    let seconds = number(simulation, "SECONDS").unwrap_or(quick_or_long(0, FRESH_SECONDS));
    if seconds > 0 {
        let first = fresh_seed();
        println!("{simulation} runs fresh seeds from {first}");
        on_all_cores(seeds_for(Duration::from_secs(seconds), first), run_seed);
    }
    let Totals { seeds, steps, millis, violations, met } = totals.into_inner().unwrap();
    println!(
        "{simulation}: {seeds} seeds, {steps} steps, {millis} ms, {violations} violations, {met:?}"
    );
    assert_eq!(violations, 0, "{simulation}: the seeds are printed above");
    Coverage { seeds: fixed, met }
}

/// Runs a [`campaign`]. With enough seeds, all `expected` situations, in alphabetical order, must
/// occur.
pub fn holds(
    simulation: &str,
    seeds: u64,
    run: impl Fn(u64, bool) -> Outcome + Sync,
    expected: &[&'static str],
) {
    let Coverage { seeds, met } = campaign(simulation, seeds, &run);
    let has_few_seeds = seeds.end - seeds.start < SEEDS_FOR_ALL;
    assert!(has_few_seeds || met.keys().eq(expected), "never met: {met:?}");
}

/// Runs a [`campaign`] of a simulation that reports only its violation.
pub fn passes(simulation: &str, seeds: u64, run: impl Fn(u64) -> Result<(), String> + Sync) {
    campaign(simulation, seeds, &|seed, _| (Report::default(), run(seed).err()));
}

/// Checks that a seed gives the same run twice, so that violations can be reproduced.
pub fn repeats(run: impl Fn(u64, bool) -> Outcome) {
    for seed in 0..quick_or_long(1, 10) {
        let ((one, _), (other, _)) = (run(seed, true), run(seed, true));
        assert_eq!(one.transcript, other.transcript, "seed {seed}");
        assert_eq!(one.digest, other.digest, "seed {seed}");
    }
}

/// Returns whether a planted bug is found, and prints the result.
pub fn finds(simulation: &str, bug: &str, run: impl Fn(u64, bool) -> Outcome + Sync) -> bool {
    finds_among(simulation, bug, 0..SEEDS_PER_BUG, &|seed| run(seed, false).1)
}

/// Returns whether one of the seeds reveals a planted bug, and prints the result. If
/// `cargo xtask mutants` requests other seeds, it tries all of those.
pub fn finds_among(
    simulation: &str,
    bug: &str,
    seeds: impl Iterator<Item = u64> + Send,
    violation: &(dyn Fn(u64) -> Option<String> + Sync),
) -> bool {
    let findings = Mutex::new(Vec::new());
    let try_seed = |seed| {
        if let Some(violation) = violation(seed) {
            findings.lock().unwrap().push((seed, violation));
        }
    };
    let first = number(simulation, "FIRST_SEED").unwrap_or(0);
    match number(simulation, "BUG_SEEDS") {
        Some(count) => on_all_cores(first..first + count, try_seed),
        None => on_all_cores(seeds.take_while(|_| findings.lock().unwrap().is_empty()), try_seed),
    }
    let findings = findings.into_inner().unwrap();
    let Some((seed, violation)) = findings.iter().min() else {
        println!("{bug}: not found");
        return false;
    };
    println!("{bug}: {} found, first with seed {seed}: {violation}", findings.len());
    true
}
