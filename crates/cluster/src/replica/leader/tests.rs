//! A leader, step by step.

use super::*;

const EPOCH: LeaderEpoch = LeaderEpoch(5);
const MAX_LAG: Duration = Duration::from_secs(30);

/// Replicas 1 to 3 with broker epochs 101 to 103, all active.
fn standing(isr: &[i32], partition_epoch: i32) -> PartitionEpochState {
    let peer = |id: i32| ReplicaBroker {
        epoch: BrokerEpoch(100 + i64::from(id)),
        is_active: true,
        rack: Some(format!("rack-{id}").into()),
    };
    PartitionEpochState {
        leader_epoch: EPOCH,
        partition_epoch,
        replicas: [1, 2, 3].map(NodeId).to_vec(),
        isr: isr.iter().copied().map(NodeId).collect(),
        is_recovering: false,
        peers: (1..=3).map(|id| (NodeId(id), peer(id))).collect(),
    }
}

fn inactive(id: i32, mut standing: PartitionEpochState) -> PartitionEpochState {
    standing.peers.get_mut(&NodeId(id)).unwrap().is_active = false;
    standing
}

struct LeaderFixture {
    leader: PartitionLeader,
    now: MonotonicTime,
    outputs: Vec<LeaderOutput>,
}

impl LeaderFixture {
    /// Node 1 leads from its log end offset 5 on, with a high watermark of 3.
    fn begin(isr: &[i32], min_insync_replicas: usize) -> Self {
        Self::on(standing(isr, 9), min_insync_replicas)
    }

    fn on(standing: PartitionEpochState, min_insync_replicas: usize) -> Self {
        let begin = LeadershipStart {
            node: NodeId(1),
            standing,
            log_end_offset: Offset(5),
            high_watermark: Offset(3),
            settings: LeaderSettings { min_insync_replicas, max_lag: MAX_LAG },
        };
        let (now, mut outputs) = (MonotonicTime(1_000_000), Vec::new());
        let leader = PartitionLeader::begin(begin, now, &mut outputs);
        Self { leader, now, outputs }
    }

    /// Applies an input and returns the high watermark.
    fn step(&mut self, input: LeaderInput) -> Offset {
        self.leader.step(self.now, input, &mut self.outputs);
        self.leader.high_watermark()
    }

    fn appended(&mut self, end: i64) -> Offset {
        self.step(LeaderInput::Appended(Offset(end)))
    }

    fn fetched(&mut self, follower: i32, offset: i64) -> Offset {
        let fetch = self.fetch(follower, offset);
        assert_eq!(self.leader.check_fetch(&fetch), Ok(()));
        self.step(LeaderInput::Fetched(fetch))
    }

    fn fetch(&self, follower: i32, offset: i64) -> FollowerFetch {
        FollowerFetch {
            followed_epoch: None,
            is_full: false,
            follower: NodeId(follower),
            broker_epoch: Some(BrokerEpoch(100 + i64::from(follower))),
            leader_epoch: EPOCH,
            fetch_offset: Offset(offset),
            log_start_offset: Offset::ZERO,
            leader_end_offset: self.leader.log_end_offset,
        }
    }

    fn later(&mut self, span: Duration) {
        self.now = self.now.plus(span);
        self.step(LeaderInput::Tick);
    }

    /// The proposal since the last call; at most one.
    fn proposed(&mut self) -> Option<IsrProposal> {
        let proposals = std::mem::take(&mut self.outputs).into_iter().filter_map(|it| match it {
            LeaderOutput::Propose(proposal) => Some(proposal),
            LeaderOutput::AdvanceHighWatermark(_) => None,
        });
        let mut proposals: Vec<IsrProposal> = proposals.collect();
        assert!(proposals.len() <= 1, "{proposals:?}");
        proposals.pop()
    }

    fn proposed_isr(&mut self) -> Option<Vec<i32>> {
        self.proposed().map(|proposal| proposal.isr.iter().map(|(id, _)| id.0).collect())
    }

    fn respond(&mut self, to: &IsrProposal, response: Result<CommittedIsr, ErrorCode>) -> Offset {
        self.step(LeaderInput::Answered { proposal: to.id, response })
    }
}

