//! What this node knows about degraded disks. None of it needs the controller thread, which may be
//! blocked on the same disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::liveness::{DegradedDirectory, DiskHold};
use milena_protocol::ids::{LeaderEpoch, NodeId, Uuid};
use milena_replication::replicas::ReplicaManager;
use milena_reports::status::{StatusKind, StatusQuery};
use milena_runtime::system::blocking;
use milena_storage::{LogDirectory, WaitTimer};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

/// How long a broker waits for another one's check.
pub const PEER_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
const SIMULATED_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Has a broker check its directories. The report is the longest duration, in milliseconds.
pub struct DiskCheckQuery;

impl StatusQuery for DiskCheckQuery {
    const KIND: StatusKind = StatusKind::DiskCheck;
    milena_reports::json_report!(u64);
}

#[derive(Debug, Default)]
pub struct DiskStatus {
    /// This node's degraded directories. A change of only their latency wakes no task.
    pub own: watch::Sender<Vec<DegradedDirectory>>,
    /// The hold in the last heartbeat response, likewise.
    pub hold: watch::Sender<Option<DiskHold>>,
    /// Times the controller thread and the metadata publisher.
    pub metadata_work: WaitTimer,
    /// The last epoch in which this node resigned as active controller for its disk or network.
    pub resigned_in: Mutex<Option<LeaderEpoch>>,
    /// Requests an early heartbeat.
    pub heartbeat_due: Notify,
    /// One lock per directory, so that checks of a hung one occupy one thread.
    checks: Mutex<BTreeMap<Uuid, Arc<tokio::sync::Mutex<()>>>>,
}

impl DiskStatus {
    /// Returns whether a condition has changed.
    pub fn set_own(&self, directories: Vec<DegradedDirectory>) -> bool {
        self.own.send_if_modified(|known| {
            let before = std::mem::replace(known, directories);
            !have_same_conditions(&before, known)
        })
    }

    pub fn set_hold(&self, hold: Option<DiskHold>) {
        let key = |hold: &DiskHold| (hold.broker, hold.demotion_offset, hold.is_leading);
        self.hold.send_if_modified(|known| match (std::mem::replace(known, hold), known) {
            (Some(old), Some(new)) => {
                key(&old) != key(new) || !have_same_conditions(&old.directories, &new.directories)
            }
            (old, new) => old.is_some() || new.is_some(),
        });
    }

    pub fn hold_of(&self, broker: NodeId) -> Option<DiskHold> {
        self.hold.borrow().as_ref().filter(|hold| hold.broker == broker).cloned()
    }

    /// Syncs one byte in a directory, unless it is offline.
    pub async fn check(&self, directory: Arc<LogDirectory>) {
        if directory.is_offline() {
            return;
        }
        let began_at = Instant::now();
        while began_at.elapsed() < directory.disk().simulated_wait(directory.path()) {
            sleep(SIMULATED_POLL_INTERVAL).await;
        }
        let lock = Arc::clone(self.checks.lock().entry(directory.id()).or_default());
        let turn = lock.lock_owned().await;
        let checked = blocking::spawn(move || {
            let _turn = turn;
            directory.check_disk()
        });
        if let Ok(Err(error)) = checked.await {
            debug!(%error, "cannot check the latency of a disk");
        }
    }

    /// Builds the report of [`DiskCheckQuery`].
    pub async fn check_for_peer(&self, replicas: &ReplicaManager) -> u64 {
        // The peer may just have been demoted, which this broker's leaders have to know.
        self.heartbeat_due.notify_one();
        let began_at = Instant::now();
        let checks: Vec<_> = replicas.all_directories().map(|it| self.check(it.clone())).collect();
        let _ = timeout(PEER_CHECK_TIMEOUT, join_all(checks)).await;
        began_at.elapsed().as_millis() as u64
    }
}

/// The age of a directory's oldest append or sync for which an acknowledgement waits.
pub fn write_wait(replicas: &ReplicaManager, directory: &LogDirectory) -> Duration {
    if milena_client::simulation::is_active() {
        return directory.disk().simulated_wait(directory.path());
    }
    directory.awaited_syncs().oldest().max(replicas.shared().gate(directory.id()).stalled_for())
}

fn have_same_conditions(one: &[DegradedDirectory], other: &[DegradedDirectory]) -> bool {
    let key = |directory: &DegradedDirectory| (directory.id, directory.condition);
    one.iter().map(key).eq(other.iter().map(key))
}
