//! `milena log dump FILE…`: shows the contents of files in a Kafka or Milena log directory.
//!
//! It only reads files and needs no broker. It also works on the files of a running broker, where
//! an active segment ends with preallocated zeros.

pub mod batches;
mod file;
mod small;
mod verify;

use std::io::Write;

use clap::Subcommand;
use file::{LogDump, LogFileKind, kind_of};

use super::output::{CliError, CliResult};

/// The subcommands for log files.
#[derive(Clone, Debug, Subcommand)]
pub enum LogCommand {
    /// Show the contents of segments, indexes, snapshots and checkpoints.
    #[command(after_help = "\
Example:
  milena log dump --records data/orders-0/00000000000000000000.log")]
    Dump(LogDump),
    /// Verify every batch in the data directories of a stopped node. Fails if any is corrupt.
    #[command(after_help = "\
Examples:
  milena log verify /var/lib/milena
  milena log verify --json data/orders-0")]
    Verify(verify::LogVerify),
}

/// Runs a `milena log` command.
pub fn run(command: LogCommand, out: &mut impl Write) -> CliResult {
    let arguments = match command {
        LogCommand::Dump(arguments) => arguments,
        LogCommand::Verify(arguments) => return verify::run(&arguments, out),
    };
    let mut out = std::io::BufWriter::new(out);
    let mut damaged = false;
    for path in &arguments.files {
        let named = |error: std::io::Error| {
            std::io::Error::new(error.kind(), format!("{}: {error}", path.display()))
        };
        if arguments.files.len() > 1 && !arguments.json {
            writeln!(out, "{}", path.display())?;
        }
        let whole = match kind_of(path)? {
            LogFileKind::Batches => batches::dump(&arguments, path, &mut out),
            kind => std::fs::read(path)
                .map_err(named)
                .map_err(CliError::from)
                .and_then(|bytes| small::dump(&arguments, path, kind, &bytes, &mut out)),
        };
        damaged |= !whole?;
    }
    out.flush()?;
    if damaged { Err(CliError::PartialFailure) } else { Ok(()) }
}
