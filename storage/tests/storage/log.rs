//! Tests of a single log: append, read, roll, retain, truncate, restart.

use std::path::Path;
use std::sync::Arc;

use crate::support::keyed::{in_transaction, keyed_batch, pair};
use crate::support::*;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::record::batch::{Batch, TimestampType};
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use milena_protocol::record::compression::Compression;
use milena_protocol::record::control::ControlType;
use milena_seeds::Rng;
use milena_storage::{
    AppendError, Log, LogCompression, LogConfig, LogTimestamps, ReadError, ReadLimit, RealDisk,
    RetentionReason,
};

fn small() -> LogConfig {
    LogConfig { segment_bytes: 4096, index_interval_bytes: 256, ..LogConfig::default() }
}

fn value(number: usize) -> Vec<u8> {
    format!("value {number:06}").into_bytes()
}

fn limit(upper: Offset, max_bytes: usize, at_least_one_batch: bool) -> ReadLimit {
    ReadLimit { at_least_one_batch, ..ReadLimit::new(upper, max_bytes) }
}

#[test]
fn what_was_appended_is_read_back_across_segments() {
    let (_root, _directory, mut log) = new_log(small());
    for number in 0..500usize {
        let appended = append(&mut log, &[value(number), value(number)]).unwrap();
        assert_eq!(appended.base_offset, Offset(number as i64 * 2));
        assert_eq!(appended.last_offset, Offset(number as i64 * 2 + 1));
    }
    for max_bytes in [1, 100, 1000, 1 << 20] {
        let records = read_all(&log, max_bytes);
        assert_eq!(records.len(), 1000);
        for (index, (offset, read)) in records.iter().enumerate() {
            assert_eq!((*offset, read), (Offset(index as i64), &value(index / 2)));
        }
    }
    assert!(files_ending_in(log.path(), ".log").len() > 5);
}

/// Kafka's tools would recreate a missing index and then fail on it.
#[test]
fn a_sealed_segment_has_both_indexes_even_without_an_entry() {
    let (root, directory, mut log) = new_log(small());
    // A batch that fills its segment: the offset index begins with the second one.
    append(&mut log, &[vec![7; 4000]]).unwrap();
    append(&mut log, &[vec![7; 4000]]).unwrap();
    directory.maintain().unwrap();
    let file = |name: &str| std::fs::metadata(root.path().join("orders-0").join(name)).unwrap();
    assert_eq!(file("00000000000000000000.index").len(), 0);
    assert_eq!(file("00000000000000000000.timeindex").len(), 12);
}

