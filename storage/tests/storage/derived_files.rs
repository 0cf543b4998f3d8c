//! Whatever happens to a file that is derived from the batches, a log returns the same results.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::support::keyed::*;
use crate::support::*;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::record::control::ControlType;
use milena_protocol::record::run::Batches;
use milena_seeds::{Rng, is_long_run, quick_or_long};
use milena_storage::{FoundOffset, Log, LogConfig, LogDirectory, ReadError, ReadLimit, RealDisk};

const PARTITION_DIRECTORY: &str = "orders-0";
const TAIL_CHECKPOINT: &str = "milena-tail-checkpoint";

fn config() -> LogConfig {
    LogConfig { segment_bytes: 3000, index_interval_bytes: 150, ..compacted() }
}

fn open(root: &Path) -> (Log, LogDirectory) {
    let (directory, mut log) = start_log(root, RealDisk, config());
    log.update_high_watermark(log.log_end_offset());
    (log, directory)
}

fn compact(log: &Log, directory: &LogDirectory, now: Timestamp) {
    directory.maintain().unwrap();
    compact_once(log, now).unwrap();
}

/// One idempotent and three transactional producers.
struct Workload {
    random: Rng,
    epoch: i32,
    sequences: [i32; 4],
}

impl Workload {
    fn new(seed: u64) -> Self {
        Self { random: Rng::from_state(seed), epoch: 1, sequences: [0; 4] }
    }

    fn write(&mut self, log: &mut Log, producer: usize) {
        let random = &mut self.random;
        let pairs: Vec<Pair> = (0..=random.below(3))
            .map(|_| {
                let value = random.draw().to_string();
                pair(&format!("k{}", random.below(60)), (random.below(6) > 0).then_some(&value[..]))
            })
            .collect();
        let writer = in_transaction(producer as i64, self.sequences[producer]);
        let writer = Writer { is_transactional: producer > 0, ..writer };
        self.sequences[producer] += pairs.len() as i32;
        let at = Timestamp(NOW.0 + log.log_end_offset().0 * 4 + random.below(60) as i64);
        log.append_as_leader(&keyed_batch(writer, at, &pairs), context(self.epoch)).unwrap();
        log.update_high_watermark(log.log_end_offset());
    }

    fn end(&mut self, log: &mut Log, producer: usize, marker: ControlType) {
        append_marker(log, producer as i64, marker, NOW, self.epoch);
        log.update_high_watermark(log.log_end_offset());
    }

    fn run(&mut self, log: &mut Log, steps: usize) {
        for _ in 0..steps {
            let producer = self.random.below(4) as usize;
            match self.random.below(30) {
                0 => self.epoch += 1 + self.random.below(3) as i32,
                1..5 if producer > 0 => self.end(log, producer, ControlType::Abort),
                5..9 if producer > 0 => self.end(log, producer, ControlType::Commit),
                _ => self.write(log, producer),
            }
        }
        for producer in 1..4 {
            self.end(log, producer, ControlType::Abort);
        }
    }
}

/// Builds a log; depending on the seed with compaction, and with deleted records.
fn build(root: &Path, seed: u64) {
    let (mut log, directory) = open(root);
    let mut workload = Workload::new(seed);
    for round in 0..3 {
        workload.run(&mut log, 50);
        if seed & 1 == 1 && round < 2 {
            compact(&log, &directory, Timestamp(NOW.0 + round * 5000));
        }
    }
    if seed & 2 == 2 {
        log.advance_log_start_offset(Offset(log.log_end_offset().0 / 3)).unwrap();
        log.apply_retention(NOW).unwrap();
    }
    // Each producer has a batch that is not deleted, and transactions are open.
    (0..4).for_each(|producer| workload.write(&mut log, producer));
    directory.maintain().unwrap();
}

