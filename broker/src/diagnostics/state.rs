//! What a node records about its own activity.

use std::sync::Arc;

use milena_runtime::jobs::JobBoard;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::named_task::TaskBoard;
use milena_runtime::telemetry::metrics::Metrics;
use parking_lot::Mutex;

use super::clients::ClientRegistry;
use super::flight_recorder::FlightRecorder;
use super::service_state::ServiceState;

pub struct Diagnostics {
    pub clients: ClientRegistry,
    pub requests: Arc<FlightRecorder>,
    pub tasks: Arc<TaskBoard>,
    pub jobs: Arc<JobBoard>,
    pub service: Mutex<ServiceState>,
}

impl Diagnostics {
    pub fn new(metadata: &Arc<MetadataCache>, metrics: &Metrics) -> Self {
        let tasks = Arc::new(TaskBoard::default());
        let jobs = Arc::new(JobBoard::new(tasks.clone(), metadata.clone(), metrics.clone()));
        let service = Mutex::new(ServiceState::new(&metrics.observed.problems));
        Self { clients: ClientRegistry::default(), requests: Arc::default(), tasks, jobs, service }
    }
}