/// Otherwise Kafka would trust files that Milena changed if it took the directory back.
#[test]
fn a_clean_shutdown_of_kafka_is_not_left_to_be_believed() {
    let root = tempfile::tempdir().unwrap();
    let left = root.path().join(".kafka_cleanshutdown");
    std::fs::write(&left, r#"{"version":1,"brokerEpoch":12}"#).unwrap();
    let _directory = open_directory(root.path(), Arc::new(RealDisk));
    assert!(!left.exists());
}

/// Every offset must be found from anywhere, or a consumer that seeks gets stuck.
#[test]
fn every_offset_is_found() {
    let (_root, directory, mut log) = new_log(small());
    for number in 0..300 {
        append(&mut log, &[value(number), value(number), value(number)]).unwrap();
    }
    let reader = log.reader();
    for round in 0..3 {
        for offset in 0..900 {
            let slice = reader.read(Offset(offset), limit(Offset(900), 1, true)).unwrap();
            let (batch, rest) = Batch::parse(&slice.records).unwrap();
            assert!(rest.is_empty());
            assert_eq!(batch.base_offset(), Offset(offset / 3 * 3));
            assert_eq!(slice.first_offset, batch.base_offset());
            for upper in [offset, offset + 1, offset + 7] {
                let slice = reader.read(Offset(offset), limit(Offset(upper), 1 << 20, true));
                let end =
                    Batch::parse(&slice.unwrap().records).map(|(batch, _)| batch.base_offset());
                assert_eq!(end.is_ok(), upper > offset);
            }
        }
        // From memory first, then from the files, then from memory and files.
        if round == 0 {
            directory.maintain().unwrap();
        } else {
            log.roll(NOW).unwrap();
            directory.maintain().unwrap();
        }
    }
}

/// A fetch stays within its limits but does not starve on a larger batch.
#[test]
fn limits_of_a_read_hold() {
    let (_root, _directory, mut log) = new_log(LogConfig::default());
    append_each(&mut log, (0..10).map(value));
    let reader = log.reader();
    let whole = reader.read(Offset(0), limit(Offset(10), 1 << 20, false)).unwrap().records;
    let one = whole.len() / 10;
    assert_eq!(reader.read(Offset(0), limit(Offset(10), one - 1, false)).unwrap().records.len(), 0);
    assert_eq!(
        reader.read(Offset(0), limit(Offset(10), one - 1, true)).unwrap().records.len(),
        one
    );
    let cut = reader.read(Offset(0), limit(Offset(10), one * 2 + 5, false)).unwrap().records;
    assert_eq!(cut, whole.slice(..one * 2 + 5));
    let upper = reader.read(Offset(2), limit(Offset(5), 1 << 20, false)).unwrap().records;
    assert_eq!(upper, whole.slice(one * 2..one * 5));
    assert!(reader.read(Offset(10), limit(Offset(10), 1, true)).unwrap().records.is_empty());
    assert!(matches!(
        reader.read(Offset(11), limit(Offset(99), 1, true)),
        Err(ReadError::OutOfRange { log_end_offset: Offset(10), .. })
    ));
    assert_eq!(reader.bytes_between(Offset(2), Offset(5)), 3 * one as u64);
    assert_eq!(reader.size_bytes(), 10 * one as u64);
    assert!(!reader.may_block(Offset(0), limit(Offset(10), 1 << 20, true)));
}

/// A view must not change while a connection is sending it.
#[test]
fn views_survive_truncation_deletion_and_retention() {
    let (root, directory, mut log) = new_log(small());
    append_each(&mut log, (0..200).map(value));
    let reader = log.reader();
    let views: Vec<_> = (0..200)
        .map(|offset| reader.read(Offset(offset), limit(Offset(200), 1 << 20, true)).unwrap())
        .map(|slice| (slice.records.to_vec(), slice.records))
        .collect();
    log.truncate_to(Offset(77), NOW).unwrap();
    append_each(&mut log, vec![vec![0xee; 40]; 300]);
    directory.maintain().unwrap();
    log.truncate_fully_and_start_at(Offset(1000), NOW).unwrap();
    append(&mut log, &[vec![0xdd; 40]]).unwrap();
    directory.delete_log(TOPIC, PARTITION).unwrap();
    directory.maintain().unwrap();
    for (copy, view) in views {
        assert_eq!(copy, view);
    }
    assert!(append(&mut log, &[value(1)]).is_err());
    assert!(!root.path().join("orders-0").exists());
}

/// After a kill, the log holds exactly the acknowledged records.
#[test]
fn a_restart_finds_everything() {
    let root = tempfile::tempdir().unwrap();
    let mut expected = Vec::new();
    for round in 0..6 {
        let directory = open_directory(root.path(), Arc::new(RealDisk));
        assert_eq!(directory.is_lossless_restart(), round > 0);
        let mut log = open_log(&directory, small());
        assert_eq!(read_all(&log, 1000), expected, "round {round}");
        for number in 0..50 {
            let appended = append(&mut log, &[value(number)]).unwrap();
            expected.push((appended.base_offset, value(number)));
        }
        if round % 2 == 1 {
            directory.maintain().unwrap();
        }
        assert_eq!(log.latest_epoch(), Some(LeaderEpoch(0)));
    }
}

/// Kafka's tools expect files without trailing padding.
#[test]
fn files_at_rest_hold_exactly_their_batches() {
    let (root, directory, mut log) = new_log(small());
    append_each(&mut log, (0..200).map(value));
    log.roll(NOW).unwrap();
    directory.maintain().unwrap();
    let mut total = 0;
    for path in files_ending_in(log.path(), ".log") {
        let bytes = std::fs::read(&path).unwrap();
        let mut run = milena_protocol::record::run::Batches::new(&bytes);
        run.by_ref().for_each(|batch| batch.verify_crc().unwrap());
        assert_eq!(run.position(), bytes.len(), "{}", path.display());
        total += bytes.len();
    }
    assert_eq!(total as u64, log.reader().size_bytes());
    let text = std::fs::read_to_string(root.path().join("orders-0/leader-epoch-checkpoint"));
    assert_eq!(text.unwrap(), "0\n1\n0 0\n");
    let text = std::fs::read_to_string(root.path().join("orders-0/partition.metadata")).unwrap();
    assert_eq!(text, format!("version: 0\ntopic_id: {TOPIC_ID}\n"));
}

/// Also covers a retry of the last batch after a restart.
#[test]
fn idempotent_retries_are_deduplicated() {
    let (root, _directory, mut log) = new_log(small());
    let send = |sequence| idempotent(7, 0, sequence, &[value(1), value(2)]);
    for (numbers, is_retry) in [(0..6, false), (1..6, true)] {
        for number in numbers {
            let appended = log.append_as_leader(&send(number * 2), context(0)).unwrap();
            let expected = (Offset(i64::from(number) * 2), is_retry);
            assert_eq!((appended.base_offset, appended.duplicate), expected);
        }
    }
    assert!(matches!(
        log.append_as_leader(&send(14), context(0)),
        Err(AppendError::OutOfOrderSequence { .. })
    ));
    for saves in [false, true] {
        open_directory_again(root.path(), saves, |log| {
            let appended = log.append_as_leader(&send(10), context(0)).unwrap();
            assert_eq!((appended.base_offset, appended.duplicate), (Offset(10), true));
            assert!(log.append_as_leader(&send(14), context(0)).is_err());
        });
    }
    assert_eq!(log.log_end_offset(), Offset(12));
}

/// Opens a copy of the log as the next process would, optionally after a save and another restart.
fn open_directory_again(root: &Path, saves: bool, check: impl FnOnce(&mut Log)) {
    let copy = tempfile::tempdir().unwrap();
    copy_tree(root, copy.path());
    if saves {
        let (directory, _log) = start_log(copy.path(), RealDisk, small());
        directory.maintain().unwrap();
    }
    check(&mut start_log(copy.path(), RealDisk, small()).1);
}

/// Also checks the error codes.
#[test]
fn bad_batches_are_rejected_and_nothing_is_stored() {
    let config = LogConfig { max_message_bytes: 500, ..small() };
    let (_root, _directory, mut log) = new_log(config);
    let good = batch(&[value(1)]);
    let mut flipped = good.clone();
    *flipped.last_mut().unwrap() ^= 1;
    assert!(matches!(log.append_as_leader(&flipped, context(0)), Err(AppendError::Corrupt { .. })));
    assert!(matches!(
        log.append_as_leader(&good[..good.len() - 1], context(0)),
        Err(AppendError::Invalid { code: ErrorCode::INVALID_RECORD, .. })
    ));
    let twice = [good.clone(), good.clone()].concat();
    assert!(matches!(log.append_as_leader(&twice, context(0)), Err(AppendError::Invalid { .. })));
    assert!(matches!(
        append(&mut log, &[vec![0; 600]]),
        Err(AppendError::TooLarge { limit_bytes: 500, .. })
    ));
    let future = batch_at(Timestamp(NOW.0 + 7_200_000), &[value(1)]);
    assert!(matches!(
        log.append_as_leader(&future, context(0)),
        Err(AppendError::Invalid { record_errors, .. }) if record_errors.len() == 1
    ));
    assert_eq!(log.log_end_offset(), Offset(0));
    log.append_as_leader(&good, context(3)).unwrap();
    assert!(matches!(
        log.append_as_leader(&good, context(2)),
        Err(AppendError::StaleLeaderEpoch { latest: LeaderEpoch(3), .. })
    ));
}

#[test]
fn batches_are_stamped_and_recompressed_as_the_topic_says() {
    let config = LogConfig {
        timestamp_type: LogTimestamps::LogAppendTime,
        compression: LogCompression::Fixed(Compression::Lz4, None),
        ..LogConfig::default()
    };
    let (_root, _directory, mut log) = new_log(config);
    let appended =
        log.append_as_leader(&batch_at(Timestamp(5), &[vec![7; 1000]]), context(4)).unwrap();
    assert_eq!(appended.log_append_time, Some(NOW));
    let read = log.reader().read(Offset(0), limit(Offset(1), 1 << 20, true)).unwrap().records;
    let (batch, _) = Batch::parse(&read).unwrap();
    batch.verify_crc().unwrap();
    assert!(batch.total_bytes() < 200);
    assert_eq!(batch.attributes().codec(), Some(Compression::Lz4));
    assert_eq!(batch.attributes().timestamp_type(), TimestampType::LogAppendTime);
    assert_eq!((batch.max_timestamp(), batch.leader_epoch()), (NOW, LeaderEpoch(4)));
    let found = log.reader().offset_for_timestamp(NOW, Offset(1)).unwrap().unwrap();
    assert_eq!((found.offset, found.timestamp), (Offset(0), NOW));
}

/// A group's lag must be based on its next unread record, not on a marker.
#[test]
fn the_record_at_an_offset_is_found() {
    let (_root, _directory, mut log) = new_log(small());
    for (number, compression) in [(0, Compression::None), (1, Compression::Zstd)] {
        let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
        for record in 0..3 {
            builder.append(Timestamp(100 * number + record), None, Some(b"v"), &[]);
        }
        log.append_as_leader(&builder.build().unwrap(), context(0)).unwrap();
    }
    (0..3).for_each(|_| append_marker(&mut log, 7, ControlType::Commit, Timestamp(900), 0));
    append(&mut log, &[value(1)]).unwrap();
    let find = |from: i64, upper: i64| {
        let found = log.reader().first_record_from(Offset(from), Offset(upper), |_| false).unwrap();
        found.map(|found| (found.offset.0, found.timestamp.0))
    };
    let records = [(0, 0), (1, 1), (2, 2), (3, 100), (4, 101), (5, 102)];
    for (offset, timestamp) in records {
        assert_eq!(find(offset, 10), Some((offset, timestamp)));
    }
    // Only markers follow the last record, and consumers do not see them.
    assert_eq!(find(6, 9), None);
    assert_eq!(find(6, 10).map(|found| found.0), Some(9));
    assert_eq!((find(10, 10), find(3, 3)), (None, None));
    let hidden = |batch: &Batch<'_>| batch.base_offset() < Offset(3);
    let found = log.reader().first_record_from(Offset(1), Offset(10), hidden).unwrap();
    assert_eq!(found.map(|found| found.offset), Some(Offset(3)));
}

#[test]
fn records_are_found_by_time() {
    let (root, directory, mut log) = new_log(small());
    for number in 0..300i64 {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(Timestamp(1000 + number * 10), None, Some(b"a"), &[]);
        builder.append(Timestamp(1005 + number * 10), None, Some(b"b"), &[]);
        log.append_as_leader(&builder.build().unwrap(), context(0)).unwrap();
    }
    let check = |log: &milena_storage::Log| {
        let reader = log.reader();
        for number in 0..600i64 {
            let time = Timestamp(1000 + number * 5);
            for requested in [time, Timestamp(time.0 - 4)] {
                let found = reader.offset_for_timestamp(requested, Offset(600)).unwrap().unwrap();
                assert_eq!((found.offset, found.timestamp), (Offset(number), time));
            }
        }
        assert_eq!(reader.offset_for_timestamp(Timestamp(3996), Offset(600)).unwrap(), None);
        assert_eq!(reader.offset_for_timestamp(Timestamp(1500), Offset(50)).unwrap(), None);
        let largest = reader.max_timestamp_offset().unwrap().unwrap();
        assert_eq!((largest.offset, largest.timestamp), (Offset(599), Timestamp(3995)));
    };
    check(&log);
    directory.maintain().unwrap();
    check(&log);
    drop((log, directory));
    let directory = open_directory(root.path(), Arc::new(RealDisk));
    check(&open_log(&directory, small()));
}

/// Retention must remove the same segments as Kafka.
#[test]
fn retention_goes_by_start_size_and_time() {
    let config = LogConfig { retention_ms: -1, file_delete_delay_ms: 0, ..small() };
    let (root, directory, mut log) = new_log(config.clone());
    append_each(&mut log, (0..400).map(value));
    log.set_config(LogConfig { retention_bytes: 8192, ..config.clone() });
    assert_eq!(log.apply_retention(NOW).unwrap(), [], "nothing beyond the high watermark goes");
    log.update_high_watermark(Offset(400));
    let size = log.reader().size_bytes();
    let removed = log.apply_retention(NOW).unwrap();
    assert!(!removed.is_empty() && removed.iter().all(|r| r.reason == RetentionReason::Size));
    let left = log.reader().size_bytes();
    assert!((8192..8192 + 4096).contains(&left), "{left}");
    assert_eq!(left, size - removed.iter().map(|removed| removed.bytes).sum::<u64>());
    let start = log.log_start_offset();
    assert!(start > Offset(0));

    log.set_config(config.clone());
    log.advance_log_start_offset(Offset(390)).unwrap();
    let removed = log.apply_retention(NOW).unwrap();
    assert!(!removed.is_empty() && removed.iter().all(|r| r.reason == RetentionReason::LogStart));
    assert_eq!(log.log_start_offset(), Offset(390));
    assert_eq!(read_all(&log, 1000).len(), 10);

    log.set_config(LogConfig { retention_ms: 1000, ..config });
    assert_eq!(log.apply_retention(NOW).unwrap(), []);
    let removed = log.apply_retention(Timestamp(NOW.0 + 1001)).unwrap();
    assert_eq!(removed.last().unwrap().reason, RetentionReason::Time);
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(400), Offset(400)));
    directory.maintain().unwrap();
    drop((log, directory));
    let (_directory, mut log) = start_log(root.path(), RealDisk, small());
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(400), Offset(400)));
    assert_eq!(append(&mut log, &[value(0)]).unwrap().base_offset, Offset(400));
    assert!(files_ending_in(log.path(), ".log.deleted").is_empty());
}

