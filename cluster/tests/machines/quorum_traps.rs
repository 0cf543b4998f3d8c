//! Known pitfalls of a pull-based quorum, with one test for each. One machine runs, and the
//! messages of the others are written by hand.

use std::time::Duration;

use bytes::Bytes;
use milena_cluster::quorum::{
    AddVoterRequest, BeginQuorumEpochRequest, CorrelationId, EndQuorumEpochRequest, EpochStart,
    FetchRequest, KraftMember, LogGeneration, MembershipRecord, QuorumEndpoint, QuorumEnvelope,
    QuorumFetchResult, QuorumInput, QuorumMembership, QuorumMessage, QuorumOutput, QuorumRequest,
    QuorumResponse, QuorumState, QuorumTimeouts, RemoveVoterRequest, ReplicaKey, ReplicatedBatch,
    ResponseBody, RestoredLog, RestoredMember, SnapshotChunk, SnapshotId, UpdateVoterRequest,
    VoteRequest, Voter, VoterSet,
};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};

/// A member with its clock.
struct MemberFixture {
    machine: KraftMember,
    now: u64,
}

fn key(id: i32) -> ReplicaKey {
    ReplicaKey { id: NodeId(id), directory_id: Uuid::from_u128(1000 + id as u128) }
}

fn voters(ids: &[i32]) -> VoterSet {
    ids.iter().map(|id| Voter::bare(key(*id))).collect()
}

fn restored(id: i32, of: &[i32]) -> RestoredMember {
    RestoredMember {
        me: Voter::bare(key(id)),
        cluster_id: "cluster".into(),
        seed: id as u64,
        timing: QuorumTimeouts::default(),
        state: QuorumState::default(),
        log: RestoredLog::default(),
        base: QuorumMembership { kraft_version: 1, voters: voters(of) },
        control: Vec::new(),
        bootstrap_count: 0,
    }
}

/// Builds a log of one epoch, as found on startup.
fn log(epoch: i32, end_offset: i64) -> RestoredLog {
    let epochs = vec![EpochStart { epoch: LeaderEpoch(epoch), start_offset: Offset::ZERO }];
    RestoredLog { snapshot: None, epochs, end_offset: Offset(end_offset) }
}

fn state(epoch: i32, leader: i32) -> QuorumState {
    QuorumState {
        leader_id: NodeId(leader),
        leader_epoch: LeaderEpoch(epoch),
        ..QuorumState::default()
    }
}

fn batch(base: i64, end: i64, epoch: i32) -> ReplicatedBatch {
    ReplicatedBatch {
        base_offset: Offset(base),
        end_offset: Offset(end),
        epoch: LeaderEpoch(epoch),
        control: Vec::new(),
        bytes: Bytes::from_static(b"records"),
    }
}

fn batches(high_watermark: i64, batches: Vec<ReplicatedBatch>) -> ResponseBody {
    ResponseBody::Fetch(QuorumFetchResult::Batches {
        high_watermark: Some(Offset(high_watermark)),
        batches,
    })
}

impl MemberFixture {
    fn new(restored: RestoredMember) -> Self {
        Self { machine: KraftMember::restore(restored, ClockReading::default()), now: 0 }
    }

    fn step(&mut self, input: QuorumInput) -> Vec<QuorumOutput> {
        let now =
            ClockReading { instant: MonotonicTime(self.now), wall: Timestamp(self.now as i64) };
        let mut outputs = Vec::new();
        self.machine.step(now, input, &mut outputs);
        outputs
    }

    /// Lets time pass and sends a tick at each deadline.
    fn wait(&mut self, span: Duration) -> Vec<QuorumOutput> {
        let end = MonotonicTime(self.now).plus(span);
        let mut outputs = Vec::new();
        while let Some(at) = self.machine.deadline().filter(|at| *at <= end) {
            self.now = self.now.max(at.0);
            outputs.extend(self.step(QuorumInput::Tick));
        }
        self.now = end.0;
        outputs
    }

