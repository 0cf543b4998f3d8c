//! Tests of lost-record detection, quarantine on truncation, and symbolic links.

use std::fs;
use std::os::unix::fs::{FileExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::support::{
    NOW, PARTITION, TOPIC, TOPIC_ID, append, batch, open_directory, open_log, read_all,
};
use milena_protocol::ids::{Offset, Uuid};
use milena_protocol::record::run::Batches;
use milena_storage::{IncompleteLog, Log, LogConfig, LogDirectory, RealDisk};

struct Fixture(tempfile::TempDir);

fn value() -> Vec<Vec<u8>> {
    vec![vec![7; 100]]
}

fn batch_bytes() -> u64 {
    batch(&value()).len() as u64
}

impl Fixture {
    /// A log with segments at offsets 0, 10 and 20 that ends at 30, as a kill leaves it. Without
    /// `is_checkpointed` the kill comes before the first checkpoint, and there is one segment.
    fn killed(is_checkpointed: bool) -> Self {
        let fixture = Self(tempfile::tempdir().unwrap());
        let (directory, mut log) = fixture.open();
        for offset in 0..30 {
            if is_checkpointed && offset % 10 == 0 {
                log.roll(NOW).unwrap();
            }
            append(&mut log, &value()).unwrap();
        }
        log.update_high_watermark(Offset(30));
        if is_checkpointed {
            directory.maintain().unwrap();
        }
        fixture
    }

    fn directory(&self) -> LogDirectory {
        open_directory(&self.root(), Arc::new(RealDisk))
    }

    fn open(&self) -> (LogDirectory, Log) {
        let directory = self.directory();
        let log = open_log(&directory, LogConfig { file_delete_delay_ms: 0, ..Default::default() });
        (directory, log)
    }

    fn incomplete(&self) -> Option<IncompleteLog> {
        self.open().1.incomplete()
    }

    fn root(&self) -> PathBuf {
        self.0.path().join("data")
    }

    fn log(&self) -> PathBuf {
        self.root().join("orders-0")
    }

    fn segment(&self, base: i64) -> PathBuf {
        self.log().join(format!("{base:020}.log"))
    }

    fn cut(&self, base: i64, bytes: u64) {
        fs::File::options().write(true).open(self.segment(base)).unwrap().set_len(bytes).unwrap();
    }

    /// Deletes the marks too.
    fn delete_checkpoints(&self) {
        for entry in fs::read_dir(self.root()).unwrap().map(Result::unwrap) {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.ends_with("-checkpoint") || name.ends_with("-marks") {
                fs::remove_file(entry.path()).unwrap();
            }
        }
    }

    /// Moves a path out of the data directory and leaves a link to it.
    fn link(&self, path: &Path) -> PathBuf {
        let target = self.0.path().join("elsewhere");
        fs::rename(path, &target).unwrap();
        symlink(&target, path).unwrap();
        target
    }
}

fn expecting(end: i64) -> Option<IncompleteLog> {
    Some(IncompleteLog { expected_end: Some(Offset(end)), ..IncompleteLog::default() })
}

#[test]
fn an_intact_log_is_complete_after_any_number_of_kills() {
    for is_checkpointed in [false, true] {
        let fixture = Fixture::killed(is_checkpointed);
        for _ in 0..3 {
            assert_eq!(fixture.incomplete(), None);
        }
    }
}

#[test]
fn a_log_that_was_never_written_is_complete() {
    let fixture = Fixture(tempfile::tempdir().unwrap());
    assert_eq!((fixture.incomplete(), fixture.incomplete()), (None, None));
}

#[test]
fn truncation_and_retention_leave_a_log_complete() {
    let fixture = Fixture::killed(true);
    fixture.open().1.truncate_to(Offset(25), NOW).unwrap();
    assert_eq!(fixture.incomplete(), None);
    let (directory, mut log) = fixture.open();
    log.set_config(LogConfig { retention_bytes: 0, file_delete_delay_ms: 0, ..Default::default() });
    assert!(!log.apply_retention(NOW).unwrap().is_empty());
    directory.maintain().unwrap();
    drop((log, directory));
    assert_eq!(fixture.incomplete(), None);
    fixture.open().1.truncate_fully_and_start_at(Offset(0), NOW).unwrap();
    assert_eq!(fixture.incomplete(), None);
}

#[test]
fn a_log_below_its_checkpoints_stays_incomplete_until_the_mark_is_cleared() {
    let fixture = Fixture::killed(true);
    fixture.cut(20, 0);
    let (directory, mut log) = fixture.open();
    assert_eq!(log.incomplete(), expecting(30));
    append(&mut log, &value()).unwrap();
    directory.maintain().unwrap();
    drop((log, directory));
    assert_eq!(fixture.incomplete(), expecting(30));
    fixture.open().1.mark_complete().unwrap();
    assert_eq!(fixture.incomplete(), None);
}

#[test]
fn an_emptied_log_is_incomplete_without_any_checkpoint() {
    let fixture = Fixture::killed(false);
    fixture.delete_checkpoints();
    fixture.cut(0, 0);
    assert_eq!(fixture.incomplete(), expecting(1));
}

#[test]
fn a_cut_log_is_incomplete_without_any_checkpoint() {
    for bytes in [5 * batch_bytes(), 5 * batch_bytes() + 3, 5 * batch_bytes() + 80] {
        let fixture = Fixture::killed(true);
        fixture.delete_checkpoints();
        fixture.cut(20, bytes);
        assert_eq!(fixture.incomplete(), Some(IncompleteLog::default()), "cut to {bytes} bytes");
    }
}

#[test]
fn a_log_cut_to_its_first_batch_is_incomplete_before_its_first_checkpoint() {
    let fixture = Fixture::killed(false);
    fixture.cut(0, batch_bytes());
    assert_eq!(fixture.incomplete(), expecting(30));
}

#[test]
fn a_batch_that_a_kill_has_torn_leaves_the_log_complete() {
    let fixture = Fixture::killed(false);
    let file = fs::File::options().write(true).open(fixture.segment(0)).unwrap();
    file.write_all_at(&batch(&value())[..80], 30 * batch_bytes()).unwrap();
    assert_eq!(fixture.incomplete(), None);
}

#[test]
fn a_missing_directory_opens_as_an_incomplete_log() {
    let fixture = Fixture::killed(true);
    fs::remove_dir_all(fixture.log()).unwrap();
    fixture.directory().replace_missing_log(TOPIC, TOPIC_ID, PARTITION).unwrap();
    assert_eq!(fixture.incomplete(), expecting(30));
}

#[test]
fn the_checkpoints_of_a_deleted_log_prove_no_loss() {
    let fixture = Fixture::killed(true);
    fixture.open().0.delete_log(TOPIC, PARTITION).unwrap();
    fixture.directory().replace_missing_log(TOPIC, TOPIC_ID, PARTITION).unwrap();
    assert_eq!(fixture.incomplete(), Some(IncompleteLog::default()));
}

#[test]
fn an_empty_or_missing_sealed_segment_is_a_gap() {
    for (base, is_deleted) in [(0, false), (0, true), (10, false), (10, true)] {
        let fixture = Fixture::killed(true);
        fixture.cut(base, 0);
        if is_deleted {
            fs::remove_file(fixture.segment(base)).unwrap();
        }
        let (_directory, log) = fixture.open();
        assert_eq!(log.incomplete().and_then(|it| it.gap), Some(Offset(base)), "{is_deleted}");
        assert!(log.has_gap(), "segment {base}, deleted: {is_deleted}");
    }
}

#[test]
fn committed_records_outlive_their_truncation() {
    let fixture = Fixture::killed(true);
    let (directory, mut log) = fixture.open();
    let kept = log.quarantine_from(Offset(5), NOW).unwrap().unwrap();
    assert_eq!(log.quarantine_from(Offset(5), NOW), Ok(None), "they are kept once");
    log.truncate_to(Offset(5), NOW).unwrap();
    directory.maintain().unwrap();
    assert!(kept.is_committed);
    let mut offsets = Vec::new();
    for file in kept.files {
        offsets.extend(Batches::new(&fs::read(file).unwrap()).map(|it| it.base_offset().0));
    }
    assert_eq!(offsets, Vec::from_iter(5..30));
}

#[test]
fn records_above_the_high_watermark_are_kept_only_if_a_restart_made_it_stale() {
    let fixture = Fixture::killed(false);
    append(&mut fixture.open().1, &value()).unwrap();
    let (_directory, mut log) = fixture.open();
    append(&mut log, &value()).unwrap();
    assert_eq!(log.quarantine_from(Offset(31), NOW), Ok(None));
    assert!(!log.quarantine_from(Offset(30), NOW).unwrap().unwrap().is_committed);
}

#[test]
fn a_loss_is_reported_until_its_file_is_deleted() {
    let fixture = Fixture::killed(true);
    fixture.open().1.report_loss("offsets 1 to 2 are lost").unwrap();
    let (directory, _log) = fixture.open();
    let reports = directory.loss_reports();
    assert_eq!(reports[0].description, "offsets 1 to 2 are lost");
    fs::remove_file(&reports[0].path).unwrap();
    assert_eq!(directory.loss_reports(), []);
}

#[test]
fn links_to_a_data_directory_a_log_and_a_segment_are_followed() {
    let paths: [fn(&Fixture) -> PathBuf; 3] = [Fixture::root, Fixture::log, |it| it.segment(20)];
    for path in paths {
        let fixture = Fixture::killed(true);
        fixture.link(&path(&fixture));
        let (_directory, mut log) = fixture.open();
        append(&mut log, &value()).unwrap();
        assert_eq!((read_all(&log, 1 << 20).len(), log.incomplete()), (31, None));
    }
}

#[test]
fn a_dangling_link_is_an_error_of_that_log_only() {
    let paths: [fn(&Fixture) -> PathBuf; 2] = [Fixture::log, |it| it.segment(20)];
    for path in paths {
        let fixture = Fixture::killed(true);
        let target = fixture.link(&path(&fixture));
        fs::rename(&target, fixture.0.path().join("unmounted")).unwrap();
        let directory = fixture.directory();
        let opened = directory.open_log(TOPIC, TOPIC_ID, PARTITION, LogConfig::default());
        let error = opened.unwrap_err().to_string();
        assert!(error.contains(&format!("symbolic link to {}", target.display())), "{error}");
        assert!(!directory.is_offline() && !target.exists());
    }
}

#[test]
fn deleting_a_linked_log_removes_its_files_and_the_link() {
    let fixture = Fixture::killed(true);
    let target = fixture.link(&fixture.log());
    let (directory, _log) = fixture.open();
    directory.delete_log(TOPIC, PARTITION).unwrap();
    directory.maintain().unwrap();
    assert_eq!(fs::read_dir(target).unwrap().count(), 0);
    let mut entries = fs::read_dir(fixture.root()).unwrap().map(Result::unwrap);
    assert!(entries.all(|entry| !entry.path().is_symlink()));
}

#[test]
fn a_log_that_appears_after_the_listing_is_not_emptied() {
    let fixture = Fixture::killed(true);
    let away = fixture.0.path().join("away");
    fs::rename(fixture.log(), &away).unwrap();
    let directory = fixture.directory();
    fs::rename(&away, fixture.log()).unwrap();
    assert_eq!(read_all(&open_log(&directory, LogConfig::default()), 1 << 20).len(), 30);
}

#[test]
fn a_new_segment_does_not_replace_an_unknown_file() {
    let fixture = Fixture::killed(true);
    let (_directory, mut log) = fixture.open();
    fs::write(fixture.segment(30), b"restored from a backup").unwrap();
    assert!(log.roll(NOW).is_err());
    assert_eq!(fs::read(fixture.segment(30)).unwrap(), b"restored from a backup");
}

#[test]
fn retention_by_an_earlier_release_leaves_a_log_complete() {
    let fixture = Fixture::killed(true);
    for extension in ["log", "index", "timeindex"] {
        let path = fixture.segment(0).with_extension(extension);
        if path.exists() {
            fs::remove_file(path).unwrap();
        }
    }
    // Apache Kafka removes this file when it opens the log.
    fs::remove_file(fixture.log().join("leader-epoch-checkpoint.deleted")).unwrap();
    let recovery_points = fixture.root().join("recovery-point-offset-checkpoint");
    fs::write(recovery_points, "0\n1\norders 0 30\n").unwrap();
    assert_eq!(fixture.incomplete(), None);
}

#[test]
fn a_kill_while_a_segment_is_removed_leaves_no_evidence_of_a_loss() {
    let fixture = Fixture::killed(true);
    fs::remove_file(fixture.log().join("leader-epoch-checkpoint.deleted")).unwrap();
    fs::rename(fixture.segment(0), fixture.segment(0).with_extension("log.deleted")).unwrap();
    let index = fixture.segment(0).with_extension("timeindex");
    assert!(index.exists());
    assert_eq!(fixture.incomplete(), None);
    assert!(!index.exists());
}

#[test]
fn a_cut_segment_before_an_empty_one_opens_as_an_incomplete_log() {
    let fixture = Fixture::killed(true);
    fixture.delete_checkpoints();
    fixture.cut(10, 5 * batch_bytes() + 70);
    fixture.cut(20, 0);
    let (directory, log) = fixture.open();
    assert_eq!(log.log_end_offset(), Offset(15));
    assert!(log.incomplete().is_some() && !directory.is_offline());
}

/// Replaces a log that does not have `topic_id`, as a broker does.
fn replace_mismatched_log(fixture: &Fixture, topic_id: Uuid) -> Option<IncompleteLog> {
    let directory = fixture.directory();
    let open = || directory.open_log(TOPIC, topic_id, PARTITION, LogConfig::default());
    assert!(open().is_err());
    directory.quarantine_mismatched_log(TOPIC, topic_id, PARTITION).unwrap();
    directory.replace_missing_log(TOPIC, topic_id, PARTITION).unwrap();
    open().unwrap().incomplete()
}

#[test]
fn a_log_with_a_damaged_topic_id_is_replaced_by_one_that_expects_its_records() {
    let fixture = Fixture::killed(true);
    fs::remove_file(fixture.log().join("reached-offset")).unwrap();
    let text = format!("version: 0\ntopic_id: {}\n", Uuid::from_u128(7 << 64));
    fs::write(fixture.log().join("partition.metadata"), text).unwrap();
    assert_eq!(replace_mismatched_log(&fixture, TOPIC_ID), expecting(30));
}

#[test]
fn a_recreated_topic_does_not_expect_the_records_of_the_deleted_one() {
    for has_tail_checkpoint in [true, false] {
        let fixture = Fixture::killed(true);
        if !has_tail_checkpoint {
            fs::remove_file(fixture.root().join("milena-tail-checkpoint")).unwrap();
        }
        let incomplete = replace_mismatched_log(&fixture, Uuid::from_u128(7 << 64));
        assert_eq!(incomplete.and_then(|it| it.expected_end), None);
    }
}

#[test]
fn a_damaged_topic_id_is_restored_after_a_reboot() {
    for text in [format!("version: 0\ntopic_id: {}\n", Uuid::from_u128(7 << 64)), String::new()] {
        let fixture = Fixture::killed(true);
        fs::remove_file(fixture.root().join("milena-tail-checkpoint")).unwrap();
        fs::write(fixture.log().join("partition.metadata"), text).unwrap();
        let (directory, log) = fixture.open();
        assert_eq!((read_all(&log, 1 << 20).len(), log.repairs_at_open().len()), (30, 1));
        drop((log, directory));
        assert!(fixture.open().1.repairs_at_open().is_empty());
    }
}

#[test]
fn records_without_any_topic_id_are_expected_back_after_a_reboot() {
    let fixture = Fixture::killed(true);
    for name in ["milena-tail-checkpoint", "milena-written-marks", "milena-durable-marks"] {
        fs::remove_file(fixture.root().join(name)).unwrap();
    }
    for name in ["partition.metadata", "reached-offset"] {
        fs::remove_file(fixture.log().join(name)).unwrap();
    }
    assert_eq!(replace_mismatched_log(&fixture, TOPIC_ID), expecting(30));
}

fn replace_in(path: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(path).unwrap();
    assert!(text.contains(from), "{text}");
    fs::write(path, text.replacen(from, to, 1)).unwrap();
}

/// "10" is below the log's end, so the loss would not be reported.
#[test]
fn a_damaged_mark_stands_for_a_loss_of_unknown_size() {
    let fixture = Fixture::killed(true);
    fixture.cut(20, 5 * batch_bytes());
    assert_eq!(fixture.incomplete(), expecting(30));
    fixture.open().0.write_outdated_checkpoints();
    replace_in(&fixture.log().join("incomplete"), "30", "10");
    for _ in 0..2 {
        assert!(fixture.incomplete().unwrap().is_tail_lost);
    }
    assert!(fixture.log().join("incomplete.damaged").exists());
    fixture.open().1.mark_complete().unwrap();
    assert_eq!(fixture.incomplete(), None);
}

#[test]
fn a_damaged_reached_offset_is_not_believed() {
    let fixture = Fixture::killed(false);
    fixture.cut(0, 0);
    replace_in(&fixture.log().join("reached-offset"), "1+", "99+");
    let expected_end = fixture.incomplete().unwrap().expected_end;
    assert!(expected_end <= Some(Offset(30)), "{expected_end:?}");
    assert!(fixture.log().join("reached-offset.damaged").exists());
}

#[test]
fn reserved_offsets_outlast_restarts_until_they_are_released() {
    let fixture = Fixture::killed(true);
    fixture.open().1.reserve_offsets(Offset(45)).unwrap();
    let (directory, mut log) = fixture.open();
    assert_eq!(log.reserved_end(), Some(Offset(45)));
    log.release_offsets();
    drop((log, directory));
    assert_eq!(fixture.open().1.reserved_end(), None);
}

#[test]
fn a_damaged_reservation_covers_a_tail_of_unknown_length() {
    let fixture = Fixture::killed(true);
    let (directory, mut log) = fixture.open();
    log.reserve_offsets(Offset(45)).unwrap();
    fs::write(log.path().join("reserved-offsets"), "1 41 00000000\n").unwrap();
    drop((log, directory));
    assert_eq!(fixture.open().1.reserved_end(), Some(Offset(30 + Log::UNKNOWN_TAIL_OFFSETS)));
}
