//! A small log with transactions, as each kind of stop leaves it, and a replica that has all of it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_protocol::ids::{ProducerEpoch, ProducerId};
use milena_protocol::record::control::{ControlType, end_transaction_marker};
use milena_storage::disk::FaultDisk;
use milena_storage::{AppendContext, AppendOrigin, Log, LogConfig, LogDirectory};

use crate::segment_repair::fixture::Replica;
use crate::support::keyed::*;
use crate::support::*;

/// The leader epoch of the last batch.
pub const LAST_EPOCH: i32 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Before the newest records are synced or saved.
    Kill,
    /// After everything is synced and saved.
    Terminate,
    /// With `flush.messages=1`, before the newest records are saved.
    PowerCut,
}

pub struct StoppedLog {
    pub disk: FaultDisk,
    pub config: LogConfig,
    /// Every file by its path in the data directory.
    pub files: BTreeMap<PathBuf, Vec<u8>>,
    /// The same before the newest records were written.
    pub older_files: BTreeMap<PathBuf, Vec<u8>>,
    /// An intact replica.
    pub copy: Replica,
    /// The last batch, as its producer would send it again.
    pub retry: Vec<u8>,
    pub open_log: LogOpener,
    root: Option<tempfile::TempDir>,
}

pub type LogOpener = fn(&LogDirectory, LogConfig) -> Log;

/// Appends, syncs if the log demands it, and commits.
fn append_committed(log: &mut Log, batch: &[u8], context: AppendContext) {
    log.append_as_leader(batch, context).unwrap();
    if log.config().flush_messages == 1 {
        log.flush().unwrap();
    }
    log.update_high_watermark(log.log_end_offset());
}

/// Writes an idempotent batch, a plain one, and a transaction of two that every other round aborts.
fn write_round(log: &mut Log, round: i32, epoch: i32) {
    let batch = |writer, key: String| {
        let value = format!("{key} of round {round:040}");
        keyed_batch(writer, NOW, &[pair(&key, Some(&value)), pair(&key, Some("again"))])
    };
    let idempotent = Writer { producer: 1, sequence: 2 * round, ..Writer::default() };
    let transactional = |part| in_transaction(2, 4 * round + 2 * part);
    for batch in [
        batch(transactional(0), format!("first {round}")),
        batch(NO_PRODUCER, "overwritten".to_owned()),
        batch(idempotent, format!("kept {round}")),
        batch(transactional(1), format!("second {round}")),
    ] {
        append_committed(log, &batch, context(epoch));
    }
    let kind = if round % 2 == 0 { ControlType::Commit } else { ControlType::Abort };
    let marker = end_transaction_marker(kind, ProducerId(2), ProducerEpoch(0), 0, NOW).unwrap();
    let context = AppendContext { origin: AppendOrigin::Coordinator, ..context(epoch) };
    append_committed(log, &marker, context);
}

fn read_files(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = [root.to_owned(), root.join("orders-0")].map(|it| fs::read_dir(it).unwrap());
    let paths = entries.into_iter().flatten().map(|entry| entry.unwrap().path());
    let read =
        |path: PathBuf| (path.strip_prefix(root).unwrap().to_owned(), fs::read(path).unwrap());
    paths.filter(|path| path.is_file()).map(read).collect()
}

impl StoppedLog {
    /// With `begins_epoch`, the last batch is the only one of its leader epoch.
    pub fn new(stop: Stop, is_compacted: bool, begins_epoch: bool) -> Self {
        let base =
            if is_compacted { compacted() } else { crate::segment_repair::fixture::config() };
        let flush_messages = if stop == Stop::PowerCut { 1 } else { base.flush_messages };
        let config = LogConfig { flush_messages, segment_bytes: 1600, ..base };
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let directory = open_directory(root.path(), Arc::new(disk.clone()));
        let mut replica = Replica { log: open_log(&directory, config.clone()), directory, root };
        (0..3).for_each(|round| write_round(&mut replica.log, round, round));
        replica.settle();
        compact_once(&replica.log, NOW).unwrap();
        replica.settle();
        let older_files = read_files(replica.root.path());
        let epoch = if begins_epoch { LAST_EPOCH - 2 } else { LAST_EPOCH };
        (3..6).for_each(|round| write_round(&mut replica.log, round, epoch));
        let writer = Writer { producer: 1, sequence: 12, ..Writer::default() };
        let retry = keyed_batch(writer, NOW, &[pair("last", Some("record"))]);
        append_committed(&mut replica.log, &retry, context(LAST_EPOCH));
        let copy = replica.follower();
        if stop == Stop::Terminate {
            replica.settle();
        }
        let Replica { log, directory, root } = replica;
        drop((log, directory));
        if stop == Stop::PowerCut {
            disk.cut_power(root.path()).unwrap();
        }
        let files = read_files(root.path());
        Self { disk, config, files, older_files, copy, retry, open_log, root: Some(root) }
    }

    pub fn root(&self) -> &Path {
        self.root.as_ref().unwrap().path()
    }

    /// The name of the last segment.
    pub fn active(&self) -> PathBuf {
        self.files.keys().rfind(|path| is_segment(path)).unwrap().clone()
    }

    /// Starts a process on the files of the stop, of which some are replaced or deleted.
    pub fn start(&mut self, changes: &[(&Path, Option<Vec<u8>>)]) -> Replica {
        let root = self.root.take().unwrap();
        fs::remove_dir_all(root.path().join("orders-0")).unwrap();
        for entry in fs::read_dir(root.path()).unwrap() {
            fs::remove_file(entry.unwrap().path()).unwrap();
        }
        fs::create_dir(root.path().join("orders-0")).unwrap();
        for (name, bytes) in &self.files {
            let changed = changes.iter().find(|(path, _)| path == name);
            if let Some(bytes) = changed.map_or(Some(bytes), |(_, bytes)| bytes.as_ref()) {
                fs::write(root.path().join(name), bytes).unwrap();
            }
        }
        self.open(root)
    }

    fn open(&self, root: tempfile::TempDir) -> Replica {
        let directory = open_directory(root.path(), Arc::new(self.disk.clone()));
        Replica { log: (self.open_log)(&directory, self.config.clone()), directory, root }
    }

    /// Kills a process, and starts another on what it leaves.
    pub fn restart(&mut self, replica: Replica) -> Replica {
        self.kill(replica);
        let root = self.root.take().unwrap();
        self.open(root)
    }

    pub fn kill(&mut self, replica: Replica) {
        self.root = Some(replica.root);
    }
}
