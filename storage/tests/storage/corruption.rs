//! Tests with flipped bits, truncated files and missing files, for every kind of file in a log.
//!
//! Invariants: the log opens, nothing with a bad checksum is served, everything served is what was
//! written, and all derived files are rebuilt.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::support::*;
use milena_protocol::ids::Offset;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use milena_seeds::{Rng, quick_or_long};
use milena_storage::{LogConfig, OpenLogError, ReadError, ReadLimit, RealDisk};

fn config() -> LogConfig {
    LogConfig { segment_bytes: 4096, index_interval_bytes: 200, ..LogConfig::default() }
}

type LogRecords = Vec<(Offset, Vec<u8>)>;

/// A log of several sealed segments and an active one, with producers and epochs.
fn build(root: &Path) -> LogRecords {
    let (directory, mut log) = start_log(root, RealDisk, config());
    let mut random = Rng::from_state(5);
    let mut records = Vec::new();
    for number in 0..60 {
        let values = random_values(&mut random, 4, 150);
        let context = context(number / 20);
        let appended = if number % 4 == 0 {
            log.append_as_leader(&idempotent(i64::from(number), 0, 0, &values), context).unwrap()
        } else {
            log.append_as_leader(&batch(&values), context).unwrap()
        };
        for (index, value) in values.into_iter().enumerate() {
            records.push((appended.base_offset.plus(index as i64), value));
        }
        if number == 40 {
            directory.maintain().unwrap();
        }
    }
    directory.maintain().unwrap();
    records
}

fn files(root: &Path) -> Vec<PathBuf> {
    let mut paths = files_ending_in(root, "");
    paths.retain(|path| !path.ends_with(".lock") && !path.ends_with("meta.properties"));
    paths
        .into_iter()
        .flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] })
        .collect()
}

/// Opens the log and checks that everything it serves is what was written.
fn check(root: &Path, written: &LogRecords, at: &str) -> usize {
    let directory = open_directory(root, Arc::new(RealDisk));
    let mut log = match directory.open_log(TOPIC, TOPIC_ID, PARTITION, config()) {
        Ok(log) => log,
        // The topic's id is in no other file, so the broker decides by the metadata.
        Err(OpenLogError::TopicIdMismatch { .. } | OpenLogError::TopicIdMissing { .. }) => {
            return 0;
        }
        Err(error) => panic!("{at}: {error}"),
    };
    let reader = log.reader();
    let offsets = reader.offsets();
    let (mut offset, mut displayed) = (offsets.log_start_offset, 0);
    while offset < offsets.log_end_offset {
        let limit = ReadLimit::new(offsets.log_end_offset, 700);
        let slice = match reader.read(offset, limit) {
            Ok(slice) if !slice.records.is_empty() => slice,
            Ok(_) | Err(ReadError::Corrupt { .. }) => {
                offset = offset.plus(1);
                continue;
            }
            Err(error) => panic!("{at}: {error}"),
        };
        for batch in Batches::new(&slice.records) {
            batch.verify_crc().unwrap_or_else(|error| panic!("{at}: {error}"));
            for record in Records::new(batch.records_bytes(), batch.record_count()) {
                let record = record.unwrap();
                let found = batch.base_offset().plus(i64::from(record.offset_delta));
                if found >= offset {
                    displayed += 1;
                    // The checksum does not cover a batch's offset, so only the order can reveal
                    // damage.
                    let expected = written.iter().find(|(offset, _)| *offset == found);
                    if let Some((_, value)) = expected {
                        assert_eq!(record.value, Some(value.as_slice()), "{at} at {found}");
                    }
                }
            }
            offset = offset.max(batch.next_offset());
        }
    }
    let epoch = log.latest_epoch().map_or(0, |epoch| epoch.0);
    let end = log.log_end_offset();
    let appended = log.append_as_leader(&batch(&[vec![9]]), context(epoch)).unwrap();
    assert_eq!(appended.base_offset, end, "{at}");
    displayed
}

