//! Writes the dead-letter records of share groups that a failed broker left unwritten.
//!
//! A share partition is otherwise loaded only when a member requests it, and a group may have no
//! members for a long time.

use std::sync::Arc;
use std::time::Duration;

use milena_base::collections::OrdMap;
use milena_client::admin::Admin;
use milena_client::error::ClientError;
use milena_cluster::metadata::image::{ConfigResource, MetadataImage};
use milena_cluster::mirror::ledger;
use milena_coordinators::share::letter_route::dead_letter_topic;
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::codec::Text;
use milena_protocol::ids::LeaderEpoch;
use milena_replication::peers::BrokerConnector;
use milena_replication::replicas::ReplicaManager;
use tokio::time::{sleep, timeout};

use super::context::ShareContext;
use super::partitions::SharePartitions;

/// The delay between a leadership change and the scan, so that one scan covers many changes and the
/// group's members can go first.
const SETTLING: Duration = Duration::from_secs(2);
/// The backoff before groups are queried again after an error.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// The share partitions that were loaded, with the leader epoch at that time.
type ReadPartitions = OrdMap<SharePartitionKey, LeaderEpoch>;

/// Loads the share partitions of groups with dead letters when this broker becomes their leader,
/// which writes the pending records. Runs until the runtime shuts down.
pub async fn write_pending_dead_letters(
    partitions: Arc<SharePartitions>,
    replicas: Arc<ReplicaManager>,
    network: BrokerConnector,
) {
    let context = partitions.context();
    let mut leadership = replicas.shared().leadership();
    let mut read = ReadPartitions::new();
    loop {
        sleep(SETTLING).await;
        leadership.mark_unchanged();
        let groups = groups_with_letters(context, &context.metadata.image());
        let looked = match groups.is_empty() {
            true => Ok(()),
            false => read_all(&partitions, &replicas, &network, groups, &mut read).await,
        };
        if let Err(error) = looked {
            debug!(%error, "cannot check for unwritten dead letters");
            // The error may clear before the leadership changes again.
            let _ = timeout(RETRY_AFTER, leadership.changed()).await;
        } else if leadership.changed().await.is_err() {
            return;
        }
    }
}

fn groups_with_letters(context: &ShareContext, image: &MetadataImage) -> Vec<Text> {
    let resolver = context.resolver(image);
    let groups = image.config_resources().filter(|resource| resource.kind == ConfigResource::GROUP);
    let names = groups.map(|group| group.name.clone());
    names.filter(|group| dead_letter_topic(&resolver, group).is_some()).collect()
}

/// Loads the partitions of these groups that this broker leads, unless they were already loaded in
/// the same epoch.
async fn read_all(
    partitions: &Arc<SharePartitions>,
    replicas: &ReplicaManager,
    network: &BrokerConnector,
    groups: Vec<Text>,
    read: &mut ReadPartitions,
) -> Result<(), ClientError> {
    let admin = Admin::new(network.client().await?);
    let mut led = ReadPartitions::new();
    for group in groups {
        for (topic, index) in admin.share_group_offsets(&group).await?.into_keys() {
            let id = partitions.context().metadata.image().topic(&topic).map(|topic| topic.id());
            let Some(topic_id) = id else { continue };
            // The source of a mirror writes its dead letters.
            if ledger::topic(&partitions.context().metadata.image(), topic_id)
                .is_some_and(|it| it.is_mirror())
            {
                continue;
            }
            let Ok(partition) = replicas.leading(&topic_id, index) else { continue };
            let key = SharePartitionKey { group: group.clone(), topic_id, partition: index };
            let epoch = partition.leader_epoch();
            // An error surfaces at a member's next request.
            if read.get(&key) != Some(&epoch) {
                let _ = partitions.open(&key, &partition);
            }
            led.insert(key, epoch);
        }
    }
    *read = led;
    Ok(())
}
