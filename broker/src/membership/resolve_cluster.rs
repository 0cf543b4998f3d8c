//! Determines what a node must know before it opens its directories: its cluster, its node id, and
//! the quorum's bootstrap servers.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use milena_cluster::configs::broker_keys;
use milena_cluster::formation::FormationVote;
use milena_cluster::identity::StartSettings;
use milena_cluster::metadata::image::EndpointImage;
use milena_protocol::ids::{NodeId, Uuid};
use milena_replication::peers::{NodeDialer, PeerPurpose};
use milena_runtime::config::{Config, HostPort};
use milena_runtime::system::blocking_calls::off_worker;
use milena_runtime::system::entropy::new_uuid;
use tokio::time::timeout;

use super::bootstrap_record::BootstrapRecord;
use super::claim_notice;
use super::discovery::{self, BrokerApplicant, DiscoveredCluster, JoinError, RegistrationOutcome};
use super::formation::{FormationDecision, NewNode};
use super::formation_ballot::FormationBallot;
use crate::controller::StoredPeers;
use crate::network::advertised_address::{is_local, route_to};
use crate::network::listener::BoundListener;

/// How long a node that has a cluster waits for the server in `--join`.
const JOIN_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the node logs that a server does not respond.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// What is known about a node before it joins a cluster.
pub struct JoinContext<'a> {
    /// Its endpoints for clients and brokers.
    pub endpoints: &'a [EndpointImage],
    /// Its bound listeners.
    pub bound: &'a mut [BoundListener],
    /// The cluster id in its data directory, if that is not new.
    pub cluster_id: Option<String>,
    /// The node id in its data directory.
    pub node_id: Option<NodeId>,
    /// The directory in which the results are recorded.
    pub directory: &'a Path,
}

/// Chooses the address of a node without `listeners`: the one at which its cluster reaches it. This
/// also works after a restart without `--join`.
pub fn listen_towards(config: &mut Config) {
    if config.setting("listeners").is_some() {
        return;
    }
    let Some(server) = other_node(config).filter(|server| !server.is_loopback()) else { return };
    // In a list, this machine's own name may resolve to loopback, where the node must find itself.
    let is_listed = config.join.is_none() && config.quorum.bootstrap_servers.len() > 1;
    let local = if is_listed { None } else { route_to(&server) };
    if let Some(listener) = config.listeners.first_mut() {
        // The server's name may be unknown while its machine is down: then the node listens on all
        // addresses.
        listener.host = local.map_or_else(String::new, |local| local.to_string());
    }
}

/// Another node of the cluster, from the configuration or from the record of an earlier join.
fn other_node(config: &Config) -> Option<HostPort> {
    let others = || config.quorum.voters.iter().filter(|voter| Some(voter.id) != config.node_id);
    let reported = config.join.as_ref().or(config.quorum.bootstrap_servers.first());
    let reported = reported.or_else(|| others().map(|voter| &voter.endpoint).next());
    // An error in the file is reported when the node joins.
    let kept = || {
        let found = BootstrapRecord::read(&config.metadata_log_dir).ok().flatten()?;
        found.towards.or(found.servers.into_iter().next())
    };
    reported.cloned().or_else(kept)
}

