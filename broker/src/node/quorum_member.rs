//! A node's part in the metadata quorum: its member, its controller, and its candidacy as a voter.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::broker_keys;
use milena_cluster::controller::brokers::ControllerRegistration;
use milena_cluster::controller::features;
use milena_cluster::quorum::{
    QuorumEndpoint, QuorumTimeouts, ReplicaKey, SnapshotRetention, Voter, VoterSet,
};
use milena_cluster::wire::WireContext;
use milena_protocol::ids::{Timestamp, Uuid};
use milena_runtime::config::{Config, ConfiguredVoter, HostPort};
use milena_runtime::jobs::JobBoard;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::request::ListenerScope;
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::entropy::new_uuid;
use milena_runtime::system::environment::NodeEnvironment;
use milena_runtime::system::tasks;
use milena_runtime::telemetry::metrics::Metrics;
use tokio::task::JoinHandle;

use super::error::StartError;
use super::ports::{controller_listener, endpoints};
use super::resources::NodeResources;
use crate::controller::active_controller::ActiveController;
use crate::controller::{self, AppendTiming, ControllerDriver, RestoreOptions, SnapshotRules};
use crate::membership::{self, VoterCandidacy};
use crate::network::advertised_address::advertised_address;

/// A joining node becomes a voter while there are fewer than this: three survive the loss of one.
const ENOUGH_VOTERS: usize = 3;

/// What a controller needs to take part in the quorum.
pub(super) struct QuorumMember {
    registration: ControllerRegistration,
    directory_id: Uuid,
    /// The connection on which the controller registers.
    registrar: ActiveController,
    candidacy: VoterCandidacy,
}

impl QuorumMember {
    /// Creates the member of a controller node. `to_controller` opens connections to the active
    /// controller.
    pub(super) fn new(
        config: &Config,
        resources: &NodeResources,
        link: &WireContext,
        to_controller: impl Fn() -> ActiveController,
    ) -> Self {
        Self {
            registration: controller_registration(config, resources),
            directory_id: resources.metadata_directory.id(),
            registrar: to_controller(),
            candidacy: candidacy(config, resources, link.clone(), to_controller()),
        }
    }

    /// Registers the controller and applies to become a voter. The caller has seen this broker's
    /// registration committed, so the node's metadata is recent. The task ends only if the node
    /// cannot be part of the quorum.
    pub(super) fn take(
        self,
        metadata: Arc<MetadataCache>,
        metrics: Metrics,
        jobs: &JobBoard,
    ) -> JoinHandle<membership::JoinError> {
        membership::keep_registered(
            self.registration,
            self.directory_id,
            self.registrar,
            metadata,
            jobs,
        );
        let candidacy = self.candidacy;
        tasks::spawn(async move {
            match membership::run_candidacy(candidacy, &metrics.observed.is_joining_voters).await {
                Ok(()) => std::future::pending().await,
                Err(error) => error,
            }
        })
    }
}

pub(super) fn restore(
    config: &Config,
    resources: &NodeResources,
    environment: &NodeEnvironment,
) -> Result<ControllerDriver, StartError> {
    let me = own_voter(config, resources);
    let options = RestoreOptions {
        node: resources.node_id,
        cluster_id: &resources.cluster_id,
        directory: &resources.metadata_directory,
        segment_bytes: config.get(broker_keys::METADATA_LOG_SEGMENT_BYTES),
        segment_span: config.get(broker_keys::METADATA_LOG_SEGMENT_MS),
        voters: voters(config, &me),
        me,
        timing: timeouts(config),
        seed: random_seed(),
        static_values: config.static_values(),
        bootstrap_count: config.quorum.bootstrap_servers.len(),
        rules: snapshot_rules(config),
        append_timing: AppendTiming {
            linger: config
                .explicit(broker_keys::CONTROLLER_QUORUM_APPEND_LINGER_MS)
                .unwrap_or_default(),
            idle_interval: config
                .explicit(broker_keys::METADATA_MAX_IDLE_INTERVAL_MS)
                .filter(|interval| !interval.is_zero()),
        },
        clock: now,
        machine: environment.clone(),
    };
    Ok(controller::restore(options)?)
}

fn snapshot_rules(config: &Config) -> SnapshotRules {
    let max_interval = config.get(broker_keys::METADATA_LOG_MAX_SNAPSHOT_INTERVAL_MS);
    let max_bytes = config.get(broker_keys::METADATA_MAX_RETENTION_BYTES);
    let max_age_ms = config.get(broker_keys::METADATA_MAX_RETENTION_MS);
    SnapshotRules {
        max_bytes: config.get(broker_keys::METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS),
        max_interval: Some(max_interval).filter(|interval| !interval.is_zero()),
        retention: SnapshotRetention {
            max_bytes: u64::try_from(max_bytes).ok(),
            max_age: u64::try_from(max_age_ms).ok().map(Duration::from_millis),
        },
    }
}

