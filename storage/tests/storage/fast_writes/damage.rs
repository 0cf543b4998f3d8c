//! A write buffer or sync journal that is damaged between two processes.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex};
use milena_storage::disk::FaultDisk;
use milena_storage::{Log, LogConfig, LogDirectory, RealDisk};

use super::fixture::{
    CHUNK_BYTES, FIRST_SEGMENT, Holder, append_numbered, commit, crash_with, durable, edit,
    file_has, fill_buffer, fill_journal, is_tail_lost, new_fast_log, open,
};
use crate::support::keyed::{self, in_transaction, pair};
use crate::support::{
    NOW, TOPIC, TOPIC_ID, files_ending_in, open_directory, open_log, start_log, values,
};

const CHUNKS: &str = "write-buffer";
const TABLE: &str = "write-buffer-table";
const JOURNAL: &str = "sync-journal";
const BLOCK: usize = 4096;
/// The position of the journal's second group, after the header and both copies of the first.
const SECOND_GROUP: usize = 3 * BLOCK;

type Damage = fn(&Path);

fn delete(root: &Path, names: &[&str]) {
    names.iter().for_each(|name| fs::remove_file(root.join(name)).unwrap());
}

fn flip(bytes: &mut [u8], positions: [usize; 2]) {
    positions.into_iter().for_each(|position| bytes[position] ^= 1);
}

fn garble_chunks(root: &Path) {
    edit(root, CHUNKS, |bytes| bytes.fill(0xa5));
}

/// Replaces files by those of a process that has not used them yet.
fn replace_by_stale(root: &Path, names: &[&str]) {
    let other = tempfile::tempdir().unwrap();
    let directory = open(other.path(), Arc::new(FaultDisk::new()));
    let mut log = open_log(&directory, LogConfig::default());
    crate::support::append(&mut log, &[vec![1; 3 * CHUNK_BYTES]]).unwrap();
    directory.maintain().unwrap();
    for name in names {
        fs::copy(other.path().join(name), root.join(name)).unwrap();
    }
}

/// Changes a field of the loss witness, as a reboot or a new container does.
fn change_witness(root: &Path, field: &str) {
    edit(root, "loss-witness", |bytes| {
        let text = std::str::from_utf8(bytes).unwrap();
        let body = text.split_once("crc=").unwrap().0.replace(field, &format!("{field}1"));
        *bytes = format!("{body}crc={:08x}\n", crc32fast::hash(body.as_bytes())).into_bytes();
    });
}

/// Kills a process whose newest records are only in the buffer. Partition 1 is idle.
fn kill_with_buffer(root: &Path) -> Vec<Vec<u8>> {
    let directory = open(root, Arc::new(FaultDisk::new()));
    open_idle_log(&directory);
    fill_buffer(&directory, &mut open_log(&directory, LogConfig::default()))
}

fn open_idle_log(directory: &LogDirectory) -> Log {
    directory.open_log(TOPIC, TOPIC_ID, PartitionIndex(1), LogConfig::default()).unwrap()
}

#[test]
fn records_that_are_lost_with_the_buffer_are_reported() {
    let damages: [(&str, Damage); 11] = [
        ("garbage", garble_chunks),
        ("no chunks", |root| delete(root, &[CHUNKS])),
        ("no table", |root| delete(root, &[TABLE])),
        ("neither file", |root| delete(root, &[CHUNKS, TABLE])),
        ("an empty table", |root| edit(root, TABLE, Vec::clear)),
        ("a zeroed table", |root| edit(root, TABLE, |bytes| bytes.fill(0))),
        ("zeroed entries", |root| edit(root, TABLE, |bytes| bytes[..16 * 512].fill(0))),
        ("stale files", |root| replace_by_stale(root, &[CHUNKS, TABLE])),
        ("garbage in a new container", |root| {
            garble_chunks(root);
            change_witness(root, "cache.mount=");
        }),
        ("garbage after a disk failure", |root| {
            garble_chunks(root);
            delete(root, &["loss-witness"]);
        }),
        ("neither file on another machine", |root| {
            delete(root, &[CHUNKS, TABLE]);
            change_witness(root, "boot.id=");
        }),
    ];
    for (name, damage) in damages {
        let root = tempfile::tempdir().unwrap();
        let expected = kill_with_buffer(root.path());
        damage(root.path());

        let directory = open_directory(root.path(), Arc::new(RealDisk));
        assert!(directory.has_lost_buffer() && !directory.is_lossless_restart(), "{name}");
        let found = values(&open_log(&directory, LogConfig::default()));
        assert!(found.len() < expected.len() && expected.starts_with(&found), "{name}");
        assert!(!is_tail_lost(&open_idle_log(&directory)), "{name}: an idle log is marked");
        drop(directory);
        let (_directory, log) = start_log(root.path(), RealDisk, LogConfig::default());
        let incomplete = log.incomplete().unwrap();
        assert!(incomplete.is_tail_lost || incomplete.expected_end.is_some(), "{name}");
    }
}

