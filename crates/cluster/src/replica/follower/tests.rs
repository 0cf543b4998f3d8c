//! A follower, step by step.

use super::*;

const LEADER: LeaderAndEpoch = LeaderAndEpoch { leader: NodeId(1), epoch: LeaderEpoch(5) };

/// A log of offsets 0–9 with the last record in epoch 4 and the high watermark at 6.
fn position() -> LogPosition {
    LogPosition {
        start_offset: Offset::ZERO,
        end_offset: Offset(10),
        last_epoch: LeaderEpoch(4),
        high_watermark: Offset(6),
        followed_epoch: LEADER.epoch,
    }
}

/// A log without records or epochs.
fn blank(start: i64) -> LogPosition {
    LogPosition {
        start_offset: Offset(start),
        end_offset: Offset(start),
        last_epoch: LeaderEpoch::NONE,
        high_watermark: Offset(start),
        ..position()
    }
}

fn follower() -> PartitionFollower {
    PartitionFollower::begin(LEADER, position(), &mut Vec::new())
}

fn step(follower: &mut PartitionFollower, input: FollowerInput) -> Vec<FollowerOutput> {
    let mut outputs = Vec::new();
    follower.step(input, &mut outputs);
    outputs
}

fn fetched(follower: &mut PartitionFollower, response: ReplicaFetchResult) -> Vec<FollowerOutput> {
    let epoch = follower.leadership().epoch;
    step(follower, FollowerInput::Fetched { epoch, response })
}

fn records(base: i64, end: i64, epoch: i32, high_watermark: i64) -> ReplicaFetchResult {
    ReplicaFetchResult::Records {
        base_offset: Offset(base),
        end_offset: Offset(end),
        last_epoch: LeaderEpoch(epoch),
        high_watermark: Offset(high_watermark),
        log_start_offset: Offset::ZERO,
    }
}

fn failure(code: ErrorCode, log_start_offset: Offset) -> ReplicaFetchResult {
    ReplicaFetchResult::Error { code, log_start_offset }
}

fn end(epoch: i32, end_offset: i64) -> EpochEnd {
    EpochEnd { epoch: LeaderEpoch(epoch), end_offset: Offset(end_offset) }
}

fn fetch(offset: i64, epoch: i32) -> FollowerOutput {
    FollowerOutput::Fetch {
        from: LEADER,
        fetch_offset: Offset(offset),
        last_epoch: LeaderEpoch(epoch),
    }
}

/// A restart must not truncate acknowledged records above the follower's high watermark (KIP-101).
#[test]
fn it_begins_at_its_end_and_not_at_its_high_watermark() {
    let mut outputs = Vec::new();
    let _ = PartitionFollower::begin(LEADER, position(), &mut outputs);
    assert_eq!(outputs, [fetch(10, 4)]);
}

#[test]
fn it_cuts_to_where_the_epochs_agree() {
    let mut same = follower();
    assert_eq!(
        fetched(&mut same, ReplicaFetchResult::Diverging(end(4, 8))),
        [FollowerOutput::FindEpoch(end(4, 8))]
    );
    let found = FollowerInput::FoundEpoch { leader: end(4, 8), own: end(4, 10) };
    assert_eq!(step(&mut same, found), [FollowerOutput::Truncate(Offset(8))]);
    assert_eq!(fetched(&mut same, records(10, 12, 5, 9)), [], "a truncation is in progress");
    let cut = LogPosition { end_offset: Offset(8), ..position() };
    assert_eq!(step(&mut same, FollowerInput::Truncated(cut)), [fetch(8, 4)]);

    // The leader's epoch 3 is not in this log; its highest epoch below that is 2.
    let mut other = follower();
    fetched(&mut other, ReplicaFetchResult::Diverging(end(3, 9)));
    let found = FollowerInput::FoundEpoch { leader: end(3, 9), own: end(2, 7) };
    assert_eq!(step(&mut other, found), [FollowerOutput::Truncate(Offset(7))]);
}