/// Completes a configuration with what the directory and the cluster know. Returns the incarnation
/// id with which the cluster has registered this broker, if it has done so.
pub fn resolve_cluster<'a>(
    config: &'a mut Config,
    mut joining: JoinContext<'a>,
) -> BoxFuture<'a, Result<Option<Uuid>, JoinError>> {
    Box::pin(async move {
        config.quorum.join_server = config.join.clone();
        if config.join.as_ref().is_some_and(|server| is_this_node(server, joining.bound)) {
            // A node whose `--join` names itself is the first node.
            config.join = None;
            if joining.cluster_id.is_none() {
                warn!(
                    "--join points to this node itself, so it creates a new cluster, unless one \
                     that it has belonged to claims it"
                );
            }
        }
        follow_claim(config, &mut joining)?;
        config.quorum.must_stay_alone = !config.get(broker_keys::MILENA_ALLOW_UNNAMED_VOTERS)
            && start_settings(config, joining.bound).must_stay_alone();
        let found = BootstrapRecord::read(joining.directory).map_err(JoinError::Io)?;
        let ballot = FormationBallot::read(joining.directory).map_err(JoinError::Io)?;
        config.quorum.has_begun = found.is_none() && ballot.is_some_and(|ballot| ballot.has_begun);
        if let Some(ours) = &joining.cluster_id {
            check_cluster(config, ours, found.as_ref()).await?;
            if found.is_none() && ballot.is_none() && may_begin(config) && was_single(config) {
                // Its log names no voters, and will soon name other nodes.
                let vote = FormationVote::for_itself(new_uuid());
                let ballot = FormationBallot { vote, has_begun: true };
                ballot.write(joining.directory).map_err(JoinError::Io)?;
                config.quorum.has_begun = true;
            }
            return_to(config, found);
            return Ok(None);
        }
        // The node may have crashed between writing the record and marking the directory with the
        // cluster id.
        if let Some(found) = &found {
            config.quorum.wants_vote = found.wants_vote;
            config.quorum.is_listed = found.is_listed;
        }
        let mut servers = servers(config);
        if found.is_none() && may_begin(config) {
            if config.quorum.has_begun {
                return Ok(None);
            }
            match agree_on_founder(config, &mut joining, &servers).await? {
                FormationDecision::Begin => {
                    info!("this node is creating a new cluster");
                    config.quorum.has_begun = true;
                    return Ok(None);
                }
                FormationDecision::Join { servers: others, is_listed } => {
                    // In Kubernetes, a node's own name may resolve later than those of the others.
                    let is_named = others.iter().any(|it| is_own_entry(it, config, joining.bound));
                    (servers, config.quorum.is_listed) = (others, is_listed || is_named);
                }
            }
        }
        if servers.is_empty() {
            return Ok(None);
        }
        config.quorum.has_begun = false;
        learn_cluster(config, &joining, &servers).await
    })
}

fn start_settings(config: &Config, bound: &[BoundListener]) -> StartSettings {
    let is_own = |server: &HostPort| {
        is_this_node(server, bound) || config.advertised_listeners.values().any(|own| own == server)
    };
    let names_server = match config.quorum.bootstrap_servers.as_slice() {
        [only] => !is_own(only),
        servers => !servers.is_empty(),
    };
    // Without these settings, only the data directory can have led it away from loopback.
    let has_address =
        ["listeners", "advertised.listeners"].iter().any(|key| config.setting(key).is_some())
            || bound.iter().all(|own| own.address.ip().is_loopback());
    StartSettings {
        is_combined: config.process_roles.broker && config.process_roles.controller,
        names_other_node: config.join.is_some() || names_server || config.quorum.voters.len() > 1,
        keeps_address: has_address && config.listeners.iter().all(|listener| listener.port != 0),
        is_secure: config.secure.is_some(),
    }
}

/// Makes a node that another cluster has claimed join that cluster, or fails if it would lose data.
fn follow_claim(config: &mut Config, joining: &mut JoinContext<'_>) -> Result<(), JoinError> {
    let Some(claim) = claim_notice::read(joining.directory).map_err(JoinError::Io)? else {
        return Ok(());
    };
    if !claim_notice::discard_unused_cluster(config).map_err(JoinError::Io)? {
        let (claim, directory) = (Box::new(claim), joining.directory.to_owned());
        return Err(JoinError::Claimed { claim, directory });
    }
    warn!(
        cluster_id = claim.cluster_id,
        server = claim.server,
        "joining the cluster that claims this node; to create a new cluster instead, stop the \
         nodes of that one and delete the file `claimed` in the data directory"
    );
    (joining.cluster_id, joining.node_id) = (None, Some(claim.node));
    config.join = config.join.take().or_else(|| HostPort::parse(&claim.server));
    Ok(())
}

