//! Inputs and outputs of the quorum's state machine.

use bytes::Bytes;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

use super::batch::{LeaderBatch, ReplicatedBatch};
use super::log::LogGeneration;
use super::message::{CorrelationId, QuorumMessage, SnapshotId};
use super::state::QuorumState;
use super::voters::{QuorumEndpoint, QuorumMembership, ReplicaKey};

/// A message with its sender or receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumEnvelope {
    /// The sender or receiver. Bootstrap servers are −2 and below; −1 is a client that is not a
    /// member.
    pub peer: NodeId,
    /// On a request from a peer: an id of the driver's that the answer repeats. On a request to a
    /// peer and its answer: an id that the machine assigned.
    pub correlation: CorrelationId,
    /// The message.
    pub message: QuorumMessage,
}

/// Inputs of the machine.
#[derive(Clone, Debug)]
pub enum QuorumInput {
    /// A deadline passed.
    Tick,
    /// A message arrived.
    Receive(QuorumEnvelope),
    /// The controller proposes these encoded records as one atomic batch.
    Propose(Vec<Bytes>),
    /// Everything below the offset is on stable storage. The sync began in this generation of the
    /// log.
    Flushed(LogGeneration, Offset),
    /// A snapshot of committed records is on stable storage.
    SnapshotTaken {
        /// The snapshot.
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
    /// The connection broke before the answer to this request. Without this input the request would
    /// time out.
    Unanswered(NodeId, CorrelationId),
    /// The process of a node has ended, or is [unresponsive](crate::liveness). Its followers then
    /// need not wait for the fetch timeout.
    Gone(NodeId),
    /// This member took no input for a while, because its process was paused or its disk slow. The
    /// silence of the others during that time does not count.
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
        /// The epoch.
        epoch: LeaderEpoch,
        /// The offset of its first record.
        start_offset: Offset,
    },
    /// This member stopped leading. Records that it appended and did not commit may be lost.
    ResignLeader,
    /// The epoch or its leader changed, and this member does not lead.
    BecomeFollower {
        /// The epoch.
        epoch: LeaderEpoch,
        /// The leader, if it is known.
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
    /// Send a message.
    Send(QuorumEnvelope),
    /// Read the log from the first offset up to the second, at least one batch and at most this
    /// many bytes, into the answer; then send it.
    SendBatches(QuorumEnvelope, Offset, Offset, usize),
    /// Read at most this many bytes of the snapshot, from the position in the answer on, into the
    /// answer, with the snapshot's size; then send it. Answer SNAPSHOT_NOT_FOUND if there is no
    /// such snapshot.
    SendPiece(QuorumEnvelope, usize),
    /// Write a chunk of a snapshot at its position into a temporary file; position 0 starts the
    /// file anew.
    WriteSnapshot(SnapshotId, u64, Bytes),
    /// The snapshot is complete: sync it and replace the log with it. The next input is
    /// [`QuorumInput::SnapshotInstalled`] or [`QuorumInput::SnapshotDamaged`].
    InstallSnapshot(SnapshotId),
    /// Delete records below the offset: a snapshot covers them.
    TrimLog(Offset),
    /// A proposal was refused, because this member does not lead.
    Reject,
}
