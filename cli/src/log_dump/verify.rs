//! `milena log verify`: checks every batch in the data directories of a stopped node.

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use milena_cluster::metadata::snapshot;
use milena_protocol::ids::PartitionIndex;
use milena_storage::{DamagedRange, LogVerifier, VerifiedLog, verify_snapshot};
use serde_json::{Value, json};

use crate::output::{CliError, CliResult, counted, format_bytes, write_json};
use crate::table::Table;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The arguments of `milena log verify`.
#[derive(Args, Clone, Debug)]
pub struct LogVerify {
    /// Data directories, or directories of individual partitions. They are not modified.
    #[arg(required = true, value_name = "DIRECTORY")]
    directories: Vec<PathBuf>,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
}

/// The directory of one log.
struct LogPath {
    path: PathBuf,
    topic: String,
    partition: PartitionIndex,
}

impl LogPath {
    /// Returns the log at `path`, if that is a directory named like a partition.
    fn of(path: &Path) -> Option<Self> {
        let (topic, partition) = path.file_name()?.to_str()?.rsplit_once('-')?;
        let partition = PartitionIndex(partition.parse().ok()?);
        path.is_dir().then(|| Self { path: path.to_owned(), topic: topic.to_owned(), partition })
    }
}

pub fn run(arguments: &LogVerify, out: &mut impl Write) -> CliResult {
    let mut verified = Vec::new();
    let mut progress = Progress::new();
    for directory in &arguments.directories {
        let (root, logs) = find_logs(directory)?;
        let verifier = LogVerifier::new(&root);
        let count = logs.len();
        for (done, log) in logs.into_iter().enumerate() {
            let result = verify(&verifier, &log, &mut |bytes| progress.add(bytes, done, count));
            verified.push((result.map_err(|error| with_path(&log.path, &error))?, log));
        }
    }
    drop(progress);
    if arguments.json {
        write_json(&as_json(&verified), out)?;
    } else {
        show(&verified, out)?;
    }
    let is_intact = verified.iter().all(|(result, _)| result.damage.is_empty());
    if is_intact { Ok(()) } else { Err(CliError::PartialFailure) }
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Returns the data directory that `directory` is or belongs to, and the logs to check.
fn find_logs(directory: &Path) -> CliResult<(PathBuf, Vec<LogPath>)> {
    let list = || -> io::Result<Vec<PathBuf>> {
        std::fs::read_dir(std::path::absolute(directory)?)?.map(|it| Ok(it?.path())).collect()
    };
    let mut entries = list().map_err(|error| with_path(directory, &error))?;
    entries.sort();
    let logs: Vec<LogPath> = entries.iter().filter_map(|path| LogPath::of(path)).collect();
    if !logs.is_empty() {
        return Ok((directory.to_owned(), logs));
    }
    let segment = entries.iter().find(|path| path.extension().is_some_and(|it| it == "log"));
    let log = segment.and_then(|segment| LogPath::of(segment.parent()?)).ok_or_else(|| {
        let directory = directory.display();
        CliError::Usage(format!("{directory} has no logs: specify a directory from log.dirs"))
    })?;
    Ok((log.path.parent().unwrap_or(directory).to_owned(), vec![log]))
}

fn verify(
    verifier: &LogVerifier,
    log: &LogPath,
    progress: &mut dyn FnMut(u64),
) -> io::Result<VerifiedLog> {
    let mut result = verifier.verify(&log.path, (&log.topic, log.partition), progress)?;
    for entry in std::fs::read_dir(&log.path)? {
        let entry = entry?;
        if entry.file_name().to_str().and_then(snapshot::parse_file_name).is_some() {
            result.damage.append(&mut verify_snapshot(&entry.path())?);
        }
    }
    Ok(result)
}

/// Returns the first and last offset of a range, if they are known.
fn offsets(range: &DamagedRange) -> Option<(i64, i64)> {
    (!range.offsets.is_empty()).then(|| (range.offsets.start.0, range.offsets.end.0 - 1))
}

fn as_json(verified: &[(VerifiedLog, LogPath)]) -> Value {
    let range = |range: &DamagedRange| {
        json!({
            "file": range.path.to_string_lossy(),
            "position": range.bytes.start,
            "first_offset": offsets(range).map(|(first, _)| first),
            "last_offset": offsets(range).map(|(_, last)| last),
            "cause": range.cause(),
        })
    };
    let logs = verified.iter().map(|(result, log)| {
        json!({
            "topic": log.topic,
            "partition": log.partition.0,
            "segments": result.segments,
            "batches": result.batches,
            "bytes": result.bytes,
            "damage": result.damage.iter().map(range).collect::<Vec<_>>(),
        })
    });
    let intact = verified.iter().all(|(result, _)| result.damage.is_empty());
    json!({ "intact": intact, "logs": logs.collect::<Vec<_>>() })
}

fn show(verified: &[(VerifiedLog, LogPath)], out: &mut impl Write) -> io::Result<()> {
    let mut table = Table::new(&["PARTITION", "OFFSETS", "FILE", ">POSITION", "CAUSE"]);
    let mut damaged = 0;
    for (result, log) in verified {
        damaged += result.damage.len();
        for range in &result.damage {
            table.row([
                format!("{}-{}", log.topic, log.partition),
                offsets(range).map_or("-".to_owned(), |(first, last)| format!("{first} to {last}")),
                range.path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
                range.bytes.start.to_string(),
                range.cause(),
            ]);
        }
    }
    let segments = counted(verified.iter().map(|(result, _)| result.segments).sum(), "segment");
    let bytes: u64 = verified.iter().map(|(result, _)| result.bytes).sum();
    let (logs, bytes) = (counted(verified.len(), "log"), format_bytes(bytes.cast_signed()));
    if damaged == 0 {
        return writeln!(out, "{logs}, {segments}, {bytes}: no damage");
    }
    table.write("", out)?;
    writeln!(out, "\n{logs}, {segments}, {bytes}: {}", counted(damaged, "damaged range"))?;
    writeln!(out, "A running node repairs them from other replicas; see `milena cluster health`.")
}

/// A progress line on standard error, shown only if that is a terminal.
struct Progress {
    bytes: u64,
    shown_at: Option<Instant>,
}

impl Progress {
    fn new() -> Self {
        Self { bytes: 0, shown_at: io::stderr().is_terminal().then(Instant::now) }
    }

    fn add(&mut self, bytes: u64, done: usize, count: usize) {
        self.bytes += bytes;
        if self.shown_at.is_some_and(|at| at.elapsed() >= PROGRESS_INTERVAL) {
            self.shown_at = Some(Instant::now());
            let bytes = format_bytes(self.bytes.cast_signed());
            let _ = write!(io::stderr(), "\r\x1b[K{done} of {count} logs, {bytes}");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.shown_at.is_some() {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}
