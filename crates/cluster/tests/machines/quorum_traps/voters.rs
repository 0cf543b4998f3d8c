//! Changes of the voter set.

use std::time::Duration;

use milena_cluster::quorum::{
    AddVoterRequest, MembershipRecord, QuorumEndpoint, QuorumInput, QuorumMembership, QuorumOutput,
    QuorumRequest, RemoveVoterRequest, ReplicaKey, ReplicatedBatch, ResponseBody, RestoredMember,
    UpdateVoterRequest, Voter,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Uuid};

use super::fixture::{
    MemberFixture, batch, batches, elected_leader, fetches, follower, key, log, responses,
    restarted, restored, sent, voters, votes,
};

fn errors(outputs: &[QuorumOutput]) -> Vec<ErrorCode> {
    responses(outputs).map(|response| response.error).collect()
}

/// A voter that was removed while it was down must not request votes for ever.
#[test]
fn a_removed_voter_becomes_an_observer() {
    let (mut member, _) = follower();
    let requested = votes(&member.wait(Duration::from_millis(2400)));
    assert_eq!(member.role(), "prospective");
    let rejected = ResponseBody::Vote { granted: false };
    let outputs = member.respond(&requested[1], 6, 3, ErrorCode::FENCED_LEADER_EPOCH, rejected);
    assert_eq!((member.role(), member.machine.leader()), ("follower", Some(NodeId(3))));
    let fetch = fetches(&outputs)[0];
    let removal = ReplicatedBatch {
        control: vec![(Offset(10), MembershipRecord::Voters(voters(&[1, 3])))],
        ..batch(10, 11, 6)
    };
    member.respond(&fetch, 6, 3, ErrorCode::NONE, batches(10, vec![removal]));
    let fetch = fetches(&member.flush())[0];
    assert_eq!(member.role(), "follower", "its removal may still be reverted");
    member.respond(&fetch, 6, 3, ErrorCode::NONE, batches(11, Vec::new()));
    assert_eq!(member.role(), "observer");
    member.wait(Duration::from_secs(30));
    assert_eq!(member.role(), "observer");
}

#[test]
fn a_restarted_follower_still_reaches_a_leader_that_removes_itself() {
    let endpoint = QuorumEndpoint { name: "CONTROLLER".into(), host: "one".into(), port: 9093 };
    let leader = Voter { endpoints: vec![endpoint.clone()], ..Voter::bare(key(1)) };
    let mut found = restarted(2, &[]);
    found.base.voters = [leader, Voter::bare(key(2)), Voter::bare(key(3))].into_iter().collect();
    let mut member = MemberFixture::new(found);
    let fetch = fetches(&member.step(QuorumInput::Tick))[0];
    let removal = ReplicatedBatch {
        control: vec![(Offset(10), MembershipRecord::Voters(voters(&[2, 3])))],
        ..batch(10, 11, 5)
    };
    member.respond(&fetch, 5, 1, ErrorCode::NONE, batches(10, vec![removal]));
    assert_eq!(member.machine.endpoints(NodeId(1)), [endpoint]);
}

/// If a leader removes itself and crashes, the others may need the end of its log to elect any
/// leader.
#[test]
fn a_removed_leader_can_be_elected_until_its_removal_is_committed() {
    let removal = (Offset(9), MembershipRecord::Voters(voters(&[2])));
    let found = RestoredMember { control: vec![removal], ..restarted(1, &[1, 2]) };
    let mut member = MemberFixture::new(found);
    assert_eq!(member.role(), "resigned");
    member.elect(&[2]);
    member.flush();
    assert_eq!(member.machine.high_watermark(), None, "its own log no longer counts");
    let outputs = member.fetched(2, 11, 6);
    assert!(outputs.contains(&QuorumOutput::Commit(Offset(11))));
    assert_eq!(member.role(), "observer", "its removal is committed");
}

