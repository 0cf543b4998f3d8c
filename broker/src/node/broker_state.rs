//! Builds the state that all connections of a broker share.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use milena_cluster::client_state::ClientState;
use milena_cluster::configs::{ConfigResolver, RecordValidation, broker_keys};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::wire::WireContext;
use milena_protocol::ids::NodeId;
use milena_replication::peers::InterBrokerClients;
use milena_replication::replicas::ReplicaManager;
use milena_runtime::config::Config;
use milena_runtime::limits::ClientLimits;
use milena_runtime::limits::memory_plan::MemoryPart;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::request::tracer::Tracer;
use milena_runtime::security::tokens::token_key;
use milena_runtime::security::{AuditLog, Authorizer, SecurityState};
use milena_runtime::system::clock::WallClock;
use milena_runtime::telemetry::metrics::Metrics;

use super::resources::NodeResources;
use crate::broker::advertised_endpoints::AdvertisedEndpoints;
use crate::broker::live_listeners::LiveListeners;
use crate::broker::readiness::Readiness;
use crate::broker::{Broker, Subsystems};
use crate::controller::active_controller::ActiveController;
use crate::controller::metadata_publisher::PublishTargets;
use crate::controller::status_client::ControllerStatusClient;
use crate::controller::{ControllerHandle, Controllers};
use crate::coordinators::{CoordinatorResources, Coordinators, GrowthLimits, Setbacks};
use crate::diagnostics::Diagnostics;
use crate::services::balancer::Balancer;
use crate::services::mirror::Mirrors;
use crate::services::registry::SchemaRegistry;
use crate::services::share::{ShareGroups, state_changes};
use crate::services::tiering::Tiering;
use crate::services::zookeeper::ZooKeeperService;
use crate::status::deleted_queues;

/// Creates the parts of a broker to which metadata is applied, in their initial state.
pub(super) fn publish_targets(config: &Config, resources: &NodeResources) -> PublishTargets {
    let image = Arc::new(MetadataImage::default());
    let (node, static_values) = (resources.node_id, config.static_values());
    let resolver = ConfigResolver { node, static_values, image: &image };
    let limits = ClientLimits::new(
        config
            .explicit(broker_keys::SOCKET_REQUEST_MAX_BYTES)
            .unwrap_or_else(|| MemoryPart::LargestRequest.bytes()),
        request_budget(config),
        idle_timeout(config),
        config.listeners.iter().map(|listener| listener.name.clone()).collect(),
        &resolver,
    );
    let replicas = ReplicaManager::new(
        node,
        static_values.clone(),
        record_validation(config),
        resources.directories.clone(),
    )
    .with_unusable_directories(resources.unusable_directories.clone())
    .with_metadata_directory(resources.separate_metadata_directory().cloned());
    let metadata = Arc::new(MetadataCache::new(image));
    let producers = limits.states().of(ClientState::Producers);
    replicas.limit_producers(producers.clone(), metadata.clock().clone());
    PublishTargets {
        replicas: Arc::new(replicas),
        metadata,
        limits: Arc::new(limits),
        users: Arc::default(),
        metrics: Metrics::new(),
    }
}

