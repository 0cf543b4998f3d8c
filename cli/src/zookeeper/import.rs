//! `milena zookeeper import`: copies the persistent znodes of a running ZooKeeper, with their ACLs,
//! versions, zxids and sequence counters.
//!
//! The copy is no snapshot. A recursive watch on the source detects writers that were not stopped.

use std::path::PathBuf;

use clap::Args;
use milena_zookeeper::wire::{
    ANY_VERSION, Acl, ErrorCode, MAX_FRAME_BYTES, Request, Response, Stat,
};

use super::error::SessionError;
use super::path;
use super::reply::Reply;
use super::servers::{ServerList, Servers};
use super::session::{Notice, Session};
use crate::output::{CliError, CliResult, counted, print_stderr};

/// The number of znodes that are read and written in one round trip.
const WINDOW: usize = 64;
/// The subtree that belongs to the server.
const RESERVED: &str = "/zookeeper";
/// The size of an import request without its path, data and ACL entries.
const IMPORT_BYTES: usize = 88;
/// The size of an ACL entry without its scheme and id.
const ACL_ENTRY_BYTES: usize = 12;
/// The size of a request that sets data, without its path and data.
const SET_DATA_BYTES: usize = 20;

/// The arguments of `milena zookeeper import`.
#[derive(Args, Clone, Debug)]
pub struct Import {
    /// The subtree to copy. Its ancestors are copied too if they are missing here.
    #[arg(default_value = "/", value_parser = path::parse)]
    path: String,
    /// The servers to copy from, separated by commas.
    #[arg(long, value_name = "HOST:PORT", value_parser = ServerList::parse)]
    from: ServerList,
    /// The client properties for those servers, as in --command-config.
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,
    /// Imports even if the subtree has znodes here, and replaces those with the same path.
    #[arg(long)]
    overwrite: bool,
}

#[derive(Default)]
struct ImportCounts {
    copied: usize,
    ephemeral: usize,
    /// Znodes with an ACL entry of a scheme that no client of Milena can match.
    with_foreign_acl: usize,
}

pub async fn run(arguments: &Import, servers: &Servers, target: &mut Session) -> CliResult {
    if !arguments.overwrite {
        ensure_empty(target, &arguments.path).await?;
    }
    let options = servers.options_for(&arguments.from, arguments.from_config.as_deref())?;
    let mut source = Session::open(options).await?;
    let mut counts = ImportCounts::default();
    let result = copy_tree(&arguments.path, &mut source, target, &mut counts).await;
    source.close().await;
    let copied = counted(counts.copied, "znode");
    if counts.copied > 0 {
        let left = format!("{copied} copied so far; repeat the import with --overwrite");
        result.map_err(|error| error.with_left_behind(left))?;
    } else {
        result?;
    }
    print_stderr(format_args!("imported {copied}, skipped {} ephemeral", counts.ephemeral));
    if counts.with_foreign_acl > 0 {
        print_stderr(format_args!(
            "warning: the ACL of {} has a scheme that Milena does not support, such as sasl",
            counted(counts.with_foreign_acl, "znode")
        ));
    }
    Ok(())
}

async fn ensure_empty(target: &mut Session, path: &str) -> CliResult {
    let reply = target.retry(Request::Exists { path, watch: false }).await?;
    let has_data = reply.stat().is_ok_and(|stat| stat.data_length > 0);
    let reply = target.retry(Request::GetChildren { path, watch: false }).await?;
    let is_reserved = |name: &&str| path::child(path, name) == RESERVED;
    match reply.children() {
        Ok(names) if !has_data && names.iter().all(is_reserved) => Ok(()),
        Ok(_) => Err(CliError::Cannot(format!(
            "{} already has data or znodes here; add --overwrite to import anyway",
            path.escape_debug()
        ))),
        Err(SessionError::Rejected(ErrorCode::NoNode)) => Ok(()),
        Err(error) => Err(error.at(path)),
    }
}

async fn copy_tree(
    top: &str,
    source: &mut Session,
    target: &mut Session,
    counts: &mut ImportCounts,
) -> CliResult {
    let watch = source.call(Request::AddWatch { path: top, recursive: true }).await;
    let is_watched = watch.and_then(|reply| reply.check()).is_ok();
    if !is_watched {
        print_stderr("warning: changes during the import cannot be detected before ZooKeeper 3.6");
    }
    source.retry(Request::Sync { path: top }).await?;
    let found = source.retry(Request::Exists { path: top, watch: false }).await?;
    found.check().map_err(|error| source_error(error, top))?;
    copy_ancestors(top, source, target, counts).await?;
    let mut pending = vec![top.to_owned()];
    while !pending.is_empty() {
        let paths = pending.split_off(pending.len().saturating_sub(WINDOW));
        pending.extend(copy_znodes(&paths, source, target, counts).await?);
    }
    source.retry(Request::Sync { path: top }).await?;
    match source.pending_notice() {
        Some(Notice::Event(_, path)) => Err(CliError::Cannot(format!(
            "{} changed during the import; stop all clients of the source",
            path.escape_debug()
        ))),
        Some(Notice::Disconnected) if is_watched => Err(CliError::Cannot(
            "the connection to the source was lost, so changes may have been missed".to_owned(),
        )),
        _ => Ok(()),
    }
}

