//! The roles of a quorum member. Each role has its own state, which a transition replaces.
//!
//! ```text
//!                 timeout               majority of pre-votes        majority of votes
//!   Unattached ───────────► Prospective ────────────────► Candidate ─────────────────► Leader
//!       ▲  ▲ ◄─────────────── refused        refused, timeout │                          │
//!       │  └──────────────────────────────────────────────────┘      resigns, no quorum  │
//!       │ epoch without a leader          ▲ no answers from the leader                   ▼
//!       └────────── any role           Follower ◄── a leader is known ── any role     Resigned
//!
//!   Observer: follows a leader or looks for one, and never votes for itself.
//! ```

use std::collections::BTreeMap;

use milena_protocol::ids::NodeId;

use super::follower::{FollowedLeader, LeaderSearch, ObserverMode, QuorumFollower, QuorumObserver};
use super::leader::QuorumLeader;
use super::message::CorrelationId;
use crate::time::MonotonicTime;

#[derive(Clone, Debug)]
pub enum QuorumRole {
    Unattached(UnattachedVoter),
    Prospective(VoteTally),
    Candidate(VoteTally),
    Leader(Box<QuorumLeader>),
    Follower(QuorumFollower),
    Observer(QuorumObserver),
    /// A voter that led this epoch and has resigned.
    Resigned(ResignedLeader),
}

impl Default for QuorumRole {
    fn default() -> Self {
        Self::Unattached(UnattachedVoter::waiting(MonotonicTime(u64::MAX)))
    }
}

impl QuorumRole {
    pub fn following(&self) -> Option<&FollowedLeader> {
        match self {
            Self::Follower(QuorumFollower { following, .. }) => Some(following),
            Self::Observer(observer) => observer.following(),
            _ => None,
        }
    }

    pub(super) fn following_mut(&mut self) -> Option<&mut FollowedLeader> {
        match self {
            Self::Follower(QuorumFollower { following, .. })
            | Self::Observer(QuorumObserver {
                pursuit: ObserverMode::Following(following), ..
            }) => Some(following),
            _ => None,
        }
    }

    pub fn seeking(&self) -> Option<&LeaderSearch> {
        match self {
            Self::Unattached(unattached) => unattached.seeking.as_ref(),
            Self::Resigned(resigned) => resigned.seeking.as_ref(),
            Self::Observer(QuorumObserver { pursuit: ObserverMode::Seeking(seeking), .. }) => {
                Some(seeking)
            }
            _ => None,
        }
    }

    pub fn seeking_mut(&mut self) -> Option<&mut LeaderSearch> {
        match self {
            Self::Unattached(unattached) => unattached.seeking.as_mut(),
            Self::Resigned(resigned) => resigned.seeking.as_mut(),
            Self::Observer(QuorumObserver { pursuit: ObserverMode::Seeking(seeking), .. }) => {
                Some(seeking)
            }
            _ => None,
        }
    }

    /// The name of the role in Kafka's metric `current-state`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Unattached(_) => "unattached",
            Self::Prospective(_) => "prospective",
            Self::Candidate(_) => "candidate",
            Self::Leader(_) => "leader",
            Self::Follower(_) => "follower",
            Self::Observer(_) => "observer",
            Self::Resigned(_) => "resigned",
        }
    }
}

#[derive(Clone, Debug)]
pub struct UnattachedVoter {
    /// When it starts an election.
    pub election_deadline: MonotonicTime,
    /// The search for a leader. A voter that has just started looks for it, because a leader may
    /// have stopped announcing itself to this voter.
    pub seeking: Option<LeaderSearch>,
}

impl UnattachedVoter {
    /// A voter that waits for a leader until this instant, then starts an election.
    pub fn waiting(election_deadline: MonotonicTime) -> Self {
        Self { election_deadline, seeking: None }
    }
}

