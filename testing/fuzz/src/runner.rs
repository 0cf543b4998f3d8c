//! Runs a target: keeps a pool of inputs, mutates and executes them, and reports findings.

use std::cell::RefCell;
use std::fmt::Write;
use std::time::{Duration, Instant};

use milena_seeds::Rng;

use crate::input::FuzzInput;
use crate::mutate::mutate;
use crate::mutate_text::mutate_text;
use crate::target::{FuzzTarget, TargetKind};

/// The maximum number of inputs that a pool keeps in addition to the initial ones.
const POOL_GROWTH: usize = 1000;
/// One in this many executions does not mutate its input.
const UNCHANGED_EVERY: u64 = 64;

#[derive(Clone, Copy, Debug, Default)]
pub struct FuzzReport {
    pub executions: u64,
    /// The number of executions whose input was accepted.
    pub accepted: u64,
    /// A hash over all inputs and results: equal for equal seeds.
    pub trace: u64,
    pub took: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FuzzFinding {
    pub kind: TargetKind,
    pub what: String,
    pub input: FuzzInput,
}

thread_local! {
    static CURRENT: RefCell<Option<(TargetKind, FuzzInput)>> = const { RefCell::new(None) };
}

/// Installs a panic hook that also prints the current input. Call this once per process.
pub fn print_input_on_panic() {
    let previous = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        previous(info);
        CURRENT.with_borrow(|current| {
            if let Some((kind, input)) = current {
                eprintln!("panic in {}: {}", kind.name(), format_input(input));
            }
        });
    }));
}

/// Formats an input as one line of a corpus file: the message index, then the bytes in hex.
pub fn format_input(input: &FuzzInput) -> String {
    input.bytes.iter().fold(format!("{} ", input.message_index), |mut line, byte| {
        // Writing into a string cannot fail.
        let _ = write!(line, "{byte:02x}");
        line
    })
}

/// Runs one input; returns whether it was accepted.
///
/// # Errors
/// Returns a finding if the input triggers a bug.
pub fn replay(kind: TargetKind, input: &FuzzInput) -> Result<bool, FuzzFinding> {
    execute(&mut FuzzTarget::new(kind), kind, input)
}

fn execute(
    target: &mut FuzzTarget,
    kind: TargetKind,
    input: &FuzzInput,
) -> Result<bool, FuzzFinding> {
    CURRENT.with_borrow_mut(|current| match current {
        Some((current_kind, current)) => {
            *current_kind = kind;
            current.message_index = input.message_index;
            current.bytes.clear();
            current.bytes.extend_from_slice(&input.bytes);
        }
        None => *current = Some((kind, input.clone())),
    });
    target.run(input).map_err(|what| FuzzFinding { kind, what, input: input.clone() })
}

/// Executes a target this many times.
///
/// # Errors
/// Returns the first bug found.
pub fn run(kind: TargetKind, seed: u64, executions: u64) -> Result<FuzzReport, FuzzFinding> {
    let started = Instant::now();
    let mut target = FuzzTarget::new(kind);
    let mut pool = target.seeds(seed);
    let seeds = pool.len();
    let mut random = Rng::from_state(seed);
    let is_text = matches!(kind, TargetKind::Parser(parser) if parser.is_text);
    let mutate = if is_text { mutate_text } else { mutate };
    let mut report = FuzzReport::default();
    let mut input = FuzzInput { message_index: 0, bytes: Vec::new() };
    while report.executions < executions {
        // Half of the executions start from the valid initial inputs, however large the pool grows.
        let choice = if random.one_in(2) { seeds } else { pool.len() };
        let Some(parent) = pool.get(random.index(choice)) else { break };
        input.message_index = parent.message_index;
        input.bytes.clear();
        input.bytes.extend_from_slice(&parent.bytes);
        if !random.one_in(UNCHANGED_EVERY) {
            let other = &pool[random.index(pool.len())];
            mutate(&mut input.bytes, &other.bytes, &mut random);
        }
        let accepted = execute(&mut target, kind, &input)?;
        report.executions += 1;
        report.accepted += u64::from(accepted);
        report.trace = report
            .trace
            .wrapping_mul(31)
            .wrapping_add(input.bytes.len() as u64 * 2 + u64::from(accepted));
        // Mutated inputs that still decode are a good basis for further mutation, so keep some.
        if accepted && random.one_in(32) {
            if pool.len() < seeds + POOL_GROWTH {
                pool.push(input.clone());
            } else {
                let slot = seeds + random.index(POOL_GROWTH);
                pool[slot] = input.clone();
            }
        }
    }
    report.took = started.elapsed();
    Ok(report)
}
