//! Enumerates the inputs of the verdicts. They only compare offsets, so each source is absent, or
//! below, at or above the log's end.

use std::ops::Range;
use std::path::PathBuf;

use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp, Uuid};
use milena_seeds::quick_or_long;

use super::rules::SafeRecoveryRules;
use super::verdict::completeness::{Doubt, EndEvidence, ReachedFile};
use super::verdict::extent::{LogExtent, ScanFindings};
use super::verdict::recorded::RecordedOffsets;
use super::verdict::scan_policy::ScanPolicy;
use crate::environment::checkpoint_store::{LogCheckpoints, TailMark};
use crate::log::damage::LogDamage;
use crate::log::evidence::{FileEnding, IncompleteLog, ReachedOffset, RecoveryEvidence};
use crate::marks::{LogMark, PageCache, StoredMarks};

const TOPIC_ID: Uuid = Uuid::ZERO;
const BELOW: Offset = Offset(5);
const END: Offset = Offset(10);
const ABOVE: Offset = Offset(15);
const AROUND_END: [Option<Offset>; 4] = [None, Some(BELOW), Some(END), Some(ABOVE)];

/// The choices of one case, each as its index and its number of values.
#[derive(Default)]
struct Choices {
    made: Vec<(usize, usize)>,
    next: usize,
}

impl Choices {
    /// Calls `check` once for every combination of what it picks.
    fn enumerate(mut check: impl FnMut(&mut Self)) {
        let mut choices = Self::default();
        loop {
            check(&mut choices);
            let open = choices.made.iter().rposition(|&(index, count)| index + 1 < count);
            let Some(last) = open else { return };
            choices.made.truncate(last + 1);
            choices.made[last].0 += 1;
            choices.next = 0;
        }
    }

    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        if self.next == self.made.len() {
            self.made.push((0, values.len()));
        }
        self.next += 1;
        values[self.made[self.next - 1].0]
    }

    fn flag(&mut self) -> bool {
        self.pick(&[false, true])
    }

    /// Picks no range, or one that ends below or above [`BELOW`].
    fn ranges(&mut self) -> Vec<Range<Offset>> {
        let end = self.pick(&[None, Some(Offset(4)), Some(Offset(7))]);
        end.into_iter().map(|end| Offset(3)..end).collect()
    }

    fn marks(&mut self, uncommitted: i64) -> StoredMarks {
        let mark = |end: Offset| LogMark {
            segment: Offset::ZERO,
            position: 0,
            end,
            epoch: LeaderEpoch(1),
            epoch_start: Offset::ZERO,
            committed: end.plus(-uncommitted),
            followed_epoch: LeaderEpoch(2),
        };
        let (written, durable) = (self.pick(&AROUND_END), self.pick(&AROUND_END));
        StoredMarks { written: written.map(mark), durable: durable.map(mark) }
    }

    fn checkpoints(&mut self) -> LogCheckpoints {
        LogCheckpoints {
            recovery_point: self.pick(&AROUND_END),
            high_watermark: self.pick(&AROUND_END),
            tail: self.pick(&AROUND_END).map(|offset| TailMark {
                topic_id: TOPIC_ID,
                offset,
                segment: Offset::ZERO,
                position: 0,
                has_producers: false,
                largest_timestamp: Timestamp::NONE,
                largest_offset: Offset::NONE,
                epochs_checksum: None,
            }),
            ..LogCheckpoints::default()
        }
    }
}

/// Returns the highest end that any mark or checkpoint names.
fn highest_end(checkpoints: &LogCheckpoints, marks: StoredMarks) -> Option<Offset> {
    let others = marks.highest().map(|it| it.end).max(checkpoints.tail.map(|it| it.offset));
    others.max(checkpoints.recovery_point).max(checkpoints.high_watermark)
}

/// Decides the extent of a log that is scanned from its first segment on.
fn decide_extent(
    checkpoints: LogCheckpoints,
    marks: StoredMarks,
    page_cache: PageCache,
    found: &ScanFindings,
) -> EndEvidence {
    let recorded = RecordedOffsets::new(TOPIC_ID, &checkpoints, marks);
    let policy = ScanPolicy::decide::<SafeRecoveryRules>(&recorded, page_cache, found.first);
    let extent = LogExtent::decide(&recorded, policy, found);
    assert!([found.first, extent.start, extent.high_watermark, END].is_sorted(), "{extent:?}");
    assert!([found.first, extent.saved_end, extent.recovery_point, END].is_sorted(), "{extent:?}");
    EndEvidence { recorded, extent, files: found.files, reached: ReachedFile::Absent, marked: None }
}