/// Copies the missing ancestors of a znode. Their ACLs decide who may delete and replace it.
async fn copy_ancestors(
    top: &str,
    source: &mut Session,
    target: &mut Session,
    counts: &mut ImportCounts,
) -> CliResult {
    for path in ["/"].into_iter().filter(|_| top != "/").chain(path::ancestors(top)) {
        let here = target.retry(Request::GetAcl { path }).await?;
        if matches!(here.check(), Err(SessionError::Rejected(ErrorCode::NoNode))) {
            copy_znodes(&[path.to_owned()], source, target, counts).await?;
            continue;
        }
        let there = source.retry(Request::GetAcl { path }).await?;
        if full_acl(&here).ok() != full_acl(&there).ok() {
            print_stderr(format_args!(
                "warning: {} keeps its ACL, which differs from the source's and decides who may \
                 replace its children",
                path.escape_debug()
            ));
        }
    }
    Ok(())
}

/// Copies znodes whose parents are already there, and returns the paths of their children.
async fn copy_znodes(
    paths: &[String],
    source: &mut Session,
    target: &mut Session,
    counts: &mut ImportCounts,
) -> CliResult<Vec<String>> {
    let reads = paths.iter().flat_map(|path| {
        [
            Request::GetData { path, watch: false },
            Request::GetAcl { path },
            Request::GetChildren { path, watch: false },
        ]
    });
    let replies = source.retry_all(&reads.collect::<Vec<_>>()).await?;
    let (mut imports, mut imported, mut children) = (Vec::new(), Vec::new(), Vec::new());
    for (path, [data, acl, names]) in paths.iter().zip(replies.as_chunks::<3>().0) {
        let unreadable = |error| source_error(error, path);
        let (data, mut stat) = data.data().map_err(unreadable)?;
        if stat.ephemeral_owner != 0 {
            counts.ephemeral += 1;
            continue;
        }
        let acl = full_acl(acl).map_err(unreadable)?;
        let is_foreign =
            |entry: &Acl<'_>| !["world", "digest", "ip", "x509"].contains(&entry.scheme);
        counts.with_foreign_acl += usize::from(acl.iter().any(is_foreign));
        if counts.copied == 0 {
            // Clients reject a server whose zxid is below the last one that they saw, which can be
            // many elections later than any change of a znode.
            stat.pzxid = stat.pzxid.max(source.last_zxid());
        }
        let names = names.children().map_err(unreadable)?;
        let below = names.iter().map(|name| path::child(path, name));
        children.extend(below.filter(|path| path != RESERVED));
        for request in import_requests(path, data, acl, stat)? {
            imports.push(request);
            imported.push(path);
        }
    }
    let mut previous = None;
    for (path, reply) in imported.into_iter().zip(target.retry_all(&imports).await?) {
        reply.check().map_err(|error| match error {
            SessionError::Rejected(ErrorCode::NoAuth) => CliError::Cannot(
                "an import needs the superuser of milena.zookeeper.super.digest; pass its \
                 zookeeper.digest with --command-config"
                    .to_owned(),
            ),
            error => error.at(path),
        })?;
        counts.copied += usize::from(previous.replace(path) != Some(path));
    }
    Ok(children)
}

/// Returns the requests that copy a znode, which are safe to repeat together. Data that does not
/// fit into one request with the metadata is set afterwards, which renews `mzxid` and `mtime`.
fn import_requests<'a>(
    path: &'a str,
    data: Option<&'a [u8]>,
    acl: Vec<Acl<'a>>,
    mut stat: Stat,
) -> CliResult<Vec<Request<'a>>> {
    let bytes = path.len() + data.map_or(0, <[u8]>::len);
    let acl_bytes: usize =
        acl.iter().map(|it| ACL_ENTRY_BYTES + it.scheme.len() + it.id.len()).sum();
    if IMPORT_BYTES + acl_bytes + bytes <= MAX_FRAME_BYTES {
        return Ok(vec![Request::Import { path, data, acl, stat }]);
    }
    if SET_DATA_BYTES + bytes > MAX_FRAME_BYTES {
        return Err(CliError::Cannot(format!(
            "{} does not fit into a request of {MAX_FRAME_BYTES} bytes; make it smaller",
            path.escape_debug()
        )));
    }
    stat.version = stat.version.wrapping_sub(1);
    Ok(vec![
        Request::Import { path, data: None, acl, stat },
        Request::SetData { path, data, version: ANY_VERSION },
    ])
}

/// Returns an ACL, unless the source has masked its digests because the caller is no administrator.
fn full_acl(reply: &Reply) -> Result<Vec<Acl<'_>>, SessionError> {
    let Response::Acl(acl, _) = reply.decode()? else { return Err(SessionError::Malformed) };
    if acl.iter().any(|entry| entry.scheme == "digest" && entry.id.ends_with(":x")) {
        return Err(SessionError::Rejected(ErrorCode::NoAuth));
    }
    Ok(acl)
}

fn source_error(error: SessionError, path: &str) -> CliError {
    match error {
        SessionError::Rejected(ErrorCode::NoAuth) => CliError::Cannot(format!(
            "the source denies READ or ADMIN on {}; pass its superuser with --from-config",
            path.escape_debug()
        )),
        error => error.at(path),
    }
}