/// Otherwise replayed old data ends up in one segment that time-based retention can never remove.
#[test]
fn segments_roll_by_the_records_own_time() {
    let (_root, _directory, mut log) =
        new_log(LogConfig { segment_ms: 1000, ..LogConfig::default() });
    for timestamp in [0, 500, 1000, 1001, 1500, 2001, 2002] {
        log.append_as_leader(&batch_at(Timestamp(timestamp), &[value(0)]), context(0)).unwrap();
    }
    let expected = [0, 3, 6].map(|base| log.path().join(format!("{base:020}.log")));
    assert_eq!(files_ending_in(log.path(), ".log"), expected);
}

/// A follower must not diverge from its leader.
#[test]
fn followers_keep_bytes_and_cut_by_offset() {
    let (_root, _directory, mut leader) = new_log(LogConfig::default());
    let (other, follower_directory, mut follower) = new_log(small());
    for number in 0..100usize {
        let epoch = context((number / 40) as i32);
        leader.append_as_leader(&batch(&[value(number), value(number)]), epoch).unwrap();
    }
    let bytes = leader.reader().read(Offset(0), limit(Offset(200), 1 << 20, true)).unwrap().records;
    let cut = bytes.len() - 10;
    assert_eq!(follower.append_as_follower(&bytes[..cut], NOW).unwrap(), Offset(198));
    assert!(follower.append_as_follower(&bytes, NOW).is_err());
    assert_eq!(follower.reader().epochs(), leader.reader().epochs());
    let end = follower.reader().end_offset_for_epoch(LeaderEpoch(0));
    assert_eq!(end, Some((LeaderEpoch(0), Offset(80))));

    follower.truncate_to(Offset(81), NOW).unwrap();
    assert_eq!(follower.log_end_offset(), Offset(80), "nothing of a cut batch is kept");
    assert_eq!(follower.latest_epoch(), Some(LeaderEpoch(0)));
    let rest = leader.reader().read(Offset(80), limit(Offset(200), 1 << 20, true)).unwrap().records;
    assert_eq!(follower.append_as_follower(&rest, NOW).unwrap(), Offset(200));
    assert_eq!(read_all(&follower, 1000), read_all(&leader, 1000));
    drop((follower, follower_directory));
    let (_directory, follower) = start_log(other.path(), RealDisk, small());
    assert_eq!(read_all(&follower, 1000), read_all(&leader, 1000));
    assert_eq!(follower.reader().epochs(), leader.reader().epochs());
}

