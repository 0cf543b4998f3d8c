//! Loads coordinators as soon as this broker leads their partitions, so that their timeouts fire
//! even without client requests.

use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_cluster::coordinator::CoordinatorMachine;
use milena_coordinators::group::{GroupCoordinator, GroupRequest};
use milena_protocol::codec::Text;
use milena_replication::replicas::ReplicaManager;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::timeout;

use super::shards::CoordinatorShards;

/// The backoff bounds for retrying coordinators that failed to load.
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(1);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Loads the coordinators, which have work without a request: the markers of a decided transaction,
/// or obsolete records to delete. `what` names their state in the log.
pub async fn load_all<M: CoordinatorMachine>(shards: Arc<CoordinatorShards<M>>, what: &str) {
    if let Some(code) = shards.all().await.missing {
        warn!(%code, "cannot load some {what}; the next request retries");
    }
}

/// Loads the group coordinators, then removes the offsets of topics as they are deleted.
pub async fn maintain_groups(
    groups: Arc<CoordinatorShards<GroupCoordinator>>,
    mut deleted: UnboundedReceiver<Vec<Text>>,
) {
    load_all(Arc::clone(&groups), "groups").await;
    while let Some(topics) = deleted.recv().await {
        // A coordinator that cannot be loaded now removes the offsets when it loads.
        for shard in groups.all().await.shards {
            let requested = shard.call(GroupRequest::TopicsDeleted(topics.clone())).await;
            if let Err(code) = requested {
                // They are not served for a new topic with the same name, because its id differs.
                let partition = shard.partition();
                debug!(%partition, %code, "cannot remove the offsets of deleted topics yet");
            }
        }
    }
}

/// Unloads and loads coordinators as partition leadership moves, until the runtime shuts down.
/// Failed loads are retried, because a migration may wait for another partition.
pub async fn follow_leadership<M: CoordinatorMachine>(
    shards: Arc<CoordinatorShards<M>>,
    replicas: Arc<ReplicaManager>,
) {
    let mut leadership = replicas.shared().leadership();
    let mut backoff = Backoff::new(FIRST_RETRY_PAUSE, MAX_RETRY_PAUSE);
    loop {
        shards.resign();
        // Each load logs its own failure.
        let changed = if shards.all().await.missing.is_some() {
            timeout(backoff.next_delay(), leadership.changed()).await
        } else {
            Ok(leadership.changed().await)
        };
        match changed {
            Ok(Ok(())) => backoff.reset(),
            Ok(Err(_)) => return,
            Err(_) => {}
        }
    }
}
