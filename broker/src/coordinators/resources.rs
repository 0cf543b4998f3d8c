//! The parts of a broker that coordinators use.

use std::sync::Arc;

use milena_replication::replicas::ReplicaManager;
use milena_runtime::metadata::MetadataCache;

use super::growth::GrowthLimits;
use super::setbacks::Setbacks;
use crate::controller::active_controller::ActiveController;

#[derive(Clone)]
pub struct CoordinatorResources {
    pub metadata: Arc<MetadataCache>,
    pub replicas: Arc<ReplicaManager>,
    pub controller: Arc<ActiveController>,
    pub setbacks: Arc<Setbacks>,
    pub growth: Arc<GrowthLimits>,
}