/// After truncating below its high watermark, a follower must not serve reads beyond its log end.
#[test]
fn the_high_watermark_stays_within_the_log() {
    let mut follower = follower();
    fetched(&mut follower, ReplicaFetchResult::Diverging(end(4, 4)));
    step(&mut follower, FollowerInput::FoundEpoch { leader: end(4, 4), own: end(4, 10) });
    let cut = LogPosition { end_offset: Offset(4), ..position() };
    step(&mut follower, FollowerInput::Truncated(LogPosition { high_watermark: Offset(4), ..cut }));
    assert_eq!(follower.high_watermark(), Offset(4));
    let outputs = fetched(&mut follower, records(4, 12, 5, 99));
    assert_eq!(
        outputs,
        [FollowerOutput::Append, FollowerOutput::AdvanceHighWatermark(Offset(12)), fetch(12, 5)]
    );
    let outputs = fetched(&mut follower, records(12, 12, -1, 7));
    assert_eq!(outputs, [fetch(12, 5)], "it never decreases");
}

/// Records from a deposed leader must not be appended after a leader change.
#[test]
fn a_response_of_another_epoch_is_ignored() {
    let mut follower = follower();
    let next = LeaderAndEpoch { leader: NodeId(2), epoch: LeaderEpoch(6) };
    let outputs = step(&mut follower, FollowerInput::Follow(next));
    assert!(matches!(outputs[..], [FollowerOutput::Fetch { from, .. }] if from == next));
    let late = FollowerInput::Fetched { epoch: LeaderEpoch(5), response: records(10, 12, 5, 12) };
    assert_eq!(step(&mut follower, late), []);
    assert_eq!(step(&mut follower, FollowerInput::Follow(LEADER)), [], "epochs never decrease");
}

/// A corrupt or misdirected response must not produce overlapping offsets.
#[test]
fn records_have_to_follow_the_log() {
    let responses = [records(8, 12, 5, 12), records(10, 12, 3, 12), records(10, 12, 6, 12)];
    for response in responses.into_iter().chain([ReplicaFetchResult::Disordered]) {
        let outputs = fetched(&mut follower(), response);
        assert_eq!(outputs, [FollowerOutput::Reject(LeaderDamage::InvalidBatches)], "{response:?}");
    }
}

/// A follower that was down for longer than the retention time must still catch up.
#[test]
fn it_is_reset_to_the_leaders_log_start() {
    let mut follower = follower();
    let gone = failure(ErrorCode::OFFSET_OUT_OF_RANGE, Offset(50));
    assert_eq!(fetched(&mut follower, gone), [FollowerOutput::StartAt(Offset(50))]);
    assert_eq!(step(&mut follower, FollowerInput::Truncated(blank(50))), [fetch(50, -1)]);
    let passing = failure(ErrorCode::NOT_LEADER_OR_FOLLOWER, Offset::NONE);
    assert_eq!(fetched(&mut follower, passing), [FollowerOutput::BackOff]);
}

/// Granting the permission starts no new leader epoch, which a failed follower would wait for.
#[test]
fn a_denied_fetch_is_retried() {
    let denied = failure(ErrorCode::TOPIC_AUTHORIZATION_FAILED, Offset::NONE);
    assert_eq!(fetched(&mut follower(), denied), [FollowerOutput::BackOff]);
}

/// After DeleteRecords, a leader's log may start within a batch. A new follower must accept that
/// batch without serving the deleted records.
#[test]
fn an_empty_log_begins_with_a_whole_batch() {
    let at = Offset(50);
    let mut follower = PartitionFollower::begin(LEADER, blank(50), &mut Vec::new());
    let response = ReplicaFetchResult::Records {
        base_offset: Offset(45),
        end_offset: Offset(55),
        last_epoch: LeaderEpoch(4),
        high_watermark: Offset(55),
        log_start_offset: at,
    };
    let outputs = fetched(&mut follower, response);
    let raised =
        [FollowerOutput::AdvanceHighWatermark(Offset(55)), FollowerOutput::AdvanceLogStart(at)];
    assert_eq!(outputs, [&[FollowerOutput::Append], &raised[..], &[fetch(55, 4)]].concat());
    let below = fetched(&mut follower, records(50, 60, 5, 55));
    assert_eq!(below, [FollowerOutput::Reject(LeaderDamage::InvalidBatches)]);
}

/// A follower whose records were all deleted may follow a leader that was elected without them. It
/// must fetch the records that this leader wrote at the same offsets.
#[test]
fn a_log_that_starts_after_the_leaders_end_is_reset() {
    let empty = LogPosition { start_offset: Offset(10), ..position() };
    let mut outputs = Vec::new();
    let mut follower = PartitionFollower::begin(LEADER, empty, &mut outputs);
    assert_eq!(outputs, [fetch(10, 4)]);
    let leader = end(4, 7);
    let found = fetched(&mut follower, ReplicaFetchResult::Diverging(leader));
    assert_eq!(found, [FollowerOutput::FindEpoch(leader)]);
    let found = step(&mut follower, FollowerInput::FoundEpoch { leader, own: end(4, 10) });
    assert_eq!(found, [FollowerOutput::StartAt(Offset(7))]);
}

