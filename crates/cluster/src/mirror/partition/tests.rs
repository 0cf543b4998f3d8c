use milena_seeds::{Rng, quick_or_long};

use super::*;

const CONDITIONS: CopyConditions = CopyConditions {
    own_epoch: LeaderEpoch(100),
    source_epoch: LeaderEpoch(9),
    accepted_gap: None,
    follows_start: false,
    may_lack_tombstones: false,
    has_open_transaction: false,
};
const REPLACED: CopyAction = CopyAction::Stop(StopReason::Replaced);

fn batch(offsets: Range<i64>, epoch: i32) -> BatchHeader {
    BatchHeader {
        base_offset: Offset(offsets.start),
        end_offset: Offset(offsets.end),
        leader_epoch: LeaderEpoch(epoch),
        original_crc: Some(7),
    }
}

fn compacted(offsets: Range<i64>, epoch: i32) -> BatchHeader {
    BatchHeader { original_crc: None, ..batch(offsets, epoch) }
}

fn sent(batches: &[BatchHeader], high_watermark: i64) -> SourceResponse<'_> {
    SourceResponse::Batches { batches, high_watermark: Offset(high_watermark), is_exhaustive: true }
}

fn range(offsets: Range<i64>) -> SourceResponse<'static> {
    SourceResponse::Range { start: Offset(offsets.start), end: Offset(offsets.end) }
}

/// Takes an epoch and its end, first of the source and then of the mirror.
fn diverging(source: (i32, i64), own: (i32, i64)) -> SourceResponse<'static> {
    let end = |(epoch, end)| EpochEnd { epoch: LeaderEpoch(epoch), end_offset: Offset(end) };
    SourceResponse::Diverging { source: end(source), own: end(own) }
}

fn fetch(offset: i64, epoch: i32, is_probe: bool) -> SourceRequest {
    SourceRequest::Fetch { offset: Offset(offset), last_epoch: LeaderEpoch(epoch), is_probe }
}

fn append(count: usize, restart_at: Option<i64>) -> CopyAction {
    CopyAction::Append { batches: 0..count, restart_at: restart_at.map(Offset) }
}

fn blank(end: i64) -> PartitionMirror {
    let tip = LogTip { end_offset: Offset(end), last_epoch: LeaderEpoch::NONE, last_batch: None };
    PartitionMirror::begin(tip)
}

fn ending_with(last: BatchHeader) -> PartitionMirror {
    let BatchHeader { end_offset, leader_epoch: last_epoch, .. } = last;
    PartitionMirror::begin(LogTip { end_offset, last_epoch, last_batch: Some(last) })
}

/// A mirror that ends at offset 10 in epoch 4, and has compared its last batch.
fn copying() -> PartitionMirror {
    let mut mirror = ending_with(batch(5..10, 4));
    assert_eq!(step(&mut mirror, sent(&[batch(5..10, 4)], 10)), CopyAction::Continue);
    mirror
}

fn step(mirror: &mut PartitionMirror, response: SourceResponse<'_>) -> CopyAction {
    mirror.step(response, &CONDITIONS)
}

/// Returns OFFSET_OUT_OF_RANGE for a fetch, and the source's offsets for the next request.
fn locate(
    mirror: &mut PartitionMirror,
    offsets: Range<i64>,
    conditions: &CopyConditions,
) -> CopyAction {
    assert_eq!(mirror.step(SourceResponse::OutOfRange, conditions), CopyAction::Continue);
    assert_eq!(mirror.request(), SourceRequest::Range);
    mirror.step(range(offsets), conditions)
}

fn is_invalid(action: &CopyAction) -> bool {
    matches!(action, CopyAction::Stop(StopReason::InvalidResponse { .. }))
}

