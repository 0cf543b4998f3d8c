//! The checkpoint files of a data directory: how far each log is synced, committed and compacted.
//!
//! | file | line | meaning | survives |
//! |---|---|---|---|
//! | `recovery-point-offset-checkpoint` | topic partition offset | everything below is durable | power loss |
//! | `log-start-offset-checkpoint` | topic partition offset | first readable offset | power loss |
//! | `replication-offset-checkpoint` | topic partition offset | high watermark | power loss |
//! | `cleaner-offset-checkpoint` | topic partition offset | everything below has been compacted | power loss |
//! | `milena-tail-checkpoint` | see below | everything below was intact when the line was written | process crash |
//!
//! The first four are Kafka's. The last is Milena's own: the page cache survives a kill -9, so
//! recovery only has to read a log after the position recorded here. Its first line is `milena 1
//! BOOT MOUNT CRC`: the kernel's boot id, the mount id, and the CRC-32 of the rest. Under another
//! kernel or mount a line counts only for bytes that are proven in another way. The rest is a
//! checkpoint with lines `topic partition topicId offset segment position producers timestamp
//! offset`. The log was intact up to `offset`, which is byte `position` of segment `segment`;
//! `producers` is 1 if there is a producer snapshot at `offset` and 0 if there were no producers;
//! the last two fields are the segment's largest timestamp and the last offset of its batch. A
//! second line `topic partition epochs CRC` has the checksum of the leader epochs below `offset`.
//!
//! The first three end with the line `__milena_checksum 0 -N`, where N - 1 is the CRC-32 of the
//! other lines. Kafka accepts that line, and drops it when it writes the file, so it is never
//! stale. For the same reason the recovery points have the line `__milena_marks 0 -1`: a valid
//! file without it shows that the logs' marks are outdated.
//!
//! Lines of the first three do not include the topic id. So a log that reuses an earlier log's name
//! may accept records only after the earlier log's lines are gone from the files: see
//! [`CheckpointStore::purge_stale_entries`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::partition::TopicPartition;
use parking_lot::Mutex;

use crate::disk::Disk;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::state_files;

/// The pseudo topic name of the line that holds a file's checksum.
const CHECKSUM_TOPIC: &str = "__milena_checksum";
/// The line that shows that the writer of the recovery points has maintained the logs' marks.
const MARKS_LINE: &str = "__milena_marks 0 -1";
/// The rate at which periodic writes render a file, up to Kafka's interval for recovery points.
const LINES_PER_SECOND: usize = 500;
const MAX_INTERVAL_SECONDS: usize = 60;

/// Identifies the kernel and mount that hold the directory's page cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KernelIdentity {
    pub(crate) boot: String,
    pub(crate) mount: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckpointFile {
    RecoveryPoint,
    LogStart,
    HighWatermark,
    FirstDirty,
    Tail,
}

impl CheckpointFile {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::RecoveryPoint => "recovery-point-offset-checkpoint",
            Self::LogStart => "log-start-offset-checkpoint",
            Self::HighWatermark => "replication-offset-checkpoint",
            Self::FirstDirty => "cleaner-offset-checkpoint",
            Self::Tail => state_files::TAIL_CHECKPOINT.name,
        }
    }

    pub(crate) const ALL: [Self; 5] =
        [Self::RecoveryPoint, Self::LogStart, Self::HighWatermark, Self::FirstDirty, Self::Tail];
}

/// How far a log was intact when it was last saved: its line in `milena-tail-checkpoint`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TailMark {
    pub(crate) topic_id: Uuid,
    pub(crate) offset: Offset,
    pub(crate) segment: Offset,
    pub(crate) position: u64,
    pub(crate) has_producers: bool,
    pub(crate) largest_timestamp: Timestamp,
    pub(crate) largest_offset: Offset,
    /// The checksum of the leader epochs that start below `offset`.
    pub(crate) epochs_checksum: Option<u32>,
}

/// The checkpointed state of one log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogCheckpoints {
    pub(crate) recovery_point: Option<Offset>,
    pub(crate) log_start: Option<Offset>,
    pub(crate) high_watermark: Option<Offset>,
    pub(crate) first_dirty: Option<Offset>,
    pub(crate) tail: Option<TailMark>,
    /// A tail mark of another kernel or mount. It is not written again unless recovery proves it.
    pub(crate) foreign_tail: Option<TailMark>,
}

