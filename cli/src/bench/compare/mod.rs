//! `milena bench compare`: runs the same workloads against several brokers in turn.
//!
//! Each round runs every workload once against each broker. The order is reversed in every other
//! round, so that drift in the machine's speed favours no broker. A workload starts only after the
//! data of earlier ones has been flushed to disk.

mod load;
mod local_process;
mod queue;
mod report;
mod stage;
mod timeline;
mod worker;

use std::io::{IsTerminal, Write};
use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;

use self::load::{LOADS, Load};
use self::report::Comparison;
use self::stage::Stage;
use crate::address::bootstrap;
use crate::connect::Connect;
use crate::output::{CliError, print_stderr};

/// The longest wait for the disks before a workload, as a multiple of the workload's duration.
const DISK_WAIT_FACTOR: u32 = 6;

/// The arguments of `milena bench compare`.
#[derive(Args, Clone, Debug)]
pub struct Compare {
    /// The brokers to compare, one address per cluster. Ratios are relative to the last one.
    #[arg(required = true, num_args = 1.., value_name = "HOST:PORT", value_parser = bootstrap)]
    brokers: Vec<String>,
    /// The workloads to run, separated by commas. By default, all of them.
    #[arg(long, value_name = "LOADS", value_delimiter = ',',
        value_parser = PossibleValuesParser::new(LOADS.iter().map(|load| load.name)))]
    only: Vec<String>,
    /// How many times each workload runs against each broker. The table shows the medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// The duration of each workload, in seconds.
    #[arg(short, long, default_value_t = 5.0, value_parser = super::target::seconds)]
    seconds: f64,
    /// The replication factor.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i16).range(1..=100))]
    replicas: i16,
    /// Prints the results of every round as JSON, without progress output.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

impl Compare {
    fn loads(&self) -> Vec<&'static Load> {
        let is_chosen =
            |load: &&Load| self.only.is_empty() || self.only.iter().any(|name| name == load.name);
        LOADS.iter().filter(is_chosen).collect()
    }
}

/// Runs the comparison and prints its table.
///
/// # Errors
/// When a broker is unreachable or rejects a request.
pub fn run(arguments: &Compare, out: &mut impl Write) -> Result<(), CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let has_progress = !arguments.json && std::io::stderr().is_terminal();
    let loads = arguments.loads();
    let connecting = async {
        let mut stages = Vec::new();
        for address in &arguments.brokers {
            let connect = arguments.connect.instead_to(address);
            stages.push(Stage::open(address, &connect, arguments.replicas).await?);
        }
        Ok::<_, CliError>(stages)
    };
    let stages = runtime.block_on(connecting)?;
    if let Some((one, other)) = of_one_cluster(&stages) {
        return Err(CliError::Usage(format!(
            "{} and {} belong to one cluster; name one of them",
            one.address, other.address
        )));
    }
    let span = Duration::from_secs_f64(arguments.seconds);
    let mut comparison = Comparison::new(&arguments.brokers, &loads);
    for round in 0..arguments.rounds {
        let mut order: Vec<usize> = (0..stages.len()).collect();
        if round % 2 == 1 {
            order.reverse();
        }
        for (row, load) in loads.iter().enumerate() {
            for &broker in &order {
                let Some(stage) = stages.get(broker) else { continue };
                if has_progress {
                    let (round, rounds) = (round + 1, arguments.rounds);
                    let address = &stage.address;
                    print_stderr(format_args!(
                        "round {round}/{rounds}: {} on {address}",
                        load.name
                    ));
                }
                local_process::wait_for_disks(DISK_WAIT_FACTOR * span);
                let outcome = stage.run(&runtime, load, span)?;
                comparison.add(row, broker, outcome);
            }
        }
        stages.iter().try_for_each(|stage| stage.clear(&runtime))?;
    }
    if arguments.json { comparison.write_json(out) } else { comparison.write(out) }
}

/// Returns two stages whose addresses belong to the same cluster, if there are any.
fn of_one_cluster(stages: &[Stage]) -> Option<(&Stage, &Stage)> {
    let pairs_with = |(at, one)| stages.iter().take(at).map(move |earlier| (earlier, one));
    let mut pairs = stages.iter().enumerate().flat_map(pairs_with);
    pairs.find(|(earlier, one)| earlier.is_same_cluster(one))
}
