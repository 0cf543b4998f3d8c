//! The formation of a cluster as seen by one new node.

use milena_protocol::ids::Uuid;

/// The number of responses from each server that proves a missing node is gone: the second request
/// was sent after the first response arrived.
const RESPONSES_WITHOUT_CANDIDATE: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FormationVote {
    /// The node that votes.
    pub voter: Uuid,
    /// The node that it votes for; initially itself.
    pub candidate: Uuid,
}

impl FormationVote {
    pub fn for_itself(voter: Uuid) -> Self {
        Self { voter, candidate: voter }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum BootstrapResponse {
    Silence,
    /// The server is a new node, possibly the requester itself.
    New(FormationVote),
    /// The server belongs to a cluster.
    Member,
}

/// An action for the driver. Actions are executed in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FormationOutput {
    /// Persist this vote before any other node learns of it.
    PersistVote(FormationVote),
    /// Form the cluster. The machine's work is done.
    FormCluster,
    /// Join the cluster of this server. The machine's work is done.
    Join { server: usize },
    /// Start over with a new node id: the node that this one votes for has lost its disk.
    StartOver,
}

/// The state machine of one new node. The driver passes in each server's response and queries that
/// server again after a delay.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClusterFormation {
    vote: FormationVote,
    responses: Vec<BootstrapResponse>,
    /// The server that is this node by its settings.
    own: Option<usize>,
    /// The number of responses from each server since all servers became new nodes and none is the
    /// candidate.
    without_candidate: Vec<u8>,
}

impl ClusterFormation {
    /// A node with its persisted vote, the length of its bootstrap list, and the index there of the
    /// server that its settings show to be itself.
    pub fn new(vote: FormationVote, server_count: usize, own: Option<usize>) -> Self {
        let responses = vec![BootstrapResponse::Silence; server_count];
        // It needs another server's vote to make up for its own response.
        let own = own.filter(|_| server_count > 1);
        Self { vote, responses, own, without_candidate: vec![0; server_count] }
    }

    pub fn vote(&self) -> FormationVote {
        self.vote
    }

    pub fn responses(&self) -> &[BootstrapResponse] {
        &self.responses
    }

    /// Returns whether a response came from this node itself, which may be in its own list.
    pub fn is_own(&self, response: &BootstrapResponse) -> bool {
        matches!(response, BootstrapResponse::New(vote) if vote.voter == self.vote.voter)
    }

    /// Whether this node is one of the servers.
    pub fn is_server(&self) -> bool {
        self.own.is_some() || self.is_listed()
    }

    /// The indexes of the servers that it waits for. Behind NAT, a node may not reach itself.
    pub fn silent_servers(&self) -> impl Iterator<Item = usize> {
        let own = self.own.filter(|_| !self.is_listed());
        let others = (0..).zip(&self.responses).filter(move |(place, _)| Some(*place) != own);
        others.filter(|(_, it)| **it == BootstrapResponse::Silence).map(|(place, _)| place)
    }

    pub fn step(
        &mut self,
        server: usize,
        response: BootstrapResponse,
        outputs: &mut Vec<FormationOutput>,
    ) {
        let Some(last) = self.responses.get_mut(server) else { return };
        *last = response;
        if response == BootstrapResponse::Member {
            return outputs.push(FormationOutput::Join { server });
        }
        if self.silent_servers().next().is_some() {
            return self.without_candidate.fill(0);
        }
        if self.vote.candidate == self.vote.voter {
            return self.stand(outputs);
        }
        self.follow(outputs);
        self.miss_candidate(server, outputs);
    }

    /// This node votes for itself: it forms the cluster with a majority of the votes, unless a node
    /// with a lower id is up.
    fn stand(&mut self, outputs: &mut Vec<FormationOutput>) {
        let me = self.vote.voter;
        let lowest = self.votes().map(|vote| vote.voter).min();
        if let Some(lower) = lowest.filter(|lowest| *lowest < me) {
            self.vote_for(lower, outputs);
        } else if self.has_majority() {
            outputs.push(FormationOutput::FormCluster);
        }
    }

    /// This node votes for another one, and follows when that node moves its vote.
    fn follow(&mut self, outputs: &mut Vec<FormationOutput>) {
        let is_there = |id: Uuid| self.votes().any(|vote| vote.voter == id);
        let of_candidate = self.votes().find(|vote| vote.voter == self.vote.candidate);
        let next = of_candidate.map(|vote| vote.candidate);
        // Votes only move to lower ids, whatever a server responds, so a vote never moves back.
        if let Some(next) = next.filter(|next| *next < self.vote.candidate && is_there(*next)) {
            self.vote_for(next, outputs);
        }
    }

    fn vote_for(&mut self, candidate: Uuid, outputs: &mut Vec<FormationOutput>) {
        self.vote.candidate = candidate;
        outputs.push(FormationOutput::PersistVote(self.vote));
    }

    /// Starts over if all servers are new nodes and none is the candidate. The candidate's disk was
    /// lost before other nodes joined it, else those would belong to its cluster.
    fn miss_candidate(&mut self, server: usize, outputs: &mut Vec<FormationOutput>) {
        if self.votes().any(|vote| vote.voter == self.vote.candidate) {
            return self.without_candidate.fill(0);
        }
        if let Some(count) = self.without_candidate.get_mut(server) {
            *count = RESPONSES_WITHOUT_CANDIDATE.min(*count + 1);
        }
        if self.without_candidate.iter().all(|count| *count == RESPONSES_WITHOUT_CANDIDATE) {
            outputs.push(FormationOutput::StartOver);
        }
    }

    fn is_listed(&self) -> bool {
        self.responses.iter().any(|response| self.is_own(response))
    }

    /// The known votes: one of each server that is a new node, and this node's own, even if the
    /// list omits it.
    fn votes(&self) -> impl Iterator<Item = FormationVote> {
        let own = (!self.is_listed()).then_some(self.vote);
        let received = self.responses.iter().filter_map(|response| match response {
            // Its own response may be outdated.
            response if self.is_own(response) => Some(self.vote),
            BootstrapResponse::New(vote) => Some(*vote),
            BootstrapResponse::Silence | BootstrapResponse::Member => None,
        });
        received.chain(own)
    }

    /// Returns whether a majority of the listed nodes, counting this one, votes for this node.
    fn has_majority(&self) -> bool {
        let size = self.responses.len() + usize::from(!self.is_listed());
        2 * self.votes().filter(|vote| vote.candidate == self.vote.voter).count() > size
    }
}
