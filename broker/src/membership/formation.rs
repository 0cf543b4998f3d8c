//! Finds or forms the cluster of a new node with `controller.quorum.bootstrap.servers`. If one of
//! these servers belongs to a cluster, the node joins it. If they are all new, they agree on one
//! node to bootstrap a cluster.
//!
//! [`ClusterFormation`] has the rules. This file queries the other nodes, responds to them, and
//! persists the vote.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_cluster::formation::{
    BootstrapResponse, ClusterFormation, FormationOutput, FormationVote,
};
use milena_protocol::ids::NodeId;
use milena_replication::peers::NodeDialer;
use milena_runtime::config::{Config, HostPort};
use milena_runtime::system::entropy::new_uuid;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::discovery::{self, JoinError};
use super::formation_ballot::FormationBallot;
use super::formation_server::{self, AnnouncedVote, FormationDesk};
use crate::network::listener::BoundListener;

/// The polling interval while responses keep changing.
const SHORT_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The polling interval when no response has changed for a while.
const LONG_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How often the node logs what it waits for.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A new node with its bootstrap servers.
pub(super) struct NewNode<'a> {
    pub(super) config: &'a Config,
    pub(super) servers: &'a [HostPort],
    /// The index of the server that its settings show to be itself.
    pub(super) own_server: Option<usize>,
    pub(super) dialer: NodeDialer,
    /// Its `node.id`; −1 if it has none yet.
    pub(super) node_id: NodeId,
    /// The directory for its vote.
    pub(super) directory: &'a Path,
    /// How long it waits if it is not one of the servers.
    pub(super) patience: Duration,
}

/// What the nodes have agreed on for this one.
pub(super) enum FormationDecision {
    /// It bootstraps the cluster.
    Begin,
    Join {
        /// The servers without this node; the first one belongs to the cluster.
        servers: Vec<HostPort>,
        /// Whether this node was among them.
        is_listed: bool,
    },
}

/// A server's response: its id and vote if it is a new node, or why the query failed.
type ServerReply = Result<Option<(NodeId, FormationVote)>, String>;

impl NewNode<'_> {
    /// Polls the servers, and responds to other nodes on the controller listeners, until this
    /// node's role is decided.
    pub(super) async fn decide(
        &self,
        bound: &mut [BoundListener],
    ) -> Result<FormationDecision, JoinError> {
        let vote = match FormationBallot::read(self.directory).map_err(JoinError::Io)? {
            Some(ballot) => ballot.vote,
            None => self.cast_new_vote()?,
        };
        let mut formation = self.formation(vote);
        let (say, said) = watch::channel(AnnouncedVote { node_id: self.node_id, vote });
        let desk = Arc::new(FormationDesk::new(self.config, said));
        let mut reception = formation_server::open(bound, &desk).map_err(JoinError::Io)?;
        let mut questions = JoinSet::new();
        for (place, server) in self.servers.iter().enumerate() {
            questions.spawn(query_server(
                self.dialer.clone(),
                place,
                server.clone(),
                Duration::ZERO,
            ));
        }
        let mut wait = FormationWait::new(self.patience);
        let mut outputs = Vec::new();
        loop {
            let requested = questions.join_next().await.and_then(Result::ok);
            let (place, server, received) =
                requested.expect("each server is being asked at any time");
            let response = self.respond(&server, &received, &formation)?;
            let has_changed = formation.responses().get(place) != Some(&response);
            formation.step(place, response, &mut outputs);
            for output in outputs.drain(..) {
                let vote = match output {
                    FormationOutput::PersistVote(vote) => self.keep(vote, false)?,
                    FormationOutput::StartOver => {
                        formation = self.formation(self.cast_new_vote()?);
                        formation.vote()
                    }
                    FormationOutput::FormCluster => {
                        reception.shutdown().await;
                        self.keep(formation.vote(), true)?;
                        return Ok(FormationDecision::Begin);
                    }
                    FormationOutput::Join { server } => {
                        let own = self.own_place(&formation, &mut questions).await;
                        reception.shutdown().await;
                        return Ok(self.join(server, own));
                    }
                };
                say.send_replace(AnnouncedVote { node_id: self.node_id, vote });
            }
            if let Err(why) = received {
                wait.check(self, &formation, why)?;
            }
            questions.spawn(query_server(
                self.dialer.clone(),
                place,
                server,
                wait.rest(has_changed),
            ));
        }
    }

    fn formation(&self, vote: FormationVote) -> ClusterFormation {
        ClusterFormation::new(vote, self.servers.len(), self.own_server)
    }

    /// Votes for itself, under an id that no other node has.
    fn cast_new_vote(&self) -> Result<FormationVote, JoinError> {
        self.keep(FormationVote::for_itself(new_uuid()), false)
    }

    fn keep(&self, vote: FormationVote, has_begun: bool) -> Result<FormationVote, JoinError> {
        FormationBallot { vote, has_begun }.write(self.directory).map_err(JoinError::Io)?;
        Ok(vote)
    }

    /// Interprets a server's response. Fails if it is a new node with the same `node.id` as this
    /// one.
    fn respond(
        &self,
        server: &HostPort,
        received: &ServerReply,
        formation: &ClusterFormation,
    ) -> Result<BootstrapResponse, JoinError> {
        let (id, response) = match received {
            Ok(Some((id, vote))) => (*id, BootstrapResponse::New(*vote)),
            Ok(None) => return Ok(BootstrapResponse::Member),
            Err(_) => return Ok(BootstrapResponse::Silence),
        };
        if id == self.node_id && id != NodeId::NONE && !formation.is_own(&response) {
            return Err(JoinError::NodeIdShared { id, server: server.to_string() });
        }
        Ok(response)
    }

    /// Returns this node's index among the servers. A member may respond before this node has
    /// received its own response, so this waits for the queries in flight.
    async fn own_place(
        &self,
        formation: &ClusterFormation,
        questions: &mut JoinSet<(usize, HostPort, ServerReply)>,
    ) -> Option<usize> {
        let known = formation.responses().iter().position(|response| formation.is_own(response));
        if known.is_some() {
            return known;
        }
        while let Some(requested) = questions.join_next().await {
            if let Ok((place, _, Ok(Some((_, vote))))) = requested
                && formation.is_own(&BootstrapResponse::New(vote))
            {
                return Some(place);
            }
        }
        None
    }

    /// Builds the decision to join one server's cluster. This node is omitted from the servers to
    /// query.
    fn join(&self, member: usize, own: Option<usize>) -> FormationDecision {
        let places = (member..self.servers.len()).chain(0..member);
        let others = places.filter(|place| Some(*place) != own);
        let servers = others.filter_map(|place| self.servers.get(place).cloned()).collect();
        FormationDecision::Join { servers, is_listed: own.is_some() }
    }
}