pub(super) fn own_voter(config: &Config, resources: &NodeResources) -> Voter {
    let directory_id = resources.metadata_directory.id();
    let key = ReplicaKey { id: resources.node_id, directory_id };
    Voter { endpoints: controller_endpoints(config, resources), ..Voter::bare(key) }
}

/// Returns the configured voters. A node that knows no other controllers, or has bootstrapped its
/// cluster, is the only voter.
fn voters(config: &Config, me: &Voter) -> VoterSet {
    let quorum = &config.quorum;
    let knows_others = !quorum.bootstrap_servers.is_empty() && !quorum.has_begun;
    if quorum.voters.is_empty() && !knows_others {
        return [me.clone()].into_iter().collect();
    }
    let name = controller_listener(config);
    let voter = |voter: &ConfiguredVoter| {
        let HostPort { host, port } = voter.endpoint.clone();
        // The configuration does not name the voters' directories.
        let key = ReplicaKey { id: voter.id, directory_id: Uuid::ZERO };
        let endpoint = QuorumEndpoint { name: name.clone(), host, port };
        Voter { endpoints: vec![endpoint], ..Voter::bare(key) }
    };
    config.quorum.voters.iter().map(voter).collect()
}

/// Where other members reach this one: as `controller.quorum.voters` says, else where its listener
/// is advertised.
fn controller_endpoints(config: &Config, resources: &NodeResources) -> Vec<QuorumEndpoint> {
    let name = controller_listener(config);
    let configured = config.quorum.voters.iter().find(|voter| voter.id == resources.node_id);
    let address = match configured {
        Some(voter) => Some(voter.endpoint.clone()),
        None => {
            let own = resources.bound.iter().find(|bound| *bound.name == *name);
            own.map(|bound| advertised_address(config, bound))
        }
    };
    let endpoint = |HostPort { host, port }| QuorumEndpoint { name, host, port };
    address.map(endpoint).into_iter().collect()
}

fn now() -> Timestamp {
    WallClock.now()
}

fn random_seed() -> u64 {
    new_uuid().0.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

fn timeouts(config: &Config) -> QuorumTimeouts {
    let fetch_bytes = config.get(broker_keys::CONTROLLER_QUORUM_FETCH_MAX_BYTES);
    let snapshot_bytes = config.get(broker_keys::CONTROLLER_QUORUM_FETCH_SNAPSHOT_MAX_BYTES);
    let backoff_max = config.explicit(broker_keys::CONTROLLER_QUORUM_ELECTION_BACKOFF_MAX_MS);
    QuorumTimeouts {
        election_timeout: config.get(broker_keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS),
        fetch_timeout: config.get(broker_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS),
        request_timeout: config.get(broker_keys::CONTROLLER_QUORUM_REQUEST_TIMEOUT_MS),
        retry_backoff: config.get(broker_keys::CONTROLLER_QUORUM_RETRY_BACKOFF_MS),
        fetch_max_bytes: usize::try_from(fetch_bytes).unwrap_or(1),
        snapshot_max_bytes: usize::try_from(snapshot_bytes).unwrap_or(1),
        election_backoff_max: backoff_max.unwrap_or(Duration::MAX),
        ..QuorumTimeouts::default()
    }
}

fn controller_registration(config: &Config, resources: &NodeResources) -> ControllerRegistration {
    ControllerRegistration {
        id: resources.node_id,
        incarnation_id: new_uuid(),
        endpoints: endpoints(config, &resources.bound, |scope| scope != ListenerScope::Brokers),
        features: features::ranges(),
    }
}

/// Returns the node's candidacy. A node that joined a cluster applies while there are fewer than
/// [`ENOUGH_VOTERS`]. It always applies with `controller.quorum.auto.join.enable` (KIP-1186), if it
/// is one of `controller.quorum.bootstrap.servers`, or if another of its directories has its vote.
fn candidacy(
    config: &Config,
    resources: &NodeResources,
    link: WireContext,
    channel: ActiveController,
) -> VoterCandidacy {
    let quorum = &config.quorum;
    let is_configured = !quorum.voters.is_empty();
    let auto_join = config.explicit(broker_keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE);
    let (wants_vote, limit) = match auto_join {
        Some(true) => (true, None),
        _ if quorum.wants_vote && (quorum.is_listed || is_configured) => (true, None),
        None if quorum.wants_vote => (true, Some(ENOUGH_VOTERS)),
        _ => (false, None),
    };
    let me = own_voter(config, resources);
    VoterCandidacy {
        was_voter: channel.local().quorum().members.iter().any(|voter| voter.key == me.key),
        me,
        limit,
        wants_vote,
        configured: quorum.voters.iter().map(|voter| voter.endpoint.clone()).collect(),
        channel,
        link,
        directory: resources.metadata_directory.path().to_owned(),
        fetch_timeout: config.get(broker_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS),
    }
}
