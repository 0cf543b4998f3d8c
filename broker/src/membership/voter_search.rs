//! Finds voters that have moved, while this node has no contact with a leader of the quorum.
//!
//! [`VoterSearch`] chooses the addresses. A visit to one of them checks which voter listens there,
//! announces this node's own address with UpdateRaftVoter, and requests the addresses that the
//! other node knows with DescribeCluster. Controllers serve all of these without a leader.

use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_client::admin::QuorumStatus;
use milena_client::error::ClientError;
use milena_cluster::quorum::{
    AddressVisit, DYNAMIC_VOTERS, QuorumEndpoint, ReplicaKey, UpdateVoterRequest, Voter,
    VoterSearch,
};
use milena_cluster::release::Release;
use milena_cluster::wire::{WireContext, WireMessage};
use milena_protocol::api::ApiKey;
use milena_protocol::api::describe_cluster::DescribeClusterRequest;
use milena_replication::peers::release_of;
use milena_replication::peers::{NodeDialer, PeerIdentity, PeerPurpose, identify_controller};
use milena_runtime::config::{Config, HostPort};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::discovery::CONTROLLERS;
use crate::controller::{ControllerHandle, QuorumView};

/// The time before the first round of visits, and before the next one after progress.
const MIN_ROUND_INTERVAL: Duration = Duration::from_millis(200);
/// The time between rounds that find nothing new.
const MAX_ROUND_INTERVAL: Duration = Duration::from_secs(1);

pub struct VoterLocator {
    me: Voter,
    link: WireContext,
    controller: ControllerHandle,
    /// `--join`, which may name a listener for brokers.
    join: Option<HostPort>,
    /// The other addresses in the configuration.
    seeds: Vec<HostPort>,
    /// Whether controllers have a listener of their own.
    has_own_listener: bool,
    controllers: NodeDialer,
    brokers: NodeDialer,
}

impl VoterLocator {
    /// Creates a locator for the node `me`, which need not be a voter.
    pub fn new(
        me: Voter,
        link: WireContext,
        controller: ControllerHandle,
        config: &Config,
    ) -> Self {
        let quorum = &config.quorum;
        let configured = quorum.voters.iter().map(|voter| &voter.endpoint);
        Self {
            me,
            link,
            controller,
            join: quorum.join_server.clone(),
            seeds: quorum.bootstrap_servers.iter().chain(configured).cloned().collect(),
            has_own_listener: !config.controller_listener_names.is_empty(),
            controllers: NodeDialer::new(PeerPurpose::VoterSearch, config),
            brokers: NodeDialer::new(PeerPurpose::Join, config),
        }
    }

    /// Searches whenever the node has no contact with a leader, until the controller's thread ends.
    pub async fn run(self) {
        let locator = Arc::new(self);
        let mut view = locator.controller.watch();
        let is_lost =
            |view: &QuorumView| !view.has_leader_contact && view.kraft_version >= DYNAMIC_VOTERS;
        while view.wait_for(is_lost).await.is_ok() {
            let found = async { view.wait_for(|view| !is_lost(view)).await.is_ok() };
            tokio::select! {
                biased;
                is_running = found => if !is_running { return },
                () = locator.search() => {}
            }
        }
    }

    /// Visits addresses in rounds, until it is dropped.
    async fn search(self: &Arc<Self>) {
        let mut search = VoterSearch::new(self.address_in(&self.me.endpoints), self.seeds());
        let mut visits = JoinSet::new();
        let mut backoff = Backoff::new(MIN_ROUND_INTERVAL, MAX_ROUND_INTERVAL);
        let mut round_at = Instant::now() + MIN_ROUND_INTERVAL;
        loop {
            tokio::select! {
                biased;
                Some(Ok((address, visit))) = visits.join_next() => {
                    if search.finish_visit(address, visit) {
                        backoff.reset();
                        round_at = round_at.min(Instant::now() + MIN_ROUND_INTERVAL);
                    }
                    continue;
                }
                () = sleep_until(round_at) => {}
            }
            let voters = self.addresses_in_use();
            for (voter, address) in search.relocations(&voters) {
                info!(node = voter.id.0, %address, "found a voter at a new address");
                let (name, HostPort { host, port }) = (self.link.listener.clone(), address);
                self.controller.locate(voter, vec![QuorumEndpoint { name, host, port }]);
            }
            for address in search.start_visits(&voters) {
                visits.spawn(Arc::clone(self).visit(address));
            }
            round_at = Instant::now() + backoff.next_delay();
        }
    }

