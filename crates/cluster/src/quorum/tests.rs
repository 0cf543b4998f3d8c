//! A quorum of one voter, step by step. Tests of several members are in `crates/cluster/tests`.

use bytes::Bytes;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Uuid};

use super::*;
use crate::time::{ClockReading, MonotonicTime};

fn restored(log_end_offset: i64, epoch: i32) -> KraftMember {
    let me = Voter::bare(ReplicaKey { id: NodeId(1), directory_id: Uuid::from_u128(1000) });
    let epochs = vec![EpochStart { epoch: LeaderEpoch(epoch), start_offset: Offset::ZERO }];
    let restored = RestoredMember {
        base: QuorumMembership { kraft_version: 0, voters: [me.clone()].into_iter().collect() },
        me,
        cluster_id: "cluster".into(),
        seed: 1,
        timing: QuorumTimeouts::default(),
        state: QuorumState { leader_epoch: LeaderEpoch(epoch), ..Default::default() },
        log: RestoredLog { snapshot: None, epochs, end_offset: Offset(log_end_offset) },
        control: Vec::new(),
        bootstrap_count: 0,
    };
    KraftMember::restore(restored, ClockReading::default())
}

fn step(quorum: &mut KraftMember, input: QuorumInput) -> Vec<QuorumOutput> {
    let mut outputs = Vec::new();
    quorum.step(ClockReading::default(), input, &mut outputs);
    outputs
}

fn flushed(quorum: &mut KraftMember, end_offset: i64) -> Vec<QuorumOutput> {
    step(quorum, QuorumInput::Flushed(LogGeneration(0), Offset(end_offset)))
}

/// A vote must be durable before it counts, and an epoch must start with its first record.
#[test]
fn the_only_voter_persists_its_vote_then_leads() {
    let mut quorum = restored(10, 3);
    assert_eq!(quorum.deadline(), Some(MonotonicTime(0)));
    let outputs = step(&mut quorum, QuorumInput::Tick);
    assert_eq!(outputs.len(), 3);
    assert!(matches!(&outputs[0], QuorumOutput::PersistQuorumState(state)
        if state.leader_epoch == LeaderEpoch(4)
            && state.voted_id == NodeId(1)
            && state.leader_id == NodeId(1)));
    assert!(matches!(outputs[1], QuorumOutput::BecomeLeader { epoch: LeaderEpoch(4), .. }));
    assert!(matches!(&outputs[2], QuorumOutput::Append(append)
        if append.base_offset == Offset(10)
            && matches!(append.content, BatchContent::LeaderChange { .. })));
    assert!(step(&mut quorum, QuorumInput::Tick).is_empty());
    assert_eq!(quorum.deadline(), None, "no other voter to wait for");
}

#[test]
fn nothing_commits_before_it_is_flushed_in_the_own_epoch() {
    let mut quorum = restored(10, 3);
    assert_eq!(step(&mut quorum, QuorumInput::Propose(vec![Bytes::new()])), [QuorumOutput::Reject]);
    step(&mut quorum, QuorumInput::Tick);
    assert!(flushed(&mut quorum, 10).is_empty());
    step(&mut quorum, QuorumInput::Propose(vec![Bytes::new(), Bytes::new()]));
    assert_eq!(flushed(&mut quorum, 11), [QuorumOutput::Commit(Offset(11))]);
    assert_eq!(flushed(&mut quorum, 99), [QuorumOutput::Commit(Offset(13))]);
    assert!(flushed(&mut quorum, 12).is_empty());
}

/// The voters that a recovery gave up may have led and committed since.
#[test]
fn a_member_that_committed_what_a_recovery_gave_up_keeps_its_log() {
    let mut quorum = restored(10, 3);
    step(&mut quorum, QuorumInput::Tick);
    flushed(&mut quorum, 11);
    let (leader, epoch) = (NodeId(2), recovery_epoch(LeaderEpoch(3)).unwrap());
    let voter = ReplicaKey { id: NodeId(1), directory_id: Uuid::ZERO };
    let notice = BeginQuorumEpochRequest { voter, leader, epoch, endpoints: Vec::new() };
    let from_leader = |correlation, message| {
        QuorumInput::Receive(QuorumEnvelope { peer: leader, correlation, message })
    };
    let notice = QuorumMessage::Request(QuorumRequest::BeginQuorumEpoch(notice));
    let outputs = step(&mut quorum, from_leader(CorrelationId(0), notice));
    let Some(QuorumOutput::Send(fetch)) = outputs.last() else { panic!("{outputs:?}") };
    assert!(!quorum.is_ousted());

    let diverging = QuorumFetchResult::Diverging { epoch: LeaderEpoch(3), end_offset: Offset(10) };
    let response = QuorumMessage::Response(QuorumResponse {
        error: milena_protocol::error_code::ErrorCode::NONE,
        epoch,
        leader,
        leader_endpoints: Vec::new(),
        body: ResponseBody::Fetch(diverging),
    });
    step(&mut quorum, from_leader(fetch.correlation, response));
    assert!(quorum.is_ousted());
    assert_eq!(quorum.log_end_offset(), Offset(11));
}
