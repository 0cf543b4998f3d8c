//! Deletes segments that exceed the retention time or size.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_base::collections::OrdSet;
use milena_cluster::configs::broker_keys;
use milena_protocol::ids::Uuid;
use milena_runtime::system::blocking;
use milena_runtime::telemetry::names::TruncatedList;
use milena_storage::{BackgroundPacer, LogDirectory, SpaceState, StorageError};
use tokio::time::Instant;

use super::context::MaintenanceContext;

/// How often retention is applied to logs on a full disk.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(1);
/// The same on a low disk, and how often the others are checked, so that an idle node can sleep.
const FREE_DISK_INTERVAL: Duration = Duration::from_secs(5);

/// Applies retention to all logs every `log.retention.check.interval.ms`, until the runtime shuts
/// down. Logs on a full disk are checked every second, so that deleted records and changed settings
/// free space immediately. No directory waits for another.
pub async fn enforce_retention(context: Arc<MaintenanceContext>) {
    join_all(context.replicas.directories().iter().map(|it| enforce_in(&context, it))).await;
}

async fn enforce_in(context: &Arc<MaintenanceContext>, directory: &LogDirectory) {
    let interval = context.config.get(broker_keys::LOG_RETENTION_CHECK_INTERVAL_MS);
    let mut due_at = Instant::now() + interval;
    loop {
        let pause = if directory.is_full() { FULL_DISK_INTERVAL } else { FREE_DISK_INTERVAL };
        tokio::time::sleep_until(due_at.min(Instant::now() + pause)).await;
        if Instant::now() >= due_at {
            due_at = Instant::now() + interval;
        } else if directory.space().state == SpaceState::Fine {
            continue;
        }
        let (context, id, pacer) = (context.clone(), directory.id(), directory.pacer());
        if let Err(error) = blocking::spawn(move || apply_retention(&context, id, pacer)).await {
            error!(%error, "retention has stopped until the node restarts");
            return;
        }
    }
}

fn apply_retention(context: &MaintenanceContext, directory: Uuid, mut pacer: BackgroundPacer) {
    let now = context.clock.now();
    let (mut segments, mut partitions) = (0, OrdSet::new());
    for partition in context.replicas.all() {
        if partition.directory_id() != directory {
            continue;
        }
        pacer.pause();
        match partition.retain(now) {
            Ok(0) | Err(StorageError::Deleted) => {}
            Ok(removed) => {
                segments += removed;
                partitions.insert(partition.to_string());
            }
            Err(error) if error.is_offline() => {}
            Err(error) => warn!(%partition, %error, "retention failed"),
        }
    }
    if segments > 0 {
        let (count, which) = (partitions.len(), TruncatedList(&partitions));
        info!(
            segments, partitions = count, %which, "retention deleted segments"
        );
    }
}
