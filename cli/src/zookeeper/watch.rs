//! `milena zookeeper watch`.

use std::io::Write;

use clap::Args;
use milena_reports::format::controls::escape_controls;
use milena_zookeeper::wire::{EventType, Request};
use serde_json::json;

use super::path;
use super::session::{Notice, Session};
use crate::output::{CliResult, print_stderr};

/// The arguments of `milena zookeeper watch`.
#[derive(Args, Clone, Debug)]
pub struct Watch {
    /// The znode to watch. It need not exist.
    #[arg(value_parser = path::parse)]
    path: String,
    /// Watches all descendants too.
    #[arg(short, long)]
    recursive: bool,
    /// Exits after this many events.
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Prints one line of JSON for each event.
    #[arg(long)]
    json: bool,
}

/// Prints events. `reconnected` means that changes may have been missed.
pub async fn run(arguments: &Watch, session: &mut Session, out: &mut impl Write) -> CliResult {
    add_watch(arguments, session).await?;
    print_stderr(format_args!("watching {}", arguments.path.escape_debug()));
    for _ in 0..arguments.count.unwrap_or(u64::MAX) {
        let (event, path) = match session.next_notice().await? {
            Notice::Event(EventType::Created, path) => ("created", path),
            Notice::Event(EventType::Deleted, path) => ("deleted", path),
            Notice::Event(EventType::DataChanged, path) => ("changed", path),
            Notice::Event(EventType::ChildrenChanged, path) => ("children", path),
            Notice::Disconnected => {
                add_watch(arguments, session).await?;
                ("reconnected", arguments.path.clone())
            }
        };
        if arguments.json {
            writeln!(out, "{}", json!({ "event": event, "path": path }))?;
        } else {
            writeln!(out, "{event} {}", escape_controls(&path, ""))?;
        }
        out.flush()?;
    }
    Ok(())
}

async fn add_watch(arguments: &Watch, session: &mut Session) -> CliResult {
    let Watch { path, recursive, .. } = arguments;
    let reply = session.retry(Request::AddWatch { path, recursive: *recursive }).await?;
    reply.check().map_err(|error| error.at(path))
}
