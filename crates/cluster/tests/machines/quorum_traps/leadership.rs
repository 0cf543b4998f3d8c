//! Finding, keeping and resigning the leadership.

use std::time::Duration;

use bytes::Bytes;
use milena_cluster::quorum::{
    EndQuorumEpochRequest, QuorumFetchResult, QuorumInput, QuorumOutput, QuorumRequest,
    QuorumTimeouts, ResponseBody,
};
use milena_cluster::time::MonotonicTime;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId};

use super::fixture::{
    MemberFixture, batches, elected_leader, fetches, follower, key, restarted, restored, votes,
};

#[test]
fn a_follower_does_not_count_its_own_stall_as_silence_of_the_leader() {
    let (mut member, fetch) = follower();
    member.respond(&fetch, 5, 1, ErrorCode::NONE, batches(10, Vec::new()));
    member.now += 10_000;
    member.step(QuorumInput::Stalled);
    let timeout = QuorumTimeouts::default().fetch_timeout;
    assert!(votes(&member.wait(timeout / 2)).is_empty());
    assert!(!votes(&member.wait(timeout)).is_empty(), "later silence counts");
}

#[test]
fn a_leader_does_not_count_its_own_stall_as_silence_of_the_voters() {
    let mut member = MemberFixture::new(restored(1, &[1, 2, 3]));
    member.elect(&[2]);
    member.now += 10_000;
    member.step(QuorumInput::Stalled);
    let timeout = QuorumTimeouts::default().leader_quorum_timeout();
    member.wait(timeout / 2);
    assert_eq!(member.role(), "leader");
    member.wait(timeout);
    assert_ne!(member.role(), "leader", "later silence counts");
}

/// Otherwise, a broker would get no metadata after its leader died.
#[test]
fn an_observer_looks_for_a_new_leader() {
    let mut member = MemberFixture::new(restarted(9, &[1, 2, 3]));
    let requested = fetches(&member.step(QuorumInput::Tick))[0];
    let rejected = ResponseBody::Fetch(QuorumFetchResult::Nothing);
    let not_leader = ErrorCode::NOT_LEADER_OR_FOLLOWER;
    let outputs = member.respond(&requested, 5, 1, not_leader, rejected.clone());
    assert_eq!(fetches(&outputs)[0].0, NodeId(1), "it follows the leader that it was told of");
    // The leader never responds.
    let requested: Vec<i32> =
        fetches(&member.wait(Duration::from_secs(6))).iter().map(|(to, _)| to.0).collect();
    assert!(requested.contains(&2) && requested.contains(&3), "asked {requested:?}");
    let now = fetches(&member.wait(Duration::from_secs(1)));
    let last = now.last().copied().expect("it keeps asking");
    let outputs = member.respond(&last, 6, 3, ErrorCode::FENCED_LEADER_EPOCH, rejected);
    assert_eq!(member.machine.leader(), Some(NodeId(3)));
    assert_eq!(fetches(&outputs)[0].0, NodeId(3));
}

/// A new leader that could not reach a stopped voter retries only after a while. The restarted
/// voter must not wait for that, because its broker has no controller until then.
#[test]
fn a_restarted_leader_looks_for_the_new_one() {
    let mut member = MemberFixture::new(restarted(1, &[1, 2, 3]));
    let requested = fetches(&member.step(QuorumInput::Tick))[0];
    assert_eq!((member.role(), requested.0), ("resigned", NodeId(2)));
    let rejected = ResponseBody::Fetch(QuorumFetchResult::Nothing);
    let outputs = member.respond(&requested, 6, 3, ErrorCode::FENCED_LEADER_EPOCH, rejected);
    assert_eq!(member.role(), "follower");
    assert_eq!(fetches(&outputs)[0].0, NodeId(3));
}

/// A leader that is cut off must stop accepting proposals.
#[test]
fn a_leader_without_a_majority_resigns() {
    let mut member = elected_leader();
    let outputs = member.wait(Duration::from_millis(3100));
    assert!(outputs.contains(&QuorumOutput::ResignLeader));
    assert_eq!(member.role(), "resigned");
    assert_eq!(member.step(QuorumInput::Propose(vec![Bytes::new()])), [QuorumOutput::Reject]);
}

/// A graceful shutdown of the leader must not cost a whole fetch timeout.
#[test]
fn a_resigning_leader_lets_its_successor_start_at_once() {
    let (mut member, _) = follower();
    let end = EndQuorumEpochRequest {
        leader: NodeId(1),
        epoch: LeaderEpoch(5),
        preferred: vec![key(2), key(3)],
    };
    member.request(1, QuorumRequest::EndQuorumEpoch(end));
    assert_eq!(member.machine.deadline(), Some(MonotonicTime(0)));
    assert_eq!(votes(&member.step(QuorumInput::Tick)).len(), 2);
}
