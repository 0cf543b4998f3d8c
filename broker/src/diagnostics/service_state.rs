//! What a node remembers between two checks of whether it serves its clients.

use std::sync::Arc;

use milena_replication::replicas::write_watch::WriteWatch;
use milena_reports::health::ProblemKind;
use milena_runtime::telemetry::problems::{ProblemBoard, ProblemSource};
use tokio::time::Instant;

/// The sources of the problems that `status::service_check` finds.
pub struct ServiceState {
    pub started_at: Instant,
    pub readiness: Arc<ProblemSource>,
    pub metadata: Arc<ProblemSource>,
    pub connections: Arc<ProblemSource>,
    pub waiting_clients: Arc<ProblemSource>,
    pub writes: Arc<ProblemSource>,
    pub write_watch: WriteWatch,
}

impl ServiceState {
    pub fn new(board: &ProblemBoard) -> Self {
        Self {
            started_at: Instant::now(),
            readiness: board.source(ProblemKind::UnreadyNode, "readiness"),
            metadata: board.source(ProblemKind::UnreadableMetadata, "metadata parsing"),
            connections: board.source(ProblemKind::ConnectionLimit, "accepting clients"),
            waiting_clients: board.source(ProblemKind::WaitingClients, "accepting clients"),
            writes: board.source(ProblemKind::BlockedWrites, "writing"),
            write_watch: WriteWatch::default(),
        }
    }
}