#[derive(Debug, PartialEq)]
struct Results {
    range: (Offset, Offset),
    /// The epoch of each batch, and where it ends. An end in a gap of compaction counts as the end
    /// of the batch before: the batches do not show more.
    epochs: Vec<(LeaderEpoch, Option<Offset>)>,
    producers: Vec<(i64, i16, i32, Option<Offset>)>,
    by_time: Vec<Option<FoundOffset>>,
    /// From several offsets on, the last one first.
    committed: Vec<Vec<Found>>,
    uncommitted: Vec<Found>,
    /// The value of each key after two more passes.
    compacted: BTreeMap<Vec<u8>, Vec<u8>>,
}

fn results(root: &Path) -> Results {
    let (log, directory) = open(root);
    assert_eq!(log.incomplete().and_then(|it| it.expected_end), None, "no record is lost");
    let (reader, start, end) = (log.reader(), log.log_start_offset(), log.log_end_offset());
    let at_time = |step| reader.offset_for_timestamp(Timestamp(NOW.0 + step * 7), end).unwrap();
    let mut by_time = vec![reader.max_timestamp_offset().unwrap()];
    by_time.extend((0..end.0 * 4 / 7 + 10).map(at_time));
    let producers = producer_states(&log);
    let committed = [2, 1, 0].map(|third| consume(&log, Offset(end.0 * third / 3), 400, true));
    let uncommitted = consume(&log, start, 400, false);
    let stored = batches(&log).concat();
    let ends: Vec<Offset> = Batches::new(&stored).map(|batch| batch.next_offset()).collect();
    let epoch_before = |end: &Offset| {
        let epoch = reader.epoch_at(end.plus(-1));
        let (_, epoch_end) = reader.end_offset_for_epoch(epoch).unwrap();
        (epoch, ends.iter().copied().rfind(|end| *end <= epoch_end))
    };
    let epochs = ends.iter().map(epoch_before).collect();
    compact(&log, &directory, Timestamp(NOW.0 + 50_000));
    Results {
        range: (start, end),
        epochs,
        producers,
        by_time,
        committed: committed.to_vec(),
        uncommitted,
        compacted: table(&consume(&log, start, 400, true)),
    }
}

/// The files of a data directory, relative to it.
fn files(root: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for directory in ["", PARTITION_DIRECTORY] {
        for entry in std::fs::read_dir(root.join(directory)).unwrap().map(Result::unwrap) {
            if entry.path().is_file() && entry.file_name() != "reserve" {
                files.push(Path::new(directory).join(entry.file_name()));
            }
        }
    }
    files.sort();
    files
}

fn has_suffix(path: &Path, suffixes: &[&str]) -> bool {
    suffixes.iter().any(|suffix| path.to_str().unwrap().ends_with(suffix))
}

fn is_derived(path: &Path) -> bool {
    has_suffix(path, &["index", "snapshot", "producers", "txncheck", "checkpoint", "log-start"])
}

fn copy_of(root: &Path) -> tempfile::TempDir {
    copy_files(root, files(root))
}

fn copy_files(root: &Path, files: Vec<PathBuf>) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    std::fs::create_dir(copy.path().join(PARTITION_DIRECTORY)).unwrap();
    for file in files {
        std::fs::copy(root.join(&file), copy.path().join(&file)).unwrap();
    }
    copy
}

fn remove(root: &Path, suffixes: &[&str]) {
    for file in files(root).iter().filter(|file| has_suffix(file, suffixes)) {
        std::fs::remove_file(root.join(file)).unwrap();
    }
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    Delete,
    Empty,
    CutAtEntry,
    FlipBit,
}

impl Damage {
    fn apply(self, path: &Path, random: &mut Rng) {
        let Ok(mut bytes) = std::fs::read(path) else { return };
        let at = random.below(bytes.len().max(1) as u64) as usize;
        match self {
            Self::Delete => return std::fs::remove_file(path).unwrap(),
            Self::Empty => bytes.clear(),
            Self::CutAtEntry => bytes.truncate(match path.extension().and_then(|it| it.to_str()) {
                Some("index") => at / 8 * 8,
                Some("timeindex") => at / 12 * 12,
                Some("txnindex") => at / 34 * 34,
                _ => bytes[..at].iter().rposition(|byte| *byte == b'\n').map_or(at, |end| end + 1),
            }),
            Self::FlipBit if bytes.is_empty() => {}
            Self::FlipBit => bytes[at] ^= 1 << random.below(8),
        }
        std::fs::write(path, bytes).unwrap();
    }
}