/// Otherwise, two leaders could have disjoint majorities.
#[test]
fn voters_change_one_at_a_time_after_a_commit_in_the_epoch() {
    let mut member = elected_leader();
    member.flush();
    let remove = |id| QuorumRequest::RemoveVoter(RemoveVoterRequest { voter: key(id) });
    let add = || {
        let voter = Voter::bare(key(4));
        QuorumRequest::AddVoter(AddVoterRequest { voter, ack_when_committed: true })
    };
    let early = member.request(-1, remove(3));
    assert_eq!(
        errors(&early),
        [ErrorCode::REQUEST_TIMED_OUT],
        "no record of its epoch is committed"
    );
    // Its epoch starts with the records of the voters, which come from the configuration.
    let end = member.machine.log_end_offset().0;
    member.fetched(2, end, 6);
    let behind = member.request(-1, add());
    assert_eq!(errors(&behind), [ErrorCode::REQUEST_TIMED_OUT], "it has not caught up");
    member.fetched(4, end, 6);
    let added = member.request(-1, add());
    assert!(errors(&added).is_empty(), "the answer waits for the commit");
    assert_eq!(member.machine.voters().len(), 4, "it takes effect at once");
    let second = member.request(-1, remove(3));
    assert_eq!(
        errors(&second),
        [ErrorCode::REQUEST_TIMED_OUT],
        "the previous change is not committed"
    );
    member.flush();
    member.fetched(2, end + 1, 6);
    assert_eq!(member.machine.voters().len(), 4);
    let committed = member.fetched(4, end + 1, 6);
    assert!(committed.contains(&QuorumOutput::Commit(Offset(end + 1))), "three of four have it");
    assert!(errors(&committed).contains(&ErrorCode::NONE));
    let again = member.request(-1, add());
    assert_eq!(errors(&again), [ErrorCode::DUPLICATE_VOTER]);
    let unknown = member.request(-1, remove(8));
    assert_eq!(errors(&unknown), [ErrorCode::VOTER_NOT_FOUND]);
}

/// This lets a cluster with statically configured voters change them later.
#[test]
fn configured_voters_move_into_the_log() {
    let bare = |id| Voter::bare(ReplicaKey { directory_id: Uuid::ZERO, ..key(id) });
    let configured = [bare(1), bare(2), bare(3)].into_iter().collect();
    let mut member = MemberFixture::new(RestoredMember {
        log: log(5, 10),
        base: QuorumMembership { kraft_version: 0, voters: configured },
        ..restored(1, &[])
    });
    member.elect(&[2]);
    member.flush();
    assert_eq!(
        member.step(QuorumInput::UpgradeKraftVersion(1)),
        [QuorumOutput::Reject],
        "nothing committed"
    );
    member.fetched(2, 11, 6);
    let early = member.step(QuorumInput::UpgradeKraftVersion(1));
    assert_eq!(early, [QuorumOutput::Reject], "the directory of node 3 is not known");
    member.fetched(3, 11, 6);
    let outputs = member.step(QuorumInput::UpgradeKraftVersion(1));
    let control = [MembershipRecord::KraftVersion(1), MembershipRecord::Voters(voters(&[1, 2, 3]))];
    assert!(
        matches!(&outputs[0], QuorumOutput::Append(append) if append.content.control() == control)
    );
    assert_eq!(member.machine.kraft_version(), 1);
    assert_eq!(
        member.step(QuorumInput::UpgradeKraftVersion(1)),
        [QuorumOutput::Reject],
        "the log shows the voter"
    );
}

#[test]
fn a_voter_reports_its_new_endpoint() {
    let (mut member, fetch) = follower();
    member.respond(&fetch, 5, 1, ErrorCode::NONE, batches(10, Vec::new()));
    let moved = Voter {
        endpoints: vec![QuorumEndpoint { name: "C".into(), host: "new".into(), port: 9093 }],
        ..Voter::bare(key(2))
    };
    let found = RestoredMember { me: moved.clone(), ..restarted(2, &[1, 2, 3]) };
    let mut moving = MemberFixture::new(found);
    let outputs = moving.step(QuorumInput::Tick);
    let is_update = |request: &QuorumRequest| match request {
        QuorumRequest::UpdateVoter(update) => update.voter == moved,
        _ => false,
    };
    assert_eq!(sent(&outputs, is_update).len(), 1);

    let mut leader = elected_leader();
    leader.flush();
    let end = leader.machine.log_end_offset().0;
    leader.fetched(2, end, 6);
    let update = UpdateVoterRequest { epoch: LeaderEpoch(6), voter: moved.clone() };
    leader.request(2, QuorumRequest::UpdateVoter(update));
    assert_eq!(leader.machine.endpoints(NodeId(2)), moved.endpoints);
}
