//! Applies state changes for a share group's partitions through the share coordinators, and reports
//! the outcome to the group coordinator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::mirror::ledger;
use milena_coordinators::group::{
    GroupCoordinator, GroupRequest, ShareStatesChange, ShareStatesEffect, ShareStatesReport,
};
use milena_coordinators::share::partition::{DropReason, DroppedRecords};
use milena_coordinators::share::state::{SharePartitionKey, ShareStateChange, ShareStateSummary};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::system::tasks;
use tokio::time::timeout;

use super::context::ShareContext;
use super::partitions::SharePartitions;
use super::persister::ALL_RANGES;
use crate::coordinators::CoordinatorShard;

/// The maximum number of concurrent state changes per group.
const MAX_CONCURRENT: usize = 1000;
/// How long a deletion waits to read what the state has left unfinished.
const SUMMARY_TIMEOUT: Duration = Duration::from_secs(1);

/// The last summaries of a group's deleted states.
type DeletedStates = Vec<(TopicIdPartition, ShareStateSummary)>;
type DeletionObserver = Arc<dyn Fn(Text, DeletedStates) -> BoxFuture<'static, ()> + Send + Sync>;

/// Returns the callback with which group coordinators change states. Each change runs in its own
/// task.
pub fn changer(
    partitions: Arc<SharePartitions>,
    on_deletion: DeletionObserver,
) -> impl Fn(Arc<CoordinatorShard<GroupCoordinator>>, ShareStatesEffect) {
    move |shard, effect| {
        tasks::spawn(change(partitions.clone(), on_deletion.clone(), shard, effect));
    }
}

/// The change to apply to one state.
enum StateChange {
    Create(i32, Option<Offset>, FinishedRanges),
    Delete,
}

async fn change(
    partitions: Arc<SharePartitions>,
    on_deletion: DeletionObserver,
    shard: Arc<CoordinatorShard<GroupCoordinator>>,
    effect: ShareStatesEffect,
) {
    let ShareStatesEffect { group, change } = effect;
    let changes: Vec<(TopicIdPartition, StateChange)> = match change {
        ShareStatesChange::Create { state_epoch, starts, mut finished } => {
            let create = |(partition, start)| {
                let finished = finished.remove(&partition).unwrap_or_default();
                (partition, StateChange::Create(state_epoch, start, finished))
            };
            starts.into_iter().map(create).collect()
        }
        ShareStatesChange::Delete(partitions) => {
            partitions.into_iter().map(|partition| (partition, StateChange::Delete)).collect()
        }
    };
    let (mut failed, mut deleted) = (BTreeMap::new(), DeletedStates::new());
    for some in changes.chunks(MAX_CONCURRENT) {
        let (context, group) = (partitions.context(), &group);
        let changed = some.iter().map(|(partition, change)| async move {
            (*partition, change_one(context, group, *partition, change).await)
        });
        for (partition, result) in join_all(changed).await {
            match result {
                Ok(last) => deleted.extend(last.map(|last| (partition, last))),
                Err(code) => {
                    failed.insert(partition, code);
                }
            }
        }
    }
    // Before the response, after which the client may delete the topic too.
    if !deleted.is_empty() {
        on_deletion(group.clone(), deleted).await;
    }
    if let Some((_, code)) = failed.first_key_value() {
        let count = failed.len();
        warn!(%group, count, %code, "cannot update share partition states");
    }
    let report = ShareStatesReport { group, failed };
    if let Err(code) = shard.call(GroupRequest::ShareStatesChanged(report)).await {
        // The group's next coordinator repeats the change if it is still needed.
        let partition = shard.partition();
        debug!(
            %partition, %code, "the coordinator did not accept the result of a share state update"
        );
    }
}

/// Returns the last summary of a state that it deletes, if that can be read.
async fn change_one(
    context: &ShareContext,
    group: &Text,
    TopicIdPartition { topic_id, partition }: TopicIdPartition,
    change: &StateChange,
) -> Result<Option<ShareStateSummary>, ErrorCode> {
    let key = SharePartitionKey { group: group.clone(), topic_id, partition };
    match *change {
        StateChange::Create(state_epoch, start, ref finished) => {
            let passed = passed_records(context, &key, start).await?;
            context.states.initialize(&key, state_epoch, start).await?;
            let epoch =
                context.metadata.image().partition(topic_id, partition).map(|it| it.leader_epoch);
            if let Some((epoch, start)) = epoch.zip(start) {
                context.states.add_finished(&key, epoch, start, finished).await?;
            }
            if let Some(passed) = passed.filter(|it| it.records > 0) {
                // The seek has taken effect, so it must not fail for its count.
                let _ = count_seek(context, &key, passed).await;
            }
            Ok(None)
        }
        StateChange::Delete => {
            let last = timeout(SUMMARY_TIMEOUT, context.states.summary(&key, LeaderEpoch::NONE));
            let last = last.await.ok().and_then(Result::ok);
            context.states.delete(&key).await?;
            Ok(last)
        }
    }
}

/// Stores the count of a seek, which the partition's leader then reports.
async fn count_seek(
    context: &ShareContext,
    key: &SharePartitionKey,
    passed: DroppedRecords,
) -> Result<(), ErrorCode> {
    let stored = context.states.read_head(key, LeaderEpoch::NONE).await;
    context.drops.restore(key, stored.as_ref().map_or(&[][..], |it| &it.losses[..]));
    context.drops.note(key, passed);
    let losses = context.drops.losses(key);
    context.states.write(key, ShareStateChange { losses, ..stored?.change_of(Vec::new()) }).await
}

/// Returns the unfinished records before a new start offset.
async fn passed_records(
    context: &ShareContext,
    key: &SharePartitionKey,
    start: Option<Offset>,
) -> Result<Option<DroppedRecords>, ErrorCode> {
    // A link passes what the source has finished.
    let is_mirror =
        ledger::topic(&context.metadata.image(), key.topic_id).is_some_and(|it| it.is_mirror());
    let Some(end) = start.filter(|_| !is_mirror) else { return Ok(None) };
    let before = context.states.read_finished(key, ALL_RANGES).await?;
    let Some(first) = before.start.filter(|first| *first < end) else { return Ok(None) };
    let finished = before.finished.unwrap_or_default();
    let over = finished.iter().filter(|range| range.dead_letter_count == 0);
    let over: i64 = over.map(|range| (range.end.min(end).0 - range.first.0).max(0)).sum();
    let records = end.0 - first.0 - over;
    Ok(Some(DroppedRecords { reason: DropReason::Seek, span: first..end, records }))
}
