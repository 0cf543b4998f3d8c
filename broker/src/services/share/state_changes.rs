//! Applies state changes for a share group's partitions through the share coordinators, and reports
//! the outcome to the group coordinator.

use std::sync::Arc;

use futures_util::future::join_all;
use milena_base::collections::OrdMap;
use milena_cluster::mirror::ledger;
use milena_coordinators::group::{
    GroupCoordinator, GroupRequest, ShareStatesChange, ShareStatesEffect, ShareStatesReport,
};
use milena_coordinators::share::partition::{DropReason, DroppedRecords};
use milena_coordinators::share::state::{SharePartitionKey, ShareStateChange};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::system::tasks;

use super::context::ShareContext;
use super::partitions::SharePartitions;
use super::persister::ALL_RANGES;
use crate::coordinators::CoordinatorShard;

/// The maximum number of concurrent state changes per group.
const MAX_CONCURRENT: usize = 1000;

/// Returns the callback with which group coordinators change states. Each change runs in its own
/// task.
pub fn changer(
    partitions: Arc<SharePartitions>,
) -> impl Fn(Arc<CoordinatorShard<GroupCoordinator>>, ShareStatesEffect) {
    move |shard, effect| {
        tasks::spawn(change(partitions.clone(), shard, effect));
    }
}

/// The change to apply to one state.
#[derive(Clone, Copy)]
enum StateChange {
    Create(i32, Option<Offset>),
    Delete,
}

async fn change(
    partitions: Arc<SharePartitions>,
    shard: Arc<CoordinatorShard<GroupCoordinator>>,
    effect: ShareStatesEffect,
) {
    let ShareStatesEffect { group, change } = effect;
    let changes: Vec<(TopicIdPartition, StateChange)> = match change {
        ShareStatesChange::Create { state_epoch, starts } => starts
            .into_iter()
            .map(|(partition, start)| (partition, StateChange::Create(state_epoch, start)))
            .collect(),
        ShareStatesChange::Delete(partitions) => {
            partitions.into_iter().map(|partition| (partition, StateChange::Delete)).collect()
        }
    };
    let mut failed = OrdMap::new();
    for some in changes.chunks(MAX_CONCURRENT) {
        let changed = some.iter().map(|(partition, change)| async {
            let changed = change_one(partitions.context(), &group, *partition, *change).await;
            Some((*partition, changed.err()?))
        });
        failed.extend(join_all(changed).await.into_iter().flatten());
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

async fn change_one(
    context: &ShareContext,
    group: &Text,
    TopicIdPartition { topic_id, partition }: TopicIdPartition,
    change: StateChange,
) -> Result<(), ErrorCode> {
    let key = SharePartitionKey { group: group.clone(), topic_id, partition };
    match change {
        StateChange::Create(state_epoch, start) => {
            let passed = passed_records(context, &key, start).await?;
            context.states.initialize(&key, state_epoch, start).await?;
            if let Some(passed) = passed.filter(|it| it.records > 0) {
                // The seek has taken effect, so it must not fail for its count.
                let _ = count_seek(context, &key, passed).await;
            }
            Ok(())
        }
        StateChange::Delete => context.states.delete(&key).await,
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