#[test]
fn it_compares_the_last_batch_and_then_fetches_with_its_epoch() {
    assert_eq!(ending_with(batch(5..10, 4)).request(), fetch(5, -1, true));
    let mut mirror = copying();
    assert_eq!((mirror.request(), mirror.confirmed_in()), (fetch(10, 4, false), None));
    assert_eq!(step(&mut mirror, sent(&[batch(10..12, 4), batch(12..13, 6)], 13)), append(2, None));
    mirror.advance(Offset(13), LeaderEpoch(6), Some(batch(12..13, 6)));
    assert_eq!(mirror.request(), fetch(13, 6, false));
    assert_eq!(mirror.confirmed_in(), Some(CONDITIONS.source_epoch));
}

#[test]
fn a_last_batch_that_was_compacted_or_deleted_is_left_to_the_epochs() {
    let (rewritten, later) = ([compacted(5..10, 4)], [batch(12..13, 4)]);
    let deleted = SourceResponse::OutOfRange;
    for response in [sent(&rewritten, 13), sent(&later, 13), sent(&[], 13), deleted] {
        let mut mirror = ending_with(batch(5..10, 4));
        assert_eq!(step(&mut mirror, response), CopyAction::Continue);
        assert_eq!(mirror.request(), fetch(10, 4, false), "{response:?}");
    }
}

#[test]
fn a_response_that_others_have_filled_proves_nothing() {
    let filled =
        SourceResponse::Batches { batches: &[], high_watermark: Offset(20), is_exhaustive: false };
    let mut mirror = ending_with(batch(5..10, 4));
    step(&mut mirror, filled);
    assert_eq!(mirror.request(), fetch(5, -1, true));
    let mut mirror = copying();
    step(&mut mirror, filled);
    assert_eq!(mirror.gap_end(), None);
    step(&mut mirror, sent(&[], 20));
    assert_eq!(mirror.gap_end(), Some(Offset(20)));
}

#[test]
fn another_last_batch_stops_it_where_the_epochs_say() {
    let other_bytes = BatchHeader { original_crc: Some(8), ..batch(5..10, 4) };
    for other in [other_bytes, batch(5..9, 4), compacted(4..10, 4)] {
        let mut mirror = ending_with(batch(5..10, 4));
        step(&mut mirror, sent(&[other], 20));
        assert_eq!(mirror.request(), fetch(10, 4, true));
        assert_eq!(step(&mut mirror.clone(), sent(&[batch(10..11, 4)], 20)), REPLACED);
        assert_eq!(step(&mut mirror, diverging((4, 3), (4, 10))), diverged(Offset(3)));
    }
}

#[test]
fn a_divergence_is_traced_through_epochs_that_only_one_log_has() {
    let mut mirror = copying();
    step(&mut mirror, sent(&[], 10));
    assert_eq!(step(&mut mirror, diverging((3, 12), (2, 6))), CopyAction::Continue);
    assert_eq!((mirror.request(), mirror.confirmed_in()), (fetch(6, 2, true), None));
    assert_eq!(step(&mut mirror.clone(), sent(&[batch(6..7, 3)], 12)), diverged(Offset(6)));
    assert_eq!(step(&mut mirror, diverging((1, 4), (1, 5))), diverged(Offset(4)));
}

#[test]
fn a_divergence_below_the_log_start_is_not_above_the_end_of_the_sources_epoch() {
    let mut mirror = copying();
    step(&mut mirror, diverging((3, 2), (-1, 5)));
    assert_eq!(step(&mut mirror, sent(&[], 2)), diverged(Offset(2)));
}

#[test]
fn a_divergence_that_no_cut_would_remove_is_a_replacement() {
    assert_eq!(step(&mut copying(), diverging((3, 12), (3, 10))), REPLACED);
    let mut mirror = copying();
    step(&mut mirror, diverging((3, 12), (-1, 10)));
    assert_eq!(step(&mut mirror, sent(&[], 12)), REPLACED);
}

#[test]
fn a_source_that_has_lost_its_history_is_a_replacement() {
    assert_eq!(locate(&mut copying(), 0..3, &CONDITIONS), REPLACED);
    assert_eq!(step(&mut copying(), sent(&[batch(8..12, 4)], 12)), REPLACED);
}

