//! A voter that searches the others for a copy of its damaged batches.

use milena_cluster::quorum::{
    CopySearch, QuorumFetchResult, QuorumRequest, QuorumResponse, ReplicaKey, ReplicatedBatch,
    ResponseBody, SearchFailure, VoteRequest,
};
use milena_cluster::time::MonotonicTime;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Uuid};

const START: MonotonicTime = MonotonicTime(0);
const MUCH_LATER: MonotonicTime = MonotonicTime(60_000);

/// Voter 1 lacks offset 5 of a log that ends at offset 9 in epoch 3.
fn search() -> CopySearch {
    CopySearch::new(Offset(5), (LeaderEpoch(3), Offset(9)), [NodeId(2), NodeId(3)].into())
}

fn batch(offset: u8, epoch: u8) -> ReplicatedBatch {
    ReplicatedBatch {
        base_offset: Offset(offset.into()),
        end_offset: Offset(i64::from(offset) + 1),
        epoch: LeaderEpoch(epoch.into()),
        control: Vec::new(),
        bytes: [offset, epoch].repeat(40).into(),
    }
}

fn no_copy(error: ErrorCode, leader: NodeId) -> QuorumResponse {
    let body = ResponseBody::Fetch(QuorumFetchResult::Nothing);
    QuorumResponse { error, epoch: LeaderEpoch(3), leader, leader_endpoints: Vec::new(), body }
}

#[test]
fn a_batch_of_a_deposed_leader_is_no_copy() {
    let count =
        |batches: &[_], damaged: &[u8]| CopySearch::copies(batches, LeaderEpoch(3), damaged).len();
    assert_eq!(count(&[batch(5, 2), batch(6, 2)], &[0; 80]), 0);
    assert_eq!(count(&[batch(5, 2), batch(6, 3), batch(7, 4)], &[0; 80]), 2);
    assert_eq!(count(&[batch(5, 2), batch(6, 2)], &batch(5, 2).bytes), 1);
}

#[test]
fn only_a_log_that_is_as_up_to_date_supersedes_the_damaged_one() {
    for (last_epoch, end, supersedes) in [(3, 8, false), (2, 20, false), (3, 9, true), (4, 6, true)]
    {
        let key = |id| ReplicaKey { id: NodeId(id), directory_id: Uuid::ZERO };
        let vote = VoteRequest {
            voter: key(1),
            candidate: key(2),
            epoch: LeaderEpoch(4),
            last_epoch: LeaderEpoch(last_epoch),
            end_offset: Offset(end),
            pre_vote: true,
        };
        let mut search = search();
        search.on_request(START, &QuorumRequest::Vote(vote));
        assert_eq!(search.failure(MUCH_LATER), supersedes.then_some(SearchFailure::Superseded));
    }
}

/// After a restart, a follower still names the leader that it had.
#[test]
fn only_the_leader_itself_shows_that_there_is_one() {
    let mut search = search();
    search.on_no_copy(START, NodeId(2), &no_copy(ErrorCode::NONE, NodeId(3)));
    assert_eq!(search.failure(MUCH_LATER), None);
    search.on_no_copy(START, NodeId(3), &no_copy(ErrorCode::NONE, NodeId(3)));
    assert_eq!(search.failure(MUCH_LATER), Some(SearchFailure::Superseded));
}

#[test]
fn the_search_goes_on_until_every_voter_has_looked() {
    let mut search = search();
    search.on_no_copy(START, NodeId(2), &no_copy(ErrorCode::NONE, NodeId::NONE));
    let denied = no_copy(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, NodeId::NONE);
    search.on_no_copy(START, NodeId(3), &denied);
    assert_eq!(search.failure(MUCH_LATER), None);
    search.on_no_copy(START, NodeId(3), &no_copy(ErrorCode::FENCED_LEADER_EPOCH, NodeId::NONE));
    assert_eq!(search.failure(START), None, "the others may need its response");
    assert_eq!(search.failure(MUCH_LATER), Some(SearchFailure::Exhausted));
}
