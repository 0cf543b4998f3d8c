//! Keeps a node that starts at a new address, and so may be a copy, away from a running original.
//!
//! [`AddressBar`] has the rules. The node connects to nothing until it knows which case applies:
//!
//! - The operator's addresses lead to the cluster in its metadata. It looks for its original, and
//!   exits if that runs.
//! - They lead elsewhere. It connects to an address in its metadata only once the node there has
//!   contacted the cluster at the new addresses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use milena_client::admin::QuorumStatus;
use milena_client::error::ClientError;
use milena_cluster::configs::broker_keys;
use milena_cluster::identity::{AddressBar, Dismissal, SeedReport, replaced_addresses};
use milena_cluster::metadata::image::{EndpointImage, MetadataImage};
use milena_cluster::quorum::{DYNAMIC_VOTERS, QuorumEndpoint, ReplicaKey, Voter};
use milena_protocol::api::describe_cluster::DescribeClusterRequest;
use milena_protocol::ids::Offset;
use milena_replication::peers::{NodeDialer, PeerIdentity, PeerPurpose, identify_controller};
use milena_runtime::config::{Config, HostPort};
use milena_runtime::system::tasks;
use tokio::time::{Instant, sleep, timeout};

use super::bootstrap_record::BootstrapRecord;
use super::discovery::{CONTROLLERS, JoinError};
use super::former_addresses::FormerAddresses;
use crate::broker::Broker;
use crate::controller::QuorumView;
use crate::controller::active_controller::listener_address;

/// How long an address may be silent before nothing counts as running there.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two queries of the operator's addresses.
const QUERY_INTERVAL: Duration = Duration::from_millis(500);
/// How many broker sessions pass before a broker that is not fenced must have sent a heartbeat.
const PROVING_SESSIONS: u32 = 2;

/// A node that has moved at this start, or that has replaced addresses from an earlier one.
pub struct MovedNode {
    me: ReplicaKey,
    former: FormerAddresses,
    /// The addresses that are replaced at this start; none if the node has not moved at it.
    newly_replaced: Option<BTreeSet<String>>,
    /// The addresses of other nodes that the operator gave.
    seeds: Vec<String>,
    /// The last offset of the metadata at the start.
    start_offset: Offset,
}

impl MovedNode {
    /// Compares the node's addresses with those in its stored metadata, and bars all connections if
    /// it returns a node. `endpoints` are those of its broker.
    ///
    /// # Errors
    /// When `former-addresses` or `bootstrap-servers` cannot be read.
    pub fn detect(
        config: &Config,
        (me, endpoints): (&Voter, &[EndpointImage]),
        view: &QuorumView,
        image: &MetadataImage,
    ) -> Result<Option<Self>, JoinError> {
        let stored = FormerAddresses::read(&config.metadata_log_dir).map_err(JoinError::Io)?;
        let mut own: BTreeSet<String> = me.endpoints.iter().map(voter_address).collect();
        own.extend(endpoints.iter().map(broker_address));
        let moved = former_address(config, me, view, image).filter(|(it, _)| !own.contains(it));
        let mut seeds = given_addresses(config);
        seeds.retain(|seed| !own.contains(seed));
        // The metadata may spell the server of an unchanged `--join` differently, or have lost it.
        let joined = BootstrapRecord::read(&config.metadata_log_dir).map_err(JoinError::Io)?;
        let joined = joined.and_then(|record| record.towards).map(|server| server.to_string());
        let is_unchanged = seeds.iter().all(|seed| Some(seed) == joined.as_ref());
        let newly_replaced = moved.is_some().then(|| {
            // The log does not have the addresses of static voters, so they cannot be compared.
            if is_unchanged || view.kraft_version < DYNAMIC_VOTERS {
                return BTreeSet::new();
            }
            &replaced_addresses(recorded_addresses(view, image), &seeds) - &own
        });
        let mut former = match (moved, stored) {
            (Some((own, is_voter)), stored) => {
                let replaced = stored.map(|it| it.replaced).unwrap_or_default();
                FormerAddresses { own, is_voter, replaced }
            }
            (None, Some(stored)) => stored,
            (None, None) => return Ok(None),
        };
        former.replaced.retain(|address| !seeds.contains(address));
        *config.quorum.barred.lock() = AddressBar::All;
        Ok(Some(Self { me: me.key, former, newly_replaced, seeds, start_offset: image.offset() }))
    }