/// `read_committed` consumers must not see open or aborted transactions.
#[test]
fn transactions_open_and_end() {
    let (root, _directory, mut log) = new_log(small());
    append(&mut log, &[value(0)]).unwrap();
    let transactional = |producer, sequence| {
        keyed_batch(in_transaction(producer, sequence), NOW, &[pair("k", Some("t"))])
    };
    log.append_as_leader(&transactional(1, 0), context(0)).unwrap();
    log.append_as_leader(&transactional(2, 0), context(0)).unwrap();
    assert_eq!(log.first_open_transaction_offset(), Some(Offset(1)));
    append_marker(&mut log, 1, ControlType::Abort, NOW, 0);
    assert_eq!(log.first_open_transaction_offset(), Some(Offset(2)));
    append_marker(&mut log, 2, ControlType::Commit, NOW, 0);
    assert_eq!(log.first_open_transaction_offset(), None);
    let aborted = log.reader().aborted_transactions(Offset(0), Offset(5));
    assert_eq!(aborted.len(), 1);
    assert_eq!((aborted[0].first_offset, aborted[0].last_offset), (Offset(1), Offset(3)));
    log.append_as_leader(&transactional(1, 1), context(0)).unwrap();
    for saves in [false, true] {
        open_directory_again(root.path(), saves, |log| {
            assert_eq!(log.first_open_transaction_offset(), Some(Offset(5)));
            assert_eq!(log.reader().aborted_transactions(Offset(0), Offset(5)), aborted);
        });
    }
}

