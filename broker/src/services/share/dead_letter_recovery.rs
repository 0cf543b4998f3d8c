//! Writes the dead-letter records of share groups that a failed broker left unwritten.
//!
//! A share partition is otherwise loaded only when a member requests it, and a group may have no
//! members for a long time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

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
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use tokio::sync::watch;
use tokio::time::sleep;

use super::context::ShareContext;
use super::partitions::SharePartitions;

/// The delay between a leadership change and the scan, so that one scan covers many changes and the
/// group's members can go first.
const SETTLING: Duration = Duration::from_secs(2);

/// The share partitions that were loaded, with the leader epoch at that time.
type ReadPartitions = BTreeMap<SharePartitionKey, LeaderEpoch>;

/// Starts a job that loads the share partitions of groups with dead letters when this broker
/// becomes their leader, which writes the pending records.
pub fn write_pending_dead_letters(
    partitions: Arc<SharePartitions>,
    replicas: Arc<ReplicaManager>,
    network: BrokerConnector,
    jobs: &JobBoard,
) {
    let (leadership, read) = (replicas.shared().leadership(), ReadPartitions::new());
    let job = DeadLetterRecovery { partitions, replicas, network, leadership, read };
    jobs.spawn(JobSpec::auxiliary("pending dead letters"), Box::new(job));
}

struct DeadLetterRecovery {
    partitions: Arc<SharePartitions>,
    replicas: Arc<ReplicaManager>,
    network: BrokerConnector,
    leadership: watch::Receiver<u64>,
    read: ReadPartitions,
}

impl Job for DeadLetterRecovery {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let Self { partitions, replicas, network, leadership, read } = self;
            sleep(SETTLING).await;
            leadership.mark_unchanged();
            let context = partitions.context();
            let groups = groups_with_letters(context, &context.metadata.image());
            if groups.is_empty() {
                return Ok(());
            }
            read_all(partitions, replicas, network, groups, read).await.map_err(query_error)
        })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            // The channel stays open, because the job holds the replicas.
            let _ = self.leadership.changed().await;
        })
    }
}

/// Omits the error's message, which may name a group.
fn query_error(error: ClientError) -> JobError {
    debug!(%error, "cannot check for unwritten dead letters");
    let reason = error.code().map_or_else(|| "no response".to_owned(), |code| code.to_string());
    Failure::new(&format!("cannot query the offsets of share groups: {reason}")).into()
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