impl LogCheckpoints {
    fn offset_in(&self, file: CheckpointFile) -> Option<Offset> {
        match file {
            CheckpointFile::RecoveryPoint => self.recovery_point,
            CheckpointFile::LogStart => self.log_start,
            CheckpointFile::HighWatermark => self.high_watermark,
            CheckpointFile::FirstDirty => self.first_dirty,
            CheckpointFile::Tail => self.tail.map(|mark| mark.offset),
        }
    }

    /// Lowers the checkpoints to the end of a truncated log.
    pub(crate) fn lower_to(&mut self, end: Offset) {
        self.tail = self.tail.filter(|mark| mark.offset <= end);
        for mark in [&mut self.recovery_point, &mut self.high_watermark, &mut self.first_dirty] {
            *mark = mark.map(|offset| offset.min(end));
        }
    }
}

/// Tracks whether a file may have a higher offset than the memory for some log.
#[derive(Debug, Default)]
struct Lowerings {
    /// Counted while the checkpoints are locked.
    count: AtomicU64,
    /// The count that the file durably includes, plus one. Zero until this process has written it.
    durable: AtomicU64,
}

/// The checkpoints of all logs. Lines of logs that are not open are preserved unchanged.
#[derive(Debug)]
pub(crate) struct CheckpointStore {
    root: PathBuf,
    kernel: KernelIdentity,
    marks: Mutex<BTreeMap<TopicPartition, LogCheckpoints>>,
    /// Removed logs whose lines may still be in the files.
    stale: Mutex<BTreeSet<TopicPartition>>,
    lowerings: [Lowerings; CheckpointFile::ALL.len()],
    settling: Mutex<()>,
    writing: Mutex<()>,
    /// Whether log start offsets were written but not yet made durable.
    log_start_changed: AtomicBool,
    /// Whether recovery points or high watermarks were recorded since their periodic write.
    has_progress: AtomicBool,
    /// Whether the files have lines of deleted or truncated logs, which would count as losses.
    is_outdated: AtomicBool,
    /// Whether the recovery points have no checksum, as when Kafka was the last to write them.
    pub(crate) is_inherited: bool,
    /// Whether a program that does not maintain the logs' marks was the last to write them.
    pub(crate) outdates_marks: bool,
    /// Whether a power loss could bring back the tail marks of another kernel or mount.
    has_foreign_tails: AtomicBool,
}

impl CheckpointStore {
    /// Reads the files. Tail marks are foreign unless `kernel` wrote them.
    pub(crate) fn load(root: PathBuf, kernel: KernelIdentity) -> Self {
        let mut marks: BTreeMap<TopicPartition, LogCheckpoints> = BTreeMap::new();
        let (mut is_inherited, mut outdates_marks, mut is_foreign) = (false, false, false);
        for page in CheckpointFile::ALL {
            let text = std::fs::read_to_string(root.join(page.name())).unwrap_or_default();
            let body = if page == CheckpointFile::Tail {
                let body = tail_body(&text, &kernel);
                is_foreign = body.is_some_and(|(_, is_ours)| !is_ours);
                body.map(|(body, _)| body)
            } else {
                Some(&text[..])
            };
            let Some(rows) = body.and_then(checkpoint::parse).and_then(verify_rows) else {
                continue;
            };
            if page == CheckpointFile::RecoveryPoint {
                is_inherited = !text.contains(CHECKSUM_TOPIC);
                outdates_marks = !text.contains(MARKS_LINE);
            }
            for row in rows {
                if let [topic, partition, fields @ ..] = row.as_slice()
                    && let Ok(partition) = partition.parse()
                    && fields != ["-1"]
                {
                    let key = TopicPartition::new(*topic, PartitionIndex(partition));
                    read_line(page, fields, marks.entry(key).or_default());
                }
            }
        }
        for log in marks.values_mut().filter(|_| is_foreign) {
            log.foreign_tail = log.tail.take();
        }
        Self {
            root,
            kernel,
            marks: Mutex::new(marks),
            stale: Mutex::default(),
            lowerings: Default::default(),
            settling: Mutex::new(()),
            writing: Mutex::new(()),
            log_start_changed: AtomicBool::new(false),
            has_progress: AtomicBool::new(false),
            is_outdated: AtomicBool::new(false),
            is_inherited,
            outdates_marks,
            has_foreign_tails: AtomicBool::new(is_foreign),
        }
    }