/// Whether a new node may have to bootstrap the cluster: it is a controller with
/// `controller.quorum.bootstrap.servers`, which may all be new.
fn may_begin(config: &Config) -> bool {
    let quorum = &config.quorum;
    let is_notified = quorum.voters.is_empty() && !quorum.bootstrap_servers.is_empty();
    config.join.is_none() && config.process_roles.controller && is_notified
}

/// Whether the node has created a cluster without bootstrap servers, and has been its only node.
fn was_single(config: &Config) -> bool {
    let StoredPeers { image, voters } = off_worker(|| StoredPeers::read(&config.metadata_location));
    let brokers = image.brokers().map(|broker| broker.id);
    let nodes: BTreeSet<NodeId> =
        brokers.chain(image.controllers().map(|it| it.controller_id)).collect();
    voters.iter().next().is_none() && nodes.len() == 1
}

/// Agrees with other new nodes on one to bootstrap the cluster.
async fn agree_on_founder(
    config: &Config,
    joining: &mut JoinContext<'_>,
    servers: &[HostPort],
) -> Result<FormationDecision, JoinError> {
    let node = NewNode {
        config,
        servers,
        own_server: servers.iter().position(|it| is_own_entry(it, config, joining.bound)),
        dialer: NodeDialer::new(PeerPurpose::Formation, config),
        node_id: config.node_id.or(joining.node_id).unwrap_or(NodeId::NONE),
        directory: joining.directory,
        patience: config.get(broker_keys::INITIAL_BROKER_REGISTRATION_TIMEOUT_MS),
    };
    node.decide(joining.bound).await
}

/// Whether a listed server is this node, although the node may not reach it: behind NAT, or because
/// this machine resolves its own name to loopback, as Debian does.
fn is_own_entry(server: &HostPort, config: &Config, bound: &[BoundListener]) -> bool {
    let resolves_to_loopback =
        || server.bind_addresses().is_ok_and(|all| all.iter().any(|it| it.ip().is_loopback()));
    let has_port = |own: SocketAddr| own.port() == server.port && !own.ip().is_loopback();
    config.advertised_listeners.values().any(|own| own == server)
        || (bound.iter().any(|own| has_port(own.address)) && resolves_to_loopback())
}

/// Returns the servers to query for the cluster. Configured voters derive the cluster id from their
/// configuration. Other nodes query them, because the id may have changed since, or the voters may
/// be spelled differently here.
fn servers(config: &Config) -> Vec<HostPort> {
    let is_voter = config.process_roles.controller;
    match (&config.join, config.quorum.voters.as_slice()) {
        (Some(server), _) => vec![server.clone()],
        (None, []) => config.quorum.bootstrap_servers.clone(),
        (None, voters) if !is_voter && config.cluster_id.is_none() => {
            voters.iter().map(|voter| voter.endpoint.clone()).collect()
        }
        (None, _) => Vec::new(),
    }
}

fn is_this_node(server: &HostPort, bound: &[BoundListener]) -> bool {
    let places = server.bind_addresses().unwrap_or_default();
    places.iter().any(|place| {
        bound.iter().map(|own| own.address).any(|own| {
            let is_here =
                own.ip() == place.ip() || own.ip().is_unspecified() && is_local(place.ip());
            own.port() == place.port() && is_here
        })
    })
}

/// Fails if the server in `--join` belongs to a different cluster than the data directory, unless
/// it is a server of this cluster that has lost its data and is alone. The quorum then claims it.
async fn check_cluster(
    config: &Config,
    ours: &str,
    found: Option<&BootstrapRecord>,
) -> Result<(), JoinError> {
    let Some(server) = &config.join else { return Ok(()) };
    let was_member = found.is_some_and(|found| found.servers.contains(server));
    let dialer = NodeDialer::new(PeerPurpose::Join, config);
    match timeout(JOIN_CHECK_TIMEOUT, discovery::identify_cluster(&dialer, server)).await {
        Ok(Ok((theirs, true))) if theirs != ours && was_member => {
            warn!(%server, "the server in --join has lost its data, and created another cluster");
            Ok(())
        }
        Ok(Ok((theirs, _))) if theirs != ours => Err(JoinError::OtherCluster {
            server: server.to_string(),
            theirs,
            ours: ours.to_owned(),
        }),
        Ok(Ok(_)) => Ok(()),
        // The node knows other servers of its cluster.
        Ok(Err(error)) => {
            info!(%server, %error, "the server in --join does not respond");
            Ok(())
        }
        Err(_) => Ok(()),
    }
}