    /// Decides which addresses the node may connect to, and keeps that up to date. The node must
    /// not accept connections yet, or it could take itself for its original.
    ///
    /// # Errors
    /// When its original runs in the cluster that it would join.
    pub async fn admit(mut self, broker: &Arc<Broker>) -> Result<(), JoinError> {
        if let Some(replaced) = self.newly_replaced.take() {
            if !replaced.is_empty() && !self.seeds_lead_to(broker, &replaced).await {
                warn!(
                    former = self.former.own,
                    "this node has moved, and its settings name none of the cluster's former \
                     addresses, so it does not connect to those; name any node that has not moved \
                     in controller.quorum.bootstrap.servers or --join"
                );
                self.former.replaced.extend(replaced);
            } else if !self.former.replaced.contains(&self.former.own)
                && self.is_original_running(broker).await
            {
                return Err(JoinError::Copy { original: self.former.own });
            }
        }
        self.former.store(&broker.config.metadata_log_dir).map_err(JoinError::Io)?;
        *broker.config.quorum.barred.lock() = AddressBar::of(self.former.replaced.clone());
        tasks::spawn(self.release_addresses(Arc::clone(broker)));
        Ok(())
    }

    /// Allows replaced addresses that turn out to belong to this cluster, until none is left.
    async fn release_addresses(mut self, broker: Arc<Broker>) {
        let (barred, mut view) = (&broker.config.quorum.barred, broker.controllers.local.watch());
        let proof = broker.config.get(broker_keys::BROKER_SESSION_TIMEOUT_MS) * PROVING_SESSIONS;
        let mut contact_at: Option<Instant> = None;
        while !self.former.replaced.is_empty() {
            let has_contact = view.borrow_and_update().has_leader_contact;
            contact_at = has_contact.then(|| contact_at.unwrap_or_else(Instant::now));
            let is_proven = contact_at.is_some_and(|at| at.elapsed() >= proof);
            if has_contact {
                self.release_brokers(&broker, is_proven);
            } else if self.seeds_lead_to(&broker, &self.former.replaced).await {
                if self.is_original_running(&broker).await {
                    return broker.readiness.dismiss(Dismissal::Copy(self.former.own));
                }
                *barred.lock() = AddressBar::None;
            }
            self.store_releases(&broker);
            let is_running = tokio::select! {
                biased;
                changed = view.changed(), if has_contact => changed.is_ok(),
                () = broker.metadata.moved(), if has_contact => true,
                () = sleep(QUERY_INTERVAL), if !is_proven => true,
            };
            if !is_running {
                return;
            }
        }
    }

    /// Allows the addresses of brokers that have registered since the start. With `is_proven`, also
    /// those of brokers that have kept running, and so have kept their sessions.
    fn release_brokers(&self, broker: &Broker, is_proven: bool) {
        let image = broker.metadata.image_owned();
        let mut barred = broker.config.quorum.barred.lock();
        for known in image.brokers() {
            if known.epoch.0 > self.start_offset.0 || is_proven && !known.fenced {
                known.endpoints.iter().for_each(|at| barred.release(&broker_address(at)));
            }
        }
    }

    fn store_releases(&mut self, broker: &Broker) {
        let (barred, count) =
            (broker.config.quorum.barred.lock().clone(), self.former.replaced.len());
        self.former.replaced.retain(|address| barred.covers(address));
        if self.former.replaced.len() < count
            && let Err(error) = self.former.store(&broker.config.metadata_log_dir)
        {
            warn!(%error, "cannot record which former addresses are in use again");
        }
    }

    /// Whether one of the operator's addresses leads to the cluster at the `replaced` ones.
    async fn seeds_lead_to(&self, broker: &Broker, replaced: &BTreeSet<String>) -> bool {
        let mut queries = FuturesUnordered::new();
        for seed in &self.seeds {
            queries.push(query_seed(broker, seed));
        }
        while let Some(report) = queries.next().await {
            if report.leads_to(replaced) {
                return true;
            }
        }
        false
    }

    /// Whether a node with this one's cluster id and node id responds at its former address.
    async fn is_original_running(&self, broker: &Broker) -> bool {
        matches!(timeout(RESPONSE_TIMEOUT, self.probe_original(broker)).await, Ok(Ok(true)))
    }

