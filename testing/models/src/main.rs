//! The command behind `cargo xtask models`: explores all models and prints the results.

use std::process::ExitCode;

use clap::Parser;
use milena_models::check::{ExplorationReport, ModelVerdict};
use milena_models::consensus::{CoinKind, MessageScheduler, mean_rounds};
use milena_models::runs::{self, ExplorationSize};
use serde_json::json;

/// Explores the models of Milena's protocols, with both correct and faulty designs.
#[derive(Parser)]
struct Arguments {
    /// Limit the correct designs to the small scope of the long tests.
    #[arg(long)]
    small: bool,
    /// Explore only models whose name, design and scope contain this text, such as "Correct: 3
    /// voters".
    #[arg(long, value_name = "TEXT", default_value = "")]
    only: String,
    /// The number of threads. Defaults to one per CPU, or with --paths to one, which finds the
    /// shortest counterexamples.
    #[arg(long)]
    threads: Option<usize>,
    /// Print a line of JSON for each run instead of a table.
    #[arg(long)]
    json: bool,
    /// Print the steps of each counterexample.
    #[arg(long)]
    paths: bool,
    /// Instead of exploring, simulate this many runs of each variant of Ben-Or's consensus and
    /// print the mean number of rounds.
    #[arg(long, value_name = "RUNS")]
    rounds: Option<u64>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(runs) = arguments.rounds {
        print_rounds(runs);
        return ExitCode::SUCCESS;
    }
    let size = if arguments.small { ExplorationSize::Small } else { ExplorationSize::Large };
    if !arguments.json {
        println!("| Model | Design | Scope | States | Depth | Seconds | Outcome |");
        println!("| --- | --- | --- | --- | --- | --- | --- |");
    }
    let mut is_as_claimed = true;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = arguments.threads.unwrap_or(if arguments.paths { 1 } else { cores });
    runs::run(size, threads, &arguments.only, |report| {
        is_as_claimed &= report.is_as_claimed();
        println!("{}", if arguments.json { json_line(&report) } else { table_row(&report) });
        if let (ModelVerdict::Broken { path, .. }, true) = (&report.verdict, arguments.paths) {
            path.iter().for_each(|step| eprintln!("    {step}"));
        }
    });
    if is_as_claimed {
        return ExitCode::SUCCESS;
    }
    eprintln!("a right design fails or proves too little, or a wrong one is not refuted");
    ExitCode::FAILURE
}

fn print_rounds(runs: u64) {
    println!("| Messages are chosen by | Voters | Own coins | Common coin |");
    println!("| --- | --- | --- | --- |");
    for schedule in [MessageScheduler::Chance, MessageScheduler::Adversary] {
        for voters in [3, 5, 7] {
            let [own, common] = [CoinKind::Local, CoinKind::Common].map(|coin| {
                let mean = mean_rounds(voters, coin, schedule, runs);
                format!("{:.2} rounds, at most {}", mean.rounds, mean.longest)
            });
            println!("| {schedule:?} | {voters} | {own} | {common} |");
        }
    }
}

fn table_row(report: &ExplorationReport) -> String {
    let ExplorationReport { model, design, scope, states, depth, elapsed, .. } = report;
    let (seconds, outcome) = (elapsed.as_secs_f64(), report.outcome());
    format!("| {model} | {design} | {scope} | {states} | {depth} | {seconds:.1} | {outcome} |")
}

fn json_line(report: &ExplorationReport) -> String {
    let ExplorationReport { model, design, scope, states, steps, depth, elapsed, .. } = report;
    let (seconds, outcome) = (elapsed.as_secs_f64(), report.outcome());
    json!({
        "model": model,
        "design": design,
        "scope": scope,
        "states": states,
        "steps": steps,
        "depth": depth,
        "seconds": seconds,
        "outcome": outcome,
        "as_claimed": report.is_as_claimed(),
    })
    .to_string()
}