    /// The addresses that the operator gave. Where controllers have a listener of their own,
    /// `--join` names only the host of one: its port is that of a voter.
    fn seeds(&self) -> Vec<HostPort> {
        let mut seeds = self.seeds.clone();
        if let Some(join) = &self.join {
            seeds.push(join.clone());
            if self.has_own_listener {
                let on_its_host =
                    |(_, at): (_, HostPort)| HostPort { host: join.host.clone(), ..at };
                seeds.extend(self.addresses_in_use().into_iter().map(on_its_host));
            }
        }
        seeds
    }

    /// The other voters, each with the address to which this node sends its requests.
    fn addresses_in_use(&self) -> Vec<(ReplicaKey, HostPort)> {
        let view = self.controller.quorum();
        let in_use = |voter: &Voter| {
            let endpoints = if voter.key.id == view.leader {
                &view.leader_endpoints
            } else {
                view.moved.get(&voter.key.id).unwrap_or(&voter.endpoints)
            };
            Some((voter.key, self.address_in(endpoints)?))
        };
        let others = view.members.iter().filter(|voter| voter.key.id != self.me.key.id);
        others.filter_map(in_use).collect()
    }

    fn address_in(&self, endpoints: &[QuorumEndpoint]) -> Option<HostPort> {
        let named = |at: &&QuorumEndpoint| at.name.eq_ignore_ascii_case(&self.link.listener);
        let at = endpoints.iter().find(named).or(endpoints.first())?;
        Some(HostPort { host: at.host.clone(), port: at.port })
    }

    async fn visit(self: Arc<Self>, address: HostPort) -> (HostPort, AddressVisit<HostPort>) {
        let mut visit = AddressVisit { voter: None, advertised: None, reported: Vec::new() };
        let mut outcome = self.visit_controller(&address, &mut visit).await;
        if visit.reported.is_empty() && self.join.as_ref() == Some(&address) {
            outcome = self.visit_broker(&address, &mut visit).await;
        }
        if let Err(error) = outcome {
            debug!(%address, %error, "no voter was found at an address");
        }
        (address, visit)
    }

    async fn visit_controller(
        &self,
        address: &HostPort,
        visit: &mut AddressVisit<HostPort>,
    ) -> Result<(), ClientError> {
        let connection = self.controllers.dial(&address.to_string()).await?;
        if connection.served(ApiKey::Vote).is_none() {
            return Ok(());
        }
        let view = self.controller.quorum();
        for voter in view.members.iter().filter(|voter| voter.key.id != self.me.key.id) {
            let identity = identify_controller(&connection, &self.link, voter.key).await?;
            if identity == PeerIdentity::Confirmed {
                visit.voter = Some(voter.key);
                break;
            }
        }
        if view.members.iter().any(|voter| voter.key == self.me.key) {
            // Only a leader records it in the log, but every member notes the address.
            let announcement = UpdateVoterRequest { epoch: view.epoch, voter: self.me.clone() };
            connection.ask(&announcement.to_api_request(&self.link)).await?;
        }
        let request = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
        let cluster = connection.ask(&request).await?;
        if cluster.cluster_id != self.link.cluster_id {
            return Ok(());
        }
        // Apache Kafka reports its own address from the metadata log.
        let is_milena = release_of(&connection) != Release::Kafka;
        for node in cluster.brokers.iter().filter(|node| node.broker_id != self.me.key.id) {
            let Ok(port) = node.port.try_into() else { continue };
            let reported = HostPort { host: node.host.to_string(), port };
            if is_milena && visit.voter.is_some_and(|voter| voter.id == node.broker_id) {
                visit.advertised = Some(reported.clone());
            }
            visit.reported.push(reported);
        }
        Ok(())
    }

    /// Requests the addresses of the voters from a broker, which has them while there is a leader.
    async fn visit_broker(
        &self,
        address: &HostPort,
        visit: &mut AddressVisit<HostPort>,
    ) -> Result<(), ClientError> {
        let connection = self.brokers.dial(&address.to_string()).await?;
        if connection.ask(&DescribeClusterRequest::default()).await?.cluster_id
            != self.link.cluster_id
        {
            return Ok(());
        }
        let quorum = connection.ask(&QuorumStatus::request()).await?;
        let listeners = quorum.nodes.iter().filter_map(|node| node.listeners.first());
        visit
            .reported
            .extend(listeners.map(|at| HostPort { host: at.host.to_string(), port: at.port }));
        Ok(())
    }
}