    fn request(&mut self, from: i32, request: QuorumRequest) -> Vec<QuorumOutput> {
        let message = QuorumMessage::Request(request);
        let correlation = CorrelationId(7);
        self.step(QuorumInput::Receive(QuorumEnvelope { peer: NodeId(from), correlation, message }))
    }

    fn answer(
        &mut self,
        sent: &(NodeId, CorrelationId),
        epoch: i32,
        leader: i32,
        error: ErrorCode,
        body: ResponseBody,
    ) -> Vec<QuorumOutput> {
        let response = QuorumResponse {
            error,
            epoch: LeaderEpoch(epoch),
            leader: NodeId(leader),
            leader_endpoints: Vec::new(),
            body,
        };
        let message = QuorumMessage::Response(response);
        self.step(QuorumInput::Receive(QuorumEnvelope {
            peer: sent.0,
            correlation: sent.1,
            message,
        }))
    }

    fn flush(&mut self) -> Vec<QuorumOutput> {
        let (generation, end) = (self.machine.log().generation(), self.machine.log_end_offset());
        self.step(QuorumInput::Flushed(generation, end))
    }

    fn role(&self) -> &'static str {
        self.machine.role().name()
    }

    /// Starts an election, which the member wins with these votes.
    fn elect(&mut self, by: &[i32]) -> Vec<QuorumOutput> {
        let mut outputs = self.wait(Duration::from_secs(4));
        for is_real in [false, true] {
            let sent = votes(&outputs);
            let asked: Vec<_> = sent.iter().filter(|(to, _)| by.contains(&to.0)).copied().collect();
            assert!(!asked.is_empty(), "no vote was requested, real: {is_real}");
            let epoch = self.machine.epoch().0;
            outputs = Vec::new();
            for sent in asked.iter().rev().take(by.len()) {
                let granted = ResponseBody::Vote { granted: true };
                outputs.extend(self.answer(sent, epoch, -1, ErrorCode::NONE, granted));
            }
        }
        assert_eq!(self.role(), "leader");
        outputs
    }

    /// Delivers a replica's fetch to this leader.
    fn fetched(&mut self, from: i32, end: i64, last_epoch: i32) -> Vec<QuorumOutput> {
        let request = FetchRequest {
            replica: key(from),
            epoch: self.machine.epoch(),
            fetch_offset: Offset(end),
            last_epoch: LeaderEpoch(last_epoch),
            high_watermark: None,
            max_wait: Duration::from_millis(500),
            max_bytes: 1 << 20,
        };
        self.request(from, QuorumRequest::Fetch(request))
    }
}

fn sent(
    outputs: &[QuorumOutput],
    is_it: impl Fn(&QuorumRequest) -> bool,
) -> Vec<(NodeId, CorrelationId)> {
    outputs
        .iter()
        .filter_map(|output| match output {
            QuorumOutput::Send(QuorumEnvelope {
                peer,
                correlation,
                message: QuorumMessage::Request(request),
            }) if is_it(request) => Some((*peer, *correlation)),
            _ => None,
        })
        .collect()
}

fn votes(outputs: &[QuorumOutput]) -> Vec<(NodeId, CorrelationId)> {
    sent(outputs, |request| matches!(request, QuorumRequest::Vote(_)))
}

fn fetches(outputs: &[QuorumOutput]) -> Vec<(NodeId, CorrelationId)> {
    sent(outputs, |request| matches!(request, QuorumRequest::Fetch(_)))
}

fn errors(outputs: &[QuorumOutput]) -> Vec<ErrorCode> {
    outputs
        .iter()
        .filter_map(|output| match output {
            QuorumOutput::Send(QuorumEnvelope {
                message: QuorumMessage::Response(response),
                ..
            }) => Some(response.error),
            _ => None,
        })
        .collect()
}

/// Builds a follower of node 1 in epoch 5, with offsets 0–9 of that epoch, and returns its
/// in-flight fetch too.
fn follower() -> (MemberFixture, (NodeId, CorrelationId)) {
    let found = RestoredMember { state: state(5, 1), log: log(5, 10), ..restored(2, &[1, 2, 3]) };
    let mut member = MemberFixture::new(found);
    let fetch = fetches(&member.step(QuorumInput::Tick))[0];
    (member, fetch)
}