fn assert_only_one_value_is_damaged(root: &Path, values: &[Vec<u8>], damaged: usize) {
    let missing = values.iter().enumerate().filter(|(_, value)| !file_has(root, value));
    assert_eq!(missing.map(|(index, _)| index).collect::<Vec<_>>(), [damaged]);
}

#[test]
fn a_flipped_bit_in_a_chunk_costs_one_batch() {
    let mut cases = 0;
    for damaged in 20..40 {
        let root = tempfile::tempdir().unwrap();
        let expected = kill_with_buffer(root.path());
        let value = &expected[damaged];
        let chunks = fs::read(root.path().join(CHUNKS)).unwrap();
        let found = chunks.windows(value.len()).position(|it| it == value);
        let Some(position) = found.filter(|_| !file_has(root.path(), value)) else { continue };
        edit(root.path(), CHUNKS, |bytes| bytes[position + 500] ^= 1);

        let directory = open(root.path(), Arc::new(FaultDisk::new()));
        assert_only_one_value_is_damaged(root.path(), &expected, damaged);
        let log = open_log(&directory, LogConfig::default());
        // Nothing shows that the last batch was committed, so a follower fetches it again.
        assert_eq!(log.log_end_offset(), Offset(if damaged == 39 { 39 } else { 40 }), "{damaged}");
        cases += 1;
    }
    assert!(cases >= 8, "only {cases} values are in the buffer alone");
}

#[test]
fn a_flipped_bit_in_the_address_of_each_chunk_costs_nothing() {
    // The version, the slot, the topic id, the segment, the position, and the name with its length.
    for byte in [8, 15, 20, 40, 47, 49, 51] {
        let root = tempfile::tempdir().unwrap();
        let expected = kill_with_buffer(root.path());
        edit(root.path(), TABLE, |bytes| {
            bytes.as_chunks_mut::<512>().0.iter_mut().for_each(|entry| entry[byte] ^= 4);
        });

        let directory = open(root.path(), Arc::new(FaultDisk::new()));
        assert!(values(&open_log(&directory, LogConfig::default())) == expected, "byte {byte}");
    }
}

