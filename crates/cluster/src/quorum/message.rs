//! Messages between members of the quorum, one to one with Kafka's wire messages.
//!
//! | request | Kafka's API | purpose |
//! | --- | --- | --- |
//! | [`VoteRequest`] | Vote 52 | request a vote or a pre-vote (KIP-996) |
//! | [`BeginQuorumEpochRequest`] | BeginQuorumEpoch 53 | announce a new leader |
//! | [`EndQuorumEpochRequest`] | EndQuorumEpoch 54 | announce that the leader resigned |
//! | [`FetchRequest`] | Fetch 1 | fetch batches of the log |
//! | [`FetchSnapshotRequest`] | FetchSnapshot 59 | fetch a chunk of a snapshot |
//! | [`AddVoterRequest`] | AddRaftVoter 80 | make an observer a voter |
//! | [`RemoveVoterRequest`] | RemoveRaftVoter 81 | remove a voter |
//! | [`UpdateVoterRequest`] | UpdateRaftVoter 82 | change a voter's endpoints or versions |
//! | [`QuorumRequest::DescribeQuorum`] | DescribeQuorum 55 | progress of all replicas |
//!
//! Messages have no topic and partition, because there is one log. The decoder checks the cluster
//! id.

use std::time::Duration;

use bytes::Bytes;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp};

use super::batch::ReplicatedBatch;
use super::voters::{QuorumEndpoint, ReplicaKey, Voter};

/// Matches a response to its request. A member uses each id once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct CorrelationId(pub u64);

