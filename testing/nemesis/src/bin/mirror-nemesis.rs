//! The command line of the nemesis for two clusters. Unlike `nemesis`, it needs no librdkafka.
#![forbid(unsafe_code)]

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use milena_nemesis::cluster::{milena, process};
use milena_nemesis::mirror::{self, MirrorPlan};
use milena_nemesis::operator::Failure;

/// Fails topics over between two clusters under faults, reverses them, and checks both logs.
#[derive(Debug, Parser)]
#[command(version, about)]
struct Line {
    /// The seed of the faults.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// The number of failovers. Each is that of one link with one topic.
    #[arg(long, default_value_t = 100)]
    failovers: u64,
    /// The number of links that switch independently.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..=100))]
    links: u8,
    /// The `milena` binary. Defaults to `MILENA_BIN`, or else to the local build.
    #[arg(long)]
    binary: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<process::ExecCommand>,
}

fn main() -> ExitCode {
    let line = Line::parse();
    let outcome = match &line.command {
        Some(command) => Err(command.exec().into()),
        None => run(&line),
    };
    outcome.unwrap_or_else(|failure| {
        eprintln!("mirror-nemesis: {failure}");
        ExitCode::FAILURE
    })
}

fn run(line: &Line) -> Result<ExitCode, Failure> {
    let binary = milena::binary(line.binary.as_deref())?;
    let plan = MirrorPlan { seed: line.seed, lanes: line.links.into(), failovers: line.failovers };
    let scratch = tempfile::Builder::new().prefix("nemesis-").tempdir()?;
    if let Err(violation) = mirror::run(plan, &binary, scratch.path()) {
        println!("seed {}: {violation}", line.seed);
        eprintln!("the files of this run are kept in {}", scratch.keep().display());
        return Ok(ExitCode::from(2));
    }
    println!("no violation");
    Ok(ExitCode::SUCCESS)
}
