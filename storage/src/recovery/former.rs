//! The decisions of `recover` and `assess` before they became pure functions, in their original
//! text. Builds with debug assertions compare every verdict with them.

use std::fmt::Debug;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{LeaderEpoch, Offset, Uuid};

use super::damage::{KeptDamage, ProvenEnd};
use super::files::LogFiles;
use super::rules::RecoveryRules;
use super::scan_start::ScanStart;
use super::target::RecoveryTarget;
use super::verdict::completeness::EndEvidence;
use super::verdict::extent::LogExtent;
use crate::disk::state_file::DamagedFile;
use crate::disk::{DirectoryEntry, Disk, DiskSpace, OpenMode};
use crate::environment::DirectoryEnvironment;
use crate::environment::checkpoint_store::LogCheckpoints;
use crate::health;
use crate::log::damage::LogDamage;
use crate::log::evidence::{FileEnding, IncompleteLog, ReachedOffset, RecoveryEvidence};
use crate::log::writer::Log;
use crate::marks::{PageCache, StoredMarks};
use crate::segment::Segment;

/// Aborts, because tests with planted bugs and simulations catch a panic.
fn require_equal<T: PartialEq + Debug>(old: T, new: T, input: &dyn Debug) {
    if old != new {
        let _ = writeln!(io::stderr(), "VERDICTS DIFFER\nold {old:?}\nnew {new:?}\nfor {input:?}");
        std::process::abort();
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    topic_id: Uuid,
    marks: LogCheckpoints,
    stored: StoredMarks,
    is_new: bool,
    is_copy: bool,
    is_compacted: bool,
}

impl From<&RecoveryTarget> for Target {
    fn from(target: &RecoveryTarget) -> Self {
        let RecoveryTarget { topic_id, checkpoints, marks, is_new, is_copy, .. } = *target;
        let is_compacted = target.is_compacted();
        Self { topic_id, marks: checkpoints, stored: marks, is_new, is_copy, is_compacted }
    }
}

impl Target {
    fn proven_end(&self) -> Offset {
        let tail = self.marks.tail.filter(|mark| mark.topic_id == self.topic_id);
        let ends = [
            self.stored.highest().map(|mark| mark.end),
            self.marks.recovery_point,
            tail.map(|mark| mark.offset),
        ];
        ends.into_iter().flatten().max().unwrap_or(Offset::ZERO)
    }
}

#[derive(Debug)]
pub(super) struct SegmentShape {
    base_offset: Offset,
    size: u64,
}

impl From<&Arc<Segment>> for SegmentShape {
    fn from(segment: &Arc<Segment>) -> Self {
        Self { base_offset: segment.base_offset, size: segment.size() }
    }
}

#[derive(Debug)]
pub(super) struct Files {
    logs: Vec<Offset>,
    indexes: Vec<Offset>,
    was_intact: bool,
}

impl From<&LogFiles> for Files {
    fn from(files: &LogFiles) -> Self {
        let was_intact = files.manifest.was_intact;
        Self { logs: files.logs.clone(), indexes: files.indexes.clone(), was_intact }
    }
}

impl Files {
    fn note_missing_segments(
        &self,
        segments: &[SegmentShape],
        log_start: Offset,
        evidence: &mut RecoveryEvidence,
    ) {
        for pair in segments.windows(2) {
            if let [segment, next] = pair
                && segment.size == 0
                && next.base_offset > log_start
            {
                evidence.note_gap(segment.base_offset.max(log_start));
            }
        }
        let is_orphan = |base: &&Offset| self.logs.binary_search(base).is_err();
        for base in self.indexes.iter().filter(is_orphan).filter(|base| **base >= log_start) {
            evidence.note_gap(*base);
        }
    }
}

fn plan<R: RecoveryRules>(
    target: &Target,
    page_cache: PageCache,
    start: ScanStart,
) -> (ProvenEnd<'static>, bool) {
    let marks = target.stored;
    let witnesses = if R::CHECKS_BATCHES_AGAINST_MARKS { marks } else { StoredMarks::default() };
    let proven = ProvenEnd {
        offset: target.proven_end().max(start.offset),
        marks: witnesses,
        proven_epochs: None,
        stored_epochs: None,
        synced_end: target.marks.recovery_point,
        is_rest_unsynced: R::EXPECTS_TORN_WRITES
            && page_cache == PageCache::Lost
            && marks.written.is_none()
            && marks.durable.is_some(),
        // Written marks do not outlive a page cache that is known to be lost.
        may_lack_writes: page_cache != PageCache::Intact
            || marks.written.is_none() && marks.durable.is_some(),
        keeps_damage: R::KEEPS_DAMAGE && !target.is_copy,
    };
    let is_cache_intact = start.mark.is_some() && start.mark == target.marks.tail
        || page_cache == PageCache::Intact && marks.written.is_some();
    (proven, is_cache_intact)
}

pub(super) fn compare_plan<R: RecoveryRules>(
    environment: &DirectoryEnvironment,
    target: &RecoveryTarget,
    start: ScanStart,
    proven: ProvenEnd<'_>,
    is_cache_intact: bool,
) {
    let (target, page_cache) = (Target::from(target), environment.marks.page_cache);
    let (old, was_cache_intact) = plan::<R>(&target, page_cache, start);
    let fields = |it: ProvenEnd<'_>| {
        let flags = [it.is_rest_unsynced, it.may_lack_writes, it.keeps_damage];
        (it.offset, it.marks, it.synced_end, flags)
    };
    let input = (target, page_cache);
    require_equal((fields(old), was_cache_intact), (fields(proven), is_cache_intact), &input);
}