fn decided(isr: &[i32], partition_epoch: i32) -> CommittedIsr {
    let isr = isr.iter().copied().map(NodeId).collect();
    CommittedIsr { leader_epoch: EPOCH, partition_epoch, isr, is_recovering: false }
}

#[test]
fn too_few_replicas_in_sync_stop_acks_all_and_the_high_watermark() {
    let mut few = LeaderFixture::begin(&[1], 2);
    assert_eq!(few.leader.check_append(-1), Err(ErrorCode::NOT_ENOUGH_REPLICAS));
    assert_eq!(few.leader.check_append(1), Ok(()));
    assert_eq!(few.appended(9), Offset(3));
    let settings = LeaderSettings { min_insync_replicas: 1, max_lag: MAX_LAG };
    assert_eq!(few.step(LeaderInput::Configured(settings)), Offset(9));
    assert_eq!(few.leader.acknowledgement(Offset(10)), None);
    assert_eq!(few.leader.acknowledgement(Offset(9)), Some(Ok(())));
    few.step(LeaderInput::Configured(LeaderSettings { min_insync_replicas: 2, ..settings }));
    let late = Some(Err(ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND));
    assert_eq!(few.leader.acknowledgement(Offset(9)), late);
}

#[test]
fn the_high_watermark_waits_for_all_in_sync() {
    let mut pair = LeaderFixture::begin(&[1, 2], 1);
    assert_eq!(pair.fetched(2, 4), Offset(4));
    assert_eq!(pair.appended(9), Offset(4));
    assert_eq!(pair.fetched(2, 99), Offset(9));
    assert_eq!(pair.appended(12), Offset(9));
    assert_eq!(pair.fetched(2, 1), Offset(9), "it never decreases");
    let fenced = inactive(2, standing(&[1], 10));
    assert_eq!(pair.step(LeaderInput::Learned(fenced)), Offset(12));
}

/// A topic with one replica must accept writes under a cluster-wide minimum of two.
#[test]
fn the_minimum_is_at_most_the_replica_count() {
    let alone = PartitionEpochState { replicas: vec![NodeId(1)], ..standing(&[1], 9) };
    let mut single = LeaderFixture::on(alone, 2);
    assert_eq!(single.leader.check_append(-1), Ok(()));
    assert_eq!(single.appended(7), Offset(7));
}

/// A new leader's high watermark lags. A follower that only reached it would join the ISR without
/// some acknowledged records.
#[test]
fn a_joining_replica_has_everything_before_the_epoch() {
    let mut case = LeaderFixture::begin(&[1, 2], 1);
    case.fetched(3, 4);
    assert_eq!(case.proposed(), None);
    case.fetched(3, 5);
    let proposal = case.proposed().unwrap();
    assert_eq!((proposal.partition_epoch, proposal.is_recovering), (9, false));
    let named = proposal.isr.iter().map(|(id, epoch)| (id.0, epoch.map(|epoch| epoch.0)));
    // Node 2 has not fetched, so its broker epoch is unknown.
    assert_eq!(named.collect::<Vec<_>>(), [(1, Some(101)), (2, None), (3, Some(103))]);
}

/// A proposed replica can be elected before the response arrives, so it must have all acknowledged
/// records.
#[test]
fn a_proposed_replica_counts_at_once() {
    let mut case = LeaderFixture::begin(&[1, 2], 1);
    case.fetched(2, 5);
    case.fetched(3, 5);
    let proposal = case.proposed().unwrap();
    case.appended(9);
    assert_eq!(case.fetched(2, 9), Offset(5));
    assert_eq!(case.leader.maximal_isr(), [1, 2, 3].map(NodeId));
    case.respond(&proposal, Ok(decided(&[1, 2, 3], 10)));
    assert_eq!(case.leader.standing().isr, [1, 2, 3].map(NodeId));
    assert_eq!(case.fetched(3, 9), Offset(9));
}