/// The id of a snapshot: the end offset and last epoch of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// The end offset, exclusive.
    pub end_offset: Offset,
    /// The epoch of its last record.
    pub epoch: LeaderEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumMessage {
    Request(QuorumRequest),
    Response(QuorumResponse),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumRequest {
    Vote(VoteRequest),
    BeginQuorumEpoch(BeginQuorumEpochRequest),
    EndQuorumEpoch(EndQuorumEpochRequest),
    Fetch(FetchRequest),
    FetchSnapshot(FetchSnapshotRequest),
    AddVoter(AddVoterRequest),
    RemoveVoter(RemoveVoterRequest),
    UpdateVoter(UpdateVoterRequest),
    DescribeQuorum,
}

impl QuorumRequest {
    /// The node that claims to send the request. `None` for requests of administrators, and for a
    /// pre-vote in the name of its own recipient, which only probes who that is.
    pub fn sender(&self) -> Option<NodeId> {
        match self {
            Self::Vote(vote) if vote.pre_vote && vote.candidate == vote.voter => None,
            Self::Vote(vote) => Some(vote.candidate.id),
            Self::BeginQuorumEpoch(begin) => Some(begin.leader),
            Self::EndQuorumEpoch(end) => Some(end.leader),
            Self::Fetch(fetch) => Some(fetch.replica.id),
            Self::FetchSnapshot(fetch) => Some(fetch.replica.id),
            Self::UpdateVoter(update) => Some(update.voter.key.id),
            Self::AddVoter(_) | Self::RemoveVoter(_) | Self::DescribeQuorum => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumResponse {
    pub error: ErrorCode,
    pub epoch: LeaderEpoch,
    /// The leader of that epoch; −1 unknown.
    pub leader: NodeId,
    pub leader_endpoints: Vec<QuorumEndpoint>,
    /// The fields of the particular API.
    pub body: ResponseBody,
}

/// The fields of a response other than error, epoch and leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResponseBody {
    /// The response to [`QuorumRequest::Vote`].
    Vote {
        granted: bool,
    },
    BeginQuorumEpoch,
    EndQuorumEpoch,
    Fetch(QuorumFetchResult),
    /// The response to [`QuorumRequest::FetchSnapshot`].
    FetchSnapshot(SnapshotChunk),
    /// The response to [`QuorumRequest::AddVoter`].
    AddVoter,
    /// The response to [`QuorumRequest::RemoveVoter`].
    RemoveVoter,
    /// The response to [`QuorumRequest::UpdateVoter`].
    UpdateVoter,
    DescribeQuorum(QuorumDescription),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoteRequest {
    pub voter: ReplicaKey,
    pub candidate: ReplicaKey,
    pub epoch: LeaderEpoch,
    /// The epoch of the last record in the candidate's log.
    pub last_epoch: LeaderEpoch,
    /// The end offset of the candidate's log.
    pub end_offset: Offset,
    pub pre_vote: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BeginQuorumEpochRequest {
    pub voter: ReplicaKey,
    pub leader: NodeId,
    pub epoch: LeaderEpoch,
    pub endpoints: Vec<QuorumEndpoint>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndQuorumEpochRequest {
    pub leader: NodeId,
    pub epoch: LeaderEpoch,
    /// Candidates for the next election, best first.
    pub preferred: Vec<ReplicaKey>,
}

/// A replica's fetch. The fetch offset shows the leader what the replica has on stable storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchRequest {
    pub replica: ReplicaKey,
    pub epoch: LeaderEpoch,
    /// The end offset of the replica's log.
    pub fetch_offset: Offset,
    /// The epoch of the last record in the replica's log; −1 if it is empty.
    pub last_epoch: LeaderEpoch,
    /// The replica's high watermark (KIP-1166).
    pub high_watermark: Option<Offset>,
    /// How long the leader may delay the response when it has nothing new.
    pub max_wait: Duration,
    pub max_bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumFetchResult {
    /// Nothing, as with an error.
    Nothing,
    /// Batches from the fetch offset on; none at the end of the log.
    Batches {
        high_watermark: Option<Offset>,
        /// Consecutive batches, which the driver fills in.
        batches: Vec<ReplicatedBatch>,
    },
    /// The replica's log diverges from the leader's. Names the end of the leader's highest epoch
    /// that is not above the replica's last one.
    Diverging {
        epoch: LeaderEpoch,
        /// Its end offset in the leader's log.
        end_offset: Offset,
    },
    /// The replica must install this snapshot first.
    Snapshot(SnapshotId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchSnapshotRequest {
    pub replica: ReplicaKey,
    pub epoch: LeaderEpoch,
    pub snapshot: SnapshotId,
    pub position: u64,
    pub max_bytes: usize,
}

/// A chunk of a snapshot. The driver fills in size and bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotChunk {
    pub snapshot: SnapshotId,
    pub size: u64,
    pub position: u64,
    pub bytes: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddVoterRequest {
    pub voter: Voter,
    /// Whether the response is delayed until the change is committed (KIP-1186).
    pub ack_when_committed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoveVoterRequest {
    pub voter: ReplicaKey,
}

/// Changes a voter's endpoints or supported versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateVoterRequest {
    pub epoch: LeaderEpoch,
    pub voter: Voter,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumDescription {
    /// The high watermark; −1 unknown.
    pub high_watermark: Offset,
    pub voters: Vec<ReplicaDescription>,
    pub observers: Vec<ReplicaDescription>,
}

impl QuorumDescription {
    /// Omits the observers that are not registered and have stopped fetching. The leader remembers
    /// a removed node for minutes, and a new one fetches before it registers.
    pub fn omit_removed(&mut self, is_registered: impl Fn(NodeId) -> bool, now: Timestamp) {
        const SILENT_AFTER_MS: i64 = 3000;
        let since = now.0.saturating_sub(SILENT_AFTER_MS);
        self.observers.retain(|it| it.last_fetch_at.0 >= since || is_registered(it.key.id));
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaDescription {
    pub key: ReplicaKey,
    /// Its log end offset; −1 unknown.
    pub log_end_offset: Offset,
    /// The time of its last fetch; −1 unknown.
    pub last_fetch_at: Timestamp,
    /// When it was last caught up; −1 unknown.
    pub last_caught_up_at: Timestamp,
}
