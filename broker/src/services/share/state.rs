//! The state of share groups on a broker.

use std::sync::Arc;

use milena_cluster::configs::broker_keys;
use milena_coordinators::share::coordinator::ShareCoordinator;
use milena_protocol::ids::NodeId;
use milena_replication::peers::{BrokerConnector, PeerPurpose};
use milena_replication::replicas::ReplicaManager;
use milena_runtime::config::Config;
use milena_runtime::jobs::JobBoard;
use milena_runtime::system::clock::{SteadyClock, WallClock};

use super::context::ShareContext;
use super::coordinators::share_coordinators;
use super::dead_letter_recovery::write_pending_dead_letters;
use super::dead_letter_writer::DeadLetterWriter;
use super::drops::DropCounts;
use super::partitions::SharePartitions;
use super::persister::SharePersister;
use super::proxies::ProxyMembers;
use super::retention::delete_finished_records;
use super::schedule_copier::ScheduleCopier;
use super::sessions::ShareSessions;
use crate::coordinators::{CoordinatorResources, CoordinatorShards, follow_leadership};
use crate::services::tiering::Tiering;

/// The state of share groups on a broker. Their membership belongs to the group coordinators.
pub struct ShareGroups {
    /// The share coordinators, which store the state of share partitions.
    pub coordinators: Arc<CoordinatorShards<ShareCoordinator>>,
    /// Reads and writes that state, on whichever broker it is stored.
    pub states: Arc<SharePersister>,
    pub partitions: Arc<SharePartitions>,
    pub copier: Arc<ScheduleCopier>,
    pub sessions: ShareSessions,
    pub proxies: ProxyMembers,
}

impl ShareGroups {
    /// Creates the state, without loading any coordinator or partition.
    pub fn new(
        node: NodeId,
        config: &Config,
        resources: &CoordinatorResources,
        tiering: Arc<Tiering>,
    ) -> Self {
        let metadata = &resources.metadata;
        let coordinators = Arc::new(share_coordinators(config, resources.clone()));
        let states = Arc::new(SharePersister::new(node, config, metadata, coordinators.clone()));
        let partitions = Arc::new(SharePartitions::new(ShareContext {
            node,
            static_values: config.static_values().clone(),
            metadata: metadata.clone(),
            tiering,
            states: states.clone(),
            letters: DeadLetterWriter::new(
                resources.controller.clone(),
                BrokerConnector::new(PeerPurpose::DeadLetters, config, metadata.clone()),
            ),
            setbacks: resources.setbacks.clone(),
            clock: SteadyClock::default(),
            wall_clock: WallClock,
            drops: DropCounts::new(metadata.clock().clone()),
            index_bytes: Default::default(),
            excerpts: Default::default(),
            copies: Default::default(),
        }));
        let network = BrokerConnector::new(PeerPurpose::ScheduleTargets, config, metadata.clone());
        let copier = Arc::new(ScheduleCopier::new(partitions.clone(), network));
        let slots = config.get(broker_keys::GROUP_SHARE_MAX_SHARE_SESSIONS).unsigned_abs();
        let sessions = ShareSessions::new(slots as usize, partitions.clone());
        Self {
            coordinators,
            states,
            partitions,
            copier,
            sessions,
            proxies: ProxyMembers::default(),
        }
    }

    /// Starts the jobs that load share coordinators, write pending dead-letter records, and apply
    /// the retention of queues.
    pub fn spawn_jobs(&self, config: &Config, replicas: &Arc<ReplicaManager>, jobs: &JobBoard) {
        let Self { coordinators, partitions, .. } = self;
        follow_leadership("share coordinators", coordinators, replicas, jobs);
        let metadata = partitions.context().metadata.clone();
        let network = BrokerConnector::new(PeerPurpose::DeadLetters, config, metadata);
        write_pending_dead_letters(partitions.clone(), replicas.clone(), network, jobs);
        delete_finished_records(partitions.clone(), replicas.clone(), jobs);
    }
}