/// Damages each file of a prepared log and checks the result.
fn damage(way: &str, rounds: u64, change: impl Fn(&Path, &mut Rng) -> bool) {
    let original = tempfile::tempdir().unwrap();
    let written = build(original.path());
    let mut random = Rng::from_state(11);
    for file in files(original.path()) {
        let name = file.strip_prefix(original.path()).unwrap();
        for round in 0..quick_or_long(1, rounds) {
            // Once as the same kernel would find it, once as another one.
            for is_lossless in [true, false] {
                let root = tempfile::tempdir().unwrap();
                copy_tree(original.path(), root.path());
                if !is_lossless {
                    let _ = std::fs::remove_file(root.path().join("milena-tail-checkpoint"));
                    let _ = std::fs::remove_file(root.path().join("loss-witness"));
                }
                let damaged = root.path().join(name);
                if !damaged.exists() {
                    continue;
                }
                let is_derived = change(&damaged, &mut random)
                    || name.extension().is_none_or(|extension| extension != "log");
                let at = format!("{way} {} round {round} {is_lossless}", name.display());
                let displayed = check(root.path(), &written, &at);
                let is_metadata = name.ends_with("partition.metadata");
                let is_start = name.ends_with("log-start-offset-checkpoint");
                if is_derived && !is_metadata && !is_start {
                    assert_eq!(displayed, written.len(), "{at}: records are missing");
                }
            }
        }
    }
}

/// Also checks that a flipped bit does not cost unaffected records.
#[test]
fn flipped_bits_are_never_served() {
    damage("flip", 6, |file, random| {
        let mut bytes = std::fs::read(file).unwrap();
        if bytes.is_empty() {
            return true;
        }
        let at = random.below(bytes.len() as u64) as usize;
        bytes[at] ^= 1 << random.below(8);
        std::fs::write(file, bytes).unwrap();
        false
    });
}

#[test]
fn derived_files_can_be_deleted() {
    damage("delete", 1, |file, _| {
        let is_log = file.extension().is_some_and(|extension| extension == "log");
        if !is_log {
            std::fs::remove_file(file).unwrap();
        }
        true
    });
}

/// A file truncated by a power loss must not prevent the log from opening.
#[test]
fn files_can_be_cut_short() {
    damage("cut", 3, |file, random| {
        let len = std::fs::metadata(file).unwrap().len();
        let kept = random.below(len.max(1));
        std::fs::File::options().write(true).open(file).unwrap().set_len(kept).unwrap();
        false
    });
}

/// Covers unwritten pages between written ones.
#[test]
fn holes_are_found() {
    damage("hole", 3, |file, random| {
        let mut bytes = std::fs::read(file).unwrap();
        let at = random.below(bytes.len().max(1) as u64) as usize;
        let end = (at + 200).min(bytes.len());
        bytes[at..end].fill(0);
        std::fs::write(file, bytes).unwrap();
        false
    });
}

/// The loss of acknowledged records must be reported to the operator.
#[test]
fn discarded_records_are_reported() {
    let root = tempfile::tempdir().unwrap();
    let open = || {
        let directory = open_directory(root.path(), Arc::new(RealDisk));
        open_log(&directory, config())
    };
    let mut log = open();
    let mut random = Rng::from_state(5);
    for _ in 0..60 {
        append(&mut log, &random_values(&mut random, 4, 150)).unwrap();
    }
    let end = log.log_end_offset();
    drop(log);
    let active = files(root.path()).into_iter().rfind(|path| is_segment(path)).unwrap();
    let mut bytes = std::fs::read(&active).unwrap();
    let last = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    bytes[last] ^= 0x40;
    std::fs::write(&active, &bytes).unwrap();
    let log = open();
    let damage = log.damage().expect("the last batch is gone").clone();
    assert_eq!((&damage.path, damage.from), (&active, log.log_end_offset()));
    assert!(damage.may_be_missed);
    assert_eq!(log.incomplete().and_then(|it| it.expected_end), Some(end));
    let kept = std::fs::read(active.with_file_name(format!("{:020}.quarantined", damage.from.0)));
    assert!(kept.unwrap().starts_with(&bytes[damage.position as usize..=last]));
    drop(log);
    assert_eq!(open().damage(), None);
}

/// A partition restored from a backup while the broker is down must not be truncated mid-batch at
/// the old log's end.
#[test]
fn a_log_from_a_backup_is_read_whole() {
    let (root, backup) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let fill = |root: &Path, batches: usize, value: &[u8]| {
        let (directory, mut log) = start_log(root, RealDisk, LogConfig::default());
        for _ in 0..batches {
            append(&mut log, &[value.to_vec()]).unwrap();
        }
        directory.maintain().unwrap();
    };
    fill(root.path(), 10, b"short");
    fill(backup.path(), 5, &[b'x'; 3000]);
    let name = format!("{TOPIC}-{PARTITION}");
    std::fs::remove_dir_all(root.path().join(&name)).unwrap();
    std::fs::create_dir(root.path().join(&name)).unwrap();
    copy_tree(&backup.path().join(&name), &root.path().join(&name));
    let (_directory, log) = start_log(root.path(), RealDisk, LogConfig::default());
    assert_eq!(log.damage(), None);
    assert_eq!(read_all(&log, 1 << 20).len(), 5);
}
