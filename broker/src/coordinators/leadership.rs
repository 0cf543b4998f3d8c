//! Loads coordinators as soon as this broker leads their partitions, so that their timeouts fire
//! even without client requests.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::group::GroupRequest;
use milena_protocol::codec::Text;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::timeout;

use crate::broker::Broker;

const LOGGER: &str = "milena_broker::background::coordinators";

/// The backoff bounds for retrying coordinators that failed to load.
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(1);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Loads the transaction coordinators. A transaction that was decided before this broker stopped
/// still needs its markers written.
pub async fn load_transactions(broker: Arc<Broker>) {
    if let Some(code) = broker.transactions.all().await.missing {
        tracing::warn!(
            target: LOGGER, %code, "cannot load some transactions; the next request retries"
        );
    }
}

/// Loads the share coordinators, so that they delete obsolete records.
pub async fn load_share_states(broker: Arc<Broker>) {
    if let Some(code) = broker.share_coordinators.all().await.missing {
        tracing::warn!(
            target: LOGGER, %code, "cannot load some share group states; the next request retries"
        );
    }
}

/// Loads the group coordinators, then removes the offsets of topics as they are deleted.
pub async fn maintain_groups(broker: Arc<Broker>, mut deleted: UnboundedReceiver<Vec<Text>>) {
    if let Some(code) = broker.groups.all().await.missing {
        tracing::warn!(target: LOGGER, %code, "cannot load some groups; the next request retries");
    }
    while let Some(topics) = deleted.recv().await {
        // A coordinator that cannot be loaded now removes the offsets when it loads.
        for shard in broker.groups.all().await.shards {
            let asked = shard.ask(GroupRequest::TopicsDeleted(topics.clone())).await;
            if let Err(code) = asked {
                // They are not served for a new topic with the same name, because its id differs.
                let partition = shard.partition();
                tracing::debug!(
                    target: LOGGER,
                    %partition, %code,
                    "cannot remove the offsets of deleted topics yet"
                );
            }
        }
    }
}

/// Unloads and loads coordinators as partition leadership moves, until the runtime shuts down.
/// Failed loads are retried, because a migration may wait for another partition.
pub async fn follow_leadership(broker: Arc<Broker>) {
    let mut leadership = broker.replicas.shared().leadership();
    let mut pause = FIRST_RETRY_PAUSE;
    loop {
        broker.groups.resign();
        broker.transactions.resign();
        broker.share_coordinators.resign();
        let missing = [
            broker.groups.all().await.missing,
            broker.transactions.all().await.missing,
            broker.share_coordinators.all().await.missing,
        ];
        // Each load logs its own failure.
        let changed = if missing.iter().any(Option::is_some) {
            timeout(pause, leadership.changed()).await
        } else {
            Ok(leadership.changed().await)
        };
        pause = match changed {
            Ok(Ok(())) => FIRST_RETRY_PAUSE,
            Ok(Err(_)) => return,
            Err(_) => (pause * 2).min(MAX_RETRY_PAUSE),
        };
    }
}
