//! Starts the maintenance tasks of a broker.

use std::sync::Arc;

use milena_runtime::system::named_task::TaskBoard;

use super::context::MaintenanceContext;
use super::{directory_moves, log_cleaner, log_directories, log_repair, retention, scrubber};

/// Starts all maintenance tasks except the scrubber, which also runs on a node without the broker
/// role.
pub fn spawn_tasks(context: &Arc<MaintenanceContext>, tasks: &TaskBoard) {
    tasks.spawn("retention", retention::enforce_retention(context.clone()));
    tasks.spawn("log repair", log_repair::repair_logs(context.clone()));
    tasks.spawn("reassignment scans", scrubber::scan_remaining_replicas(context.clone()));
    tasks.spawn("compaction", log_cleaner::compact(context.clone()));
    tasks.spawn("log loading", log_directories::open_remaining_logs(context.clone()));
    tasks.spawn("log deletion", log_directories::delete_removed_logs(context.clone()));
    tasks.spawn("offline logs", log_directories::report_offline_logs(context.clone()));
    tasks
        .spawn("incomplete replicas", log_directories::review_incomplete_replicas(context.clone()));
    tasks.spawn("log directory moves", directory_moves::move_replicas(context.clone()));
}