#[test]
fn after_an_epoch_that_fell_it_fetches_with_the_sources_epoch() {
    let mut mirror = copying();
    assert_eq!(step(&mut mirror, sent(&[batch(10..11, 2)], 11)), append(1, None));
    mirror.advance(Offset(11), LeaderEpoch(4), Some(batch(10..11, 2)));
    let mut restarted = PartitionMirror::begin(mirror.tip());
    step(&mut restarted, sent(&[batch(10..11, 2)], 11));
    for mut mirror in [mirror, restarted] {
        assert_eq!(mirror.request(), fetch(11, 2, false));
        assert_eq!(step(&mut mirror, diverging((2, 10), (2, 3))), REPLACED);
    }
}

/// Two unclean elections can bring back an older branch of the log.
#[test]
fn a_compacted_batch_of_a_lower_epoch_is_not_taken_for_the_last_one() {
    let mut mirror = ending_with(batch(5..10, 4));
    step(&mut mirror, sent(&[compacted(5..10, 3)], 10));
    assert_eq!(mirror.request(), fetch(10, 4, false));
}

#[test]
fn a_source_without_epochs_is_copied() {
    let conditions = CopyConditions { source_epoch: LeaderEpoch::NONE, ..CONDITIONS };
    let mut mirror = ending_with(batch(5..10, 0));
    mirror.step(sent(&[compacted(5..10, -1)], 11), &conditions);
    assert_eq!(mirror.request(), fetch(10, -1, false));
    assert_eq!(mirror.step(sent(&[batch(10..11, -1)], 11), &conditions), append(1, None));
}

#[test]
fn batches_wait_until_the_mirrors_epoch_is_above_theirs() {
    let conditions = CopyConditions { own_epoch: LeaderEpoch(6), ..CONDITIONS };
    let batches = [batch(10..11, 5), batch(11..12, 6)];
    let mut mirror = copying();
    assert_eq!(mirror.step(sent(&batches, 12), &conditions), append(1, None));
    mirror.advance(Offset(11), LeaderEpoch(5), Some(batches[0]));
    assert_eq!(mirror.step(sent(&batches[1..], 12), &conditions), CopyAction::AwaitEpoch);
}

#[test]
fn a_blank_log_starts_where_the_source_does() {
    assert_eq!(step(&mut blank(0), sent(&[batch(0..3, 0)], 3)), append(1, None));
    assert_eq!(locate(&mut blank(0), 50..50, &CONDITIONS), append(0, Some(50)));
    let mut mirror = blank(0);
    assert_eq!(locate(&mut mirror, 50..60, &CONDITIONS), CopyAction::Continue);
    assert_eq!(mirror.request(), fetch(50, -1, false));
    assert_eq!(step(&mut mirror, sent(&[batch(50..60, 1)], 60)), append(1, Some(50)));
}

#[test]
fn a_start_inside_a_batch_takes_the_whole_batch() {
    let mut located = blank(0);
    locate(&mut located, 50..60, &CONDITIONS);
    for mut mirror in [located, blank(50)] {
        assert_eq!(step(&mut mirror, sent(&[batch(45..60, 1)], 60)), append(1, Some(45)));
    }
}

#[test]
fn retention_that_overtakes_it_stops_it() {
    let gap = |from| StopReason::Gap { from, end: 50, has_open_transaction: false };
    assert_eq!(locate(&mut copying(), 50..60, &CONDITIONS), CopyAction::Stop(gap(10)));
    assert_eq!(locate(&mut blank(20), 50..60, &CONDITIONS), CopyAction::Stop(gap(20)));
}

#[test]
fn a_log_that_follows_the_start_begins_again_there_even_in_a_transaction() {
    let follows = CopyConditions { follows_start: true, has_open_transaction: true, ..CONDITIONS };
    assert_eq!(locate(&mut copying(), 50..50, &follows), append(0, Some(50)));
    for (base, expected) in [(48, append(1, Some(48))), (9, REPLACED)] {
        let mut mirror = copying();
        assert_eq!(locate(&mut mirror, 50..60, &follows), CopyAction::Continue);
        assert_eq!(mirror.step(sent(&[batch(base..60, 5)], 60), &follows), expected);
    }
}