/// Large batches are written, small ones are copied into the map: one could overwrite the other.
#[test]
fn large_and_small_batches_mix() {
    let (root, directory, mut log) =
        new_log(LogConfig { segment_bytes: 3 << 20, ..LogConfig::default() });
    let mut expected = Vec::new();
    let mut random = Rng::from_state(7);
    for number in 0..40usize {
        let bytes =
            if number.is_multiple_of(3) { 900_000 } else { 1 + random.below(3000) as usize };
        let value = vec![number as u8; bytes];
        let appended = append(&mut log, std::slice::from_ref(&value)).unwrap();
        expected.push((appended.base_offset, value));
    }
    assert!(read_all(&log, 1 << 20) == expected);
    directory.maintain().unwrap();
    drop((log, directory));
    let directory = open_directory(root.path(), Arc::new(RealDisk));
    assert!(read_all(&open_log(&directory, LogConfig::default()), 1 << 20) == expected);
}

/// `segment.bytes` may grow beyond the active segment's mapping.
#[test]
fn settings_change_while_a_segment_is_mapped() {
    let (_root, _directory, mut log) = new_log(small());
    append(&mut log, &[vec![1; 3000]]).unwrap();
    let reader = log.reader();
    let view = reader.read(Offset(0), limit(Offset(1), 1, true)).unwrap().records;
    log.set_config(LogConfig { segment_bytes: 1 << 20, ..small() });
    append_each(&mut log, vec![vec![2; 3000]; 30]);
    assert_eq!(read_all(&log, 1 << 20).len(), 31);
    assert_eq!(view, reader.read(Offset(0), limit(Offset(1), 1, true)).unwrap().records);
    log.set_config(small());
    append(&mut log, &[vec![3; 3000]]).unwrap();
    assert_eq!(read_all(&log, 1 << 20).len(), 32);
}

