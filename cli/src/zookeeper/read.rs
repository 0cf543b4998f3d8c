//! `milena zookeeper list` and `get`.

use std::io::{IsTerminal, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::Args;
use milena_protocol::ids::Timestamp;
use milena_reports::format::controls::escape_controls;
use milena_reports::format::timestamp;
use milena_zookeeper::wire::{ErrorCode, Request};
use serde_json::json;

use super::error::SessionError;
use super::path;
use super::session::Session;
use crate::output::{CliError, CliResult, print_failure, write_json};

/// The arguments of `milena zookeeper list`.
#[derive(Args, Clone, Debug)]
pub struct List {
    /// The znode whose children to list.
    #[arg(default_value = "/", value_parser = path::parse)]
    path: String,
    /// Lists all descendants.
    #[arg(short, long)]
    recursive: bool,
    /// Prints a JSON array.
    #[arg(long)]
    json: bool,
}

/// The arguments of `milena zookeeper get`.
#[derive(Args, Clone, Debug)]
pub struct Get {
    /// The znode to read.
    #[arg(value_parser = path::parse)]
    path: String,
    /// Prints the data with its version, zxids, times and owner as JSON.
    #[arg(long)]
    json: bool,
}

pub async fn list(arguments: &List, session: &mut Session, out: &mut impl Write) -> CliResult {
    let top = &arguments.path;
    session.retry(Request::Sync { path: top }).await?;
    let mut pending = children(session, top).await.map_err(|error| error.at(top))?;
    let (mut listed, mut result) = (Vec::new(), Ok(()));
    while let Some(path) = pending.pop() {
        if arguments.recursive {
            match children(session, &path).await {
                Ok(children) => pending.extend(children),
                Err(SessionError::Rejected(ErrorCode::NoNode)) => continue,
                Err(error @ SessionError::Rejected(_)) => {
                    print_failure(error.at(&path));
                    result = Err(CliError::PartialFailure);
                }
                Err(error) => return Err(error.into()),
            }
        }
        if arguments.json {
            listed.push(path);
        } else {
            writeln!(out, "{}", escape_controls(&path, ""))?;
        }
    }
    if arguments.json {
        write_json(&listed, out)?;
    }
    result
}

/// Returns the paths of a znode's children, the first one last.
async fn children(session: &mut Session, path: &str) -> Result<Vec<String>, SessionError> {
    let reply = session.retry(Request::GetChildren { path, watch: false }).await?;
    Ok(reply.children()?.iter().rev().map(|name| path::child(path, name)).collect())
}

pub async fn get(arguments: &Get, session: &mut Session, out: &mut impl Write) -> CliResult {
    let path = &arguments.path;
    session.retry(Request::Sync { path }).await?;
    let reply = session.retry(Request::GetData { path, watch: false }).await?;
    let (data, stat) = reply.data().map_err(|error| error.at(path))?;
    let bytes = data.unwrap_or_default();
    if arguments.json {
        let text = data.and_then(|data| str::from_utf8(data).ok());
        let owner = stat.ephemeral_owner;
        let znode = json!({
            "path": path,
            "data": text,
            "data_base64": data.map(|data| BASE64.encode(data)),
            "version": stat.version,
            "czxid": stat.czxid,
            "mzxid": stat.mzxid,
            "created": timestamp::write(Timestamp(stat.ctime)),
            "modified": timestamp::write(Timestamp(stat.mtime)),
            "children": stat.num_children,
            "ephemeral_owner": (owner != 0).then(|| format!("{owner:#x}")),
        });
        write_json(&znode, out)?;
    } else if std::io::stdout().is_terminal() {
        writeln!(out, "{}", escape_controls(&String::from_utf8_lossy(bytes), "\n\t"))?;
    } else {
        out.write_all(bytes)?;
    }
    Ok(out.flush()?)
}
