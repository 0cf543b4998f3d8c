//! A replica whose files a test can damage, scrub and repair.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::control::ControlType;
use milena_protocol::record::run::Batches;
use milena_seeds::Rng;
use milena_storage::{
    DamagedRange, Disk, Log, LogConfig, LogDirectory, LogRepair, ReadError, ReadLimit, RealDisk,
    RepairError, SafeRepairRules, SegmentScrub, inspect_damage,
};

use super::driver::repair;
use crate::support::keyed::*;
use crate::support::*;

pub struct Replica {
    pub log: Log,
    pub directory: LogDirectory,
    pub root: tempfile::TempDir,
}

pub fn config() -> LogConfig {
    LogConfig { segment_bytes: 2048, index_interval_bytes: 200, ..LogConfig::default() }
}

impl Replica {
    fn open(root: tempfile::TempDir, config: LogConfig, disk: Arc<dyn Disk>) -> Self {
        let directory = open_directory(root.path(), disk);
        Self { log: open_log(&directory, config), directory, root }
    }

    pub fn new(config: LogConfig) -> Self {
        Self::open(tempfile::tempdir().unwrap(), config, Arc::new(RealDisk))
    }

    /// A log of several segments and three leader epochs, no two of which differ by one bit.
    pub fn filled() -> Self {
        let mut replica = Self::new(config());
        let mut random = Rng::from_state(5);
        for number in 0..45 {
            let batch = batch(&random_values(&mut random, 4, 100));
            replica.log.append_as_leader(&batch, context([0, 3, 5][number / 15])).unwrap();
        }
        replica.settle();
        replica
    }

    pub fn follower(&self) -> Self {
        let mut follower = Self::new(LogConfig::clone(&self.log.config()));
        for batch in batches(&self.log) {
            follower.log.append_as_follower(&batch, NOW).unwrap();
        }
        follower.settle();
        follower
    }

    pub fn settle(&mut self) {
        self.log.update_high_watermark(self.log.log_end_offset());
        self.directory.maintain().unwrap();
    }

    /// Rolls the log and finalizes all sealed segments.
    pub fn seal(&mut self) {
        self.log.roll(NOW).unwrap();
        self.settle();
    }

    /// Changes the files while the log is closed.
    pub fn restart(self, change: impl FnOnce(&[PathBuf])) -> Self {
        self.restart_on(Arc::new(RealDisk), change)
    }

    pub fn restart_on(self, disk: Arc<dyn Disk>, change: impl FnOnce(&[PathBuf])) -> Self {
        let (config, segments) = (LogConfig::clone(&self.log.config()), self.segments());
        let Self { log, directory, root } = self;
        drop((log, directory));
        change(&segments);
        Self::open(root, config, disk)
    }

    pub fn files(&self, extension: &str) -> Vec<PathBuf> {
        files_ending_in(&self.root.path().join("orders-0"), &format!(".{extension}"))
    }

    pub fn segments(&self) -> Vec<PathBuf> {
        self.files("log")
    }

    pub fn scrub(&self) -> Vec<DamagedRange> {
        scrub_segments(&self.log);
        inspect_damage(&self.log.reader(), NOW).unwrap()
    }

    /// The batches that a reader gets from an offset on, and the error that stops it.
    pub fn read_from(&self, mut offset: Offset) -> (Vec<Vec<u8>>, Option<ReadError>) {
        let (end, mut found) = (self.log.log_end_offset(), Vec::new());
        while offset < end {
            let slice = match self.log.reader().read_blocking(offset, ReadLimit::new(end, 500)) {
                Ok(slice) => slice,
                Err(error) => return (found, Some(error)),
            };
            assert!(!slice.records.is_empty(), "an empty response at {offset}");
            for batch in Batches::new(&slice.records) {
                found.push(batch.bytes().to_vec());
                offset = batch.next_offset();
            }
        }
        (found, None)
    }

    /// Repairs as the broker does, until no damage is left or the source cannot help.
    pub fn repair_from(&self, source: &Self) -> Result<(), RepairError> {
        repair::<SafeRepairRules>(&self.log.reader(), &[source.log.reader()], true)
    }

    /// Scrubs, and expects a source to repair all that is found.
    pub fn scrub_and_repair(&self, source: &Self) {
        self.scrub();
        assert_eq!(self.repair_from(source), Ok(()));
    }

    /// Gives up the records of a damaged range.
    pub fn skip(&self, damage: &DamagedRange) {
        let mut repair = LogRepair::begin(&self.log.reader(), damage).unwrap();
        repair.skip(&damage.offsets).unwrap();
        repair.commit().unwrap();
    }

    pub fn compact(&mut self, after_ms: i64) {
        write(&mut self.log, NO_PRODUCER, &[pair("filler", Some("x"))]);
        self.seal();
        compact_once(&self.log, Timestamp(NOW.0 + after_ms)).unwrap();
    }

    pub fn committed(&self) -> Vec<Found> {
        consume(&self.log, Offset(0), 500, true)
    }
}

pub fn scrub_segments(log: &Log) {
    let (reader, mut from) = (log.reader(), Offset::ZERO);
    while let Some(mut scrub) = SegmentScrub::begin(&reader, from).unwrap() {
        while scrub.step().unwrap() > 0 {}
        from = scrub.base_offset().plus(1);
        drop(scrub.finish());
    }
}

pub fn flip(path: &Path, position: usize, bit: u64) {
    use std::os::unix::fs::FileExt;
    let byte = std::fs::read(path).unwrap()[position] ^ (1 << bit);
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[byte], position as u64).unwrap();
}

/// The positions of a segment's batches, and their end.
pub fn positions(path: &Path) -> Vec<usize> {
    let bytes = std::fs::read(path).unwrap();
    let mut positions = vec![0];
    for batch in Batches::new(&bytes) {
        positions.push(positions.last().unwrap() + batch.total_bytes());
    }
    positions
}

/// Flips a bit under the checksum of a segment's n-th batch.
pub fn damage_batch(path: &Path, n: usize) {
    flip(path, positions(path)[n] + 62, 3);
}

pub fn set_len(path: &Path, len: usize) {
    std::fs::File::options().write(true).open(path).unwrap().set_len(len as u64).unwrap();
}

/// Transactions of one producer that span segments; every other one is aborted.
pub fn transactional() -> Replica {
    let mut replica = Replica::new(config());
    for number in 0..24 {
        let writer = in_transaction(7, number);
        write(&mut replica.log, writer, &[pair("k", Some(&format!("{number:0200}")))]);
        if number % 2 == 1 {
            let marker = if number % 4 == 1 { ControlType::Abort } else { ControlType::Commit };
            end(&mut replica.log, 7, 0, marker);
        }
    }
    replica.settle();
    replica
}

pub fn small_segments_on(disk: Arc<dyn Disk>) -> Replica {
    let config = LogConfig { segment_bytes: 250, ..compacted() };
    let mut replica = Replica::open(tempfile::tempdir().unwrap(), config, disk);
    for number in 0..18 {
        let key = if number % 6 == 2 { "again".to_owned() } else { format!("key {number}") };
        write(&mut replica.log, NO_PRODUCER, &[pair(&key, Some("v"))]);
    }
    replica.settle();
    replica
}