    pub(crate) fn marks(&self, topic: &str, partition: PartitionIndex) -> LogCheckpoints {
        self.marks.lock().get(&TopicPartition::new(topic, partition)).copied().unwrap_or_default()
    }

    pub(crate) fn update(
        &self,
        topic: &str,
        partition: PartitionIndex,
        change: impl FnOnce(&mut LogCheckpoints),
    ) {
        let mut all = self.marks.lock();
        let marks = all.entry(TopicPartition::new(topic, partition)).or_default();
        let before = *marks;
        change(marks);
        self.count_lowerings(&before, marks);
    }

    fn lowerings(&self, file: CheckpointFile) -> &Lowerings {
        self.lowerings.get(file as usize).expect("there is an entry for each file")
    }

    fn count_lowerings(&self, before: &LogCheckpoints, after: &LogCheckpoints) {
        for file in CheckpointFile::ALL {
            if after.offset_in(file) < before.offset_in(file) {
                self.lowerings(file).count.fetch_add(1, Ordering::SeqCst);
            }
        }
    }

    /// Whether a file may have an offset that has since been lowered, even after a power loss.
    pub(crate) fn has_lowered_offsets(&self, file: CheckpointFile) -> bool {
        let Lowerings { count, durable } = self.lowerings(file);
        durable.load(Ordering::SeqCst) <= count.load(Ordering::SeqCst)
    }

    pub(crate) fn mark_log_start_changed(&self) {
        self.log_start_changed.store(true, Ordering::Release);
    }