/// The variables of `recover` after the scan.
pub(super) struct Recovery {
    pub(super) target: Target,
    pub(super) page_cache: PageCache,
    pub(super) is_inherited: bool,
    pub(super) start: ScanStart,
    pub(super) files: Files,
    pub(super) segments: Vec<SegmentShape>,
    pub(super) log_end: Offset,
    pub(super) evidence: RecoveryEvidence,
    pub(super) damage: Option<LogDamage>,
    pub(super) kept: Vec<KeptDamage>,
}

/// The start, end, high watermark and recovery point of a log, and what was cut off.
pub(super) struct Outcome([Offset; 4], Option<LogDamage>);

impl Recovery {
    pub(super) fn compare<R: RecoveryRules>(self, new: &LogExtent) -> Outcome {
        let recovery = self;
        let Self { target, page_cache, is_inherited, start, log_end, .. } = recovery;
        let (files, segments) = (recovery.files, recovery.segments);
        let (marks, is_compacted) = (target.stored, target.is_compacted);
        let (begins_empty, mut is_start_lost) = (files.logs.is_empty(), false);
        let (proven, _) = plan::<R>(&target, page_cache, start);

        let first = segments.first().map_or(Offset::ZERO, |segment| segment.base_offset);
        let log_start = target.marks.log_start.unwrap_or(first).max(first).min(log_end);
        let recovery_point = target.marks.recovery_point.unwrap_or(first).max(first).min(log_end);
        let committed =
            [marks.written, marks.durable].into_iter().flatten().map(|it| it.committed).max();
        let acknowledged = target.marks.high_watermark.max(committed);
        let high_watermark = acknowledged.unwrap_or(log_start).max(log_start).min(log_end);
        let mut evidence = recovery.evidence;
        let is_end_proven = marks.written.is_some_and(|mark| mark.end == log_end)
            || proven.is_rest_unsynced && !begins_empty;
        let damage = recovery.damage.map(|damage| LogDamage {
            may_be_missed: damage.from < proven.offset
                || acknowledged > Some(damage.from)
                || !is_end_proven && (damage.end > damage.from || damage.later_segments > 0),
            ..damage
        });
        if begins_empty && !target.is_new {
            evidence.ending = FileEnding::Broken;
        }
        files.note_missing_segments(&segments, log_start, &mut evidence);
        evidence.gap = evidence.gap.filter(|gap| !is_compacted && (first..log_end).contains(gap));
        let uncommitted = |it: &&KeptDamage| !it.is_header_only && it.offsets.end > high_watermark;
        if let Some(damage) = recovery.kept.iter().find(uncommitted) {
            evidence.note_gap(damage.offsets.start.max(log_start));
        }
        // Other programs and earlier releases do not checkpoint the start that retention leaves.
        let known_start = target.marks.log_start.unwrap_or(Offset::ZERO);
        let is_retention =
            evidence.has_deleted_segments || files.was_intact && !evidence.is_marked_incomplete;
        if first > known_start && evidence.has_reached_offset && !is_retention {
            is_start_lost = files.indexes.iter().any(|base| *base < first);
            if is_start_lost || !is_inherited {
                evidence.note_gap(known_start);
            }
        }
        let followed = marks.highest().filter(|mark| mark.end <= log_end);
        let followed_epoch = followed.map_or(LeaderEpoch::NONE, |mark| mark.followed_epoch);
        let durable = marks.durable.map_or(first, |it| it.end).max(recovery_point).min(log_end);

        let offsets = [log_start, log_end, high_watermark, durable];
        let missed_end = damage.as_ref().filter(|it| it.may_be_missed).map(|it| it.end);
        let input = (target, page_cache, files, segments, evidence);
        require_equal(
            offsets,
            [new.start, new.end, new.high_watermark, new.recovery_point],
            &input,
        );
        require_equal(
            (recovery_point, followed_epoch, evidence.ending, is_end_proven),
            (new.saved_end, new.followed_epoch, new.ending, new.is_end_proven),
            &input,
        );
        let losses = (missed_end, evidence.gap, is_start_lost);
        require_equal(losses, (new.missed_end, new.gap, new.is_start_lost), &input);
        Outcome(offsets, damage)
    }
}

