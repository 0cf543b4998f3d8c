//! Gives the share partitions here the source's start offsets and finished ranges.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use milena_client::admin::Admin;
use milena_client::metadata::Metadata;
use milena_cluster::configs::RemovalUndo;
use milena_cluster::mirror::plan::reading::{GroupListing, ListedGroup, LogStarts};
use milena_cluster::mirror::plan::{ChangeOutcome, GroupChange};
use milena_cluster::mirror::view::LinkedTopic;
use milena_coordinators::share::state::{RemovalWindow, SharePartitionKey};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::partition::TopicPartition;
use milena_replication::replicas::planted::MirrorBug;

use super::super::source::{EARLIEST, read_offsets};
use super::groups;
use super::round::Round;
use crate::services::share::persister::ALL_RANGES;

const WRITTEN_TOGETHER: usize = 16;

/// Reads the source's log starts of the queues whose removals can be undone here. Call it after
/// reading the groups, so that they lie beyond all jobs that these have dropped.
pub(super) async fn read_deleted(
    round: Round<'_>,
    source: &Admin,
    metadata: &Metadata,
    listing: &GroupListing,
) -> LogStarts {
    let queues = listing.groups.values().flat_map(|group| group.share_topics.keys());
    let queues: BTreeSet<&str> = queues.map(|name| name.as_str()).collect();
    let topics = round.view.topics.values().filter(|topic| {
        queues.contains(topic.entry.source.name.as_str())
            && matches!(undo(round, topic), RemovalUndo::Kept(_))
    });
    let names = Vec::from_iter(topics.map(|topic| topic.entry.source.name.as_str()));
    read_offsets(source.client(), metadata, &names, EARLIEST).await.unwrap_or_default()
}

fn undo(round: Round<'_>, topic: &LinkedTopic) -> RemovalUndo {
    RemovalUndo::of(&round.mirrors.resolver(&round.view.image), topic.image.name())
}

/// Without the source's log start, all jobs of this step count as deleted, so an undo skips none.
fn removal_window(
    round: Round<'_>,
    (topic, partition): (&LinkedTopic, PartitionIndex),
    deleted: &LogStarts,
) -> Option<RemovalWindow> {
    let start = deleted.get(&TopicPartition::new(topic.entry.source.name.as_str(), partition));
    RemovalWindow::new(undo(round, topic), start.map_or(Offset(i64::MAX), |it| it.0))
}

/// A mirror's state gets only the difference, unless it has finished records that the source has
/// not: a failover just after a reset would find no ranges.
pub(super) async fn commit(
    round: Round<'_>,
    GroupChange { id, offsets, .. }: &GroupChange,
    local: Option<&ListedGroup>,
    deleted: &LogStarts,
) -> Result<ChangeOutcome, ErrorCode> {
    let (states, view) = (&round.mirrors.share_states, round.view);
    let (mut resets, mut additions) = (offsets.clone(), Vec::new());
    for (at, wanted) in offsets {
        let topic = view.image.topic(&at.topic).and_then(|it| view.topics.get(&it.id()));
        let Some(topic) = topic else { continue };
        let Some(partition) = topic.image.partition(at.partition) else { continue };
        let (topic_id, is_mirror) = (topic.image.id(), topic.entry.is_mirror());
        let is_cut = topic.entry.pending_cut(at.partition.0).is_some();
        let key =
            SharePartitionKey { group: id.as_str().into(), topic_id, partition: at.partition };
        let here = local.and_then(|it| it.offsets.get(at));
        if let Some(here) = here.filter(|_| is_mirror && !is_cut)
            && let Some(window) = removal_window(round, (topic, at.partition), deleted)
            && here.offset < window.log_start
        {
            let own = states.read_finished(&key, ALL_RANGES).await?;
            let epoch = partition.leader_epoch;
            if let Some(change) = own.change_past_removal(epoch, wanted.offset, window) {
                states.write(&key, change).await?;
            }
        }
        if ((is_mirror || is_cut) && wanted.finished.digest == 0)
            || MirrorBug::FinishedRangesNotCopied.is_planted()
        {
            continue;
        }
        let own = states.read_finished(&key, ALL_RANGES).await?;
        if is_mirror && here.is_some() && own.precedes(wanted.offset, &wanted.finished) {
            resets.remove(at);
        }
        // The work that a group has done in a promoted topic stays done.
        let kept = own.finished.filter(|_| !is_mirror).unwrap_or_default();
        additions.push((key, partition.leader_epoch, wanted, kept));
    }
    if !resets.is_empty() {
        match groups::commit(round.local, id, true, &resets).await {
            ChangeOutcome::Committed => {}
            outcome => return Ok(outcome),
        }
    }
    for additions in additions.chunks(WRITTEN_TOGETHER) {
        let mut writes = Vec::new();
        for (key, epoch, wanted, kept) in additions {
            writes.push(async move {
                states.add_finished(key, *epoch, wanted.offset, kept).await?;
                states.add_finished(key, *epoch, wanted.offset, &wanted.finished).await
            });
        }
        try_join_all(writes).await?;
    }
    Ok(ChangeOutcome::Committed)
}