#[test]
fn chunks_with_the_batches_of_another_log_are_quarantined() {
    let (root, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let directory = open(other.path(), Arc::new(FaultDisk::new()));
    let mut log = open_log(&directory, LogConfig::default());
    (0..20).for_each(|_| _ = append_numbered(&mut log, 990));
    directory.maintain().unwrap();
    let foreign: Vec<_> = (0..20).map(|_| append_numbered(&mut log, 990)).collect();
    let foreign: Vec<_> = foreign.into_iter().filter(|it| !file_has(other.path(), it)).collect();
    kill_with_buffer(root.path());
    fs::copy(other.path().join(CHUNKS), root.path().join(CHUNKS)).unwrap();

    assert!(open(root.path(), Arc::new(FaultDisk::new())).has_lost_buffer());
    assert!(!foreign.is_empty() && !foreign.iter().any(|value| file_has(root.path(), value)));
    assert!(!files_ending_in(root.path(), ".quarantined").is_empty());
}

#[test]
fn a_flipped_bit_in_each_chunk_costs_nothing_after_a_reboot() {
    let in_chunks = [0, 77, CHUNK_BYTES - 1].map(|byte| (CHUNKS, CHUNK_BYTES, byte));
    // The length and the checksum.
    let in_table = (0..8).map(|byte| (TABLE, 512, byte));
    for (file, step, byte) in in_chunks.into_iter().chain(in_table) {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let directory = open(root.path(), Arc::new(disk.clone()));
        let expected = fill_buffer(&directory, &mut open_log(&directory, LogConfig::default()));
        drop(directory);
        disk.reboot(root.path()).unwrap();
        edit(root.path(), file, |bytes| bytes.chunks_exact_mut(step).for_each(|it| it[byte] ^= 8));

        let directory = open(root.path(), Arc::new(disk));
        assert!(values(&open_log(&directory, LogConfig::default())) == expected, "{file} {byte}");
    }
}

/// The kernel writes the pages of the buffer and of its table at different times.
#[test]
fn chunks_that_a_power_loss_has_torn_are_not_reported() {
    let root = tempfile::tempdir().unwrap();
    kill_with_buffer(root.path());
    garble_chunks(root.path());
    change_witness(root.path(), "boot.id=");
    assert!(!open_directory(root.path(), Arc::new(RealDisk)).has_lost_buffer());
}

/// Kills a process with a synced log that has allocated space, and a busy one, whose chunks are
/// torn. Returns the values of the synced log.
fn tear_buffer_beside_synced_log(root: &Path, disk: &FaultDisk) -> Vec<Vec<u8>> {
    let directory = open(root, Arc::new(disk.clone()));
    let mut idle = open_idle_log(&directory);
    let synced = vec![append_numbered(&mut idle, 100)];
    idle.flush().unwrap();
    fill_buffer(&directory, &mut open_log(&directory, LogConfig::default()));
    drop((idle, directory));
    garble_chunks(root);
    synced
}

#[test]
fn torn_chunks_cost_a_synced_log_nothing_unless_the_page_cache_is_intact() {
    type Event = fn(&Path, &FaultDisk);
    let events: [(&str, Event); 3] = [
        ("a remount", |root, disk| disk.remount(root).unwrap()),
        ("a failed write and a remount", |root, disk| {
            disk.remount(root).unwrap();
            delete(root, &["loss-witness"]);
        }),
        ("a failed write and a reboot", |root, disk| {
            disk.reboot(root).unwrap();
            delete(root, &["loss-witness"]);
        }),
    ];
    for (name, event) in events {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let synced = tear_buffer_beside_synced_log(root.path(), &disk);
        event(root.path(), &disk);

        let directory = open_directory(root.path(), Arc::new(disk));
        let idle = open_idle_log(&directory);
        assert_eq!((values(&idle), idle.incomplete()), (synced, None), "{name}");
    }
}

/// The kernel may have written the marks, but not the records below them.
#[test]
fn written_marks_do_not_outlive_a_remount() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    tear_buffer_beside_synced_log(root.path(), &disk);
    disk.remount(root.path()).unwrap();
    // The first start ends before it opens the log.
    drop(open_directory(root.path(), Arc::new(disk.clone())));

    let (_directory, log) = start_log(root.path(), disk, LogConfig::default());
    assert!(log.incomplete().is_none_or(|it| it.expected_end < Some(Offset(40))));
    assert!(!is_tail_lost(&log));
}

#[test]
fn records_that_are_lost_with_the_journal_are_reported() {
    let damages: [(&str, Damage); 7] = [
        ("no file", |root| delete(root, &[JOURNAL])),
        ("a stale file", |root| replace_by_stale(root, &[JOURNAL])),
        ("a truncated file", |root| edit(root, JOURNAL, |it| it.truncate(SECOND_GROUP))),
        ("both headers flipped", |root| {
            edit(root, JOURNAL, |it| flip(it, [9, 9 + (128 << 10) + BLOCK]));
        }),
        ("both lengths flipped", |root| {
            edit(root, JOURNAL, |it| flip(it, [SECOND_GROUP + 4, SECOND_GROUP + BLOCK + 4]));
        }),
        ("both records flipped", |root| {
            edit(root, JOURNAL, |it| flip(it, [SECOND_GROUP + 150, SECOND_GROUP + BLOCK + 150]));
        }),
        ("two zeroed blocks", |root| {
            edit(root, JOURNAL, |it| it[SECOND_GROUP..][..2 * BLOCK].fill(0));
        }),
    ];
    for (name, damage) in damages {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let expected = crash_with(Holder::Journal, root.path(), &disk);
        change_witness(root.path(), "boot.id=");
        damage(root.path());

        let (directory, log) = start_log(root.path(), RealDisk, durable());
        assert!(values(&log).len() < expected.len(), "{name}: nothing is lost");
        assert!(directory.has_damaged_journal() && is_tail_lost(&log), "{name}");
    }
}

#[test]
fn a_journal_that_is_deleted_after_a_kill_loses_nothing_in_a_later_power_cut() {
    let (root, disk, directory, mut log) = new_fast_log(durable());
    let expected = fill_journal(&directory, &mut log);
    drop((log, directory));
    delete(root.path(), &[JOURNAL]);
    assert!(open_directory(root.path(), Arc::new(disk.clone())).has_damaged_journal());
    disk.cut_power(root.path()).unwrap();
    let (_directory, log) = start_log(root.path(), disk, durable());
    assert_eq!((values(&log), is_tail_lost(&log)), (expected, false));
}