/// Applies what the node recorded when it joined its cluster.
fn return_to(config: &mut Config, found: Option<BootstrapRecord>) {
    let Some(found) = found.filter(|found| !found.servers.is_empty()) else { return };
    if config.quorum.voters.is_empty() && config.quorum.bootstrap_servers.is_empty() {
        // The recorded addresses may all be outdated, so `--join` comes first.
        config.quorum.bootstrap_servers =
            config.join.iter().cloned().chain(found.servers).collect();
    }
    config.quorum.wants_vote = found.wants_vote;
    config.quorum.is_listed = found.is_listed;
}

/// Learns the cluster's id, its controllers and this node's id from the cluster, and records them.
async fn learn_cluster(
    config: &mut Config,
    joining: &JoinContext<'_>,
    servers: &[HostPort],
) -> Result<Option<Uuid>, JoinError> {
    let incarnation_id = new_uuid();
    let applicant = BrokerApplicant {
        endpoints: joining.endpoints,
        rack: config.get(broker_keys::BROKER_RACK).map(Into::into),
        incarnation_id,
    };
    let wanted = config.node_id.or(joining.node_id);
    let mut search = ServerSearch::new(servers, config);
    let to_controller = NodeDialer::new(PeerPurpose::ActiveController, config);
    // After an attempt without a response, a registration from this id on may be its own.
    let mut lowest_tried = NodeId(i32::MAX);
    // A port that the system has chosen is that of a former broker only by chance.
    let checks_address = config.get(broker_keys::MILENA_CLUSTER_CHECK_ENABLE)
        && config.listeners.iter().all(|listener| listener.port != 0);
    let (cluster, id) = loop {
        let cluster = search.cluster().await?;
        // This comes before the request for a node id, which the cluster would keep allocated.
        if let Some(ours) = config.cluster_id.as_ref().filter(|ours| **ours != cluster.id) {
            let (server, ours) = (search.server().to_string(), ours.clone());
            return Err(JoinError::OtherCluster { server, theirs: cluster.id, ours });
        }
        if cluster.must_stay_alone && config.process_roles.controller {
            return Err(JoinError::LoneServer { server: search.server().to_string() });
        }
        if let Some(id) = wanted {
            break (cluster, id);
        }
        if !config.process_roles.broker {
            // Two nodes that join at once would take the same id, and be one voter with two logs.
            return Err(JoinError::NeedsNodeId { free: cluster.free_id });
        }
        // With a new id, it would leave that broker's replicas and vote unused for good.
        if checks_address
            && let Some(id) = cluster.broker_at(&to_controller, joining.endpoints).await
            && id < lowest_tried
        {
            return Err(JoinError::AddressTaken { id, free: cluster.free_id });
        }
        if cluster.active.is_some() {
            lowest_tried = lowest_tried.min(cluster.free_id);
        }
        match discovery::register_broker(&to_controller, &cluster, &applicant).await {
            RegistrationOutcome::Taken(id) => break (cluster, id),
            RegistrationOutcome::Later(why) => search.try_next(why).await?,
            RegistrationOutcome::Refused(code) => {
                return Err(JoinError::Refused { server: search.server().to_string(), code });
            }
        }
    };
    info!(cluster_id = cluster.id, node_id = id.0, "joining a cluster");
    // Configured voters need no record.
    if config.join.is_some() || config.quorum.voters.is_empty() {
        keep(config, joining, &cluster)?;
    }
    config.cluster_id = Some(cluster.id);
    config.settle_node_id(id);
    Ok(wanted.is_none().then_some(incarnation_id))
}

