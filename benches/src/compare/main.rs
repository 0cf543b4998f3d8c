//! Runs the same workloads against several brokers in turn.

mod chart;
mod columns;
mod load;
mod local_process;
mod pipeline;
mod queue;
mod records;
mod report;
mod results;
mod runner;
mod stage;
mod timeline;
mod tool;
mod worker;

use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use clap::builder::PossibleValuesParser;
use milena::bench_parts::{
    CliError, CliResult, Connect, bootstrap, exit_code_of, print_failure, run_on, seconds,
    warn_if_unoptimized,
};

use self::columns::ExtraColumn;
use self::load::{FIRST_WARM_UP, LOADS, Load, LoadSource};
use self::pipeline::PipelineOptions;
use self::report::Comparison;
use self::runner::{Runner, Schedule};
use self::stage::Stage;
use self::tool::ToolPrograms;

/// Runs the same workloads against several brokers in turn, and compares the results.
///
/// It creates topics named milena-bench-… and deletes all such topics afterwards.
#[derive(Clone, Debug, Parser)]
#[command(name = "compare", after_help = "Example:\n  compare localhost:9092 localhost:19092")]
struct Compare {
    /// The brokers to compare, one address per cluster. Ratios are relative to the last one.
    #[arg(required = true, num_args = 1.., value_name = "HOST:PORT", value_parser = bootstrap)]
    brokers: Vec<String>,
    /// The names of the brokers in reports, separated by commas. By default, their addresses.
    #[arg(long, value_delimiter = ',')]
    names: Vec<String>,
    /// The workloads to run, separated by commas. By default, all whose program is available,
    /// except the pipeline workloads.
    #[arg(long, value_name = "LOADS", value_delimiter = ',',
        value_parser = PossibleValuesParser::new(LOADS.iter().map(|load| load.name)))]
    only: Vec<String>,
    /// How many times each workload runs against each broker. The table shows the median and the
    /// range.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// The duration of each run, in seconds or as a value such as 500ms.
    #[arg(short, long, default_value_t = 5.0, value_parser = seconds)]
    seconds: f64,
    /// The maximum warm-up of each broker for each workload, in runs. It ends
    /// earlier once the cost per operation is steady. 0 disables the warm-up.
    #[arg(long, value_name = "RUNS", default_value_t = 15,
        value_parser = clap::value_parser!(u32).range(..=1000))]
    warm_up: u32,
    /// The minimum warm-up for the first workload, in runs: one number for each broker, separated
    /// by commas. It replaces the general warm-up. Use it if a cold JVM saturates the machine,
    /// which looks like a steady cost.
    #[arg(long, value_name = "RUNS", value_delimiter = ',',
        value_parser = clap::value_parser!(u32).range(..=1000))]
    min_warm_up: Vec<u32>,
    /// Shortens warm-ups and drops rounds to finish in about this time, in seconds or as a
    /// duration such as 10m. Each workload runs at least once.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    time_limit: Option<f64>,
    /// The replication factor.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i16).range(1..=100))]
    replicas: i16,
    /// Prints the results of every round as JSON, without progress output.
    #[arg(long)]
    json: bool,
    /// Prints progress even with --json, or if standard error is not a terminal.
    #[arg(long)]
    progress: bool,
    /// Writes the results to this file as a Markdown table, after each workload.
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
    /// Writes the results to this file as an SVG chart, after each workload.
    #[arg(long, value_name = "FILE")]
    chart: Option<PathBuf>,
    /// Adds a column to the tables and the chart, from a file with lines of LOAD,METRIC,VALUE.
    #[arg(long = "column", value_name = "TITLE=FILE", value_parser = ExtraColumn::read)]
    columns: Vec<ExtraColumn>,
    #[command(flatten)]
    pipeline: PipelineOptions,
    #[command(flatten)]
    programs: ToolPrograms,
    #[command(flatten)]
    connect: Connect,
}

impl Compare {
    fn loads(&self) -> CliResult<Vec<&'static Load>> {
        let mut loads = Vec::new();
        for load in &LOADS {
            let is_named = self.only.iter().any(|name| name == load.name);
            let missing = match load.source {
                LoadSource::Tool(kind) => self.programs.find(kind).err(),
                LoadSource::Pipeline if !is_named => continue,
                LoadSource::Own(_) | LoadSource::Pipeline => None,
            };
            match missing {
                Some(error) if is_named => return Err(error),
                None if is_named || self.only.is_empty() => loads.push(load),
                _ => {}
            }
        }
        Ok(loads)
    }

    fn names(&self) -> CliResult<&[String]> {
        match self.names.len() {
            0 => Ok(&self.brokers),
            count if count == self.brokers.len() => Ok(&self.names),
            _ => Err(CliError::Usage("--names needs one name for each broker".to_owned())),
        }
    }

    fn write_files(&self, comparison: &Comparison<'_>) -> CliResult {
        let files =
            [(&self.markdown, comparison.markdown()), (&self.chart, chart::draw(comparison))];
        for (path, contents) in files {
            let Some(path) = path else { continue };
            std::fs::write(path, contents).map_err(|error| {
                CliError::Cannot(format!("cannot write {}: {error}", path.display()))
            })?;
        }
        Ok(())
    }
}

