//! The ISR changes that a leader proposes to the controller (KIP-497).
//!
//! One proposal is in flight at a time. Replicas that it adds count as in sync until the partition
//! epoch increases, because neither a timeout nor a rejection proves that no duplicate of the
//! proposal will be accepted.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId};

use crate::time::MonotonicTime;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// After a rejection, no replica joins for this long unless the metadata changes, because the
/// leader's metadata is probably older than the controller's.
const REJECTION_BACKOFF: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProposalId {
    pub leader_epoch: LeaderEpoch,
    /// Its number in this epoch.
    pub attempt: u64,
}

/// An AlterPartition request. The driver sends it once; the leader itself repeats it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// Returned with the response.
    pub id: ProposalId,
    /// The partition epoch that it is based on.
    pub partition_epoch: i32,
    /// The proposed ISR, each replica with its broker epoch if known (KIP-903).
    pub isr: Vec<(NodeId, Option<BrokerEpoch>)>,
    /// Whether the leader still has to recover from an unclean election (KIP-704).
    pub is_recovering: bool,
}

/// The partition's state after the controller's decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedIsr {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    pub isr: Vec<NodeId>,
    pub is_recovering: bool,
}

/// The proposals of a leader since the last change of the partition epoch.
#[derive(Clone, Debug, Default)]
pub(super) struct ProposalTracker {
    attempts: u64,
    status: ProposalStatus,
    /// Replicas that any of the proposals would add.
    joining: BTreeSet<NodeId>,
    /// The ISR of the last proposal.
    last: Option<Vec<NodeId>>,
    no_joins_before: Option<MonotonicTime>,
}

/// The state of the last proposal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ProposalStatus {
    /// None is in flight.
    #[default]
    Idle,
    Sent,
    /// It failed; the next attempt may start at this instant.
    WaitingToRetry(MonotonicTime),
}

impl ProposalTracker {
    pub(super) fn may_begin(&self, now: MonotonicTime) -> bool {
        match self.status {
            ProposalStatus::Idle => true,
            ProposalStatus::Sent => false,
            ProposalStatus::WaitingToRetry(until) => now >= until,
        }
    }

    /// Whether no proposal is in flight, to be retried or to be cancelled.
    pub(super) fn is_settled(&self) -> bool {
        self.status == ProposalStatus::Idle && !self.adds_replicas()
    }

    /// When the next attempt may start after a failure.
    pub(super) fn retry_at(&self) -> Option<MonotonicTime> {
        match self.status {
            ProposalStatus::WaitingToRetry(until) => Some(until),
            ProposalStatus::Idle | ProposalStatus::Sent => None,
        }
    }

    pub(super) fn may_join(&self, now: MonotonicTime) -> bool {
        self.no_joins_before.is_none_or(|at| now >= at)
    }

    /// Whether an undecided proposal adds replicas to the ISR.
    pub(super) fn adds_replicas(&self) -> bool {
        !self.joining.is_empty()
    }

    /// Whether a replica is in sync if one of the proposals is accepted.
    pub(super) fn may_be_in_sync(&self, id: NodeId, is_committed: bool) -> bool {
        let is_last = self.last.as_ref().map_or(is_committed, |isr| isr.contains(&id));
        is_last || self.joining.contains(&id)
    }

    /// Ends the retries: the committed ISR is the desired one.
    pub(super) fn stop_retrying(&mut self) {
        assert_ne!(self.status, ProposalStatus::Sent, "a proposal in flight is forgotten");
        assert!(!self.adds_replicas(), "the high watermark would wait for a replica for ever");
        self.status = ProposalStatus::Idle;
    }

    /// Records a new proposal and returns its number.
    pub(super) fn begin(&mut self, isr: &[NodeId], committed: &[NodeId]) -> u64 {
        assert_ne!(self.status, ProposalStatus::Sent, "two proposals are in flight");
        self.joining.extend(isr.iter().filter(|id| !committed.contains(id)));
        self.last = Some(isr.to_vec());
        self.status = ProposalStatus::Sent;
        self.attempts += 1;
        self.attempts
    }

    /// Resets the tracker because the partition epoch increased, so no duplicate of an earlier
    /// proposal can be accepted.
    pub(super) fn end(&mut self) {
        *self = Self {
            attempts: self.attempts,
            no_joins_before: self.no_joins_before,
            ..Self::default()
        };
    }

    pub(super) fn is_awaited(&self, attempt: u64) -> bool {
        self.status == ProposalStatus::Sent && self.attempts == attempt
    }

    /// Records that the controller rejected the proposal, or that its response was lost.
    pub(super) fn fail(&mut self, code: ErrorCode, now: MonotonicTime) {
        assert_eq!(self.status, ProposalStatus::Sent, "no proposal is in flight");
        let is_rejected = is_rejection(code);
        // After the first rejection, the leader immediately sends a proposal without the rejected
        // replicas.
        let is_first = is_rejected && self.may_join(now);
        self.status = if is_first {
            ProposalStatus::Idle
        } else {
            ProposalStatus::WaitingToRetry(now.plus(RETRY_BACKOFF))
        };
        if is_rejected {
            self.no_joins_before = Some(now.plus(REJECTION_BACKOFF));
        }
    }

    /// Allows replicas to join again, because the brokers' metadata has changed.
    pub(super) fn learn(&mut self) {
        self.no_joins_before = None;
    }
}

/// Returns whether the controller rejected the proposed replicas, rather than a stale partition
/// epoch.
pub(super) fn is_rejection(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::INELIGIBLE_REPLICA | ErrorCode::OPERATION_NOT_ATTEMPTED)
}