/// Sixteen waiters share syncs, and each returns only after a sync that covers it.
#[test]
fn concurrent_flushes_share_and_cover() {
    let root = tempfile::tempdir().unwrap();
    let directory = open_directory(root.path(), Arc::new(RealDisk));
    let log = std::sync::Mutex::new(open_log(&directory, LogConfig::default()));
    let flush = log.lock().unwrap().flush_handle();
    std::thread::scope(|scope| {
        for _ in 0..16 {
            scope.spawn(|| {
                for number in 0..20 {
                    let end = append(&mut log.lock().unwrap(), &[value(number)]).unwrap();
                    flush.flush(end.last_offset.plus(1)).unwrap();
                    assert!(flush.flushed_offset() > end.last_offset);
                }
            });
        }
    });
    assert_eq!(flush.flushed_offset(), Offset(320));
}

/// With background threads running, a reader must never see a torn batch or a gap.
#[test]
fn readers_beside_a_writer_see_whole_batches() {
    let root = tempfile::tempdir().unwrap();
    let options = milena_storage::DirectoryOptions::new(milena_protocol::ids::NodeId(1));
    let directory =
        milena_storage::LogDirectory::open(root.path(), options, Arc::new(RealDisk)).unwrap();
    let config = LogConfig { segment_bytes: 64 << 10, ..small() };
    let mut log = open_log(&directory, config);
    let total = 20_000;
    std::thread::scope(|scope| {
        for _ in 0..2 {
            let reader = log.reader();
            scope.spawn(move || {
                let mut at = Offset(0);
                while at < Offset(total) {
                    let upper = reader.offsets().log_end_offset;
                    let slice = reader.read(at, limit(upper, 4000, true)).unwrap();
                    for batch in milena_protocol::record::run::Batches::new(&slice.records) {
                        batch.verify_crc().unwrap();
                        assert!(batch.base_offset() <= at && batch.next_offset() > at);
                        at = batch.next_offset();
                    }
                    std::thread::yield_now();
                }
            });
        }
        for number in 0..total / 2 {
            append(&mut log, &[value(number as usize), value(number as usize)]).unwrap();
        }
    });
    assert_eq!(read_all(&log, 1 << 20).len(), total as usize);
    assert!(!directory.is_offline());
}