#[test]
fn a_cut_is_a_loss_below_any_recorded_end_and_harmless_above_the_marks() {
    Choices::enumerate(|choices| {
        let uncommitted = choices.pick(&[0, 5]);
        let (checkpoints, marks) = (choices.checkpoints(), choices.marks(uncommitted));
        let page_cache = choices.pick(&[PageCache::Intact, PageCache::Unknown, PageCache::Lost]);
        let mut found = ScanFindings { end: END, ..ScanFindings::default() };
        found.had_segments = choices.flag();
        found.is_new = !found.had_segments && choices.flag();
        if found.had_segments && choices.flag() {
            let (end, later_segments) = choices.pick(&[(END, 0), (ABOVE, 0), (END, 1)]);
            let (path, may_be_missed) = (PathBuf::new(), false);
            found.files.ending = choices.pick(&[FileEnding::Unwritten, FileEnding::Broken]);
            found.cut = Some(LogDamage {
                path,
                position: 0,
                from: END,
                end,
                later_segments,
                may_be_missed,
            });
        }
        let case = decide_extent(checkpoints, marks, page_cache, &found);
        let (extent, incomplete) = (case.extent, case.decide().incomplete);

        let synced = marks.durable.map(|it| it.end).max(checkpoints.recovery_point);
        assert_eq!(extent.recovery_point, synced.unwrap_or_default().min(END), "{case:?}");
        let is_power_cut =
            page_cache == PageCache::Lost && marks.written.is_none() && marks.durable.is_some();
        let is_at_written_mark = marks.written.is_some_and(|it| it.end == END);
        let has_cut_batches =
            found.cut.as_ref().is_some_and(|cut| cut.end > END || cut.later_segments > 0);
        if highest_end(&checkpoints, marks) > Some(END) {
            assert_eq!(incomplete.and_then(|it| it.expected_end), Some(ABOVE), "{case:?}");
            assert_eq!(extent.missed_end.is_some(), found.cut.is_some(), "{case:?}");
        } else if is_at_written_mark || is_power_cut && found.had_segments {
            assert_eq!(incomplete, None, "{case:?}");
        } else if has_cut_batches || !found.had_segments && !found.is_new {
            assert!(incomplete.is_some(), "{case:?}");
        }
    });
}

#[test]
fn missing_records_are_a_gap_unless_retention_or_compaction_explains_them() {
    Choices::enumerate(|choices| {
        let checkpoints = LogCheckpoints {
            log_start: choices.pick(&[None, Some(Offset(2)), Some(BELOW), Some(ABOVE)]),
            high_watermark: choices.pick(&[None, Some(END)]),
            ..LogCheckpoints::default()
        };
        let files = RecoveryEvidence {
            gap: choices.pick(&[None, Some(Offset(8))]),
            has_reached_offset: choices.flag(),
            has_deleted_segments: choices.flag(),
            is_marked_incomplete: choices.flag(),
            ..RecoveryEvidence::default()
        };
        let orphan = choices.pick(&[None, Some(Offset(1)), Some(BELOW), Some(END)]);
        let found = ScanFindings {
            first: choices.pick(&[Offset::ZERO, Offset(2)]),
            end: END,
            files,
            damaged_records: choices.ranges(),
            empty_segments: choices.ranges(),
            orphan_indexes: orphan.into_iter().collect(),
            had_segments: true,
            is_compacted: choices.flag(),
            was_manifest_intact: choices.flag(),
            is_start_inherited: choices.flag(),
            ..ScanFindings::default()
        };
        let case = decide_extent(checkpoints, StoredMarks::default(), PageCache::Intact, &found);
        let LogExtent { start, high_watermark, gap, is_start_lost, .. } = case.extent;

        let lacks_segment = files.gap.is_some()
            || orphan.is_some_and(|base| (start..END).contains(&base))
            || found.empty_segments.iter().any(|it| it.end > start);
        let lacks_records = lacks_segment && !found.is_compacted
            || found.damaged_records.iter().any(|it| it.end > high_watermark);
        let starts_late = found.first > checkpoints.log_start.unwrap_or_default();
        if lacks_records || !starts_late || files.has_deleted_segments {
            assert_eq!(gap.is_some(), lacks_records, "{found:?} {case:?}");
        } else if files.has_reached_offset && !found.was_manifest_intact {
            assert_eq!(is_start_lost, orphan == Some(Offset(1)), "{found:?} {case:?}");
            let is_missing = is_start_lost || !found.is_start_inherited;
            assert_eq!(gap, is_missing.then_some(Offset::ZERO), "{found:?} {case:?}");
        }
    });
}