/// A voter that led this epoch and has resigned. It cannot lead or follow in this epoch again,
/// because records that it had not synced may be lost.
#[derive(Clone, Debug)]
pub struct ResignedLeader {
    pub election_deadline: MonotonicTime,
    /// Voters that have not acknowledged the resignation, with the correlation id of the request.
    pub unacknowledged: BTreeMap<NodeId, CorrelationId>,
    /// The search for a leader after a restart, as in [`UnattachedVoter`].
    pub seeking: Option<LeaderSearch>,
}

#[derive(Clone, Debug)]
pub struct VoteTally {
    pub deadline: MonotonicTime,
    granted: Vec<NodeId>,
    refused: Vec<NodeId>,
    requested: BTreeMap<NodeId, VoterPoll>,
}

#[derive(Clone, Copy, Debug)]
struct VoterPoll {
    awaited: Option<CorrelationId>,
    repeat_at: MonotonicTime,
    /// Whether the last request could not be delivered.
    is_away: bool,
}

impl VoteTally {
    /// Creates a tally that includes this member's own vote, if any. Requests to the other voters
    /// are due immediately.
    pub fn new(
        own: Option<NodeId>,
        others: impl Iterator<Item = NodeId>,
        now: MonotonicTime,
        deadline: MonotonicTime,
    ) -> Self {
        let ask = VoterPoll { awaited: None, repeat_at: now, is_away: false };
        Self {
            deadline,
            granted: own.into_iter().collect(),
            refused: Vec::new(),
            requested: others.map(|id| (id, ask)).collect(),
        }
    }

    pub fn granting_voters(&self) -> &[NodeId] {
        &self.granted
    }

    pub fn granted_count(&self) -> usize {
        self.granted.len()
    }

    pub fn rejected_count(&self) -> usize {
        self.refused.len()
    }

    /// Returns the maximum number of votes that the candidate can still get. Unreachable voters do
    /// not count; the next election tries them again.
    pub fn attainable_count(&self) -> usize {
        let may_grant =
            |(id, ask): &(&NodeId, &VoterPoll)| !ask.is_away && !self.granted.contains(id);
        self.granted.len() + self.requested.iter().filter(may_grant).count()
    }

    pub fn due(&self, now: MonotonicTime) -> Vec<NodeId> {
        let due = self.requested.iter().filter(|(_, ask)| ask.repeat_at <= now);
        due.map(|(id, _)| *id).collect()
    }

    pub fn record_request(
        &mut self,
        voter: NodeId,
        correlation: CorrelationId,
        repeat_at: MonotonicTime,
    ) {
        let is_away = self.requested.get(&voter).is_some_and(|ask| ask.is_away);
        self.requested.insert(voter, VoterPoll { awaited: Some(correlation), repeat_at, is_away });
    }

    /// Schedules a retry, because this request got no response.
    pub fn repeat(&mut self, voter: NodeId, correlation: CorrelationId, repeat_at: MonotonicTime) {
        if let Some(ask) = self.requested.get_mut(&voter)
            && ask.awaited == Some(correlation)
        {
            let repeat_at = ask.repeat_at.min(repeat_at);
            *ask = VoterPoll { awaited: None, repeat_at, is_away: true };
        }
    }

    pub fn awaited(&self, voter: NodeId) -> Option<CorrelationId> {
        self.requested.get(&voter)?.awaited
    }

    /// Records a voter's response, replacing its earlier one. If `again_at` is set, the request is
    /// repeated at that time.
    pub fn respond(&mut self, voter: NodeId, is_granted: bool, again_at: Option<MonotonicTime>) {
        let poll = self.requested.remove(&voter);
        assert!(poll.is_some(), "the response of a voter that was not polled is counted");
        self.granted.retain(|granting| *granting != voter);
        self.refused.retain(|rejecting| *rejecting != voter);
        let side = if is_granted { &mut self.granted } else { &mut self.refused };
        side.push(voter);
        if let Some(repeat_at) = again_at {
            self.requested.insert(voter, VoterPoll { awaited: None, repeat_at, is_away: false });
        }
    }

    pub fn next_at(&self) -> MonotonicTime {
        let repeat = self.requested.values().map(|ask| ask.repeat_at).min();
        repeat.map_or(self.deadline, |at| at.min(self.deadline))
    }
}