#[test]
fn a_gap_is_skipped_only_where_it_was_accepted_and_outside_transactions() {
    let accepted = CopyConditions { accepted_gap: Some(Offset(10)), ..CONDITIONS };
    let mut mirror = copying();
    assert_eq!(locate(&mut mirror, 50..60, &accepted), CopyAction::Continue);
    assert_eq!((mirror.request(), mirror.gap_end()), (fetch(50, -1, false), Some(Offset(50))));
    assert_eq!(mirror.step(sent(&[batch(48..60, 5)], 60), &accepted), append(1, None));

    let elsewhere = CopyConditions { accepted_gap: Some(Offset(9)), ..CONDITIONS };
    for conditions in [elsewhere, CopyConditions { has_open_transaction: true, ..accepted }] {
        let CopyConditions { has_open_transaction, .. } = conditions;
        let gap = StopReason::Gap { from: 10, end: 50, has_open_transaction };
        assert_eq!(locate(&mut copying(), 50..60, &conditions), CopyAction::Stop(gap));
    }
}

/// Kafka does so when its remote tier lacks a segment.
#[test]
fn a_source_that_rejects_its_own_log_start_is_not_asked_without_a_pause() {
    let mut mirror = blank(0);
    assert_eq!(locate(&mut mirror, 50..60, &CONDITIONS), CopyAction::Continue);
    assert_eq!(locate(&mut mirror, 55..60, &CONDITIONS), CopyAction::Continue);
    assert!(is_invalid(&locate(&mut mirror, 55..60, &CONDITIONS)));
}

#[test]
fn compaction_stops_it_only_after_a_long_lag() {
    let lagged = CopyConditions { may_lack_tombstones: true, ..CONDITIONS };
    let missed = CopyAction::Stop(StopReason::MissedTombstones { has_open_transaction: false });
    for first in [batch(15..20, 4), compacted(10..20, 4)] {
        assert_eq!(step(&mut copying(), sent(&[first], 20)), append(1, None));
        assert_eq!(blank(0).step(sent(&[first], 20), &lagged), append(1, None));
        assert_eq!(copying().step(sent(&[first], 20), &lagged), missed);
    }
    assert_eq!(copying().step(sent(&[batch(10..20, 4)], 20), &lagged), append(1, None));
}

/// Kafka notes the high watermark for its response first, and then reads up to the current one.
#[test]
fn a_batch_above_the_high_watermark_is_fetched_again_once() {
    let mut mirror = copying();
    for offset in 10..13 {
        let next = [batch(offset..offset + 1, 4)];
        assert_eq!(step(&mut mirror, sent(&next, offset)), CopyAction::Continue);
        assert!(is_invalid(&step(&mut mirror.clone(), sent(&next, offset))));
        assert_eq!(step(&mut mirror, sent(&next, offset + 1)), append(1, None));
        mirror.advance(Offset(offset + 1), LeaderEpoch(4), Some(next[0]));
    }
}

#[test]
fn implausible_responses_stop_it() {
    let far = 11 + MAX_GAP;
    for first in [batch(10..10, 4), batch(far..far + 1, 4), batch(10..11, 10)] {
        assert!(is_invalid(&step(&mut copying(), sent(&[first], i64::MAX))), "{first:?}");
    }
    assert!(is_invalid(&step(&mut blank(5), sent(&[batch(-1..9, 0)], 9))));
    assert!(is_invalid(&step(&mut copying(), diverging((7, 3), (4, 10)))));
    assert!(is_invalid(&locate(&mut blank(0), i64::MAX..i64::MAX, &CONDITIONS)));
    let accepted = CopyConditions { accepted_gap: Some(Offset(10)), ..CONDITIONS };
    assert!(is_invalid(&locate(&mut copying(), far..far, &accepted)));
}

#[test]
fn the_batches_before_a_disordered_one_are_appended() {
    let batches = [batch(10..12, 4), batch(11..13, 4)];
    assert_eq!(step(&mut copying(), sent(&batches, 13)), append(1, None));
}

