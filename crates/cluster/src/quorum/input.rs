//! Inputs and outputs of the quorum's state machine.

use bytes::Bytes;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

use super::batch::{LeaderBatch, ReplicatedBatch};
use super::log::LogGeneration;
use super::message::{CorrelationId, QuorumMessage, SnapshotId};
use super::state::QuorumState;
use super::voters::{QuorumEndpoint, QuorumMembership, ReplicaKey};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumEnvelope {
    /// The sender or receiver. Bootstrap servers are −2 and below; −1 is a client that is not a
    /// member.
    pub peer: NodeId,
    /// For a request from a peer, an id from the driver that the response echoes. For a request to
    /// a peer and its response, an id that the machine assigned.
    pub correlation: CorrelationId,
    pub message: QuorumMessage,
}

#[derive(Clone, Debug)]
pub enum QuorumInput {
    Tick,
    Receive(QuorumEnvelope),
    /// The controller proposes these encoded records as one atomic batch.
    Propose(Vec<Bytes>),
    /// Everything below the offset is on stable storage. The sync began in this generation of the
    /// log.
    Flushed(LogGeneration, Offset),
    /// A snapshot of committed records is on stable storage.
    SnapshotTaken {
        newest: SnapshotId,
        /// The snapshot from which the log may start now: this or an older one. If there is none,
        /// the log keeps its start.
        base: Option<SnapshotId>,
    },
    /// The snapshot of [`QuorumOutput::InstallSnapshot`] is durable and replaced the log. With the
    /// voters and `kraft.version` that it contains, if any.
    SnapshotInstalled(SnapshotId, Option<QuorumMembership>),
    /// The snapshot of [`QuorumOutput::InstallSnapshot`] is unusable and was deleted.
    SnapshotDamaged(SnapshotId),
    /// Raise `kraft.version` to this level, from which the log holds the voters. Rejected if that
    /// is not possible yet.
    UpgradeKraftVersion(i16),
    /// The node is about to stop: a leader resigns and hands over.
    Resign,
    /// The connection broke before this request got its response. Without this input the request
    /// would time out.
    Unanswered(NodeId, CorrelationId),
    /// More of the response to this request has arrived, so its timeouts start again.
    Arriving(NodeId, CorrelationId),
    /// A node's process has exited or is [unresponsive](crate::liveness), so its followers need not
    /// wait for the fetch timeout.
    Gone(NodeId),
    /// This member processed no input for a while, because its process was paused or its disk was
    /// slow. The silence of other members during that time is ignored.
    Stalled,
    /// A voter responded at these endpoints, with this cluster's id and its directory id.
    Located(ReplicaKey, Vec<QuorumEndpoint>),
}

/// Outputs of the machine, which the driver executes in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumOutput {
    /// Persist the quorum state before executing the next output.
    PersistQuorumState(QuorumState),
    /// This member leads the epoch, which begins at the offset.
    BecomeLeader {
        epoch: LeaderEpoch,
        start_offset: Offset,
    },
    /// This member stopped leading. Records that it appended and did not commit may be lost.
    ResignLeader,
    /// The epoch or its leader changed, and this member does not lead.
    BecomeFollower {
        epoch: LeaderEpoch,
        leader: Option<NodeId>,
    },
    /// Append a batch of this leader; then sync, and report with [`QuorumInput::Flushed`].
    Append(LeaderBatch),
    /// Append a batch from the leader, byte for byte; then sync, and report with
    /// [`QuorumInput::Flushed`].
    AppendReplicated(ReplicatedBatch),
    /// Truncate the log to this end offset. Later syncs are reported with the new generation.
    Truncate(Offset, LogGeneration),
    /// Everything below the offset is committed.
    Commit(Offset),
    Send(QuorumEnvelope),
    /// Read the log from the first offset up to the second into the response, then send it. Read at
    /// least one batch, and otherwise at most this many bytes.
    SendBatches(QuorumEnvelope, Offset, Offset, usize),
    /// Read at most this many bytes of the snapshot, starting at the response's position, into the
    /// response and set the snapshot's size; then send it. Respond with SNAPSHOT_NOT_FOUND if there
    /// is no such snapshot.
    SendPiece(QuorumEnvelope, usize),
    /// Write a snapshot chunk at its position in a temporary file. Position 0 recreates the file.
    WriteSnapshot(SnapshotId, u64, Bytes),
    /// The snapshot is complete: sync it and replace the log with it. The next input is
    /// [`QuorumInput::SnapshotInstalled`] or [`QuorumInput::SnapshotDamaged`].
    InstallSnapshot(SnapshotId),
    /// Delete records below the offset: a snapshot covers them.
    TrimLog(Offset),
    /// A proposal was rejected because this member is not the leader.
    Reject,
}