    /// Returns whether log start offsets need to be made durable, and clears the flag.
    pub(crate) fn take_log_start_changed(&self) -> bool {
        self.log_start_changed.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn mark_progress(&self) {
        self.has_progress.store(true, Ordering::Release);
    }

    /// Returns whether recovery points or high watermarks were recorded, and clears the flag.
    pub(crate) fn take_progress(&self) -> bool {
        self.has_progress.swap(false, Ordering::AcqRel)
    }

    /// The least time between two writes of a file on which nothing relies, in seconds. It grows
    /// with the file, which is written whole for one changed line.
    pub(crate) fn write_interval_seconds(&self) -> u32 {
        (self.marks.lock().len() / LINES_PER_SECOND).min(MAX_INTERVAL_SECONDS) as u32
    }

    pub(crate) fn mark_outdated(&self) {
        self.is_outdated.store(true, Ordering::Release);
    }

    /// Returns whether all files need to be rewritten, and clears the flag.
    pub(crate) fn take_outdated(&self) -> bool {
        self.is_outdated.swap(false, Ordering::AcqRel)
    }

    /// Lists the logs with checkpoints that satisfy `matches`.
    pub(crate) fn logs(&self, matches: impl Fn(&TopicPartition) -> bool) -> Vec<TopicPartition> {
        self.marks.lock().keys().filter(|key| matches(key)).cloned().collect()
    }

    /// Removes a log's checkpoints from memory. Its lines stay in the files until they are next
    /// written.
    pub(crate) fn remove(&self, topic: &str, partition: PartitionIndex) {
        let key = TopicPartition::new(topic, partition);
        let mut all = self.marks.lock();
        if let Some(before) = all.remove(&key) {
            self.count_lowerings(&before, &LogCheckpoints::default());
            drop(all);
            self.stale.lock().insert(key);
            self.mark_outdated();
        }
    }

    /// Removes the lines of deleted logs from the files, so that a new log of the same name does
    /// not take over their offsets, not even after a power cut. Tail marks too: a replica that
    /// returns to a broker has the same topic id.
    pub(crate) fn purge_stale_entries(
        &self,
        disk: &dyn Disk,
        topic: &str,
        partition: PartitionIndex,
    ) -> io::Result<()> {
        // A second caller has to wait until the files are written.
        let _alone = self.settling.lock();
        if !self.stale.lock().contains(&TopicPartition::new(topic, partition)) {
            return Ok(());
        }
        let stale = std::mem::take(&mut *self.stale.lock());
        let mut pages = CheckpointFile::ALL.into_iter();
        let written =
            pages.try_for_each(|page| self.write_file(disk, page, DurabilityLevel::PowerLoss));
        if written.is_err() {
            self.stale.lock().extend(stale);
        }
        written
    }

    pub(crate) fn write_file(
        &self,
        disk: &dyn Disk,
        page: CheckpointFile,
        survives: DurabilityLevel,
    ) -> io::Result<()> {
        let _alone = self.writing.lock();
        let replaces_foreign_tails =
            page == CheckpointFile::Tail && self.has_foreign_tails.load(Ordering::Acquire);
        let survives = if replaces_foreign_tails { DurabilityLevel::PowerLoss } else { survives };
        let lowerings = self.lowerings(page);
        let included = lowerings.count.load(Ordering::SeqCst);
        let mut lines = String::new();
        for (log, marks) in self.marks.lock().iter() {
            write_lines(&mut lines, page, log, marks).map_err(io::Error::other)?;
        }
        if page == CheckpointFile::RecoveryPoint {
            lines.extend([MARKS_LINE, "\n"]);
        }
        if !matches!(page, CheckpointFile::FirstDirty | CheckpointFile::Tail) {
            let checksum = checksum_line(&lines);
            lines.extend([checksum.as_str(), "\n"]);
        }
        let body = checkpoint::with_header(&lines);
        let text = if page == CheckpointFile::Tail {
            let KernelIdentity { boot, mount } = &self.kernel;
            format!("milena 1 {boot} {mount} {:08x}\n{body}", crc32fast::hash(body.as_bytes()))
        } else {
            body
        };
        checkpoint::replace_atomically(
            disk,
            &self.root.join(page.name()),
            text.as_bytes(),
            survives,
        )?;
        if survives == DurabilityLevel::PowerLoss {
            lowerings.durable.store(included + 1, Ordering::SeqCst);
        }
        if replaces_foreign_tails {
            self.has_foreign_tails.store(false, Ordering::Release);
        }
        Ok(())
    }
}

fn checksum_line(lines: &str) -> String {
    format!("{CHECKSUM_TOPIC} 0 -{}", u64::from(crc32fast::hash(lines.as_bytes())) + 1)
}

/// Returns the rows of a file without its checksum row, or `None` if the checksum does not match.
fn verify_rows(mut rows: Vec<Vec<&str>>) -> Option<Vec<Vec<&str>>> {
    let is_checksum =
        |row: &mut Vec<&str>| matches!(row[..], [CHECKSUM_TOPIC, _, crc] if crc.starts_with('-'));
    let Some(stored) = rows.pop_if(is_checksum) else { return Some(rows) };
    let mut lines = String::new();
    rows.iter().for_each(|row| lines.extend([row.join(" ").as_str(), "\n"]));
    (stored.join(" ") == checksum_line(&lines)).then_some(rows)
}

/// Returns the lines of an intact tail checkpoint, and whether `kernel` wrote them.
fn tail_body<'t>(text: &'t str, kernel: &KernelIdentity) -> Option<(&'t str, bool)> {
    let (head, body) = text.split_once('\n')?;
    let fields: Vec<&str> = head.split(' ').collect();
    let ["milena", "1", boot, mount, crc] = fields.as_slice() else { return None };
    let is_ours = *boot == kernel.boot && mount.parse() == Ok(kernel.mount);
    let is_whole = u32::from_str_radix(crc, 16) == Ok(crc32fast::hash(body.as_bytes()));
    is_whole.then_some((body, is_ours))
}

fn read_line(page: CheckpointFile, fields: &[&str], marks: &mut LogCheckpoints) -> Option<()> {
    if page == CheckpointFile::Tail {
        if let ["epochs", checksum] = fields {
            marks.tail.as_mut()?.epochs_checksum = checksum.parse().ok();
            return Some(());
        }
        let [topic_id, offset, segment, position, producers, timestamp, at] = fields else {
            return None;
        };
        marks.tail = Some(TailMark {
            topic_id: Uuid::parse(topic_id)?,
            offset: Offset(offset.parse().ok()?),
            segment: Offset(segment.parse().ok()?),
            position: position.parse().ok()?,
            has_producers: *producers == "1",
            largest_timestamp: Timestamp(timestamp.parse().ok()?),
            largest_offset: Offset(at.parse().ok()?),
            epochs_checksum: None,
        });
        return Some(());
    }
    let [offset] = fields else { return None };
    let offset = Offset(offset.parse().ok()?);
    let mark = match page {
        CheckpointFile::RecoveryPoint => &mut marks.recovery_point,
        CheckpointFile::LogStart => &mut marks.log_start,
        CheckpointFile::HighWatermark => &mut marks.high_watermark,
        CheckpointFile::FirstDirty => &mut marks.first_dirty,
        CheckpointFile::Tail => return None,
    };
    *mark = (offset.0 >= 0).then_some(offset);
    Some(())
}

