//! `milena zookeeper set` and `delete`.

use std::io::{self, Read};

use clap::Args;
use milena_zookeeper::wire::{
    ANY_VERSION, Create, CreateMode, ErrorCode, MAX_FRAME_BYTES, Request,
};

use super::error::SessionError;
use super::path;
use super::session::Session;
use crate::output::{CliError, CliResult, print_stderr};

/// What a create request with an open ACL needs besides its path and data, rounded up.
const REQUEST_OVERHEAD_BYTES: usize = 64;

/// The arguments of `milena zookeeper set`.
#[derive(Args, Clone, Debug)]
pub struct Set {
    /// The znode to write. If it is missing, it and its ancestors are created with an open ACL.
    #[arg(value_parser = path::parse)]
    path: String,
    /// The data. By default it is read from standard input.
    data: Option<String>,
    /// Writes only if the znode exists and has this version. A different version exits with 3.
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(i32).range(0..))]
    if_version: Option<i32>,
}

/// The arguments of `milena zookeeper delete`.
#[derive(Args, Clone, Debug)]
pub struct DeleteZnode {
    /// The znode to delete. It must have no children.
    #[arg(value_parser = path::parse)]
    pub path: String,
    /// Deletes only if the znode has this version. A different version exits with 3.
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(i32).range(0..))]
    if_version: Option<i32>,
}

impl Set {
    /// Returns the data to write, which may wait for standard input.
    pub fn read_data(&self) -> CliResult<Vec<u8>> {
        let mut data = Vec::new();
        match &self.data {
            Some(text) => data.extend_from_slice(text.as_bytes()),
            None => {
                io::stdin().take(MAX_FRAME_BYTES as u64).read_to_end(&mut data)?;
            }
        }
        let limit = MAX_FRAME_BYTES.saturating_sub(REQUEST_OVERHEAD_BYTES + self.path.len());
        if data.len() > limit {
            return Err(CliError::Cannot(format!(
                "this znode can hold at most {limit} bytes; store larger data in a topic"
            )));
        }
        Ok(data)
    }
}

pub async fn set(arguments: &Set, data: &[u8], session: &mut Session) -> CliResult {
    let path = &arguments.path;
    let version = write(arguments, data, session).await.map_err(|error| error.at(path))?;
    print_stderr(format_args!("{} has version {version}", path.escape_debug()));
    Ok(())
}

async fn write(arguments: &Set, data: &[u8], session: &mut Session) -> Result<i32, SessionError> {
    let (path, version) = (&arguments.path, arguments.if_version.unwrap_or(ANY_VERSION));
    loop {
        match session.call(Request::SetData { path, data: Some(data), version }).await?.stat() {
            Err(SessionError::Rejected(ErrorCode::NoNode)) if version == ANY_VERSION => {}
            result => return result.map(|stat| stat.version),
        }
        session.create_ancestors(path, CreateMode::Persistent).await?;
        let create = Create::new(path, data, CreateMode::Persistent);
        match session.call(Request::Create(create)).await?.check() {
            Err(SessionError::Rejected(ErrorCode::NodeExists)) => {}
            result => return result.map(|()| 0),
        }
    }
}

pub async fn delete(arguments: &DeleteZnode, session: &mut Session) -> CliResult {
    let (path, version) = (&arguments.path, arguments.if_version.unwrap_or(ANY_VERSION));
    let reply = session.call(Request::Delete { path, version }).await?;
    reply.check().map_err(|error| error.at(path))?;
    print_stderr(format_args!("deleted {}", path.escape_debug()));
    Ok(())
}
