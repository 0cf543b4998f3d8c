//! The parts of a node that the maintenance tasks use.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use milena_cluster::configs::ConfigResolver;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::{NodeId, Offset};
use milena_runtime::config::Config;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::clock::WallClock;
use milena_runtime::telemetry::metrics::Metrics;

use crate::replicas::partition::Partition;
use crate::replicas::replica_manager::ReplicaManager;

/// The remote tier, as a source of repairs. Tiering depends on this module, so it is a trait.
pub trait UploadedCopies: Send + Sync {
    /// Reads batches of the local log from an offset on; `None` if they are not uploaded.
    fn read_uploaded<'a>(
        &'a self,
        partition: &'a Partition,
        from: Offset,
    ) -> BoxFuture<'a, Result<Option<Bytes>, String>>;
}

/// The parts of a node that the maintenance tasks use.
pub struct MaintenanceContext {
    pub node_id: NodeId,
    pub config: Config,
    pub metadata: Arc<MetadataCache>,
    pub replicas: Arc<ReplicaManager>,
    pub uploaded: Arc<dyn UploadedCopies>,
    pub metrics: Metrics,
    pub clock: WallClock,
    /// Held during each pause of the scrubber, so that all directories share its rate.
    pub scrub_pause: tokio::sync::Mutex<()>,
}

impl MaintenanceContext {
    pub fn resolver<'a>(&'a self, image: &'a MetadataImage) -> ConfigResolver<'a> {
        ConfigResolver { node: self.node_id, static_values: self.config.static_values(), image }
    }
}