/// Picks the content of a file only if recovery would read it.
fn pick_end_evidence(choices: &mut Choices, checkpoints: &LogCheckpoints) -> EndEvidence {
    let (start, gap) = choices.pick(&[
        (BELOW, None),
        (END, None),
        (BELOW, Some(BELOW)),
        (BELOW, Some(Offset::ZERO)),
    ]);
    let extent = LogExtent {
        start,
        end: END,
        ending: choices.pick(&[FileEnding::Exact, FileEnding::Unwritten, FileEnding::Broken]),
        is_end_proven: choices.flag(),
        missed_end: choices.pick(&[None, Some(END), Some(ABOVE)]),
        gap,
        is_start_lost: gap == Some(Offset::ZERO),
        ..LogExtent::default()
    };
    let marked = choices.flag().then(|| {
        let marks = [(None, true), (Some(END), false), (Some(ABOVE.plus(1)), false)];
        let (expected_end, is_tail_lost) = choices.pick(&marks);
        IncompleteLog { expected_end, is_tail_lost, ..IncompleteLog::default() }
    });
    let files = RecoveryEvidence {
        has_reached_offset: true,
        is_marked_incomplete: marked.is_some(),
        is_trimmed: choices.flag(),
        ..RecoveryEvidence::default()
    };
    let recorded = RecordedOffsets::new(TOPIC_ID, checkpoints, choices.marks(0));
    let mut case = EndEvidence { recorded, extent, files, reached: ReachedFile::Absent, marked };
    if case.needs_reached_offset() {
        let states = match choices.pick(&AROUND_END) {
            Some(offset) => [ReachedOffset::Exactly(offset), ReachedOffset::AtLeast(offset)]
                .map(ReachedFile::Valid),
            None => [ReachedFile::Absent, ReachedFile::Damaged],
        };
        case.reached = choices.pick(&states);
    }
    case
}

/// The quick run lets one checkpoint stand for all, because only the highest counts.
#[test]
fn no_source_of_a_later_end_is_ignored_or_replaced_before_the_loss_is_recorded() {
    let (has_all_checkpoints, mut doubts) = (quick_or_long(false, true), Vec::<Doubt>::new());
    Choices::enumerate(|choices| {
        let checkpoints = if has_all_checkpoints {
            let log_start = choices.pick(&[None, Some(BELOW)]);
            LogCheckpoints { log_start, ..choices.checkpoints() }
        } else {
            LogCheckpoints { recovery_point: choices.pick(&AROUND_END), ..Default::default() }
        };
        let case = pick_end_evidence(choices, &checkpoints);
        let (extent, verdict) = (case.extent, case.decide());

        let mut former_end = highest_end(&checkpoints, case.recorded.marks).max(extent.missed_end);
        if let ReachedFile::Valid(reached) = case.reached {
            former_end = former_end.max(Some(reached.offset()));
        }
        let is_at_checkpoint =
            extent.ending == FileEnding::Exact && checkpoints.recovery_point == Some(END);
        if former_end > Some(END) || extent.gap.is_some() || extent.missed_end.is_some() {
            assert!(verdict.doubt.is_some() && verdict.records_end, "a silent loss: {case:?}");
        } else if extent.is_end_proven || extent.ending == FileEnding::Unwritten || is_at_checkpoint
        {
            assert_eq!(verdict.doubt, None, "a false alarm: {case:?}");
        }
        let (old, new) = (case.marked.unwrap_or_default(), verdict.incomplete.unwrap_or_default());
        let expected_end = former_end.max(old.expected_end).filter(|end| *end > END);
        assert_eq!((new.expected_end, new.gap), (expected_end, extent.gap), "{case:?}");
        assert!(case.marked.is_none() || verdict.incomplete.is_some(), "{case:?}");
        assert!(new.is_tail_lost == old.is_tail_lost || expected_end.is_some(), "{case:?}");
        assert!(!verdict.outdates_checkpoints || verdict.doubt.is_some(), "{case:?}");
        assert!(!verdict.records_start || !extent.is_start_lost, "{case:?}");
        let unseen = verdict.doubt.filter(|doubt| !doubts.contains(doubt));
        doubts.extend(unseen);
    });
    assert_eq!(doubts.len(), 6, "every kind of doubt occurs: {doubts:?}");
}
