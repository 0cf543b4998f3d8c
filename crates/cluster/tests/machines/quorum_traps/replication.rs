//! Fetching, truncation, commits and snapshots.

use std::time::Duration;

use bytes::Bytes;
use milena_cluster::quorum::{
    BeginQuorumEpochRequest, LogGeneration, QuorumEnvelope, QuorumFetchResult, QuorumInput,
    QuorumMembership, QuorumMessage, QuorumOutput, QuorumRequest, QuorumState, ResponseBody,
    RestoredMember, SnapshotChunk, SnapshotId,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

use super::fixture::{
    MemberFixture, batch, batches, elected_leader, fetches, follower, key, log, restarted,
    restored, sent, state, voters,
};

#[test]
fn a_follower_waits_for_a_snapshot_chunk_only_while_it_arrives() {
    let (mut member, fetch) = follower();
    let snapshot = SnapshotId { end_offset: Offset(50), epoch: LeaderEpoch(5) };
    let too_far = ResponseBody::Fetch(QuorumFetchResult::Snapshot(snapshot));
    let outputs = member.respond(&fetch, 5, 1, ErrorCode::NONE, too_far);
    let (leader, correlation) =
        sent(&outputs, |request| matches!(request, QuorumRequest::FetchSnapshot(_)))[0];
    for _ in 0..10 {
        assert!(member.wait(Duration::from_secs(1)).is_empty());
        assert!(member.step(QuorumInput::Arriving(leader, correlation)).is_empty());
    }
    for _ in 0..3 {
        member.wait(Duration::from_millis(900));
        member.step(QuorumInput::Arriving(fetch.0, fetch.1));
    }
    assert_eq!(member.role(), "prospective", "an earlier request shows nothing");
}

/// A restarted leader reports the end of its snapshot until it has committed in its own epoch.
#[test]
fn a_high_watermark_of_an_earlier_epoch_ends_no_catch_up() {
    let state = QuorumState { is_catching_up: true, ..state(5, 1) };
    let mut member = MemberFixture::new(RestoredMember { state, ..restored(2, &[1, 2, 3]) });
    let mut fetch = fetches(&member.step(QuorumInput::Tick))[0];
    for (base, end, epoch, is_catching_up) in [(0, 10, 4, true), (10, 20, 5, false)] {
        member.respond(&fetch, 5, 1, ErrorCode::NONE, batches(end, vec![batch(base, end, epoch)]));
        fetch = fetches(&member.flush())[0];
        assert_eq!(member.machine.state().is_catching_up, is_catching_up, "at offset {end}");
    }
}

/// A duplicate of an old response must not truncate committed records.
#[test]
fn a_stale_response_truncates_nothing() {
    let (mut member, first) = follower();
    let diverging = ResponseBody::Fetch(QuorumFetchResult::Diverging {
        epoch: LeaderEpoch(4),
        end_offset: Offset(6),
    });
    let taken = member.respond(&first, 5, 1, ErrorCode::NONE, batches(4, vec![batch(10, 12, 5)]));
    assert!(
        matches!(taken[..], [QuorumOutput::Commit(Offset(4)), QuorumOutput::AppendReplicated(_)])
            || matches!(
                taken[..],
                [QuorumOutput::AppendReplicated(_), QuorumOutput::Commit(Offset(4))]
            )
    );
    let second = fetches(&member.flush())[0];
    assert!(member.respond(&first, 5, 1, ErrorCode::NONE, diverging.clone()).is_empty());
    assert_eq!(member.machine.log_end_offset(), Offset(12));
    let other_peer = (NodeId(3), second.1);
    assert!(member.respond(&other_peer, 5, 1, ErrorCode::NONE, diverging).is_empty());
}

/// A fetch that probes for a leader must not count unsynced records as replicated, since a power
/// cut can remove them.
#[test]
fn a_fetch_never_claims_unsynced_records() {
    let mut member = MemberFixture::new(restarted(9, &[1, 2, 3]));
    let requested = fetches(&member.step(QuorumInput::Tick))[0];
    let nothing = ResponseBody::Fetch(QuorumFetchResult::Nothing);
    let outputs = member.respond(&requested, 5, 1, ErrorCode::NOT_LEADER_OR_FOLLOWER, nothing);
    let fetch = fetches(&outputs)[0];
    let outputs = member.respond(&fetch, 5, 1, ErrorCode::NONE, batches(4, vec![batch(10, 12, 5)]));
    assert!(fetches(&outputs).is_empty(), "not before the sync");
    let outputs = member.wait(Duration::from_secs(10));
    assert!(!fetches(&outputs).is_empty());
    for output in outputs {
        if let QuorumOutput::Send(QuorumEnvelope {
            message: QuorumMessage::Request(QuorumRequest::Fetch(request)),
            ..
        }) = output
        {
            assert_eq!(request.fetch_offset, Offset(10));
        }
    }
}

/// A snapshot must not contain records that a power cut can remove from the log.
#[test]
#[should_panic(expected = "a snapshot above the high watermark")]
fn no_snapshot_ends_above_the_high_watermark() {
    let (mut member, fetch) = follower();
    member.respond(&fetch, 5, 1, ErrorCode::NONE, batches(12, vec![batch(10, 12, 5)]));
    assert_eq!(member.machine.high_watermark(), Some(Offset(10)), "the rest is not synced");
    let snapshot = SnapshotId { end_offset: Offset(12), epoch: LeaderEpoch(5) };
    member.step(QuorumInput::SnapshotTaken { newest: snapshot, base: Some(snapshot) });
}

/// Otherwise, such replicas would fetch all metadata each time the leader writes a snapshot.
#[test]
fn a_replica_that_lags_a_little_is_served_from_the_log() {
    let mut member = MemberFixture::new(RestoredMember { log: log(5, 10), ..restored(1, &[1]) });
    member.wait(Duration::from_secs(1));
    member.flush();
    let epoch = member.machine.epoch();
    let id = |end, epoch| SnapshotId { end_offset: Offset(end), epoch };
    let (older, newer) = (id(10, LeaderEpoch(5)), id(member.machine.log_end_offset().0, epoch));
    assert_eq!(member.machine.high_watermark(), Some(newer.end_offset));
    member.step(QuorumInput::SnapshotTaken { newest: older, base: None });
    member.step(QuorumInput::SnapshotTaken { newest: newer, base: Some(older) });
    let sent = member.fetched(2, 10, 5);
    assert!(matches!(sent[..], [.., QuorumOutput::SendBatches(_, Offset(10), ..)]), "{sent:?}");
    let sent = format!("{:?}", member.fetched(2, 9, 5));
    assert!(sent.contains("Snapshot("), "the log begins behind that: {sent}");
}

#[test]
fn a_sync_from_before_a_truncation_does_not_count_after_it() {
    let (mut member, fetch) = follower();
    member.respond(&fetch, 5, 1, ErrorCode::NONE, batches(4, vec![batch(10, 14, 5)]));
    let before = member.machine.log().generation();
    let begin = BeginQuorumEpochRequest {
        voter: key(2),
        leader: NodeId(3),
        epoch: LeaderEpoch(6),
        endpoints: Vec::new(),
    };
    member.request(3, QuorumRequest::BeginQuorumEpoch(begin));
    let fetch = fetches(&member.flush())[0];
    let diverging = ResponseBody::Fetch(QuorumFetchResult::Diverging {
        epoch: LeaderEpoch(5),
        end_offset: Offset(8),
    });
    let outputs = member.respond(&fetch, 6, 3, ErrorCode::NONE, diverging);
    assert!(outputs.contains(&QuorumOutput::Truncate(Offset(8), LogGeneration(before.0 + 1))));
    let fetch = fetches(&outputs)[0];
    member.respond(&fetch, 6, 3, ErrorCode::NONE, batches(4, vec![batch(8, 14, 6)]));
    let outputs = member.step(QuorumInput::Flushed(before, Offset(14)));
    assert!(fetches(&outputs).is_empty());
    assert_eq!(member.machine.log().flushed(), Offset(8));
    assert_eq!(fetches(&member.flush()).len(), 1);
}

/// Otherwise, an earlier leader's records could count as committed and then be overwritten by the
/// next leader.
#[test]
fn records_of_an_older_epoch_commit_with_one_of_the_current_epoch() {
    let mut member = elected_leader();
    member.flush();
    let outputs = member.fetched(2, 10, 5);
    assert!(!outputs.iter().any(|output| matches!(output, QuorumOutput::Commit(_))));
    assert!(outputs.iter().any(|output| matches!(output, QuorumOutput::SendBatches(..))));
    let outputs = member.fetched(2, 11, 6);
    assert!(outputs.contains(&QuorumOutput::Commit(Offset(11))));
}

/// A replica that is too far behind must not keep fetching deleted records.
#[test]
fn a_snapshot_replaces_a_log_that_is_too_short() {
    let (mut member, fetch) = follower();
    let snapshot = SnapshotId { end_offset: Offset(50), epoch: LeaderEpoch(5) };
    let needed = ResponseBody::Fetch(QuorumFetchResult::Snapshot(snapshot));
    let outputs = member.respond(&fetch, 5, 1, ErrorCode::NONE, needed);
    let is_piece = |request: &QuorumRequest| matches!(request, QuorumRequest::FetchSnapshot(_));
    let mut piece = sent(&outputs, is_piece)[0];
    let body = |position: u64, bytes: &'static [u8]| {
        let bytes = Bytes::from_static(bytes);
        ResponseBody::FetchSnapshot(SnapshotChunk { snapshot, size: 7, position, bytes })
    };
    let outputs = member.respond(&piece, 5, 1, ErrorCode::NONE, body(0, b"snap"));
    assert!(matches!(outputs[0], QuorumOutput::WriteSnapshot(_, 0, _)));
    piece = sent(&outputs, is_piece)[0];
    let outputs = member.respond(&piece, 5, 1, ErrorCode::NONE, body(4, b"hot"));
    assert!(matches!(outputs[0], QuorumOutput::WriteSnapshot(_, 4, _)));
    assert_eq!(outputs[1], QuorumOutput::InstallSnapshot(snapshot));
    let membership = QuorumMembership { kraft_version: 1, voters: voters(&[1, 2]) };
    let outputs = member.step(QuorumInput::SnapshotInstalled(snapshot, Some(membership)));
    assert_eq!(outputs[0], QuorumOutput::Commit(Offset(50)));
    assert_eq!(fetches(&outputs).len(), 1);
    assert_eq!((member.machine.log_end_offset(), member.machine.voters().len()), (Offset(50), 2));
}
