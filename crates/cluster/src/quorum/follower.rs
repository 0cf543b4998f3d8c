//! Following a leader: one fetch at a time, with each response matched to its request.
//!
//! A follower fetches from its flushed end, so the fetch offset shows the leader what the follower
//! has on stable storage.

use milena_protocol::ids::{NodeId, Offset};

use super::message::{CorrelationId, SnapshotId};
use super::voters::QuorumEndpoint;
use crate::time::MonotonicTime;

#[derive(Clone, Debug)]
pub struct QuorumFollower {
    pub following: FollowedLeader,
    /// When it starts an election unless the leader responds.
    pub fetch_deadline: MonotonicTime,
    /// Whether the leader has responded to a fetch. If so, the follower rejects pre-votes.
    pub has_fetched: bool,
}

/// A replica that does not vote: a broker, or a controller that is not a voter yet or was removed.
#[derive(Clone, Debug)]
pub struct QuorumObserver {
    /// Whether it follows a leader or looks for one.
    pub pursuit: ObserverMode,
    pub fetch_deadline: MonotonicTime,
}

#[derive(Clone, Debug)]
pub enum ObserverMode {
    Following(FollowedLeader),
    /// It queries voters and bootstrap servers in turn for the leader.
    Seeking(LeaderSearch),
}

#[derive(Clone, Debug)]
pub struct LeaderSearch {
    pub requested_count: usize,
    /// The node that was queried last, and the correlation id of that request.
    pub awaited: Option<(NodeId, CorrelationId)>,
    pub ask_at: MonotonicTime,
}

#[derive(Clone, Debug)]
pub struct FollowedLeader {
    pub leader: NodeId,
    /// The leader's endpoints if they are not in the voter set.
    pub endpoints: Vec<QuorumEndpoint>,
    pub exchange: ReplicationPhase,
    /// The leader's high watermark, from the last response that accepted the fetch offset.
    pub high_watermark: Option<Offset>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationPhase {
    /// No request is in flight. The next fetch may be sent from this instant on.
    Idle(MonotonicTime),
    Fetching(InFlightRequest),
    Downloading {
        snapshot: SnapshotId,
        position: u64,
        /// The request for the next chunk, or when to send it.
        pending: Result<InFlightRequest, MonotonicTime>,
    },
    Installing(SnapshotId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InFlightRequest {
    pub correlation: CorrelationId,
    pub give_up_at: MonotonicTime,
}

impl FollowedLeader {
    pub fn new(leader: NodeId, endpoints: Vec<QuorumEndpoint>, now: MonotonicTime) -> Self {
        Self { leader, endpoints, exchange: ReplicationPhase::Idle(now), high_watermark: None }
    }

    pub fn awaited(&self) -> Option<CorrelationId> {
        match self.exchange {
            ReplicationPhase::Fetching(pending)
            | ReplicationPhase::Downloading { pending: Ok(pending), .. } => {
                Some(pending.correlation)
            }
            _ => None,
        }
    }

    /// Moves the time at which the request in flight is given up.
    pub fn postpone_giving_up(&mut self, until: MonotonicTime) {
        if let ReplicationPhase::Fetching(pending)
        | ReplicationPhase::Downloading { pending: Ok(pending), .. } = &mut self.exchange
        {
            pending.give_up_at = until;
        }
    }

    pub fn give_up(&mut self, now: MonotonicTime) {
        match &mut self.exchange {
            ReplicationPhase::Fetching(pending) if pending.give_up_at <= now => {
                self.exchange = ReplicationPhase::Idle(now);
            }
            ReplicationPhase::Downloading { pending, .. }
                if pending.is_ok_and(|pending| pending.give_up_at <= now) =>
            {
                *pending = Err(now);
            }
            _ => {}
        }
    }

    /// Delays the next request after one was rejected or failed.
    pub fn back_off(&mut self, until: MonotonicTime) {
        match &mut self.exchange {
            ReplicationPhase::Downloading { pending, .. } => *pending = Err(until),
            ReplicationPhase::Installing(_) => {}
            exchange => *exchange = ReplicationPhase::Idle(until),
        }
    }

    /// When to act next; none while a sync must finish before the next fetch.
    pub fn next_at(&self, is_flushed: bool) -> Option<MonotonicTime> {
        match self.exchange {
            ReplicationPhase::Idle(at) => is_flushed.then_some(at),
            ReplicationPhase::Fetching(pending)
            | ReplicationPhase::Downloading { pending: Ok(pending), .. } => {
                Some(pending.give_up_at)
            }
            ReplicationPhase::Downloading { pending: Err(at), .. } => Some(at),
            ReplicationPhase::Installing(_) => None,
        }
    }
}

impl LeaderSearch {
    pub fn from(ask_at: MonotonicTime) -> Self {
        Self { requested_count: 0, awaited: None, ask_at }
    }
}

impl QuorumFollower {
    pub fn new(following: FollowedLeader, fetch_deadline: MonotonicTime) -> Self {
        Self { following, fetch_deadline, has_fetched: false }
    }

    pub fn observe(self) -> QuorumObserver {
        let pursuit = ObserverMode::Following(self.following);
        QuorumObserver { pursuit, fetch_deadline: self.fetch_deadline }
    }
}

impl QuorumObserver {
    pub fn seeking(now: MonotonicTime) -> Self {
        let pursuit = ObserverMode::Seeking(LeaderSearch::from(now));
        Self { pursuit, fetch_deadline: MonotonicTime(u64::MAX) }
    }

    pub fn following(&self) -> Option<&FollowedLeader> {
        match &self.pursuit {
            ObserverMode::Following(following) => Some(following),
            ObserverMode::Seeking(_) => None,
        }
    }

    /// When to act next.
    pub fn next_at(&self, is_flushed: bool) -> MonotonicTime {
        let next = match &self.pursuit {
            ObserverMode::Following(following) => following.next_at(is_flushed),
            ObserverMode::Seeking(seeking) => Some(seeking.ask_at),
        };
        next.map_or(self.fetch_deadline, |at| at.min(self.fetch_deadline))
    }
}