impl Outcome {
    pub(super) fn compare_log(self, log: &Log) {
        let state = &log.state;
        let new =
            [state.log_start(), state.log_end(), state.high_watermark(), state.recovery_point()];
        // A log's state does not take a negative offset, which only a forged file can name.
        if self.0.iter().all(|offset| offset.0 >= 0) {
            require_equal((self.0, self.1), (new, state.damage.clone()), &state.directory);
        }
    }
}

/// Reads the files again, without a write or a report.
pub(super) fn compare_assessed_log(
    log: &Log,
    checkpoints: &LogCheckpoints,
    marks: StoredMarks,
    new: &EndEvidence,
) {
    let reached = || ReachedOffset::read(&MutedDisk, log.path());
    let mark = || IncompleteLog::read(&MutedDisk, log.path());
    compare_assessment(log.state.topic_id, checkpoints, marks, reached, mark, new);
}

/// The extent in `new` has been compared already.
fn compare_assessment(
    topic_id: Uuid,
    marks: &LogCheckpoints,
    stored: StoredMarks,
    read_reached: impl FnOnce() -> Result<Option<(ReachedOffset, Option<Uuid>)>, DamagedFile>,
    read_mark: impl FnOnce() -> io::Result<Option<IncompleteLog>>,
    new: &EndEvidence,
) {
    let extent = new.extent;
    let evidence = RecoveryEvidence { ending: extent.ending, gap: extent.gap, ..new.files };
    let (end, damage, mut incomplete) = (extent.end, extent.missed_end, None);

    let tail = marks.tail.filter(|mark| mark.topic_id == topic_id);
    let checkpoint = marks.recovery_point.max(marks.high_watermark);
    let checkpoint = checkpoint.max(tail.map(|mark| mark.offset));
    // An idle log with records needs no second witness, which keeps the start fast.
    let is_vouched =
        checkpoint == Some(end) || extent.is_end_proven || evidence.ending == FileEnding::Unwritten;
    let needs_file = evidence.has_reached_offset && (!is_vouched || end == extent.start);
    let reached = if needs_file { read_reached() } else { Ok(None) };
    let reached = match reached {
        Err(file) if health::is_exhaustion(&file.cause) => {
            return;
        }
        reached => reached,
    };
    // A damaged file may have named a later end.
    let is_end_unknown = reached.is_err() && !is_vouched;
    let reached = reached.ok().flatten().map(|(reached, _)| reached);
    let was_written = matches!(reached, Some(ReachedOffset::AtLeast(offset)) if offset == end)
        && checkpoint != Some(end);
    let known_end = checkpoint.max(reached.map(ReachedOffset::offset)).max(damage);
    let known_end = known_end.max(stored.highest().map(|mark| mark.end));
    let known_end = known_end.unwrap_or(Offset::ZERO);
    let is_cut = match evidence.ending {
        _ if extent.is_end_proven => end < known_end,
        FileEnding::Exact => end != known_end || was_written,
        FileEnding::Unwritten => end < known_end,
        FileEnding::Broken => true,
    };
    let is_doubtful = is_cut || is_end_unknown || damage.is_some() || evidence.gap.is_some();
    if is_doubtful || evidence.is_marked_incomplete {
        let Ok(mark) = read_mark() else { return };
        let IncompleteLog { expected_end: marked, is_tail_lost, .. } = mark.unwrap_or_default();
        let expected_end = marked.max(Some(known_end)).filter(|expected| *expected > end);
        // The written mark shows how long the lost tail was.
        let is_tail_lost = is_tail_lost && stored.written.is_none_or(|mark| mark.end <= end);
        let (gap, is_start_lost) = (evidence.gap, extent.is_start_lost);
        incomplete = Some(IncompleteLog { expected_end, gap, is_start_lost, is_tail_lost });
    }
    let missing_start = incomplete.and_then(|it| it.gap).filter(|gap| *gap < extent.start);
    let old_steps = [
        needs_file,
        is_doubtful,
        is_doubtful && checkpoint > Some(end),
        missing_start.is_none() && extent.start > marks.log_start.unwrap_or(Offset::ZERO),
        is_doubtful || evidence.is_trimmed,
    ];

    let verdict = new.decide();
    let new_steps = [
        new.needs_reached_offset(),
        verdict.doubt.is_some(),
        verdict.outdates_checkpoints,
        verdict.records_start,
        verdict.records_end,
    ];
    require_equal((incomplete, old_steps), (verdict.incomplete, new_steps), new);
}