    async fn probe_original(&self, broker: &Broker) -> Result<bool, ClientError> {
        let dialer = |purpose| NodeDialer::new(purpose, &broker.config).without_bar();
        let address = self.former.own.as_str();
        if self.former.is_voter {
            let connection = dialer(PeerPurpose::ControllerProbe).dial(address).await?;
            let identity = identify_controller(&connection, &broker.controllers.link, self.me);
            return Ok(identity.await? == PeerIdentity::Confirmed);
        }
        dialer(PeerPurpose::BrokerProbe).dial_broker(address, self.me.id).await.map(|_| true)
    }
}

/// Returns what a node of this cluster reports in time; nothing for any other node.
async fn query_seed(broker: &Broker, seed: &str) -> SeedReport {
    let mut report = SeedReport::default();
    let outcome = timeout(RESPONSE_TIMEOUT, fill_report(broker, seed, &mut report)).await;
    if let Ok(Err(error)) = outcome {
        debug!(seed, %error, "a bootstrap server does not describe the quorum");
    }
    report
}

async fn fill_report(
    broker: &Broker,
    seed: &str,
    report: &mut SeedReport,
) -> Result<(), ClientError> {
    let dialer = NodeDialer::new(PeerPurpose::Join, &broker.config).without_bar();
    let connection = dialer.dial(seed).await?;
    let request = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
    let mut cluster = connection.ask(&request).await?;
    for voter in &cluster.brokers {
        let port = u16::try_from(voter.port).unwrap_or_default();
        report.voters.push(address(&voter.host, port));
    }
    if !cluster.error_code.is_none() {
        // A listener for brokers.
        cluster = connection.ask(&DescribeClusterRequest::default()).await?;
    }
    if cluster.cluster_id != broker.cluster_id {
        report.voters.clear();
        return Ok(());
    }
    let described = connection.ask(&QuorumStatus::request()).await?;
    let Ok(quorum) = QuorumStatus::read(&described) else { return Ok(()) };
    let leader = quorum.voters.iter().find(|voter| voter.node_id == quorum.leader_id);
    if leader.is_some_and(|leader| leader.log_end_offset <= quorum.high_watermark) {
        let listener = quorum.listeners.get(&quorum.leader_id).and_then(|all| all.first());
        report.leader = listener.map(|at| address(&at.host, at.port));
    }
    Ok(())
}

/// The address at which the metadata has this node, and whether it is that of a voter. None if the
/// cluster has no other node that a copy could mislead.
fn former_address(
    config: &Config,
    me: &Voter,
    view: &QuorumView,
    image: &MetadataImage,
) -> Option<(String, bool)> {
    let id = me.key.id;
    if image.brokers().all(|it| it.id == id) && view.members.iter().all(|it| it.key.id == id) {
        return None;
    }
    let listener = me.endpoints.first().map_or("", |at| at.name.as_str());
    let voter = view.members.iter().find(|voter| voter.key == me.key);
    let voter = voter.filter(|_| view.kraft_version >= DYNAMIC_VOTERS);
    if let Some(address) = voter.and_then(|voter| listener_address(&voter.endpoints, listener)) {
        return Some((address, true));
    }
    let endpoints = &image.broker(id).filter(|_| config.process_roles.broker)?.endpoints;
    let named = endpoints.iter().find(|at| *at.name == *config.inter_broker_listener_name);
    named.or(endpoints.first()).map(|at| (broker_address(at), false))
}

/// The addresses in the settings and in `--join`, without those that the node has remembered.
fn given_addresses(config: &Config) -> Vec<String> {
    let is_configured = config.setting("controller.quorum.bootstrap.servers").is_some();
    let configured = config.quorum.bootstrap_servers.iter().filter(|_| is_configured);
    configured.chain(&config.join).map(ToString::to_string).collect()
}

fn recorded_addresses(view: &QuorumView, image: &MetadataImage) -> BTreeSet<String> {
    let voters = view.members.iter().flat_map(|voter| &voter.endpoints).map(voter_address);
    let brokers = image.brokers().flat_map(|broker| &broker.endpoints).map(broker_address);
    let controllers = image.controllers().flat_map(|controller| &controller.end_points);
    voters.chain(brokers).chain(controllers.map(|at| address(&at.host, at.port))).collect()
}

fn voter_address(at: &QuorumEndpoint) -> String {
    address(&at.host, at.port)
}

fn broker_address(at: &EndpointImage) -> String {
    address(&at.host, at.port)
}

fn address(host: &str, port: u16) -> String {
    HostPort { host: host.to_owned(), port }.to_string()
}