/// Builds the broker, which does not serve clients yet.
pub(super) fn new_broker(
    config: &Config,
    node_id: NodeId,
    targets: PublishTargets,
    controller: &ControllerHandle,
    link: &WireContext,
    tiering: Arc<Tiering>,
) -> Arc<Broker> {
    let PublishTargets { replicas, metadata, limits, users, metrics } = targets;
    let to_controller = || ActiveController::new(controller.clone(), &link.listener, config);
    let coordinators = CoordinatorResources {
        metadata: metadata.clone(),
        replicas: replicas.clone(),
        controller: Arc::new(to_controller()),
        setbacks: Arc::new(Setbacks::new(&metrics.observed.problems, metadata.clock().clone())),
        growth: Arc::new(GrowthLimits::new(limits.states().clone())),
    };
    let has_topic = config.get(broker_keys::MILENA_AUDIT_TOPIC).is_some();
    let audit = if has_topic {
        AuditLog::with_queue(metrics.clone(), MemoryPart::AuditEvents.bytes())
    } else {
        AuditLog::new(metrics.clone())
    };
    if let Some(export) = &config.otlp.logs.audit {
        audit.export_to(export.clone());
    }
    let authorizer = Authorizer::new(config.authorizer_rules(), &metadata, &audit);
    let tracer = tracer(config);
    let zookeeper = ZooKeeperService::new(node_id, config, coordinators.clone());
    let share = ShareGroups::new(node_id, config, &coordinators, tiering.clone());
    let built = Arc::new(OnceLock::new());
    let on_deletion = deleted_queues::state_observer(built.clone());
    let change_states = state_changes::changer(share.partitions.clone(), on_deletion);
    let shared = coordinators.clone();
    let coordinators =
        Coordinators::new(node_id, config, coordinators, tracer.clone(), change_states);
    let groups = coordinators.groups.clone();
    let registry = SchemaRegistry::new(config, shared, tiering.clone(), groups, &audit);
    let peers = InterBrokerClients::new(config, &metadata);
    let balancer = Balancer::new(node_id, config, &metadata, &replicas, controller, &peers);
    let mirrors =
        Mirrors::new(node_id, &link.cluster_id, config, &metadata, &replicas, &share.states);
    let diagnostics = Diagnostics::new(&metadata, &metrics);
    let broker = Broker::new(Subsystems {
        node_id,
        cluster_id: link.cluster_id.clone(),
        replicas,
        tiering,
        saved_offsets: Default::default(),
        removal_barrier: Default::default(),
        peers,
        controllers: Controllers {
            local: controller.clone(),
            active: to_controller(),
            status: ControllerStatusClient::new(config),
            link: link.clone(),
        },
        metadata,
        coordinators,
        share,
        zookeeper,
        registry,
        listeners: LiveListeners::new(config),
        endpoints: AdvertisedEndpoints::new(node_id, config.advertised_listeners.clone()),
        topic_listings: Default::default(),
        security: SecurityState {
            authorizer,
            audit,
            sessions: users,
            token_key: token_key(config.get(broker_keys::DELEGATION_TOKEN_SECRET_KEY)),
        },
        state_budgets: limits.states().clone(),
        letter_notes_growth: Default::default(),
        limits,
        tracer,
        diagnostics,
        metrics,
        balancer,
        mirrors,
        readiness: Readiness::default(),
        faults: Default::default(),
        clock: WallClock,
        config: config.clone(),
    });
    built.get_or_init(|| Arc::downgrade(&broker));
    broker
}

/// The tracer, if traces are exported.
fn tracer(config: &Config) -> Option<Arc<Tracer>> {
    Some(Arc::new(Tracer::new(config.otlp.traces.clone()?, config.otlp.sampling)))
}

fn record_validation(config: &Config) -> milena_storage::RecordValidation {
    match config.get(broker_keys::MILENA_RECORD_VALIDATION) {
        RecordValidation::Records => milena_storage::RecordValidation::Records,
        RecordValidation::Batch => milena_storage::RecordValidation::Batch,
    }
}

/// `connections.max.idle.ms`, where a negative value means that idle connections stay open.
fn idle_timeout(config: &Config) -> Duration {
    let millis = u64::try_from(config.get(broker_keys::CONNECTIONS_MAX_IDLE_MS));
    millis.map_or(Duration::MAX, Duration::from_millis)
}

/// `queued.max.request.bytes`, where zero and negative values leave the limit to Milena.
fn request_budget(config: &Config) -> Option<usize> {
    let bytes = usize::try_from(config.get(broker_keys::QUEUED_MAX_REQUEST_BYTES));
    bytes.ok().filter(|bytes| *bytes > 0)
}