/// The last group's too, whose damage looks like a torn write.
#[test]
fn any_one_damaged_block_of_the_journal_loses_nothing() {
    check_damaged_blocks_of_journal(|_| ());
}

/// Damages each block in turn, after `change` to the journal.
pub fn check_damaged_blocks_of_journal(change: fn(&mut Vec<u8>)) {
    // The header, five groups of one block and one of three in two copies, and the last block.
    for block in (0..17).chain([33]) {
        let (root, disk, directory, mut log) = new_fast_log(durable());
        let mut expected = fill_journal(&directory, &mut log);
        expected.push(append_numbered(&mut log, 2 * BLOCK));
        log.flush_handle().flush(log.log_end_offset()).unwrap();
        drop((log, directory));
        disk.cut_power(root.path()).unwrap();
        edit(root.path(), JOURNAL, change);
        edit(root.path(), JOURNAL, |it| it[block * BLOCK..][..BLOCK].fill(0xa5));

        let (directory, log) = start_log(root.path(), disk, durable());
        assert_eq!(values(&log), expected, "block {block}");
        assert!(!directory.has_damaged_journal() && !is_tail_lost(&log), "block {block}");
    }
}

#[test]
fn a_copy_of_only_the_logs_and_their_identity_reports_the_missing_buffer() {
    let root = tempfile::tempdir().unwrap();
    kill_with_buffer(root.path());
    for path in files_ending_in(root.path(), "") {
        if path.is_file() && !path.ends_with("meta.properties") {
            fs::remove_file(path).unwrap();
        }
    }
    let directory = open_directory(root.path(), Arc::new(RealDisk));
    assert!(is_tail_lost(&open_log(&directory, LogConfig::default())));
}

#[test]
fn an_older_copy_of_the_same_journal_is_reported() {
    let (root, disk, directory, mut log) = new_fast_log(durable());
    let older = fill_journal(&directory, &mut log);
    let copy = fs::read(root.path().join(JOURNAL)).unwrap();
    commit(&mut log);
    directory.maintain().unwrap();
    commit(&mut log);
    drop((log, directory));
    disk.cut_power(root.path()).unwrap();
    fs::write(root.path().join(JOURNAL), copy).unwrap();

    let (_directory, log) = start_log(root.path(), disk, durable());
    assert_eq!((values(&log).len(), is_tail_lost(&log)), (older.len() + 1, true));
}

#[test]
fn a_damaged_witness_is_no_loss() {
    let damages: [fn(&mut Vec<u8>); 3] =
        [Vec::clear, |it| it.fill(0xa5), |it| it[3] = if it[3] == b'0' { b'1' } else { b'0' }];
    for (holder, name) in
        [(Holder::Buffer, "loss-witness-writes"), (Holder::Journal, "loss-witness-syncs")]
    {
        for damage in damages {
            let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
            let expected = crash_with(holder, root.path(), &disk);
            edit(root.path(), name, damage);
            let (_directory, log) = start_log(root.path(), disk, LogConfig::default());
            assert_eq!((values(&log), log.incomplete()), (expected, None), "{name}");
        }
    }
}

#[test]
fn a_log_that_reaches_its_written_mark_has_lost_nothing_with_the_buffer() {
    let (root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    let expected = fill_buffer(&directory, &mut log);
    log.flush().unwrap();
    drop((log, directory));
    delete(root.path(), &[CHUNKS]);

    let (_directory, log) = start_log(root.path(), RealDisk, LogConfig::default());
    assert_eq!((values(&log), log.incomplete()), (expected, None));
}

#[test]
fn the_offsets_of_a_tail_of_unknown_length_are_not_used_again() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let expected = crash_with(Holder::Journal, root.path(), &disk);
    delete(root.path(), &[JOURNAL]);
    // The first start ends before the log leads.
    drop(open_log(&open_directory(root.path(), Arc::new(disk.clone())), durable()));

    let (_directory, mut log) = start_log(root.path(), disk, durable());
    log.skip_lost_offsets(LeaderEpoch(1), NOW).unwrap();
    assert!(log.log_end_offset().0 >= expected.len() as i64, "{}", log.log_end_offset());
}

#[test]
fn committed_records_that_are_missing_with_the_page_cache_are_known() {
    for lose_page_cache in [FaultDisk::reboot, FaultDisk::remount] {
        let (root, disk, directory, mut log) = new_fast_log(LogConfig::default());
        let end = Offset(fill_buffer(&directory, &mut log).len() as i64);
        log.update_high_watermark(end);
        drop((log, directory));
        lose_page_cache(&disk, root.path()).unwrap();
        garble_chunks(root.path());

        let (_directory, mut log) = start_log(root.path(), disk, LogConfig::default());
        assert_eq!(log.incomplete(), None, "other replicas would have them");
        log.expect_end_before_reboot().unwrap();
        assert_eq!(log.incomplete().unwrap().expected_end, Some(end));
    }
}

