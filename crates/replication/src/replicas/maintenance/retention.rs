//! Deletes segments that exceed the retention time or size.

use std::sync::Arc;
use std::time::Duration;

use milena_base::collections::OrdSet;
use milena_cluster::configs::broker_keys;
use milena_protocol::ids::Uuid;
use milena_runtime::system::blocking;
use milena_runtime::telemetry::names::TruncatedList;
use milena_storage::SpaceState;
use tokio::time::Instant;

use super::context::MaintenanceContext;

/// How often retention is applied to logs on a full disk.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(1);
/// The same on a low disk, and how often the others are checked, so that an idle node can sleep.
const FREE_DISK_INTERVAL: Duration = Duration::from_secs(5);

/// Applies retention to all logs every `log.retention.check.interval.ms`, until the runtime shuts
/// down. Logs on a full disk are checked every second, so that deleted records and changed settings
/// free space immediately.
pub async fn enforce_retention(context: Arc<MaintenanceContext>) {
    let interval = context.config.get(broker_keys::LOG_RETENTION_CHECK_INTERVAL_MS);
    let mut due_at = Instant::now() + interval;
    let mut is_full = false;
    loop {
        let pause = if is_full { FULL_DISK_INTERVAL } else { FREE_DISK_INTERVAL };
        tokio::time::sleep_until(due_at.min(Instant::now() + pause)).await;
        let is_due = Instant::now() >= due_at;
        if is_due {
            due_at = Instant::now() + interval;
        }
        let context = context.clone();
        match blocking::spawn(move || apply_retention(&context, is_due)).await {
            Ok(has_full_disk) => is_full = has_full_disk,
            Err(error) => {
                error!(
                    %error, "retention has stopped until the node restarts"
                );
                return;
            }
        }
    }
}

/// Applies retention to all logs, or only to those on low and full disks. Returns whether a disk is
/// full.
fn apply_retention(context: &MaintenanceContext, to_all: bool) -> bool {
    let directories = context.replicas.directories().iter();
    let short = directories.filter(|directory| directory.space().state != SpaceState::Fine);
    let short: Vec<Uuid> = short.map(|directory| directory.id()).collect();
    if short.is_empty() && !to_all {
        return false;
    }
    let now = context.clock.now();
    let (mut segments, mut partitions) = (0, OrdSet::new());
    for partition in context.replicas.all() {
        if !to_all && !short.contains(&partition.directory_id()) {
            continue;
        }
        match partition.retain(now) {
            Ok(0) => {}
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
    context.replicas.directories().iter().any(|directory| directory.is_full())
}