/// A stopped follower must not block writes forever, but it must count for as long as it can be
/// elected.
#[test]
fn a_lagging_replica_counts_until_the_controller_removes_it() {
    let mut case = LeaderFixture::begin(&[1, 2, 3], 1);
    case.fetched(2, 5);
    case.fetched(3, 5);
    case.appended(9);
    let out_at = case.now.plus(MAX_LAG + Duration::from_millis(1));
    assert_eq!(case.leader.deadline(), Some(out_at));
    case.later(MAX_LAG);
    case.fetched(2, 9);
    assert_eq!(case.proposed(), None);
    case.later(Duration::from_millis(1));
    assert_eq!(case.leader.deadline(), None, "nothing to do before the answer");
    let proposal = case.proposed().unwrap();
    assert_eq!(proposal.isr.len(), 2);
    assert_eq!(case.appended(9), Offset(5));
    assert_eq!(case.respond(&proposal, Ok(decided(&[1, 2], 10))), Offset(9));
}

/// Otherwise a stopped follower would leave and rejoin the ISR as fast as the controller responds:
/// the high watermark waited for it, so its log is long enough.
#[test]
fn a_removed_replica_joins_again_after_a_fetch() {
    let mut case = LeaderFixture::begin(&[1, 2, 3], 1);
    case.fetched(2, 5);
    case.fetched(3, 5);
    case.appended(9);
    case.later(MAX_LAG / 2);
    case.fetched(3, 7);
    case.fetched(2, 9);
    case.later(MAX_LAG / 2 + Duration::from_millis(1));
    let proposal = case.proposed().unwrap();
    assert_eq!(proposal.isr.len(), 2);
    assert_eq!(case.respond(&proposal, Ok(decided(&[1, 2], 10))), Offset(9));
    assert_eq!(case.proposed_isr(), None, "it has not fetched since");
    case.fetched(3, 9);
    assert_eq!(case.proposed_isr(), Some(vec![1, 2, 3]));
}

/// A follower that lags a busy leader by one fetch must stay in the ISR.
#[test]
fn a_follower_one_fetch_behind_counts_as_caught_up() {
    let mut case = LeaderFixture::begin(&[1, 2], 1);
    for end in 1..10_i64 {
        case.appended(5 + 10 * end);
        case.now = case.now.plus(MAX_LAG / 2);
        case.fetched(2, 5 + 10 * (end - 1));
    }
    assert_eq!(case.proposed(), None);
}

/// The leader must not keep proposing a replica that the controller rejects (KIP-841).
#[test]
fn only_active_brokers_are_proposed() {
    let mut case = LeaderFixture::on(inactive(3, standing(&[1, 2], 9)), 1);
    case.fetched(3, 5);
    assert_eq!(case.proposed(), None);
    case.step(LeaderInput::Learned(standing(&[1, 2], 9)));
    assert_eq!(case.proposed_isr(), Some(vec![1, 2, 3]), "its fetch was not long ago");
}

