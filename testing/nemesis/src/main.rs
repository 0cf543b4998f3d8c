//! The command line of the nemesis.

use std::path::PathBuf;
use std::process::{self, ExitCode};

use clap::Parser;
use milena_nemesis::campaign::Campaign;
use milena_nemesis::cluster::process::{ExecCommand, with_parent_death_signal};
use milena_nemesis::error::RunResult;
use milena_nemesis::history::check::verdict::HistoryVerdict;
use milena_nemesis::history::file;
use milena_nemesis::run::Run;
use milena_nemesis::up::{self, UpArguments};
use milena_nemesis::{fault, workload};

/// Runs real brokers under faults, and checks what their clients saw.
#[derive(Debug, Parser)]
enum Command {
    /// Run a campaign. Exits with 2 after a violation, and with 1 if it cannot start.
    Run(Box<Campaign>),
    /// Start a topology, and run a shell or a command as its client. Exits with 2 if that fails.
    Up(UpArguments),
    /// Validate and list the rows, workloads and faults.
    List,
    /// Install the clients, and build the earlier releases, that the rows of a stage need.
    Install { stage: String },
    /// Check a history of records that a failed run has left.
    Check { file: PathBuf },
    #[command(flatten)]
    Exec(ExecCommand),
}

fn main() -> ExitCode {
    let outcome = match Command::parse() {
        Command::Run(campaign) => run(*campaign),
        Command::Up(arguments) => up::run(&arguments),
        Command::List => list(),
        Command::Install { stage } => install(&stage),
        Command::Check { file } => file::read(&file).map_err(Into::into).map(|history| {
            let verdict = HistoryVerdict::of(&history);
            println!("{verdict}");
            verdict.is_good()
        }),
        Command::Exec(command) => Err(command.exec().into()),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(2),
        Err(failure) => {
            eprintln!("nemesis: {failure}");
            ExitCode::FAILURE
        }
    }
}

fn run(mut campaign: Campaign) -> RunResult<bool> {
    if let Some(row) = &campaign.row {
        campaign = Campaign::of_row(row, std::env::args().skip(2))?;
    }
    if campaign.clusters > 1 {
        return run_clusters(&campaign);
    }
    let mut temporary = None;
    let outcome = Run::new(&campaign)?.execute(|| {
        let directory = match &campaign.directory {
            Some(directory) => std::path::absolute(directory)?,
            None => temporary.insert(tempfile::TempDir::with_prefix("nemesis-")?.keep()).clone(),
        };
        eprintln!("seed {}, files in {}", campaign.seed, directory.display());
        Ok(directory)
    })?;
    match campaign.json {
        true => println!("{}", serde_json::to_string_pretty(&outcome)?),
        false => println!("{outcome}"),
    }
    // The files of a failed run stay, because a rare violation may not recur.
    temporary.filter(|_| outcome.is_good()).map_or(Ok(()), std::fs::remove_dir_all)?;
    Ok(outcome.is_good())
}

/// A cluster mostly waits for timeouts, so a few cores serve several. Each needs a process, for
/// namespaces of its own.
fn run_clusters(campaign: &Campaign) -> RunResult<bool> {
    let run_one = |seed: u64| -> RunResult<bool> {
        let mut run = process::Command::new(std::env::current_exe()?);
        run.args(std::env::args().skip(1)).args(["--clusters=1", &format!("--seed={seed}")]);
        if let Some(directory) = &campaign.directory {
            run.arg("--directory").arg(directory.join(seed.to_string()));
        }
        let output = with_parent_death_signal(&run)?.output()?;
        println!("{}", String::from_utf8_lossy(&[output.stderr, output.stdout].concat()));
        Ok(output.status.success())
    };
    std::thread::scope(|scope| {
        let seeds = (0..campaign.clusters).map(|index| campaign.seed.wrapping_add(index));
        let runs: Vec<_> = seeds.map(|seed| scope.spawn(move || run_one(seed))).collect();
        runs.into_iter().try_fold(true, |all, run| Ok(all & run.join().or(Err("a panic"))??))
    })
}

fn install(stage: &str) -> RunResult<bool> {
    for row in Campaign::rows()?.values().filter(|row| row.stage.as_deref() == Some(stage)) {
        Run::new(row)?.install()?;
    }
    Ok(true)
}

fn list() -> RunResult<bool> {
    println!("Rows:");
    for (name, row) in Campaign::rows()? {
        Run::new(&row).map_err(|error| format!("row {name}: {error}"))?;
        println!("  {name:28}{:9}{}", row.stage.unwrap_or_default(), row.topology);
    }
    println!("\nWorkloads:");
    workload::catalog::WORKLOADS.iter().for_each(|(name, about, _)| println!("  {name:28}{about}"));
    println!("\nFaults:");
    fault::catalog::all().for_each(|fault| println!("  {:28}{}", fault.name, fault.about));
    Ok(true)
}