fn check_each_file(seed: u64) {
    let original = tempfile::tempdir().unwrap();
    build(original.path(), seed);
    let expected = results(copy_of(original.path()).path());
    let mut random = Rng::from_state(seed);
    let mut seen = BTreeSet::new();
    for file in files(original.path()).iter().filter(|file| is_derived(file)) {
        for damage in [Damage::Delete, Damage::Empty, Damage::CutAtEntry, Damage::FlipBit] {
            // The quick tests check one file of each kind, but damage all to keep the seed's draws.
            let kind = file.extension().unwrap_or(file.as_os_str());
            let is_checked = seen.insert(format!("{damage:?} {kind:?}")) || is_long_run();
            let copied = if is_checked { files(original.path()) } else { vec![file.clone()] };
            let root = copy_files(original.path(), copied);
            // As it was left, after a reboot, or as Kafka leaves it.
            let absent = &[TAIL_CHECKPOINT, "txncheck", "producers"][..random.below(4) as usize];
            remove(root.path(), absent);
            damage.apply(&root.path().join(file), &mut random);
            let case = format!("seed {seed}: {damage:?} {} without {absent:?}", file.display());
            if is_checked {
                assert_same(&results(root.path()), &expected, &case);
            }
        }
    }
}

fn assert_same(found: &Results, expected: &Results, case: &str) {
    assert_eq!(found.range, expected.range, "{case}");
    assert_eq!(found.epochs, expected.epochs, "{case}");
    assert_eq!(found.producers, expected.producers, "{case}");
    assert!(found.by_time == expected.by_time, "{case}: offsets by time");
    assert!(found.committed == expected.committed, "{case}: committed records");
    assert!(found == expected, "{case}");
}

#[test]
fn damage_to_any_derived_file_changes_no_result() {
    // With the second seed, a flipped bit moves the start of an epoch into a gap of compaction.
    for seed in seeds(quick_or_long::<&[u64]>(&[921_889], &[3, 921_889])) {
        check_each_file(seed);
    }
}

#[test]
fn deleting_whole_kinds_of_derived_files_changes_no_result() {
    let kinds: [&[&str]; 4] = [
        &["index"],
        &["index", "snapshot", "producers", "txncheck"],
        &["index", "snapshot", "producers", "txncheck", "epoch-checkpoint", TAIL_CHECKPOINT],
        &["index", "snapshot", "producers", "txncheck", "checkpoint"],
    ];
    // With seed 25, compaction removes the first batch while the log has one epoch.
    for seed in seeds(quick_or_long::<&[u64]>(&[25, 183], &[0, 1, 2, 3, 25, 183])) {
        let original = tempfile::tempdir().unwrap();
        build(original.path(), seed);
        let expected = results(copy_of(original.path()).path());
        for suffixes in kinds {
            let root = copy_of(original.path());
            remove(root.path(), suffixes);
            assert_same(&results(root.path()), &expected, &format!("seed {seed} {suffixes:?}"));
        }
    }
}

#[test]
fn a_changed_digit_in_a_checkpoint_is_detected() {
    let original = tempfile::tempdir().unwrap();
    build(original.path(), 2);
    let observe = |root: &Path| {
        let (log, _directory) = open(root);
        let lost_until = log.incomplete().and_then(|it| it.expected_end);
        (log.log_start_offset(), log.reader().epochs(), lost_until)
    };
    let expected = observe(copy_of(original.path()).path());
    for file in [
        "orders-0/leader-epoch-checkpoint",
        "log-start-offset-checkpoint",
        "recovery-point-offset-checkpoint",
        "replication-offset-checkpoint",
    ] {
        let bytes = std::fs::read(original.path().join(file)).unwrap();
        // The low bits turn one digit into another.
        let digits = (0..bytes.len()).filter(|at| bytes[*at].is_ascii_digit());
        for (at, bit) in digits.flat_map(|at| (0..2).map(move |bit| (at, bit))) {
            let (root, mut flipped) = (copy_of(original.path()), bytes.clone());
            flipped[at] ^= 1 << bit;
            std::fs::write(root.path().join(file), flipped).unwrap();
            assert_eq!(observe(root.path()), expected, "{file} byte {at} bit {bit}");
        }
    }
}

