//! `milena debug`: shows what a local broker is doing, based on kernel data, the stacks of its
//! threads and, if available, the broker's own report. It changes nothing.

mod evidence;
mod findings;
mod names;
mod process;
mod report;
mod stacks;

use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;

use clap::Args;

use self::evidence::Evidence;
use self::names::NameStyle;
use self::process::{ProcessReport, find_brokers};
use self::report::ReportStyle;
use crate::output::{CliError, CliResult};
use crate::platform::require_linux;
use crate::table::Table;

/// The maximum number of table rows printed to the screen.
const ROWS_ON_SCREEN: usize = 12;

/// Diagnoses a broker on this machine.
#[derive(Args, Debug)]
pub struct Debug {
    /// The process id. Defaults to the only broker on this machine.
    #[arg(long)]
    pid: Option<u32>,
    /// Writes the full report to a new file. It contains no secrets or records, and uses pseudonyms
    /// for topics, groups, clients, hosts and paths, so it is safe to share.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

/// Writes the report.
pub fn run(debug: &Debug, out: &mut impl Write) -> CliResult {
    require_linux("milena debug")?;
    let pid = match debug.pid {
        Some(pid) => pid,
        None => match find_brokers().as_slice() {
            [only] => *only,
            [] => {
                let message = "no broker is running on this machine, or it belongs to another user";
                return Err(CliError::Usage(message.to_owned()));
            }
            several => {
                let message =
                    "several brokers are running on this machine: choose one with --pid\n";
                return Err(CliError::Usage(message.to_owned() + &list_of(several)?));
            }
        },
    };
    let gather = || {
        Evidence::gather(pid).ok_or_else(|| {
            CliError::Usage(format!(
                "there is no process {pid} that you have permission to inspect"
            ))
        })
    };
    let Some(path) = &debug.output else {
        let style = ReportStyle { names: NameStyle::Plain, most_rows: ROWS_ON_SCREEN };
        return Ok(style.write(&gather()?, out)?);
    };
    // Create the file first, so that a bad path does not waste an inspection of the broker.
    let file = OpenOptions::new().write(true).create_new(true).open(path);
    let mut file = file
        .map_err(|error| CliError::Usage(format!("cannot create {}: {error}", path.display())))?;
    let evidence = gather().inspect_err(|_| {
        let _ = std::fs::remove_file(path);
    })?;
    let names = NameStyle::pseudonyms(evidence.process.property("cluster.id").as_deref());
    ReportStyle { names, most_rows: usize::MAX }.write(&evidence, &mut file)?;
    Ok(writeln!(out, "written to {}, with pseudonyms instead of names", path.display())?)
}

/// Formats a table of the brokers with these process ids, identified by node, port and data
/// directory.
fn list_of(brokers: &[u32]) -> CliResult<String> {
    let mut table = Table::new(&[">PID", ">NODE", "PORTS", "DATA"]);
    for process in brokers.iter().filter_map(|pid| ProcessReport::read(*pid)) {
        let ports = process.listening.iter().map(|socket| socket.port.to_string());
        let directories = process.directories.iter().map(|it| it.path.display().to_string());
        table.row([
            process.pid.to_string(),
            process.property("node.id").unwrap_or_else(|| "–".to_owned()),
            ports.collect::<Vec<_>>().join(", "),
            directories.collect::<Vec<_>>().join(", "),
        ]);
    }
    let mut text = Vec::new();
    table.write("", &mut text)?;
    Ok(String::from_utf8_lossy(&text).trim_end().to_owned())
}