/// A thread that serves other connections must not block on the disk or on checksums, and later
/// reads must not be classified as blocking.
#[test]
fn what_may_block_is_known_before_the_read() {
    let (root, directory, mut log) = new_log(small());
    append_each(&mut log, (0..200).map(value));
    let limit = limit(Offset(200), 2000, true);
    assert!(!log.reader().may_block(Offset(190), limit), "just appended");
    let expected = log.reader().read(Offset(20), limit).unwrap().records;
    directory.maintain().unwrap();
    drop((log, directory));
    let (_directory, log) = start_log(root.path(), RealDisk, small());
    let reader = log.reader();
    assert!(!reader.may_block(Offset(200), limit), "there is nothing to read");
    for offset in [20, 190] {
        assert!(reader.may_block(Offset(offset), limit), "{offset}");
        let slice = reader.read_blocking(Offset(offset), limit).unwrap();
        assert!(offset != 20 || slice.records == expected);
        assert!(!reader.may_block(Offset(offset), limit), "{offset} was read");
    }
    assert!(reader.may_block(Offset(100), limit), "another segment");
}

/// A leader that wrote nothing must know where the previous epoch ended (KIP-101), and as a
/// follower must accept the next leader's records of an older epoch.
#[test]
fn an_epoch_begins_before_anything_is_written_in_it() {
    let (_root, _directory, mut log) = new_log(small());
    append(&mut log, &[value(0)]).unwrap();
    let of = log.latest_epoch().unwrap();
    let next = LeaderEpoch(of.0 + 3);
    log.begin_epoch(next);
    let reader = log.reader();
    assert_eq!(reader.end_offset_for_epoch(next), Some((next, Offset(1))));
    assert_eq!(reader.end_offset_for_epoch(of), Some((of, Offset(1))));
    log.forget_unwritten_epochs();
    assert_eq!(log.latest_epoch(), Some(of));
    log.begin_epoch(next);
    log.append_as_leader(&batch(&[value(1)]), context(next.0)).unwrap();
    log.forget_unwritten_epochs();
    assert_eq!(reader.end_offset_for_epoch(of), Some((of, Offset(1))));
    assert_eq!(reader.end_offset_for_epoch(next), Some((next, Offset(2))));
}