/// Records how to find the cluster, before the directory is marked with the cluster's id.
fn keep(
    config: &mut Config,
    joining: &JoinContext<'_>,
    cluster: &DiscoveredCluster,
) -> Result<(), JoinError> {
    let mut servers = cluster.controllers.clone();
    servers.extend(config.join.clone().filter(|server| !cluster.controllers.contains(server)));
    let towards = config.join.clone().or_else(|| servers.first().cloned());
    let is_listed = config.quorum.is_listed;
    let wants_vote = config.join.is_some() || is_listed || config.quorum.wants_vote;
    let found = BootstrapRecord { servers: servers.clone(), wants_vote, is_listed, towards };
    found.write(joining.directory).map_err(JoinError::Io)?;
    FormationBallot::remove(joining.directory).map_err(JoinError::Io)?;
    claim_notice::remove(joining.directory).map_err(JoinError::Io)?;
    if config.quorum.bootstrap_servers.is_empty() {
        config.quorum.bootstrap_servers = servers;
    }
    config.quorum.wants_vote = found.wants_vote;
    Ok(())
}

/// Queries servers in turn until one responds or the timeout expires.
struct ServerSearch<'a> {
    servers: &'a [HostPort],
    dialer: NodeDialer,
    requested_count: usize,
    deadline: Instant,
    log_at: Instant,
}

impl<'a> ServerSearch<'a> {
    fn new(servers: &'a [HostPort], config: &Config) -> Self {
        let now = Instant::now();
        let timeout = config.get(broker_keys::INITIAL_BROKER_REGISTRATION_TIMEOUT_MS);
        let dialer = NodeDialer::new(PeerPurpose::Join, config);
        Self { servers, dialer, requested_count: 0, deadline: now + timeout, log_at: now }
    }

    /// The server to query next.
    fn server(&self) -> &HostPort {
        let place = self.requested_count % self.servers.len().max(1);
        self.servers.get(place).expect("a search has servers")
    }

    async fn cluster(&mut self) -> Result<DiscoveredCluster, JoinError> {
        loop {
            match discovery::discover_cluster(&self.dialer, self.server()).await {
                Ok(cluster) => return Ok(cluster),
                Err(error) => self.try_next(error.to_string()).await?,
            }
        }
    }

    /// Backs off before the next server is queried.
    async fn try_next(&mut self, why: String) -> Result<(), JoinError> {
        let now = Instant::now();
        if now >= self.deadline {
            return Err(JoinError::Unreachable { servers: self.servers.to_vec(), why });
        }
        if now >= self.log_at {
            warn!(server = %self.server(), why, "cannot join yet; retrying");
            self.log_at = now + LOG_INTERVAL;
        }
        self.requested_count += 1;
        discovery::rest().await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    /// After a restart without `--join`, a node must not fall back to advertising 127.0.0.1.
    #[test]
    fn a_node_that_joined_keeps_its_address() {
        let directory = tempfile::tempdir().unwrap();
        let host = |more: &[&str]| {
            let directory = format!("log.dirs={}", directory.path().display());
            let mut config =
                Config::from_settings(&[more, &[directory.as_str()]].concat()).unwrap();
            listen_towards(&mut config);
            config.listeners.first().unwrap().host.clone()
        };
        assert_eq!(host(&[]), "127.0.0.1", "it is alone");
        let elsewhere = HostPort { host: "192.0.2.1".to_owned(), port: 9092 };
        let towards = Some(elsewhere.clone());
        BootstrapRecord { servers: vec![elsewhere], towards, ..BootstrapRecord::default() }
            .write(directory.path())
            .unwrap();
        assert_ne!(host(&[]), "127.0.0.1");
        BootstrapRecord::forget_servers(directory.path()).unwrap();
        assert_ne!(host(&[]), "127.0.0.1", "other nodes join it after a recovery of the quorum");
        assert_eq!(
            host(&["listeners=PLAINTEXT://127.0.0.1:9092"]),
            "127.0.0.1",
            "it is configured"
        );
    }
}
