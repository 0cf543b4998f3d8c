//! The state of one broker, which all handlers and connections share.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use milena_cluster::backup::{OffsetSaver, RemovalBarrier};
use milena_cluster::client_state::GrowthLedger;
use milena_cluster::configs::ConfigResolver;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::metadata::reporter::cluster_reporter;
use milena_protocol::codec::Text;
use milena_protocol::ids::NodeId;
use milena_replication::peers::InterBrokerClients;
use milena_replication::replicas::ReplicaManager;
use milena_runtime::config::Config;
use milena_runtime::limits::ClientLimits;
use milena_runtime::limits::state_budget::StateBudgets;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::request::RequestContext;
use milena_runtime::request::tracer::Tracer;
use milena_runtime::security::audit::AuditedChange;
use milena_runtime::security::{
    AclOperation, AclResource, AclResourceType, AuthenticationGuard, Requester, SecurityState,
    Visibility, audit,
};
use milena_runtime::system::clock::WallClock;
use milena_runtime::telemetry::metrics::Metrics;
use milena_tier::layout::GroupKind;

use super::advertised_endpoints::AdvertisedEndpoints;
use super::fault_channel::FaultChannel;
use super::live_listeners::LiveListeners;
use super::readiness::Readiness;
use super::topic_listing::TopicListings;
use crate::controller::Controllers;
use crate::coordinators::Coordinators;
use crate::diagnostics::Diagnostics;
use crate::services::balancer::Balancer;
use crate::services::mirror::Mirrors;
use crate::services::registry::SchemaRegistry;
use crate::services::share::ShareGroups;
use crate::services::tiering::{TierSources, Tiering};
use crate::services::zookeeper::ZooKeeperService;

/// One broker. It dereferences to its `Subsystems`.
///
/// The trait object hides them from the compiler, which would otherwise walk all their types to
/// prove `Broker: Sync` in every async function that holds a broker.
// Every request reads it, so it must not share a cache line with the counts of its `Arc`.
#[repr(align(64))]
pub struct Broker(Box<dyn Borrow<Subsystems> + Send + Sync>);

impl Deref for Broker {
    type Target = Subsystems;

    fn deref(&self) -> &Subsystems {
        (*self.0).borrow()
    }
}

/// The subsystems of a broker. A feature adds one field.
pub struct Subsystems {
    /// The configuration at startup.
    pub config: Config,
    pub node_id: NodeId,
    pub cluster_id: Text,
    /// The metadata that is in effect.
    pub metadata: Arc<MetadataCache>,
    /// The partitions of which this broker has a replica.
    pub replicas: Arc<ReplicaManager>,
    /// The object store, and the readers of both tiers.
    pub tiering: Arc<Tiering>,
    /// What the group coordinators on this broker have last saved in the bucket.
    pub saved_offsets: tokio::sync::Mutex<BTreeMap<GroupKind, OffsetSaver>>,
    /// The log starts that the manifests of led partitions have yet to follow.
    pub removal_barrier: tokio::sync::Mutex<RemovalBarrier>,
    /// The controller on this node, and the active one.
    pub controllers: Controllers,
    pub peers: InterBrokerClients,
    pub coordinators: Coordinators,
    /// Share coordinators, partitions and sessions.
    pub share: ShareGroups,
    /// The tree, sessions and watches of ZooKeeper clients.
    pub zookeeper: Arc<ZooKeeperService>,
    /// The schema registry, which [`Broker::started_registry`] starts.
    pub registry: Arc<SchemaRegistry>,
    /// The listeners in force, which may differ from those in `config`.
    pub listeners: LiveListeners,
    pub endpoints: AdvertisedEndpoints,
    pub topic_listings: TopicListings,
    /// Authorization, the audit log and authenticated sessions.
    pub security: SecurityState,
    /// Quotas, connection limits and memory budgets.
    pub limits: Arc<ClientLimits>,
    /// The memory for the state that clients cause.
    pub state_budgets: Arc<StateBudgets>,
    /// Who has made the topic of notes about dead letters grow.
    pub letter_notes_growth: parking_lot::Mutex<GrowthLedger>,
    pub metrics: Metrics,
    /// Records request spans; `None` without a collector.
    pub tracer: Option<Arc<Tracer>>,
    /// The connected clients, recent requests and running tasks.
    pub diagnostics: Diagnostics,
    pub balancer: Arc<Balancer>,
    /// The links that mirror other clusters.
    pub mirrors: Arc<Mirrors>,
    pub readiness: Readiness,
    /// Set only by `milena dev`, before the node serves.
    pub faults: OnceLock<Box<FaultChannel>>,
    pub clock: WallClock,
}

impl Broker {
    pub fn new(subsystems: Subsystems) -> Arc<Self> {
        Arc::new(Self(Box::new(subsystems)))
    }

    /// Returns a resolver for the dynamic configurations in an image.
    pub fn resolver<'a>(&'a self, image: &'a MetadataImage) -> ConfigResolver<'a> {
        ConfigResolver { node: self.node_id, static_values: self.config.static_values(), image }
    }

    /// Returns the schema registry. The first call starts to load it in the background, and must
    /// wait until the node serves clients.
    pub fn started_registry(&self) -> &Arc<SchemaRegistry> {
        self.registry.start(&self.diagnostics.tasks);
        &self.registry
    }

    /// The parts that the report on tiered storage describes.
    pub fn tier_sources(&self) -> TierSources<'_> {
        TierSources {
            tiering: &self.tiering,
            zookeeper: &self.zookeeper,
            backup: &self.metrics.observed.tier_backup,
            metadata: &self.metadata,
            static_values: self.config.static_values(),
        }
    }

    /// Guards the authentication of a client on a listener.
    #[must_use]
    pub fn guard<'a>(&'a self, listener: &'a str, address: IpAddr) -> AuthenticationGuard<'a> {
        let (audit, throttle) = (&self.security.audit, self.limits.passwords());
        AuthenticationGuard { audit, throttle, listener, address }
    }

    /// Whether the client may perform an operation. A denial is audited.
    pub fn allows(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: AclResource<'_>,
    ) -> bool {
        self.security.authorizer.allows(context.origin(), operation, resource)
    }

    /// Records a client's change to a group in the audit log.
    pub(crate) fn audit_group(&self, context: &RequestContext, group: &str, change: &str) {
        let change = AuditedChange::new(audit::resource(AclResourceType::Group, group), change);
        self.security.audit.changed(context.origin(), change);
    }

    /// What a requester may see of the data that this node collects.
    pub fn visibility<'a>(&'a self, requester: &'a Requester) -> Visibility<'a> {
        Visibility::new(&self.security.authorizer, requester, self.metadata.image_owned())
    }

    /// Whether this node reports what concerns the whole cluster.
    pub fn is_cluster_reporter(&self, image: &MetadataImage) -> bool {
        cluster_reporter(image, self.controllers.local.quorum().leader) == self.node_id
    }

    /// Whether clients can be sent to a leader: the controller has not fenced it, and this broker
    /// has not just lost its connection to it.
    pub fn is_leader_available(&self, image: &MetadataImage, leader: NodeId) -> bool {
        let has_controller = || self.controllers.local.knows_leader();
        image.is_live(leader) && !self.replicas.shared().absent().contains(leader, has_controller)
    }
}