/// A restarted broker may have lost records that its earlier fetches reported, and those fetches
/// may arrive late (KIP-903).
#[test]
fn a_fetch_counts_in_its_leader_epoch_and_broker_epoch() {
    let mut case = LeaderFixture::begin(&[1, 2, 3], 1);
    let fetch = case.fetch(2, 5);
    let error = |case: &LeaderFixture, fetch| case.leader.check_fetch(&fetch).unwrap_err();
    let of_epoch = |epoch| FollowerFetch { leader_epoch: LeaderEpoch(epoch), ..fetch };
    assert_eq!(error(&case, of_epoch(4)), ErrorCode::FENCED_LEADER_EPOCH);
    assert_eq!(error(&case, of_epoch(6)), ErrorCode::UNKNOWN_LEADER_EPOCH);
    let outsider = FollowerFetch { follower: NodeId(9), ..fetch };
    assert_eq!(error(&case, outsider), ErrorCode::UNKNOWN_LEADER_EPOCH);
    case.fetched(3, 5);
    case.fetched(2, 5);
    assert_eq!(case.leader.high_watermark(), Offset(5));
    // The broker registers again, so its earlier fetches do not count.
    let mut again = standing(&[1, 2, 3], 9);
    again.peers.get_mut(&NodeId(2)).unwrap().epoch = BrokerEpoch(200);
    case.appended(6);
    case.step(LeaderInput::Learned(again));
    let late = FollowerFetch { fetch_offset: Offset(6), leader_end_offset: Offset(6), ..fetch };
    assert_eq!(error(&case, late), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    case.fetched(3, 6);
    assert_eq!(case.step(LeaderInput::Fetched(late)), Offset(5));
    let now = FollowerFetch { broker_epoch: Some(BrokerEpoch(200)), ..late };
    assert_eq!(case.step(LeaderInput::Fetched(now)), Offset(6));
}

/// A replica whose broker epoch is not in this leader's metadata yet is not proposed. The
/// controller could reject the new epoch, or accept the previous one in its place.
#[test]
fn a_broker_newer_than_the_metadata_waits() {
    let mut case = LeaderFixture::begin(&[1, 2], 1);
    let newer = FollowerFetch { broker_epoch: Some(BrokerEpoch(200)), ..case.fetch(3, 5) };
    case.step(LeaderInput::Fetched(newer));
    assert_eq!(case.proposed(), None);
    let mut again = standing(&[1, 2], 9);
    again.peers.get_mut(&NodeId(3)).unwrap().epoch = BrokerEpoch(200);
    case.step(LeaderInput::Learned(again));
    let proposal = case.proposed().unwrap();
    assert_eq!(proposal.isr.last(), Some(&(NodeId(3), Some(BrokerEpoch(200)))));
}

/// A duplicate of a rejected proposal may be accepted later. Ignoring the replica immediately would
/// lose records; counting it forever would block all writes if its broker is gone.
#[test]
fn a_rejected_replica_counts_until_another_proposal_is_accepted() {
    let mut case = LeaderFixture::begin(&[1, 2], 1);
    case.fetched(2, 5);
    case.fetched(3, 5);
    let proposal = case.proposed().unwrap();
    case.appended(9);
    case.respond(&proposal, Err(ErrorCode::INELIGIBLE_REPLICA));
    let withdrawal = case.proposed().unwrap();
    assert_eq!((withdrawal.isr.len(), withdrawal.partition_epoch), (2, 9));
    assert_eq!(case.fetched(2, 9), Offset(5), "it counts still");
    assert_eq!(case.respond(&withdrawal, Ok(decided(&[1, 2], 10))), Offset(9));
    assert_eq!(case.leader.maximal_isr(), [1, 2].map(NodeId));
    // The metadata here may be outdated, so no replica is proposed at once.
    case.fetched(3, 9);
    assert_eq!(case.proposed(), None);
    case.later(Duration::from_millis(500));
    case.fetched(3, 9);
    assert_eq!(case.proposed_isr(), Some(vec![1, 2, 3]));
}

/// A lost response must not block later ISR changes.
#[test]
fn a_proposal_without_a_response_is_retried() {
    let mut case = LeaderFixture::begin(&[1, 2], 1);
    case.fetched(3, 5);
    let lost = case.proposed().unwrap();
    case.respond(&lost, Err(ErrorCode::REQUEST_TIMED_OUT));
    assert_eq!(case.proposed(), None);
    let retry_at = case.leader.deadline().unwrap();
    case.later(retry_at.since(case.now));
    let again = case.proposed().unwrap();
    assert_eq!((&again.isr, again.partition_epoch), (&lost.isr, 9));
    assert_ne!(again.id, lost.id);
    // The first proposal was accepted after all, and its response arrives last.
    case.respond(&again, Err(ErrorCode::INVALID_UPDATE_VERSION));
    assert_eq!(case.leader.maximal_isr(), [1, 2, 3].map(NodeId));
    case.respond(&lost, Ok(decided(&[1, 2, 3], 10)));
    assert_eq!(case.leader.standing().partition_epoch, 10);
}

/// Reverting to the ISR from before the response would acknowledge records that an in-sync replica
/// lacks.
#[test]
fn metadata_that_is_older_than_a_response_is_ignored() {
    let mut case = LeaderFixture::begin(&[1, 2], 1);
    case.fetched(3, 5);
    let proposal = case.proposed().unwrap();
    case.respond(&proposal, Ok(decided(&[1, 2, 3], 10)));
    case.step(LeaderInput::Learned(standing(&[1, 2], 9)));
    assert_eq!(case.leader.standing().isr, [1, 2, 3].map(NodeId));
    let other = PartitionEpochState { leader_epoch: LeaderEpoch(6), ..standing(&[1], 11) };
    case.step(LeaderInput::Learned(other));
    assert_eq!(case.leader.leader_epoch(), EPOCH);
    assert_eq!(case.leader.standing().partition_epoch, 10);
}

#[test]
fn a_leader_after_an_unclean_election_reports_its_recovery() {
    let mut case =
        LeaderFixture::on(PartitionEpochState { is_recovering: true, ..standing(&[1], 9) }, 1);
    let proposal = case.proposed().unwrap();
    assert_eq!((proposal.isr.len(), proposal.is_recovering), (1, false));
    case.respond(&proposal, Ok(decided(&[1], 10)));
    case.later(MAX_LAG);
    assert_eq!(case.proposed(), None);
}

/// Added replicas must be able to catch up, and removed ones must not block writes.
#[test]
fn a_reassignment_changes_the_followers() {
    let with = |replicas: &[i32], isr: &[i32], partition_epoch| PartitionEpochState {
        replicas: replicas.iter().copied().map(NodeId).collect(),
        ..standing(isr, partition_epoch)
    };
    let mut case = LeaderFixture::on(with(&[1, 2], &[1, 2], 9), 2);
    let outsider = case.fetch(3, 5);
    assert!(case.leader.check_fetch(&outsider).is_err());
    case.step(LeaderInput::Learned(with(&[1, 2, 3], &[1, 2], 10)));
    case.fetched(3, 5);
    assert_eq!(case.proposed_isr(), Some(vec![1, 2, 3]));
    case.appended(9);
    case.fetched(3, 9);
    assert_eq!(case.step(LeaderInput::Learned(with(&[1, 3], &[1, 3], 11))), Offset(9));
    assert_eq!(case.leader.followers().map(|(id, _)| id).collect::<Vec<_>>(), [NodeId(3)]);
}

/// A replica must be able to reach the high watermark under constant load, but a stopped one must
/// not hold it back forever.
#[test]
fn the_high_watermark_waits_a_while_for_a_replica_that_could_join() {
    let mut case = LeaderFixture::begin(&[1], 1);
    case.fetched(2, 3);
    assert_eq!(case.appended(9), Offset(9));
    case.fetched(2, 5);
    assert_eq!(case.proposed(), None, "it lacks acknowledged records");
    let mut other = case.leader.clone();
    assert_eq!(case.appended(10), Offset(9));
    let out_at = case.now.plus(MAX_LAG + Duration::from_millis(1));
    assert_eq!(case.leader.deadline(), Some(out_at));
    case.later(MAX_LAG + Duration::from_millis(1));
    assert_eq!(case.leader.high_watermark(), Offset(10));
    // The high watermark does not wait for a fenced one.
    let fenced = inactive(2, standing(&[1], 9));
    other.step(MonotonicTime(1_000_000), LeaderInput::Learned(fenced), &mut Vec::new());
    other.step(MonotonicTime(1_000_000), LeaderInput::Appended(Offset(10)), &mut Vec::new());
    assert_eq!(other.high_watermark(), Offset(10));
}

#[test]
fn consumers_read_from_in_sync_replicas_that_have_the_offset() {
    let mut case = LeaderFixture::begin(&[1, 2, 3], 1);
    case.fetched(2, 4);
    case.fetched(3, 5);
    let nodes = |offset| {
        let found = case.leader.read_replicas(Offset(offset)).into_iter();
        found.map(|it| (it.node.0, it.rack.unwrap().to_string())).collect::<Vec<_>>()
    };
    assert_eq!(nodes(5), [(3, "rack-3".to_owned())]);
    assert_eq!(nodes(4).len(), 2);
    let mut case = LeaderFixture::begin(&[1, 2], 2);
    case.fetched(3, 2);
    assert!(case.leader.read_replicas(Offset(1)).is_empty());
}

#[test]
fn a_follower_joins_the_isr_only_after_it_has_deleted_records_too() {
    let mut fixture = LeaderFixture::begin(&[1], 1);
    fixture.step(LeaderInput::LogStart(Offset(2)));
    fixture.fetched(2, 5);
    assert_eq!(fixture.proposed_isr(), None);
    let fetch = FollowerFetch { log_start_offset: Offset(2), ..fixture.fetch(2, 5) };
    fixture.step(LeaderInput::Fetched(fetch));
    assert_eq!(fixture.proposed_isr(), Some(vec![1, 2]));
}

#[test]
fn the_low_watermark_waits_for_absent_replicas_that_could_be_elected() {
    let low_watermark = |isr: &[i32], min_insync_replicas| {
        let standing = inactive(2, inactive(3, standing(isr, 9)));
        LeaderFixture::on(standing, min_insync_replicas).leader.low_watermark(Offset(2))
    };
    assert_eq!(low_watermark(&[1], 1), Offset(2));
    assert_eq!(low_watermark(&[1, 2], 1), Offset(0), "still in the ISR");
    assert_eq!(low_watermark(&[1], 2), Offset(0), "possibly an eligible leader replica");
}

#[test]
fn only_the_first_gap_after_a_leader_change_is_retried() {
    let mut leader = LeaderFixture::begin(&[1, 2, 3], 2).leader;
    assert!(leader.retries_gap(ProducerId(7), Some(Offset(4))));
    assert!(!leader.retries_gap(ProducerId(7), Some(Offset(4))));
    assert!(leader.retries_gap(ProducerId(8), Some(Offset(3))));
    assert!(!leader.retries_gap(ProducerId(9), Some(Offset(5))), "it has written in this epoch");
    assert!(!leader.retries_gap(ProducerId(10), None));
}

#[test]
fn the_only_replica_retries_no_gap() {
    let alone = PartitionEpochState { replicas: vec![NodeId(1)], ..standing(&[1], 9) };
    let mut leader = LeaderFixture::on(alone, 1).leader;
    assert!(!leader.retries_gap(ProducerId(7), Some(Offset(4))));
}

#[test]
fn a_follower_without_space_leaves_the_isr_at_once_and_returns_when_it_has_caught_up() {
    let mut fixture = LeaderFixture::begin(&[1, 2, 3], 2);
    let fetch_when_full = |fixture: &mut LeaderFixture| {
        let fetch = FollowerFetch { is_full: true, ..fixture.fetch(3, 5) };
        fixture.step(LeaderInput::Fetched(fetch))
    };
    fetch_when_full(&mut fixture);
    assert_eq!(fixture.proposed_isr(), None, "it lacks nothing");
    fixture.appended(7);
    fetch_when_full(&mut fixture);
    let shrink = fixture.proposed().expect("a smaller ISR");
    fixture.respond(&shrink, Ok(decided(&[1, 2], 10)));
    fetch_when_full(&mut fixture);
    assert_eq!(fixture.fetched(2, 7), Offset(7));
    assert_eq!(fixture.proposed_isr(), None);
    fixture.fetched(3, 7);
    assert_eq!(fixture.proposed_isr(), Some(vec![1, 2, 3]));
}

#[test]
fn a_held_follower_is_neither_awaited_nor_proposed_until_it_is_needed() {
    let mut fixture = LeaderFixture::begin(&[1, 2], 1);
    fixture.step(LeaderInput::Held(Some(HeldReplica { broker: NodeId(3), is_hung: false })));
    fixture.fetched(3, 5);
    fixture.appended(9);
    assert_eq!(fixture.fetched(2, 9), Offset(9));
    fixture.fetched(3, 9);
    assert_eq!(fixture.proposed_isr(), None);
    fixture.step(LeaderInput::Learned(standing(&[1], 10)));
    assert_eq!(fixture.proposed_isr(), Some(vec![1, 3]));
}
