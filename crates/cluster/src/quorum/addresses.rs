//! Reaching voters whose addresses in the log are outdated.
//!
//! The voter set changes only through a leader, and a leader is elected only by voters that reach
//! each other. So a member also keeps the addresses that it learned outside the log. They decide
//! only where requests go: a vote request names the voter that it is for, and no other member
//! grants it.

use std::collections::BTreeMap;

use milena_protocol::ids::NodeId;

use super::machine::QuorumParticipant;
use super::roles::QuorumRole;
use super::rules::QuorumRules;
use super::voters::{DYNAMIC_VOTERS, MovedVoter, QuorumEndpoint, ReplicaKey, Voter, VoterSet};
use crate::time::ClockReading;

impl<R: QuorumRules> QuorumParticipant<R> {
    /// Sends future requests for a voter to these endpoints. Ignored for non-voters, and for
    /// statically configured voters, whose addresses the operator sets.
    pub(super) fn locate(
        &mut self,
        now: ClockReading,
        key: ReplicaKey,
        endpoints: Vec<QuorumEndpoint>,
    ) {
        let is_dynamic = self.kraft_version() >= DYNAMIC_VOTERS;
        if !is_dynamic || key.id == self.me.key.id || endpoints.is_empty() {
            return;
        }
        let Some(recorded) = self.voters().voter(key.id).filter(|it| it.key == key).cloned() else {
            return;
        };
        self.redirect_fetches(now, key.id, &endpoints);
        let voters = self.voters.voters();
        self.moved.retain(|id, _| *id != key.id && voters.voter(*id).is_some());
        if recorded.endpoints != endpoints {
            self.moved.insert(key.id, MovedVoter { recorded, endpoints });
        }
    }

    /// If this member follows `leader` at other endpoints, fetches from these at once.
    fn redirect_fetches(
        &mut self,
        now: ClockReading,
        leader: NodeId,
        endpoints: &[QuorumEndpoint],
    ) {
        if endpoints.is_empty() || self.endpoints(leader) == endpoints {
            return;
        }
        if let Some(following) = self.role.following_mut().filter(|it| it.leader == leader) {
            following.endpoints = endpoints.to_vec();
            following.back_off(now.instant);
        }
    }

    /// The endpoints at which a voter was found, or else those in the voter set.
    pub(super) fn voter_endpoints(&self, id: NodeId) -> &[QuorumEndpoint] {
        let Some(voter) = self.voters().voter(id) else { return &[] };
        let moved = self.moved.get(&id).filter(|moved| moved.recorded == *voter);
        moved.map_or(&voter.endpoints, |moved| &moved.endpoints)
    }

    /// Keeps the endpoints of a leader that is not among the `next` voters. It leads until its
    /// removal is committed, which takes the fetches of its followers.
    pub(super) fn remember_leader_outside(&mut self, next: &VoterSet) {
        let Some(leader) = self.leader().filter(|id| next.voter(*id).is_none()) else { return };
        let endpoints = self.endpoints(leader).to_vec();
        if let Some(following) = self.role.following_mut() {
            following.endpoints = endpoints;
        }
    }

    /// The current endpoints of the voters for which the voter set has outdated ones.
    pub fn moved_voters(&self) -> BTreeMap<NodeId, Vec<QuorumEndpoint>> {
        let moved = |voter: &Voter| {
            let is_me = voter.key == self.me.key;
            let current =
                if is_me { &self.me.endpoints } else { self.voter_endpoints(voter.key.id) };
            (current != voter.endpoints).then(|| (voter.key.id, current.to_vec()))
        };
        self.voters().iter().filter_map(moved).collect()
    }

    /// Returns whether this member leads, or has received records or a high watermark from its
    /// leader. After a restart, it may know a leader that it cannot reach.
    pub fn has_leader_contact(&self) -> bool {
        matches!(self.role, QuorumRole::Leader(_))
            || self.role.following().is_some_and(|following| following.high_watermark.is_some())
    }
}