/// Its coordinator may have committed it, and no abort marker is ever unsynced.
#[test]
fn a_loss_of_unsynced_records_aborts_no_transaction_also_after_another_start() {
    let (root, disk, directory, mut log) = new_fast_log(LogConfig::default());
    keyed::write(&mut log, in_transaction(7, 0), &[pair("key", None)]);
    log.flush().unwrap();
    fill_buffer(&directory, &mut log);
    let end = log.log_end_offset();
    log.update_high_watermark(end);
    drop((log, directory));
    disk.reboot(root.path()).unwrap();
    garble_chunks(root.path());
    let (directory, mut log) = start_log(root.path(), disk.clone(), LogConfig::default());
    log.expect_end_before_reboot().unwrap();
    assert_eq!(log.incomplete().unwrap().expected_end, Some(end));
    drop((log, directory));

    let (_directory, mut log) = start_log(root.path(), disk, LogConfig::default());
    log.skip_lost_offsets(LeaderEpoch(1), NOW).unwrap();
    assert_eq!((log.log_end_offset(), log.first_open_transaction_offset()), (end, Some(Offset(0))));
}

/// A journal without the header's copy is read as one of format 3, which has each group once.
#[test]
fn a_gap_in_a_journal_of_format_3_is_reported() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    crash_with(Holder::Journal, root.path(), &disk);
    edit(root.path(), JOURNAL, |it| {
        it.truncate(it.len() - BLOCK);
        it[SECOND_GROUP + 150] ^= 1;
    });
    assert!(open_directory(root.path(), Arc::new(disk)).has_damaged_journal());
}

#[test]
fn an_entry_replaces_damaged_bytes_of_the_segment_and_they_are_quarantined() {
    for holder in [Holder::Buffer, Holder::Journal] {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let expected = crash_with(holder, root.path(), &disk);
        edit(root.path(), FIRST_SEGMENT, |it| {
            let position = if matches!(holder, Holder::Buffer) { 5 * CHUNK_BYTES + 9 } else { 300 };
            it[position..][..6].copy_from_slice(b"damage");
        });

        let (_directory, log) = start_log(root.path(), disk, LogConfig::default());
        assert_eq!((values(&log), log.incomplete()), (expected, None), "{holder:?}");
        assert_eq!(log.repairs_at_open().len(), 1, "{holder:?}");
        let kept = files_ending_in(log.path(), ".quarantined");
        assert_eq!(kept.iter().map(|it| fs::read(it).unwrap()).collect::<Vec<_>>(), [b"damage"]);
    }
}

#[test]
fn a_chunk_replaces_damaged_bytes_after_a_reboot_too() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let expected = crash_with(Holder::Buffer, root.path(), &disk);
    edit(root.path(), FIRST_SEGMENT, |it| {
        it[5 * CHUNK_BYTES + 9..][..6].copy_from_slice(b"damage");
    });
    change_witness(root.path(), "boot.id=");

    let (_directory, log) = start_log(root.path(), disk, LogConfig::default());
    assert_eq!((values(&log), log.incomplete()), (expected, None));
}

/// As when an operator has copied the log from another replica.
#[test]
fn an_entry_does_not_replace_other_intact_batches() {
    let (other, root) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (_directory, mut log) = start_log(other.path(), RealDisk, LogConfig::default());
    let expected: Vec<_> = (0..20).map(|_| append_numbered(&mut log, 70)).collect();
    let disk = FaultDisk::new();
    crash_with(Holder::Journal, root.path(), &disk);
    fs::copy(other.path().join(FIRST_SEGMENT), root.path().join(FIRST_SEGMENT)).unwrap();

    let (_directory, log) = start_log(root.path(), disk, LogConfig::default());
    assert_eq!((values(&log), is_tail_lost(&log)), (expected, true));
}

#[test]
fn an_entry_without_a_witness_replaces_no_bytes() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    crash_with(Holder::Journal, root.path(), &disk);
    edit(root.path(), FIRST_SEGMENT, |it| it[300..306].copy_from_slice(b"damage"));
    delete(root.path(), &["loss-witness-syncs"]);

    let _directory = open_directory(root.path(), Arc::new(disk));
    assert!(file_has(root.path(), b"damage"));
}
