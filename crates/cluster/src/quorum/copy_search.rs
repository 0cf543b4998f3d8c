//! A voter that finds its log damaged at its start, and searches the other voters for a copy.
//!
//! It takes no part in the quorum meanwhile, so to the others it is down. It only serves its intact
//! batches to those that search too. Once repaired, its log is the one that it had, so no election
//! or commit can tell the difference.
//!
//! It gives up the damaged records and those after them only if another member has a whole log that
//! is at least as up to date, or leads. Two logs with the same epoch at an offset are identical up
//! to that offset (Raft, section 5.3), which decides whether a batch is a copy.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Uuid};
use milena_protocol::record::batch::ATTRIBUTES_POSITION;

use super::batch::ReplicatedBatch;
use super::message::{CorrelationId, FetchRequest, QuorumRequest, QuorumResponse};
use super::rules::LogEnd;
use super::voters::ReplicaKey;
use crate::time::MonotonicTime;

/// The replica id of a request for a copy: that of Kafka's debugging tools.
const SEARCHING_REPLICA: NodeId = NodeId(-2);
/// Its epoch, which Apache Kafka rejects as outdated.
const SEARCHING_EPOCH: LeaderEpoch = LeaderEpoch(0);
const MAX_COPY_BYTES: usize = 1 << 20;
const REQUEST_INTERVAL: Duration = Duration::from_millis(200);
/// How long a copy may still arrive once the log is known to be superseded. A repaired voter votes
/// at once, and a truncated one only when it has caught up.
const SUPERSEDED_DELAY: Duration = Duration::from_secs(1);
/// How long the search goes on once no voter has a copy. The others may yet elect a leader, and
/// those with the same damage need this voter's response.
const EXHAUSTED_DELAY: Duration = Duration::from_secs(3);

/// How a search ends without a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchFailure {
    /// Another member has all committed records of this log.
    Superseded,
    /// No other voter has a copy, and the records may be committed.
    Exhausted,
}

/// The search for the batch at one offset.
#[derive(Clone, Debug)]
pub struct CopySearch {
    offset: Offset,
    /// The end of the log, with the damage.
    log_end: LogEnd,
    /// The other voters that have not responded yet.
    awaited: BTreeSet<NodeId>,
    next_request_at: MonotonicTime,
    superseded_at: Option<MonotonicTime>,
    exhausted_at: Option<MonotonicTime>,
}

impl CopySearch {
    pub fn new(offset: Offset, log_end: LogEnd, other_voters: BTreeSet<NodeId>) -> Self {
        Self {
            offset,
            log_end,
            awaited: other_voters,
            next_request_at: MonotonicTime::default(),
            superseded_at: None,
            exhausted_at: None,
        }
    }

    /// Whether a fetch is a request for a copy, which any member serves from its own log.
    pub fn is_request(fetch: &FetchRequest) -> bool {
        (fetch.replica.id, fetch.epoch) == (SEARCHING_REPLICA, SEARCHING_EPOCH)
    }

    /// The correlation id of its requests. A member counts its own up from zero, so it ignores a
    /// late response.
    pub fn correlation(&self) -> CorrelationId {
        CorrelationId(u64::MAX - self.offset.0.unsigned_abs())
    }

    pub fn deadline(&self) -> MonotonicTime {
        self.next_request_at
    }

    /// Returns the request for all other voters, if it is due.
    pub fn take_request(&mut self, now: MonotonicTime) -> Option<FetchRequest> {
        if now < self.next_request_at {
            return None;
        }
        self.next_request_at = now.plus(REQUEST_INTERVAL);
        Some(FetchRequest {
            replica: ReplicaKey { id: SEARCHING_REPLICA, directory_id: Uuid::ZERO },
            epoch: SEARCHING_EPOCH,
            fetch_offset: self.offset,
            last_epoch: SEARCHING_EPOCH,
            high_watermark: None,
            max_wait: Duration::ZERO,
            max_bytes: MAX_COPY_BYTES,
        })
    }

    /// Notes what a request shows about its sender's log. A voter that searches sends neither kind.
    pub fn on_request(&mut self, now: MonotonicTime, request: &QuorumRequest) {
        let is_superseded = match request {
            QuorumRequest::Vote(vote) => {
                request.sender().is_some() && (vote.last_epoch, vote.end_offset) >= self.log_end
            }
            QuorumRequest::BeginQuorumEpoch(begin) => begin.epoch >= self.log_end.0,
            _ => false,
        };
        if is_superseded {
            self.superseded_at.get_or_insert(now);
        }
    }

    /// Notes a response without a copy.
    pub fn on_no_copy(&mut self, now: MonotonicTime, peer: NodeId, response: &QuorumResponse) {
        if response.leader == peer && response.epoch >= self.log_end.0 {
            self.superseded_at.get_or_insert(now);
        }
        let has_looked =
            [ErrorCode::NONE, ErrorCode::FENCED_LEADER_EPOCH].contains(&response.error);
        if has_looked && self.awaited.remove(&peer) && self.awaited.is_empty() {
            self.exhausted_at = Some(now);
        }
    }

    pub fn failure(&self, now: MonotonicTime) -> Option<SearchFailure> {
        match (self.superseded_at, self.exhausted_at) {
            (Some(at), _) => {
                (now.since(at) >= SUPERSEDED_DELAY).then_some(SearchFailure::Superseded)
            }
            (_, Some(at)) => (now.since(at) >= EXHAUSTED_DELAY).then_some(SearchFailure::Exhausted),
            (None, None) => None,
        }
    }

    /// Returns the first of another log's `batches` that this log had too: those up to one that has
    /// the epoch with which this log continues, or whose header is still in the `damaged` bytes.
    pub fn copies<'b>(
        batches: &'b [ReplicatedBatch],
        epoch_after: LeaderEpoch,
        damaged: &[u8],
    ) -> &'b [ReplicatedBatch] {
        let is_shared = |batch: &ReplicatedBatch| {
            let header = batch.bytes.get(..ATTRIBUTES_POSITION);
            batch.epoch == epoch_after
                || damaged.windows(ATTRIBUTES_POSITION).any(|it| Some(it) == header)
        };
        let count = batches.iter().rposition(is_shared).map_or(0, |last| last + 1);
        batches.split_at(count).0
    }
}
