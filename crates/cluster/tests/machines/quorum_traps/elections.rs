//! Pre-votes, votes and the timeouts that start them.

use std::time::Duration;

use milena_cluster::quorum::{
    CorrelationId, QuorumInput, QuorumMembership, QuorumOutput, QuorumRequest, QuorumTimeouts,
    ReplicaKey, ResponseBody, RestoredMember, VoteRequest, Voter,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Uuid};

use super::fixture::{
    MemberFixture, batches, follower, key, log, responses, restarted, restored, state, votes,
};

/// A follower that has given up on a dead leader must not return to it because another voter still
/// names it.
#[test]
fn votes_of_others_do_not_lead_back_to_a_dead_leader() {
    let (mut member, _) = follower();
    let requested = votes(&member.wait(Duration::from_millis(2400)));
    assert_eq!(member.role(), "prospective");
    assert_eq!(requested.iter().map(|(to, _)| to.0).collect::<Vec<_>>(), [1, 3]);
    let rejected = ResponseBody::Vote { granted: false };
    let outputs = member.respond(&requested[1], 5, 1, ErrorCode::NONE, rejected);
    assert!(outputs.is_empty());
    assert_eq!(member.role(), "prospective", "one of three refusals decides nothing");
}

/// The first voter to lose the leader may be rejected by one that has not noticed yet and has a
/// shorter log. Without a retry, no leader would be elected until the pre-vote times out.
#[test]
fn a_rejected_pre_vote_is_repeated_before_the_next_ranks_election() {
    let (mut member, fetch) = follower();
    member.respond(&fetch, 5, 1, ErrorCode::NONE, batches(10, Vec::new()));
    member.step(QuorumInput::Gone(NodeId(1)));
    let slot = QuorumTimeouts::default().slot();
    let mut requested = votes(&member.wait(slot * 3));
    requested.retain(|(to, _)| *to == NodeId(3));
    assert_eq!(member.role(), "prospective");
    let no = || ResponseBody::Vote { granted: false };
    assert!(member.respond(requested.last().unwrap(), 5, 1, ErrorCode::NONE, no()).is_empty());
    let mut again = votes(&member.wait(slot * 3 / 4));
    again.retain(|(to, _)| *to == NodeId(3));
    assert_eq!(again.len(), 1, "it is asked again, once so far");
    let yes = ResponseBody::Vote { granted: true };
    let mut requested = votes(&member.respond(&again[0], 5, -1, ErrorCode::NONE, yes));
    assert_eq!(member.role(), "candidate");
    requested.retain(|(to, _)| *to == NodeId(3));
    member.respond(&requested[0], 6, -1, ErrorCode::NONE, no());
    let mut again = votes(&member.wait(slot * 3 / 4));
    again.retain(|(to, _)| *to == NodeId(3));
    assert!(again.is_empty(), "a vote is final and not requested again");
}

/// Node 3 may have lost its disk since, and node 1 may have all records.
#[test]
fn a_static_voter_that_was_down_since_the_first_election_needs_all_pre_votes() {
    let configured = |id| Voter::bare(ReplicaKey { id: NodeId(id), directory_id: Uuid::ZERO });
    let base = QuorumMembership { kraft_version: 0, voters: (1..=3).map(configured).collect() };
    let found = RestoredMember { state: state(1, -1), base, ..restored(2, &[]) };
    let mut member = MemberFixture::new(found);
    let mut requested = Vec::new();
    while requested.is_empty() {
        requested = votes(&member.wait(Duration::from_millis(100)));
    }
    for (voter, role) in [(1, "prospective"), (0, "candidate")] {
        let granted = ResponseBody::Vote { granted: true };
        member.respond(&requested[voter], 1, -1, ErrorCode::NONE, granted);
        assert_eq!(member.role(), role);
    }
}

/// `kafka-storage format --initial-controllers` can name a voter that never runs.
#[test]
fn a_majority_of_voters_with_directory_ids_creates_a_cluster() {
    MemberFixture::new(restored(1, &[1, 2, 3])).elect(&[2]);
}

/// Builds node 2 of five after it has lost its leader and sent its pre-votes.
fn pre_vote_of_five() -> (MemberFixture, Vec<(NodeId, CorrelationId)>) {
    let mut member = MemberFixture::new(restarted(2, &[1, 2, 3, 4, 5]));
    member.step(QuorumInput::Tick);
    member.step(QuorumInput::Gone(NodeId(1)));
    let requested = votes(&member.wait(QuorumTimeouts::default().slot() * 5));
    (member, requested)
}

/// Voters that lose the leader briefly, one after another, must not depose a leader that a majority
/// can always reach.
#[test]
fn a_pre_vote_needs_a_majority_that_misses_the_leader_at_the_same_time() {
    let (mut member, mut requested) = pre_vote_of_five();
    for missing in [3, 4] {
        for voter in [3, 4] {
            let ask = *requested.iter().rfind(|(to, _)| to.0 == voter).expect("all are asked");
            let said = ResponseBody::Vote { granted: voter == missing };
            member.respond(&ask, 5, 1, ErrorCode::NONE, said);
            assert_eq!(member.role(), "prospective", "{missing} alone misses the leader");
        }
        requested = votes(&member.wait(QuorumTimeouts::default().slot() * 3 / 4));
    }
}