/// `preallocate` takes effect, releases its blocks once the segment is full, and does not fill the
/// disk.
#[test]
fn a_segment_is_fully_preallocated_if_configured() {
    use std::os::unix::fs::MetadataExt;

    use milena_storage::disk::Disk;
    const SEGMENT_BYTES: u32 = 1 << 20;
    let config =
        LogConfig { preallocate: true, segment_bytes: SEGMENT_BYTES, ..LogConfig::default() };
    let (root, disk, directory, mut log) = new_faulty_log(config);
    let blocks = |base: i64| {
        let path = root.path().join(format!("orders-0/{base:020}.log"));
        std::fs::metadata(path).unwrap().blocks() * 512
    };
    append(&mut log, &[vec![1; 100]]).unwrap();
    assert!(blocks(0) >= u64::from(SEGMENT_BYTES));
    log.roll(NOW).unwrap();
    directory.maintain().unwrap();
    assert!(blocks(0) < 10_000, "{}", blocks(0));
    // If the whole segment does not fit, only the needed space is allocated.
    let kept_back = RealDisk.space(root.path()).unwrap().unwrap().reserved_bytes();
    disk.limit_space(Some(kept_back + 200_000));
    append(&mut log, &[vec![2; 100]]).unwrap();
    assert!(blocks(1) < 200_000, "{}", blocks(1));
}

/// Otherwise every fetch at the end of a quiet partition goes through a blocking thread.
#[test]
fn a_fresh_batch_after_a_pause_is_read_without_blocking() {
    let (_root, directory, mut log) = new_log(LogConfig::default());
    append(&mut log, &[value(0)]).unwrap();
    directory.maintain().unwrap();
    append(&mut log, &[value(1)]).unwrap();
    assert!(!log.reader().may_block(Offset(1), limit(Offset(2), 1 << 20, true)));
}

/// A stopping node appends nothing that would reach the flush's offset again.
#[test]
fn a_flush_ends_if_the_log_is_truncated_below_its_offset() {
    let (_root, _directory, mut log) = new_log(LogConfig::default());
    for number in 0..30 {
        append(&mut log, &[value(number)]).unwrap();
        let last = append(&mut log, &[value(number)]).unwrap().last_offset;
        let (done, results) = std::sync::mpsc::channel();
        let barrier = Arc::new(std::sync::Barrier::new(5));
        for _ in 0..4 {
            let (flush, done, barrier) = (log.flush_handle(), done.clone(), barrier.clone());
            std::thread::spawn(move || {
                barrier.wait();
                done.send(flush.flush(last.plus(1)))
            });
        }
        barrier.wait();
        log.truncate_to(last, NOW).unwrap();
        for _ in 0..4 {
            let timeout = std::time::Duration::from_secs(60);
            results.recv_timeout(timeout).expect("the flush does not end").unwrap();
        }
    }
}
