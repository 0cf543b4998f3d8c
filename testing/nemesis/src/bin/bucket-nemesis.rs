//! The command line of the nemesis whose faults are an operator's actions. Unlike `nemesis`, it
//! needs no librdkafka.
#![forbid(unsafe_code)]

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use milena_nemesis::bucket;
use milena_nemesis::cluster::{milena, process, store};
use milena_nemesis::operator::{Failure, Plan};

/// Operates real nodes with a MinIO bucket, and checks that no record leaves both.
#[derive(Debug, Parser)]
#[command(version, about)]
struct Line {
    /// The first seed. It selects the same cluster and actions as in the simulation.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// The number of runs, with consecutive seeds.
    #[arg(long, default_value_t = 1)]
    runs: u64,
    /// Take these actions instead of the seed's, such as write,off:plain,restore.
    #[arg(long)]
    actions: Option<String>,
    /// The `milena` binary. Defaults to `MILENA_BIN`, or else to the local build.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// The MinIO server. Defaults to the one that `cargo xtask nemesis` installs.
    #[arg(long)]
    minio: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<process::ExecCommand>,
}

fn main() -> ExitCode {
    let line = Line::parse();
    let outcome = match &line.command {
        Some(command) => Err(command.exec().into()),
        None => run(&line),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(2),
        Err(failure) => {
            eprintln!("bucket-nemesis: {failure}");
            ExitCode::FAILURE
        }
    }
}

fn run(line: &Line) -> Result<bool, Failure> {
    let binary = milena::binary(line.binary.as_deref())?;
    let minio = store::find_minio(line.minio.as_deref())?;
    let mut violations = 0;
    for seed in line.seed..line.seed.saturating_add(line.runs) {
        let plan = Plan::new(seed, line.actions.as_deref())?;
        let scratch = tempfile::Builder::new().prefix("nemesis-").tempdir()?;
        if let Err(violation) = bucket::run(&plan, &binary, &minio, scratch.path()) {
            println!("seed {seed}: {violation}");
            eprintln!("the files of this run are kept in {}", scratch.keep().display());
            violations += 1;
        }
    }
    println!("{} runs, {violations} violations", line.runs);
    Ok(violations == 0)
}