/// A log that was emptied for an earlier leader must follow a leader with a shorter log, without
/// missing its first records.
#[test]
fn a_blank_log_begins_where_its_leader_does() {
    let out_of_range = failure(ErrorCode::OFFSET_OUT_OF_RANGE, Offset(0));
    for response in [out_of_range, records(100, 105, 5, 105), records(100, 100, -1, 50)] {
        let mut follower = PartitionFollower::begin(LEADER, blank(100), &mut Vec::new());
        assert_eq!(fetched(&mut follower, response), [FollowerOutput::StartAt(Offset(0))]);
        assert_eq!(step(&mut follower, FollowerInput::Truncated(blank(0))), [fetch(0, -1)]);
    }
}

#[test]
fn it_records_the_epoch_of_a_leader_that_accepts_its_log() {
    let earlier = LogPosition { followed_epoch: LeaderEpoch(4), ..position() };
    let mut follower = PartitionFollower::begin(LEADER, earlier, &mut Vec::new());
    let rejected = failure(ErrorCode::NOT_LEADER_OR_FOLLOWER, Offset::NONE);
    assert_eq!(fetched(&mut follower, rejected), [FollowerOutput::BackOff]);
    let outputs = fetched(&mut follower, records(10, 10, -1, 6));
    assert_eq!(outputs, [FollowerOutput::RecordFollowedEpoch(LEADER.epoch), fetch(10, 4)]);
    assert_eq!(fetched(&mut follower, records(10, 10, -1, 6)), [fetch(10, 4)]);
}

#[test]
fn a_replica_in_sync_keeps_its_committed_records_until_the_next_epoch() {
    let diverge_at = |follower: &mut PartitionFollower, offset| {
        fetched(follower, ReplicaFetchResult::Diverging(end(4, offset)));
        step(follower, FollowerInput::FoundEpoch { leader: end(4, offset), own: end(4, 10) })
    };
    let mut follower = follower();
    step(&mut follower, FollowerInput::InSync(LEADER.epoch));
    let rejected = FollowerOutput::Reject(LeaderDamage::LacksCommitted(Offset(5)));
    assert_eq!(diverge_at(&mut follower, 5), [rejected]);
    assert_eq!(diverge_at(&mut follower.clone(), 6), [FollowerOutput::Truncate(Offset(6))]);
    step(&mut follower, FollowerInput::Follow(LeaderAndEpoch { epoch: LeaderEpoch(6), ..LEADER }));
    step(&mut follower, FollowerInput::InSync(LEADER.epoch));
    assert_eq!(diverge_at(&mut follower, 5), [FollowerOutput::Truncate(Offset(5))]);
}

#[test]
fn records_of_an_epoch_that_no_leader_had_are_fetched_again() {
    let damaged = LogPosition { last_epoch: LeaderEpoch(68), ..position() };
    let mut follower = PartitionFollower::begin(LEADER, damaged, &mut Vec::new());
    let unknown_epoch = failure(ErrorCode::OFFSET_OUT_OF_RANGE, Offset::NONE);
    assert_eq!(fetched(&mut follower, unknown_epoch), [FollowerOutput::FindEpoch(end(5, 10))]);
    let found = FollowerInput::FoundEpoch { leader: end(5, 10), own: end(4, 9) };
    assert_eq!(step(&mut follower, found), [FollowerOutput::Truncate(Offset(9))]);
}

/// The outputs after a failed append are not executed.
#[test]
fn deleted_records_free_their_space_before_new_ones_are_appended() {
    let response = ReplicaFetchResult::Records {
        base_offset: Offset(10),
        end_offset: Offset(12),
        last_epoch: LEADER.epoch,
        high_watermark: Offset(10),
        log_start_offset: Offset(10),
    };
    let expected = [
        FollowerOutput::AdvanceHighWatermark(Offset(10)),
        FollowerOutput::AdvanceLogStart(Offset(10)),
        FollowerOutput::Append,
        fetch(12, 5),
    ];
    assert_eq!(fetched(&mut follower(), response), expected);
}