/// Queries a server after a delay.
async fn query_server(
    dialer: NodeDialer,
    place: usize,
    server: HostPort,
    rest: Duration,
) -> (usize, HostPort, ServerReply) {
    tokio::time::sleep(rest).await;
    let received = discovery::vote(&dialer, &server).await.map_err(|error| error.to_string());
    (place, server, received)
}

/// How long a node waits for the others, and when it logs that.
struct FormationWait {
    deadline: Instant,
    log_at: Instant,
    rest: Duration,
}

impl FormationWait {
    fn new(timeout: Duration) -> Self {
        let now = Instant::now();
        // Nodes that start together find each other before the first log line.
        Self { deadline: now + timeout, log_at: now + LOG_INTERVAL / 5, rest: SHORT_POLL_INTERVAL }
    }

    /// Returns the delay before a server is queried again.
    fn rest(&mut self, has_changed: bool) -> Duration {
        self.rest =
            if has_changed { SHORT_POLL_INTERVAL } else { LONG_POLL_INTERVAL.min(self.rest * 2) };
        self.rest
    }

    /// Decides after a missing response whether to keep waiting, and periodically logs the missing
    /// servers. A node that is one of the servers waits indefinitely.
    fn check(
        &mut self,
        node: &NewNode<'_>,
        formation: &ClusterFormation,
        why: String,
    ) -> Result<(), JoinError> {
        let now = Instant::now();
        if now >= self.deadline && !formation.is_server() {
            return Err(JoinError::Unreachable { servers: node.servers.to_vec(), why });
        }
        let silent = formation.silent_servers().filter_map(|place| node.servers.get(place));
        let silent: Vec<String> = silent.map(HostPort::to_string).collect();
        if now >= self.log_at && !silent.is_empty() {
            warn!(
                no_answer = silent.join(", "),
                why,
                "waiting for all servers in --join or controller.quorum.bootstrap.servers, \
                 because a silent one may have a cluster already; start each as a controller with \
                 this list, and if one is this node, put its address into advertised.listeners"
            );
            self.log_at = now + LOG_INTERVAL;
        }
        Ok(())
    }
}