#[test]
fn a_follower_does_not_count_its_own_stall_as_silence_of_the_leader() {
    let (mut member, fetch) = follower();
    member.answer(&fetch, 5, 1, ErrorCode::NONE, batches(10, Vec::new()));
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

/// A duplicate of an old response must not truncate committed records.
#[test]
fn a_stale_answer_truncates_nothing() {
    let (mut member, first) = follower();
    let diverging = ResponseBody::Fetch(QuorumFetchResult::Diverging {
        epoch: LeaderEpoch(4),
        end_offset: Offset(6),
    });
    let taken = member.answer(&first, 5, 1, ErrorCode::NONE, batches(4, vec![batch(10, 12, 5)]));
    assert!(
        matches!(taken[..], [QuorumOutput::Commit(Offset(4)), QuorumOutput::AppendReplicated(_)])
            || matches!(
                taken[..],
                [QuorumOutput::AppendReplicated(_), QuorumOutput::Commit(Offset(4))]
            )
    );
    let second = fetches(&member.flush())[0];
    assert!(member.answer(&first, 5, 1, ErrorCode::NONE, diverging.clone()).is_empty());
    assert_eq!(member.machine.log_end_offset(), Offset(12));
    let other_peer = (NodeId(3), second.1);
    assert!(member.answer(&other_peer, 5, 1, ErrorCode::NONE, diverging).is_empty());
}

/// A follower that has given up on a dead leader must not return to it because another voter still
/// names it.
#[test]
fn votes_of_others_do_not_lead_back_to_a_dead_leader() {
    let (mut member, _) = follower();
    let asked = votes(&member.wait(Duration::from_millis(2400)));
    assert_eq!(member.role(), "prospective");
    assert_eq!(asked.iter().map(|(to, _)| to.0).collect::<Vec<_>>(), [1, 3]);
    let refused = ResponseBody::Vote { granted: false };
    let outputs = member.answer(&asked[1], 5, 1, ErrorCode::NONE, refused);
    assert!(outputs.is_empty());
    assert_eq!(member.role(), "prospective", "one of three refusals decides nothing");
}

/// The first voter to lose the leader may be rejected by one that has not noticed yet and has a
/// shorter log. Without a retry, no leader would be elected until the pre-vote times out.
#[test]
fn a_refused_pre_vote_is_repeated_before_the_next_ranks_election() {
    let (mut member, fetch) = follower();
    member.answer(&fetch, 5, 1, ErrorCode::NONE, batches(10, Vec::new()));
    member.step(QuorumInput::Gone(NodeId(1)));
    let slot = QuorumTimeouts::default().slot();
    let mut asked = votes(&member.wait(slot * 3));
    asked.retain(|(to, _)| *to == NodeId(3));
    assert_eq!(member.role(), "prospective");
    let no = || ResponseBody::Vote { granted: false };
    assert!(member.answer(asked.last().unwrap(), 5, 1, ErrorCode::NONE, no()).is_empty());
    let mut again = votes(&member.wait(slot * 3 / 4));
    again.retain(|(to, _)| *to == NodeId(3));
    assert_eq!(again.len(), 1, "it is asked again, once so far");
    let yes = ResponseBody::Vote { granted: true };
    let mut asked = votes(&member.answer(&again[0], 5, -1, ErrorCode::NONE, yes));
    assert_eq!(member.role(), "candidate");
    asked.retain(|(to, _)| *to == NodeId(3));
    member.answer(&asked[0], 6, -1, ErrorCode::NONE, no());
    let mut again = votes(&member.wait(slot * 3 / 4));
    again.retain(|(to, _)| *to == NodeId(3));
    assert!(again.is_empty(), "a vote is final and not requested again");
}

/// Builds node 2 of five after it has lost its leader and sent its pre-votes.
fn pre_vote_of_five() -> (MemberFixture, Vec<(NodeId, CorrelationId)>) {
    let found =
        RestoredMember { state: state(5, 1), log: log(5, 10), ..restored(2, &[1, 2, 3, 4, 5]) };
    let mut member = MemberFixture::new(found);
    member.step(QuorumInput::Tick);
    member.step(QuorumInput::Gone(NodeId(1)));
    let asked = votes(&member.wait(QuorumTimeouts::default().slot() * 5));
    (member, asked)
}

/// Voters that lose the leader briefly, one after another, must not depose a leader that a majority
/// can always reach.
#[test]
fn a_pre_vote_needs_a_majority_that_misses_the_leader_at_the_same_time() {
    let (mut member, mut asked) = pre_vote_of_five();
    for missing in [3, 4] {
        for voter in [3, 4] {
            let ask = *asked.iter().rfind(|(to, _)| to.0 == voter).expect("all are asked");
            let said = ResponseBody::Vote { granted: voter == missing };
            member.answer(&ask, 5, 1, ErrorCode::NONE, said);
            assert_eq!(member.role(), "prospective", "{missing} alone misses the leader");
        }
        asked = votes(&member.wait(QuorumTimeouts::default().slot() * 3 / 4));
    }
}

/// An election must succeed even if responses take longer than the interval between two pre-votes.
#[test]
fn a_pre_vote_succeeds_on_a_slow_network() {
    let (mut member, asked) = pre_vote_of_five();
    let slot = QuorumTimeouts::default().slot();
    for (voter, later) in [(3, slot), (4, slot * 3 / 4)] {
        member.wait(later);
        assert_eq!(member.role(), "prospective", "before {voter} answers");
        let ask = *asked.iter().rfind(|(to, _)| to.0 == voter).expect("all are asked");
        let yes = ResponseBody::Vote { granted: true };
        member.answer(&ask, 5, 1, ErrorCode::NONE, yes);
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
    let asked = votes(&member.wait(slot * 3));
    let other = |asked: &[(NodeId, CorrelationId)], id: i32| {
        *asked.iter().rfind(|(to, _)| *to == NodeId(id)).unwrap()
    };
    let (yes, no) = (ResponseBody::Vote { granted: true }, ResponseBody::Vote { granted: false });
    let asked = votes(&member.answer(&other(&asked, 3), 5, -1, ErrorCode::NONE, yes));
    assert_eq!(member.role(), "candidate");
    let (node, correlation) = other(&asked, 1);
    member.step(QuorumInput::Unanswered(node, correlation));
    assert_eq!(member.role(), "candidate", "the other one may still vote for it");
    member.answer(&other(&asked, 3), 6, -1, ErrorCode::NONE, no);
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

/// Otherwise, a broker would get no metadata after its leader died.
#[test]
fn an_observer_looks_for_a_new_leader() {
    let found = RestoredMember { state: state(5, 1), log: log(5, 10), ..restored(9, &[1, 2, 3]) };
    let mut member = MemberFixture::new(found);
    let asked = fetches(&member.step(QuorumInput::Tick))[0];
    let refused = ResponseBody::Fetch(QuorumFetchResult::Nothing);
    let not_leader = ErrorCode::NOT_LEADER_OR_FOLLOWER;
    let outputs = member.answer(&asked, 5, 1, not_leader, refused.clone());
    assert_eq!(fetches(&outputs)[0].0, NodeId(1), "it follows the leader that it was told of");
    // The leader never responds.
    let asked: Vec<i32> =
        fetches(&member.wait(Duration::from_secs(6))).iter().map(|(to, _)| to.0).collect();
    assert!(asked.contains(&2) && asked.contains(&3), "asked {asked:?}");
    let now = fetches(&member.wait(Duration::from_secs(1)));
    let last = now.last().copied().expect("it keeps asking");
    let outputs = member.answer(&last, 6, 3, ErrorCode::FENCED_LEADER_EPOCH, refused);
    assert_eq!(member.machine.leader(), Some(NodeId(3)));
    assert_eq!(fetches(&outputs)[0].0, NodeId(3));
}

/// A new leader that could not reach a stopped voter retries only after a while. The restarted
/// voter must not wait for that, because its broker has no controller until then.
#[test]
fn a_restarted_leader_looks_for_the_new_one() {
    let found = RestoredMember { state: state(5, 1), log: log(5, 10), ..restored(1, &[1, 2, 3]) };
    let mut member = MemberFixture::new(found);
    let asked = fetches(&member.step(QuorumInput::Tick))[0];
    assert_eq!((member.role(), asked.0), ("resigned", NodeId(2)));
    let refused = ResponseBody::Fetch(QuorumFetchResult::Nothing);
    let outputs = member.answer(&asked, 6, 3, ErrorCode::FENCED_LEADER_EPOCH, refused);
    assert_eq!(member.role(), "follower");
    assert_eq!(fetches(&outputs)[0].0, NodeId(3));
}

/// A fetch that probes for a leader must not count unsynced records as replicated, since a power
/// cut can remove them.
#[test]
fn a_fetch_never_claims_unsynced_records() {
    let found = RestoredMember { state: state(5, 1), log: log(5, 10), ..restored(9, &[1, 2, 3]) };
    let mut member = MemberFixture::new(found);
    let asked = fetches(&member.step(QuorumInput::Tick))[0];
    let nothing = ResponseBody::Fetch(QuorumFetchResult::Nothing);
    let outputs = member.answer(&asked, 5, 1, ErrorCode::NOT_LEADER_OR_FOLLOWER, nothing);
    let fetch = fetches(&outputs)[0];
    let outputs = member.answer(&fetch, 5, 1, ErrorCode::NONE, batches(4, vec![batch(10, 12, 5)]));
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

/// A voter that was removed while it was down must not request votes for ever.
#[test]
fn a_removed_voter_becomes_an_observer() {
    let (mut member, _) = follower();
    let asked = votes(&member.wait(Duration::from_millis(2400)));
    assert_eq!(member.role(), "prospective");
    let refused = ResponseBody::Vote { granted: false };
    let outputs = member.answer(&asked[1], 6, 3, ErrorCode::FENCED_LEADER_EPOCH, refused);
    assert_eq!((member.role(), member.machine.leader()), ("follower", Some(NodeId(3))));
    let fetch = fetches(&outputs)[0];
    let removal = ReplicatedBatch {
        control: vec![(Offset(10), MembershipRecord::Voters(voters(&[1, 3])))],
        ..batch(10, 11, 6)
    };
    member.answer(&fetch, 6, 3, ErrorCode::NONE, batches(10, vec![removal]));
    let fetch = fetches(&member.flush())[0];
    assert_eq!(member.role(), "follower", "its removal may still be reverted");
    member.answer(&fetch, 6, 3, ErrorCode::NONE, batches(11, Vec::new()));
    assert_eq!(member.role(), "observer");
    member.wait(Duration::from_secs(30));
    assert_eq!(member.role(), "observer");
}

#[test]
fn a_restarted_follower_still_reaches_a_leader_that_removes_itself() {
    let endpoint = QuorumEndpoint { name: "CONTROLLER".into(), host: "one".into(), port: 9093 };
    let leader = Voter { endpoints: vec![endpoint.clone()], ..Voter::bare(key(1)) };
    let mut found = RestoredMember { state: state(5, 1), log: log(5, 10), ..restored(2, &[]) };
    found.base.voters = [leader, Voter::bare(key(2)), Voter::bare(key(3))].into_iter().collect();
    let mut member = MemberFixture::new(found);
    let fetch = fetches(&member.step(QuorumInput::Tick))[0];
    let removal = ReplicatedBatch {
        control: vec![(Offset(10), MembershipRecord::Voters(voters(&[2, 3])))],
        ..batch(10, 11, 5)
    };
    member.answer(&fetch, 5, 1, ErrorCode::NONE, batches(10, vec![removal]));
    assert_eq!(member.machine.endpoints(NodeId(1)), [endpoint]);
}

/// If a leader removes itself and crashes, the others may need the end of its log to elect any
/// leader.
#[test]
fn a_removed_leader_can_be_elected_until_its_removal_is_committed() {
    let removal = (Offset(9), MembershipRecord::Voters(voters(&[2])));
    let found = RestoredMember {
        state: state(5, 1),
        log: log(5, 10),
        control: vec![removal],
        ..restored(1, &[1, 2])
    };
    let mut member = MemberFixture::new(found);
    assert_eq!(member.role(), "resigned");
    member.elect(&[2]);
    member.flush();
    assert_eq!(member.machine.high_watermark(), None, "its own log no longer counts");
    let outputs = member.fetched(2, 11, 6);
    assert!(outputs.contains(&QuorumOutput::Commit(Offset(11))));
    assert_eq!(member.role(), "observer", "its removal is committed");
}

/// A snapshot must not contain records that a power cut can remove from the log.
#[test]
#[should_panic(expected = "a snapshot above the high watermark")]
fn no_snapshot_ends_above_the_high_watermark() {
    let (mut member, fetch) = follower();
    member.answer(&fetch, 5, 1, ErrorCode::NONE, batches(12, vec![batch(10, 12, 5)]));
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
    member.answer(&fetch, 5, 1, ErrorCode::NONE, batches(4, vec![batch(10, 14, 5)]));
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
    let outputs = member.answer(&fetch, 6, 3, ErrorCode::NONE, diverging);
    assert!(outputs.contains(&QuorumOutput::Truncate(Offset(8), LogGeneration(before.0 + 1))));
    let fetch = fetches(&outputs)[0];
    member.answer(&fetch, 6, 3, ErrorCode::NONE, batches(4, vec![batch(8, 14, 6)]));
    let outputs = member.step(QuorumInput::Flushed(before, Offset(14)));
    assert!(fetches(&outputs).is_empty());
    assert_eq!(member.machine.log().flushed(), Offset(8));
    assert_eq!(fetches(&member.flush()).len(), 1);
}

/// Otherwise, a voter could vote twice in an epoch after a restart.
#[test]
fn a_vote_is_durable_before_the_answer() {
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
        outputs.iter().any(|output| {
            matches!(
                output,
                QuorumOutput::Send(QuorumEnvelope {
                    message: QuorumMessage::Response(QuorumResponse {
                        body: ResponseBody::Vote { granted: true },
                        ..
                    }),
                    ..
                })
            )
        })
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
    member.answer(&fetch, 5, 1, ErrorCode::NONE, batches(10, Vec::new()));
    let pre_vote = QuorumRequest::Vote(VoteRequest {
        voter: key(2),
        candidate: key(3),
        epoch: LeaderEpoch(5),
        last_epoch: LeaderEpoch(5),
        end_offset: Offset(10),
        pre_vote: true,
    });
    let outputs = member.request(3, pre_vote.clone());
    let Some(QuorumOutput::Send(QuorumEnvelope {
        message: QuorumMessage::Response(response), ..
    })) = outputs.first()
    else {
        panic!("no answer: {outputs:?}");
    };
    assert_eq!(response.body, ResponseBody::Vote { granted: false }, "it hears from its leader");
    member.wait(Duration::from_millis(2400));
    assert_eq!(member.role(), "prospective");
    let outputs = member.request(3, pre_vote);
    assert_eq!(outputs.len(), 1, "nothing is persisted");
    assert_eq!(member.machine.epoch(), LeaderEpoch(5));
}

/// Otherwise, an earlier leader's records could count as committed and then be overwritten by the
/// next leader.
#[test]
fn records_of_an_older_epoch_commit_with_one_of_the_current_epoch() {
    let mut member =
        MemberFixture::new(RestoredMember { log: log(5, 10), ..restored(1, &[1, 2, 3]) });
    member.elect(&[2]);
    member.flush();
    let outputs = member.fetched(2, 10, 5);
    assert!(!outputs.iter().any(|output| matches!(output, QuorumOutput::Commit(_))));
    assert!(outputs.iter().any(|output| matches!(output, QuorumOutput::SendBatches(..))));
    let outputs = member.fetched(2, 11, 6);
    assert!(outputs.contains(&QuorumOutput::Commit(Offset(11))));
}

/// Otherwise, two leaders could have disjoint majorities.
#[test]
fn voters_change_one_at_a_time_after_a_commit_in_the_epoch() {
    let mut member =
        MemberFixture::new(RestoredMember { log: log(5, 10), ..restored(1, &[1, 2, 3]) });
    member.elect(&[2]);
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

/// A leader that is cut off must stop accepting proposals.
#[test]
fn a_leader_without_a_majority_resigns() {
    let mut member =
        MemberFixture::new(RestoredMember { log: log(5, 10), ..restored(1, &[1, 2, 3]) });
    member.elect(&[2]);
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

/// A replica that is too far behind must not keep fetching deleted records.
#[test]
fn a_snapshot_replaces_a_log_that_is_too_short() {
    let (mut member, fetch) = follower();
    let snapshot = SnapshotId { end_offset: Offset(50), epoch: LeaderEpoch(5) };
    let needed = ResponseBody::Fetch(QuorumFetchResult::Snapshot(snapshot));
    let outputs = member.answer(&fetch, 5, 1, ErrorCode::NONE, needed);
    let is_piece = |request: &QuorumRequest| matches!(request, QuorumRequest::FetchSnapshot(_));
    let mut piece = sent(&outputs, is_piece)[0];
    let body = |position: u64, bytes: &'static [u8]| {
        let bytes = Bytes::from_static(bytes);
        ResponseBody::FetchSnapshot(SnapshotChunk { snapshot, size: 7, position, bytes })
    };
    let outputs = member.answer(&piece, 5, 1, ErrorCode::NONE, body(0, b"snap"));
    assert!(matches!(outputs[0], QuorumOutput::WriteSnapshot(_, 0, _)));
    piece = sent(&outputs, is_piece)[0];
    let outputs = member.answer(&piece, 5, 1, ErrorCode::NONE, body(4, b"hot"));
    assert!(matches!(outputs[0], QuorumOutput::WriteSnapshot(_, 4, _)));
    assert_eq!(outputs[1], QuorumOutput::InstallSnapshot(snapshot));
    let membership = QuorumMembership { kraft_version: 1, voters: voters(&[1, 2]) };
    let outputs = member.step(QuorumInput::SnapshotInstalled(snapshot, Some(membership)));
    assert_eq!(outputs[0], QuorumOutput::Commit(Offset(50)));
    assert_eq!(fetches(&outputs).len(), 1);
    assert_eq!((member.machine.log_end_offset(), member.machine.voters().len()), (Offset(50), 2));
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
    member.answer(&fetch, 5, 1, ErrorCode::NONE, batches(10, Vec::new()));
    let moved = Voter {
        endpoints: vec![QuorumEndpoint { name: "C".into(), host: "new".into(), port: 9093 }],
        ..Voter::bare(key(2))
    };
    let found = RestoredMember {
        me: moved.clone(),
        state: state(5, 1),
        log: log(5, 10),
        ..restored(2, &[1, 2, 3])
    };
    let mut moving = MemberFixture::new(found);
    let outputs = moving.step(QuorumInput::Tick);
    let is_update = |request: &QuorumRequest| match request {
        QuorumRequest::UpdateVoter(update) => update.voter == moved,
        _ => false,
    };
    assert_eq!(sent(&outputs, is_update).len(), 1);

    let mut leader =
        MemberFixture::new(RestoredMember { log: log(5, 10), ..restored(1, &[1, 2, 3]) });
    leader.elect(&[2]);
    leader.flush();
    let end = leader.machine.log_end_offset().0;
    leader.fetched(2, end, 6);
    let update = UpdateVoterRequest { epoch: LeaderEpoch(6), voter: moved.clone() };
    leader.request(2, QuorumRequest::UpdateVoter(update));
    assert_eq!(leader.machine.endpoints(NodeId(2)), moved.endpoints);
}