/// Mostly an offset close to `near`, and sometimes an extreme one.
fn any_offset(rng: &mut Rng, near: Offset) -> i64 {
    let extremes = [i64::MIN, -1, 0, MAX_GAP, MAX_OFFSET.0 - 2, i64::MAX];
    match rng.one_in(12) {
        true => extremes[rng.index(extremes.len())],
        false => near.0.saturating_add([-2, -1, 0, 0, 0, 1, 1, 3][rng.index(8)]),
    }
}

fn any_epoch(rng: &mut Rng) -> i32 {
    [i32::MIN, -1, 0, 1, 2, 3, 4, 9, 10, i32::MAX][rng.index(10)]
}

fn any_batches(rng: &mut Rng, mut next: Offset) -> Vec<BatchHeader> {
    let count = rng.below(4);
    let any = |_| {
        let base = any_offset(rng, next);
        next = Offset(any_offset(rng, Offset(base.saturating_add(1))));
        let original_crc = [None, Some(7), Some(8)][rng.index(3)];
        BatchHeader { original_crc, ..batch(base..next.0, any_epoch(rng)) }
    };
    (0..count).map(any).collect()
}

#[test]
fn no_responses_make_it_append_out_of_order_or_overflow() {
    let mut appended = 0;
    for seed in 0..quick_or_long(500, 50_000) {
        let (rng, mut mirror) = (&mut Rng::new(seed), blank(0));
        for _ in 0..100 {
            let tip = mirror.tip();
            let near = match mirror.request() {
                SourceRequest::Fetch { offset, .. } => offset,
                SourceRequest::Range => tip.end_offset,
            };
            assert!((Offset::ZERO..=MAX_OFFSET).contains(&near), "seed {seed}: {mirror:?}");
            let batches = any_batches(rng, near);
            let (one, other) = (any_offset(rng, near), any_offset(rng, near));
            let high_watermark = one.saturating_add(3);
            let response = match rng.below(8) {
                0 => SourceResponse::OutOfRange,
                1 | 2 => range(one..other),
                3 => diverging((any_epoch(rng), one), (any_epoch(rng), other)),
                _ => sent(&batches, high_watermark),
            };
            let conditions = CopyConditions {
                own_epoch: LeaderEpoch(4),
                accepted_gap: rng.one_in(2).then_some(tip.end_offset),
                may_lack_tombstones: rng.one_in(5),
                ..CONDITIONS
            };
            match mirror.step(response, &conditions) {
                CopyAction::Append { batches: taken, restart_at } => {
                    assert!(restart_at.is_none() || mirror.is_blank(), "seed {seed}");
                    let (mut end, mut epoch) =
                        (restart_at.unwrap_or(tip.end_offset), tip.last_epoch);
                    for batch in &batches[taken.clone()] {
                        let BatchHeader { base_offset, end_offset, leader_epoch, .. } = *batch;
                        let gap = base_offset.0 - end.0;
                        assert!((0..=2 * MAX_GAP).contains(&gap), "seed {seed}: {batch:?}");
                        assert!(base_offset < end_offset, "seed {seed}: {batch:?}");
                        assert!(end_offset.0 <= high_watermark, "seed {seed}: {batch:?}");
                        assert!(leader_epoch < conditions.own_epoch, "seed {seed}: {batch:?}");
                        (end, epoch) = (end_offset, epoch.max(leader_epoch).max(LeaderEpoch(0)));
                        appended += 1;
                    }
                    mirror.advance(end, epoch, batches[taken].last().copied());
                }
                CopyAction::Stop(reason) => {
                    if let StopReason::Diverged { offset } = reason {
                        assert!((0..tip.end_offset.0).contains(&offset), "seed {seed}: {offset}");
                    }
                    assert_eq!(mirror.confirmed_in(), None, "seed {seed}");
                    mirror = PartitionMirror::begin(tip);
                }
                CopyAction::Continue | CopyAction::AwaitEpoch => {}
            }
        }
    }
    assert!(appended > 500, "only {appended} batches were appended");
}