/// An election must succeed even if responses take longer than the interval between two pre-votes.
#[test]
fn a_pre_vote_succeeds_on_a_slow_network() {
    let (mut member, requested) = pre_vote_of_five();
    let slot = QuorumTimeouts::default().slot();
    for (voter, later) in [(3, slot), (4, slot * 3 / 4)] {
        member.wait(later);
        assert_eq!(member.role(), "prospective", "before {voter} answers");
        let ask = *requested.iter().rfind(|(to, _)| to.0 == voter).expect("all are asked");
        let yes = ResponseBody::Vote { granted: true };
        member.respond(&ask, 5, 1, ErrorCode::NONE, yes);
    }
    assert_eq!(member.role(), "candidate");
}

/// If the two remaining voters of three start elections at the same moment, they must not have to
/// wait for the election timeout.
#[test]
fn a_split_vote_beside_a_dead_voter_is_over_at_once() {
    let (mut member, _) = follower();
    member.step(QuorumInput::Gone(NodeId(1)));
    let slot = QuorumTimeouts::default().slot();
    let requested = votes(&member.wait(slot * 3));
    let other = |requested: &[(NodeId, CorrelationId)], id: i32| {
        *requested.iter().rfind(|(to, _)| *to == NodeId(id)).unwrap()
    };
    let (yes, no) = (ResponseBody::Vote { granted: true }, ResponseBody::Vote { granted: false });
    let requested = votes(&member.respond(&other(&requested, 3), 5, -1, ErrorCode::NONE, yes));
    assert_eq!(member.role(), "candidate");
    let (node, correlation) = other(&requested, 1);
    member.step(QuorumInput::Unanswered(node, correlation));
    assert_eq!(member.role(), "candidate", "the other one may still vote for it");
    member.respond(&other(&requested, 3), 6, -1, ErrorCode::NONE, no);
    assert_eq!(member.role(), "unattached");
    member.wait(slot * 3);
    assert_eq!(member.role(), "prospective", "it starts another election");
}

/// A new cluster need not wait an election timeout for its first leader, but a starting voter must
/// not disturb an existing leader.
#[test]
fn only_voters_of_a_new_cluster_start_elections_at_once() {
    let slots = QuorumTimeouts::default().slot() * 3;
    let mut first = MemberFixture::new(restored(2, &[1, 2, 3]));
    first.wait(slots);
    assert_eq!(first.role(), "prospective");
    let known = RestoredMember { state: state(5, -1), log: log(5, 10), ..restored(2, &[1, 2, 3]) };
    let mut later = MemberFixture::new(known);
    later.wait(slots);
    assert_eq!(later.role(), "unattached");
}

/// Otherwise, a voter could vote twice in an epoch after a restart.
#[test]
fn a_vote_is_durable_before_the_response() {
    let mut member =
        MemberFixture::new(RestoredMember { log: log(5, 10), ..restored(2, &[1, 2, 3]) });
    let ask = |candidate: i32, end: i64| {
        QuorumRequest::Vote(VoteRequest {
            voter: key(2),
            candidate: key(candidate),
            epoch: LeaderEpoch(6),
            last_epoch: LeaderEpoch(5),
            end_offset: Offset(end),
            pre_vote: false,
        })
    };
    let is_granted = |outputs: &[QuorumOutput]| {
        responses(outputs).any(|response| response.body == ResponseBody::Vote { granted: true })
    };
    assert!(!is_granted(&member.request(1, ask(1, 9))), "its log is shorter");
    let outputs = member.request(3, ask(3, 10));
    assert!(matches!(&outputs[0], QuorumOutput::PersistQuorumState(state)
        if state.voted_id == NodeId(3) && state.leader_epoch == LeaderEpoch(6)));
    assert!(is_granted(&outputs[1..]));
    assert!(!is_granted(&member.request(1, ask(1, 12))), "it has voted");
    assert!(is_granted(&member.request(3, ask(3, 10))), "the answer may have been lost");
}

/// A pre-vote must not raise the voters' epoch and depose a healthy leader.
#[test]
fn a_pre_vote_changes_nothing() {
    let (mut member, fetch) = follower();
    member.respond(&fetch, 5, 1, ErrorCode::NONE, batches(10, Vec::new()));
    let pre_vote = QuorumRequest::Vote(VoteRequest {
        voter: key(2),
        candidate: key(3),
        epoch: LeaderEpoch(5),
        last_epoch: LeaderEpoch(5),
        end_offset: Offset(10),
        pre_vote: true,
    });
    let outputs = member.request(3, pre_vote.clone());
    let response = responses(&outputs[..1]).next().expect("a response comes first");
    assert_eq!(response.body, ResponseBody::Vote { granted: false }, "it hears from its leader");
    member.wait(Duration::from_millis(2400));
    assert_eq!(member.role(), "prospective");
    let outputs = member.request(3, pre_vote);
    assert_eq!(outputs.len(), 1, "nothing is persisted");
    assert_eq!(member.machine.epoch(), LeaderEpoch(5));
}