fn main() -> ExitCode {
    let arguments = Compare::parse();
    warn_if_unoptimized();
    exit_code_of(run(&arguments, &mut std::io::stdout().lock()))
}

/// Runs the comparison and prints its results.
///
/// # Errors
/// When a broker is unreachable at the start, or a file cannot be written. A workload that fails
/// is reported with the results of the others, as [`CliError::PartialFailure`].
fn run(arguments: &Compare, out: &mut impl Write) -> CliResult {
    let (loads, names) = (arguments.loads()?, arguments.names()?);
    if ![0, names.len()].contains(&arguments.min_warm_up.len()) {
        return Err(CliError::Usage("--min-warm-up needs one number for each broker".to_owned()));
    }
    let began_at = Instant::now();
    let mut runner = connect(arguments, names)?;
    let (addresses, columns) = (&arguments.brokers, &arguments.columns);
    let mut comparison = Comparison { addresses, names, columns, loads: Vec::new() };
    // A wrong path should fail now, not after the first workload.
    arguments.write_files(&comparison)?;
    let end = arguments.time_limit.map(|limit| began_at + Duration::from_secs_f64(limit));
    // Each workload gets an equal share of the remaining time.
    let schedule = |loads_left: usize| {
        let now = Instant::now();
        Schedule {
            span: Duration::from_secs_f64(arguments.seconds),
            warm_up_runs: arguments.warm_up as usize,
            min_warm_up_runs: &[],
            rounds: arguments.rounds,
            deadline: end,
            planned_end: end
                .map(|end| now + end.saturating_duration_since(now) / loads_left as u32),
        }
    };
    let mut min_warm_up_runs = arguments.min_warm_up.as_slice();
    if min_warm_up_runs.is_empty() {
        // Longer runs, because a JIT compiler makes little visible progress in its first seconds.
        let first = schedule(loads.len() + 1);
        runner.run(&FIRST_WARM_UP, Schedule { span: 2 * first.span, rounds: 0, ..first });
    }
    for (index, load) in loads.iter().copied().enumerate() {
        let schedule = Schedule { min_warm_up_runs, ..schedule(loads.len() - index) };
        comparison.loads.push(runner.run(load, schedule));
        min_warm_up_runs = &[];
        // The results are printed below in any case.
        arguments.write_files(&comparison).unwrap_or_else(print_failure);
    }
    if arguments.json {
        comparison.write_json(out)?;
    } else {
        comparison.write(out)?;
    }
    comparison.failures().for_each(print_failure);
    if comparison.failures().next().is_some() {
        return Err(CliError::PartialFailure);
    }
    arguments.write_files(&comparison)
}

fn connect<'a>(arguments: &'a Compare, names: &'a [String]) -> CliResult<Runner<'a>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let connecting = async {
        let mut stages = Vec::new();
        for address in &arguments.brokers {
            let connect = arguments.connect.instead_to(address);
            stages.push(
                Stage::open(address, &connect, arguments.replicas, arguments.pipeline).await?,
            );
        }
        Ok::<_, CliError>(stages)
    };
    let mut stages = run_on(&runtime, connecting)?;
    let processes: Vec<u32> = stages.iter().flat_map(|stage| stage.processes.clone()).collect();
    for stage in &mut stages {
        stage.other_processes.extend(processes.iter().filter(|pid| !stage.processes.contains(pid)));
    }
    if let Some((one, other)) = of_one_cluster(&stages) {
        return Err(CliError::Usage(format!(
            "{} and {} belong to one cluster; name one of them",
            one.address, other.address
        )));
    }
    let has_progress = arguments.progress || (!arguments.json && std::io::stderr().is_terminal());
    let progress_since = has_progress.then(Instant::now);
    Ok(Runner { runtime, stages, names, programs: &arguments.programs, progress_since })
}

/// Returns two stages whose addresses belong to the same cluster, if there are any.
fn of_one_cluster(stages: &[Stage]) -> Option<(&Stage, &Stage)> {
    let pairs_with = |(at, one)| stages.iter().take(at).map(move |earlier| (earlier, one));
    let mut pairs = stages.iter().enumerate().flat_map(pairs_with);
    pairs.find(|(earlier, one)| earlier.is_same_cluster(one))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pipelines(line: &str) -> Vec<&'static str> {
        let loads = Compare::try_parse_from(line.split(' ')).unwrap().loads().unwrap();
        loads.iter().map(|load| load.name).filter(|name| name.starts_with("pipeline")).collect()
    }

    #[test]
    fn pipelines_run_only_if_they_are_selected() {
        assert_eq!(pipelines("compare localhost"), [""; 0]);
        assert_eq!(pipelines("compare localhost --only pipeline-100"), ["pipeline-100"]);
    }
}