#[derive(Debug)]
struct MutedDisk;

impl Disk for MutedDisk {
    fn open(&self, _: &Path, _: OpenMode) -> io::Result<File> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn write_at(&self, _: &File, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn allocate(&self, _: &File, _: u64, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn set_len(&self, _: &File, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn sync_data(&self, _: &File) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn sync_all(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn remove_file(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn create_directory(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn remove_directory(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn list(&self, _: &Path) -> io::Result<Vec<DirectoryEntry>> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn space(&self, _: &Path) -> io::Result<Option<DiskSpace>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Runs the enumerated inputs of the pure functions through the former code.
#[cfg(test)]
pub(super) mod enumerated {
    use super::*;
    use crate::recovery::rules::SafeRecoveryRules;
    use crate::recovery::verdict::completeness::ReachedFile;
    use crate::recovery::verdict::extent::ScanFindings;
    use crate::recovery::verdict::scan_policy::{ScanPolicy, UnsyncedWrites};

    pub(crate) fn compare_extent(
        (marks, stored): (LogCheckpoints, StoredMarks),
        (page_cache, policy): (PageCache, ScanPolicy),
        found: &ScanFindings,
        new: &LogExtent,
    ) {
        let ScanFindings { is_new, is_compacted, first, .. } = *found;
        let target =
            Target { topic_id: Uuid::ZERO, marks, stored, is_new, is_copy: false, is_compacted };
        let start = ScanStart { segment: 0, position: 0, offset: first, mark: None };
        let (old, is_cache_intact) = plan::<SafeRecoveryRules>(&target, page_cache, start);
        assert_eq!(old.offset, policy.proven_end);
        assert_eq!(old.may_lack_writes, policy.may_lack_writes());
        assert_eq!(old.is_rest_unsynced, policy.unsynced == UnsyncedWrites::Lost);
        assert_eq!(is_cache_intact, policy.unsynced == UnsyncedWrites::Intact);
        let mut segments = vec![SegmentShape { base_offset: first, size: 1 }];
        for empty in &found.empty_segments {
            segments.push(SegmentShape { base_offset: empty.start, size: 0 });
            segments.push(SegmentShape { base_offset: empty.end, size: 1 });
        }
        let files = Files {
            logs: if found.had_segments { vec![first] } else { Vec::new() },
            indexes: found.orphan_indexes.clone(),
            was_intact: found.was_manifest_intact,
        };
        let kept = found.damaged_records.iter().map(|offsets| KeptDamage {
            end_position: 0,
            confirmed_position: 0,
            offsets: offsets.clone(),
            is_header_only: false,
        });
        let recovery = Recovery {
            target,
            page_cache,
            is_inherited: found.is_start_inherited,
            start,
            files,
            segments,
            log_end: found.end,
            evidence: found.files,
            damage: found.cut.clone(),
            kept: kept.collect(),
        };
        recovery.compare::<SafeRecoveryRules>(new);
    }

    pub(crate) fn compare_end(checkpoints: &LogCheckpoints, new: &EndEvidence) {
        let reached = || match new.reached {
            ReachedFile::Absent => Ok(None),
            ReachedFile::Valid(reached) => Ok(Some((reached, None))),
            ReachedFile::Damaged => {
                Err(DamagedFile { path: "".into(), cause: io::ErrorKind::InvalidData.into() })
            }
        };
        let marks = new.recorded.marks;
        compare_assessment(Uuid::ZERO, checkpoints, marks, reached, || Ok(new.marked), new);
    }
}