#[test]
fn emptied_index_files_are_written_again() {
    let root = tempfile::tempdir().unwrap();
    build(root.path(), 0);
    let is_index = |file: &PathBuf| {
        has_suffix(file, &["index"]) && file.to_str().unwrap().contains("00000000000000000000")
    };
    let indexes = files(root.path()).into_iter().filter(is_index).map(|it| root.path().join(it));
    let indexes: Vec<_> = indexes.map(|path| (std::fs::read(&path).unwrap(), path)).collect();
    assert_eq!(indexes.len(), 3);
    indexes.iter().for_each(|(_, path)| std::fs::write(path, b"").unwrap());
    let (log, _directory) = open(root.path());
    let (reader, end) = (log.reader(), log.log_end_offset());
    let slice = reader.read_blocking(Offset(0), ReadLimit::new(end, 1 << 20)).unwrap();
    reader.aborted_in(&slice, end).unwrap();
    for (bytes, path) in indexes {
        assert_eq!(std::fs::read(&path).unwrap(), bytes, "{}", path.display());
    }
}

/// Damages a batch near the end of the first segment, so that a scan of it fails.
fn damage_first_segment(root: &Path) {
    let path = root.join("orders-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&path).unwrap();
    let at = bytes.len() - 600;
    bytes[at..at + 62].iter_mut().for_each(|byte| *byte ^= 1);
    std::fs::write(path, bytes).unwrap();
}

fn aborted_at_start(root: &Path) -> Result<usize, ReadError> {
    let (log, _directory) = open(root);
    let (reader, end) = (log.reader(), log.log_end_offset());
    let slice = reader.read(Offset(0), ReadLimit::new(end, 1000))?;
    assert_eq!(reader.aborted_in_memory(&slice, end), None, "nothing is verified at the start");
    reader.aborted_in(&slice, end).map(|aborted| aborted.len())
}

#[test]
fn a_transaction_index_that_matches_its_check_needs_no_scan() {
    let root = tempfile::tempdir().unwrap();
    build(root.path(), 0);
    damage_first_segment(root.path());
    assert!(aborted_at_start(root.path()).unwrap() > 0);
}

#[test]
fn a_transaction_index_that_cannot_be_rebuilt_fails_the_read() {
    let root = tempfile::tempdir().unwrap();
    build(root.path(), 0);
    damage_first_segment(root.path());
    remove(root.path(), &["txnindex"]);
    assert!(matches!(aborted_at_start(root.path()), Err(ReadError::Corrupt { .. })));
}

/// Apache Kafka may truncate a segment and leave its check file.
#[test]
fn a_check_file_of_other_batches_is_not_trusted() {
    let [committed, aborted] = [ControlType::Commit, ControlType::Abort].map(|marker| {
        let root = tempfile::tempdir().unwrap();
        let (mut log, directory) = open(root.path());
        let mut workload = Workload::new(1);
        workload.write(&mut log, 1);
        workload.end(&mut log, 1, marker);
        directory.maintain().unwrap();
        root
    });
    let check = "orders-0/00000000000000000000.txncheck";
    std::fs::copy(committed.path().join(check), aborted.path().join(check)).unwrap();
    remove(aborted.path(), &["txnindex"]);
    let (log, _directory) = open(aborted.path());
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(1)));
    assert_eq!(consume(&log, Offset(0), 400, true), []);
}
