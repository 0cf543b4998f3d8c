//! Shared parts of all simulations: the choice of seeds, and assertions that count as violations.
//!
//! For a simulation NAME, `NAME_SEEDS=N` runs that many seeds, starting from `NAME_FIRST_SEED`;
//! `NAME_SEED=S` shows one; and `NAME_BUG_SEEDS=N` counts in how many a planted bug is found.

pub mod script;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;

use crate::quick_or_long;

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

/// Runs the requested seeds, or `seeds` of them in a long run and a tenth otherwise. There must
/// be no violation, and with enough seeds all `expected` situations, in alphabetical order, must
/// occur.
pub fn holds(
    simulation: &str,
    seeds: u64,
    run: impl Fn(u64, bool) -> Outcome,
    expected: &[&'static str],
) {
    if let Some(seed) = number(simulation, "SEED") {
        let (report, violation) = run(seed, true);
        report.transcript.iter().for_each(|line| println!("{line}"));
        assert_eq!(violation, None);
        return;
    }
    let seeds = number(simulation, "SEEDS").unwrap_or(quick_or_long(seeds.div_ceil(10), seeds));
    let first = number(simulation, "FIRST_SEED").unwrap_or(0);
    let mut met: BTreeMap<&str, u64> = BTreeMap::new();
    let (mut steps, mut millis, mut violations) = (0, 0, 0);
    for seed in first..first + seeds {
        let (report, violation) = run(seed, false);
        if let Some(violation) = violation {
            println!("{simulation}_SEED={seed}: {violation}");
            violations += 1;
        }
        steps += report.steps;
        millis += report.millis;
        report.met.into_iter().for_each(|(what, count)| *met.entry(what).or_default() += count);
    }
    println!(
        "{simulation}: {seeds} seeds, {steps} steps, {millis} ms, {violations} violations, {met:?}"
    );
    assert_eq!(violations, 0, "{simulation}: the seeds are printed above");
    assert!(seeds < SEEDS_FOR_ALL || met.keys().eq(expected), "never met: {met:?}");
}

/// Checks that a seed gives the same run twice, so that violations can be reproduced.
pub fn repeats(run: impl Fn(u64, bool) -> Outcome) {
    for seed in 0..quick_or_long(2, 10) {
        let ((one, _), (other, _)) = (run(seed, true), run(seed, true));
        assert_eq!(one.transcript, other.transcript, "seed {seed}");
        assert_eq!(one.digest, other.digest, "seed {seed}");
    }
}

/// Returns whether a planted bug is found, and prints the result.
pub fn finds(simulation: &str, bug: &str, run: impl Fn(u64, bool) -> Outcome) -> bool {
    let seeds = number(simulation, "BUG_SEEDS");
    let mut findings = Vec::new();
    for seed in 0..seeds.unwrap_or(SEEDS_PER_BUG) {
        if let (_, Some(violation)) = run(seed, false) {
            findings.push((seed, violation));
            if seeds.is_none() {
                break;
            }
        }
    }
    let Some((seed, violation)) = findings.first() else {
        println!("{bug}: not found");
        return false;
    };
    println!("{bug}: {} found, first with seed {seed}: {violation}", findings.len());
    true
}