fn write_lines(
    lines: &mut String,
    page: CheckpointFile,
    TopicPartition { topic, partition }: &TopicPartition,
    marks: &LogCheckpoints,
) -> fmt::Result {
    let Some(offset) = marks.offset_in(page) else { return Ok(()) };
    let Some(tail) = marks.tail.as_ref().filter(|_| page == CheckpointFile::Tail) else {
        return writeln!(lines, "{topic} {partition} {offset}");
    };
    let TailMark { topic_id, segment, position, largest_timestamp, largest_offset, .. } = tail;
    write!(lines, "{topic} {partition} {topic_id} {offset} {segment} {position} ")?;
    writeln!(lines, "{} {largest_timestamp} {largest_offset}", u8::from(tail.has_producers))?;
    tail.epochs_checksum.map_or(Ok(()), |crc| writeln!(lines, "{topic} {partition} epochs {crc}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    /// A truncation must write a file that has a higher offset, and should not write any other.
    #[test]
    fn a_lowered_offset_is_pending_until_its_file_is_synced() {
        let directory = tempfile::tempdir().unwrap();
        let kernel = KernelIdentity { boot: "b-1".to_owned(), mount: 7 };
        let store = CheckpointStore::load(directory.path().to_owned(), kernel);
        let file = CheckpointFile::RecoveryPoint;
        let set = |offset| {
            store.update("t", PartitionIndex(0), |it| it.recovery_point = Some(Offset(offset)));
            store.has_lowered_offsets(file)
        };
        let write = |survives| {
            store.write_file(&RealDisk, file, survives).unwrap();
            store.has_lowered_offsets(file)
        };
        assert!(!write(DurabilityLevel::PowerLoss) && !set(9));
        assert!(set(5) && write(DurabilityLevel::ProcessCrash));
        assert!(!write(DurabilityLevel::PowerLoss) && !set(5));
    }

    #[test]
    fn tail_marks_of_another_kernel_come_back_as_foreign() {
        let directory = tempfile::tempdir().unwrap();
        let kernel = KernelIdentity { boot: "b-1".to_owned(), mount: 7 };
        let load = |kernel: &KernelIdentity| {
            CheckpointStore::load(directory.path().to_owned(), kernel.clone())
        };
        let ledger = load(&kernel);
        let marks = LogCheckpoints {
            recovery_point: Some(Offset(5)),
            log_start: Some(Offset(2)),
            high_watermark: Some(Offset(9)),
            first_dirty: Some(Offset(4)),
            tail: Some(TailMark {
                topic_id: Uuid::from_u128(77),
                offset: Offset(10),
                segment: Offset(2),
                position: 4096,
                has_producers: true,
                largest_timestamp: Timestamp(-1),
                largest_offset: Offset(-1),
                epochs_checksum: Some(7),
            }),
            foreign_tail: None,
        };
        ledger.update("orders", PartitionIndex(3), |slot| *slot = marks);
        for page in CheckpointFile::ALL {
            ledger.write_file(&RealDisk, page, DurabilityLevel::ProcessCrash).unwrap();
        }
        assert_eq!(load(&kernel).marks("orders", PartitionIndex(3)), marks);
        let other = KernelIdentity { boot: "b-2".to_owned(), ..kernel.clone() };
        let expected = LogCheckpoints { tail: None, foreign_tail: marks.tail, ..marks };
        assert_eq!(load(&other).marks("orders", PartitionIndex(3)), expected);
        let text = std::fs::read(directory.path().join("recovery-point-offset-checkpoint"));
        assert_eq!(
            text.unwrap(),
            b"0\n3\norders 3 5\n__milena_marks 0 -1\n__milena_checksum 0 -2532152954\n"
        );
    }
}
