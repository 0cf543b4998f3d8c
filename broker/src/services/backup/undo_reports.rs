//! Reports what can be undone in a topic, and what a restore would bring back.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use milena_cluster::configs::queues::SCHEDULE_GROUP;
use milena_cluster::configs::topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE;
use milena_cluster::configs::{RemovalUndo, TopicTiering};
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::tier::{
    BucketOwner, DeletedTopic, RestoreRequest, SavedOffset, TierPartition, TopicRestore,
};
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_reports::undo::{
    RestorePreview, RestoreProgress, RestoreSubject, RestoredPartition, Undo, UndoReport,
};
use milena_runtime::security::{AclResource, Visibility};
use milena_tier::backup::load_topic_offsets;
use milena_tier::layout::GroupKind;
use milena_tier::store::Store;
use milena_tier::{PartitionCopy, TierError, TierReader, load_manifest};
use tokio::time::timeout;

use super::offsets::save_everywhere;
use super::topic_copier::READ_BUDGET_BYTES;
use super::uploads::{UPLOAD_TIMEOUT, UploadStep, upload_topic};
use crate::broker::Broker;

const CONCURRENT_PARTITIONS: usize = 16;
const NEWEST: Timestamp = Timestamp(i64::MAX);

pub fn undo_report(broker: &Broker, topic: &str) -> UndoReport {
    let image = broker.metadata.image();
    let resolver = broker.resolver(&image);
    let describe = |undo| {
        let reason = match undo {
            RemovalUndo::Kept(ms) => return Undo::WithinMs(ms),
            RemovalUndo::NotTiered if !TopicTiering::has_bucket(&image) => {
                "the cluster has no bucket"
            }
            RemovalUndo::NotTiered => "the topic is not tiered",
            RemovalUndo::Disabled => "its milena.undo.ms is 0",
            RemovalUndo::UpgradeUnfinished => {
                "milena.version has not been raised since the upgrade"
            }
            RemovalUndo::Purging => "a purge of the topic is pending",
            RemovalUndo::Erased => "its max.compaction.lag.ms is a deadline for erasure",
        };
        Undo::Impossible(reason.to_owned())
    };
    UndoReport {
        deletion: describe(RemovalUndo::of_deletion(&resolver, topic)),
        removal: describe(RemovalUndo::of(&resolver, topic)),
        restore: TopicRestore::of(&image, topic).map(|it| RestoreProgress {
            id: it.topic.id.to_string(),
            is_pending: it.is_pending,
            copied_bytes: it.copied_bytes,
            failure: it.failure,
        }),
    }
}

/// Where the records and the group offsets of a preview come from.
struct PreviewSource {
    /// The topic whose partitions are listed.
    topic_id: Uuid,
    partition_count: usize,
    is_tiered: bool,
    /// Whether removed records count too.
    has_history: bool,
    until: Option<Timestamp>,
    /// The topic in which the groups had their offsets, and when.
    offsets: (Uuid, Timestamp),
    /// When that topic last had groups.
    last_offsets_at: Timestamp,
    /// The starts of its logs, which its manifests may not have yet.
    log_starts: BTreeMap<i32, Offset>,
    /// The deleted topic whose copying to a target continues, and when it was deleted.
    replaced_schedule: Option<(Uuid, Timestamp)>,
}

/// # Errors
/// Why the restore is not possible.
pub async fn restore_preview(
    broker: &Broker,
    subject: RestoreSubject,
) -> Result<RestorePreview, String> {
    let store: Arc<dyn Store> = broker.tiering.store().ok_or(
        "This broker has no bucket, so nothing can be restored. Set milena.tier.url to keep one.",
    )?;
    let (mut preview, source) = match subject {
        RestoreSubject::New(request) => select_source(broker, &request).await?,
        RestoreSubject::Begun(name) => find_begun(broker, &name).await?,
    };
    let owner = BucketOwner::of(&broker.metadata.image()).unwrap_or_default();
    let listed = list(&store, owner, &source, &mut preview).await;
    listed.map_err(|error| format!("The bucket cannot be read: {error}"))?;
    if !source.is_tiered && preview.partitions.iter().all(|it| it.start_offset == it.end_offset) {
        let name = preview.source_name;
        return Err(format!(
            "The bucket no longer has records of topic '{name}', whose tiering was switched off."
        ));
    }
    Ok(preview)
}

async fn select_source(
    broker: &Broker,
    request: &RestoreRequest,
) -> Result<(RestorePreview, PreviewSource), String> {
    let image = broker.metadata.image_owned();
    let source = request.source(&broker.resolver(&image))?;
    let mut log_starts = BTreeMap::new();
    if !source.is_deleted && RemovalUndo::uploads(&broker.resolver(&image), &request.name) {
        save_everywhere(broker).await;
        log_starts = upload_source(broker, &request.name).await?;
    }
    let is_copy = request.is_copy_of(&source);
    let replaced = request.replaced(&image, &source).filter(|it| it.id != source.topic.id);
    let replaced = DeletedTopic::all(&image).find(|it| replaced.as_ref() == Some(&it.topic));
    let replaced_schedule = replaced.map(|it| (it.topic.id, it.ended_at().unwrap_or(NEWEST)));
    let takes_letters =
        broker.resolver(&image).topic(&request.name, ERRORS_DEADLETTERQUEUE_GROUP_ENABLE);
    let preview = RestorePreview {
        source_name: request.name.clone(),
        source_id: source.topic.id.to_string(),
        is_source_deleted: source.is_deleted,
        is_copy,
        copies_letters: takes_letters && !source.is_deleted && replaced_schedule.is_none(),
        ..RestorePreview::default()
    };
    let source = PreviewSource {
        topic_id: source.topic.id,
        partition_count: source.topic.partition_count,
        is_tiered: source.topic.is_tiered(),
        has_history: is_copy,
        until: request.until(),
        log_starts,
        replaced_schedule,
        offsets: (source.topic.id, source.offsets_time(request, NEWEST)),
        last_offsets_at: source.deleted_at.unwrap_or(NEWEST),
    };
    Ok((preview, source))
}

/// Returns the starts of the topic's logs.
async fn upload_source(broker: &Broker, name: &str) -> Result<BTreeMap<i32, Offset>, String> {
    timeout(UPLOAD_TIMEOUT, upload_topic(broker, name, UploadStep::Upload)).await.map_err(|_| {
        format!(
            "The newest records of topic '{name}' are not in the bucket yet, so a copy could lack \
             some. `milena tier flush` shows why; then try again."
        )
    })
}

async fn find_begun(
    broker: &Broker,
    name: &str,
) -> Result<(RestorePreview, PreviewSource), String> {
    let image = broker.metadata.image_owned();
    let restore = TopicRestore::of(&image, name)
        .ok_or_else(|| format!("No restore has created a topic '{name}', and none is running."))?;
    let preview = RestorePreview {
        source_name: restore.source_name.to_string(),
        source_id: restore.source_id.to_string(),
        is_source_deleted: image.topic_by_id(restore.source_id).is_none(),
        is_copy: restore.is_copy(),
        ..RestorePreview::default()
    };
    let mut log_starts = BTreeMap::new();
    if restore.is_copy()
        && !preview.is_source_deleted
        && RemovalUndo::uploads(&broker.resolver(&image), &restore.source_name)
    {
        log_starts = upload_source(broker, &restore.source_name).await?;
    }
    let source = PreviewSource {
        topic_id: if restore.is_pending { restore.source_id } else { restore.topic.id },
        partition_count: restore.topic.partition_count,
        is_tiered: true,
        has_history: true,
        // No group may start behind the records that were written after the restore.
        until: if restore.is_pending { restore.until } else { Some(restore.as_of) },
        log_starts,
        replaced_schedule: None,
        offsets: (restore.source_id, restore.as_of),
        last_offsets_at: if restore.is_copy() { NEWEST } else { restore.as_of },
    };
    Ok((preview, source))
}

async fn list(
    store: &Arc<dyn Store>,
    owner: BucketOwner,
    source: &PreviewSource,
    preview: &mut RestorePreview,
) -> Result<(), TierError> {
    let reader = &TierReader::new(Arc::clone(store), READ_BUDGET_BYTES);
    let partitions = (0..source.partition_count as i32).map(|index| async move {
        let partition = TierPartition { topic_id: source.topic_id, index: PartitionIndex(index) };
        if source.has_history {
            let copy = PartitionCopy::plan(&**store, reader, partition, source.until).await?;
            return Ok(describe(copy.offsets(), copy.records_bytes(), copy.gaps()));
        }
        let manifest = load_manifest(&**store, partition, None).await?.unwrap_or_default();
        let offsets = manifest.log_start..manifest.end_offset;
        Ok::<_, TierError>(describe(offsets, manifest.records_bytes(), Vec::new()))
    });
    preview.partitions =
        stream::iter(partitions).buffered(CONCURRENT_PARTITIONS).try_collect().await?;
    let (topic_id, as_of) = source.offsets;
    let removed_ends = find_removed_ends(&**store, preview, topic_id, &source.log_starts).await?;
    if let Some((id, deleted_at)) = source.replaced_schedule {
        let ends = find_removed_ends(&**store, preview, id, &BTreeMap::new()).await?;
        let saved = load_topic_offsets(&**store, (owner, GroupKind::Share), id, deleted_at, &ends);
        preview.has_dropped_jobs =
            saved.await?.iter().any(|it| it.group == SCHEDULE_GROUP && it.has_dropped_jobs());
    }
    let mut found = Vec::new();
    for kind in GroupKind::ALL {
        let folder = (owner, kind);
        // A group that has begun since starts at the first record, and not where it would reset to.
        if as_of < source.last_offsets_at {
            let last =
                load_topic_offsets(&**store, folder, topic_id, source.last_offsets_at, &[]).await?;
            let unstarted = |saved| SavedOffset {
                offset: Offset::ZERO,
                finished: FinishedRanges::default(),
                ..saved
            };
            found.extend(last.into_iter().map(|it| (kind, unstarted(it))));
        }
        let offsets = load_topic_offsets(&**store, folder, topic_id, as_of, &removed_ends).await?;
        preview.has_dropped_jobs |= offsets.iter().any(SavedOffset::has_dropped_jobs);
        found.extend(offsets.into_iter().map(|saved| (kind, saved)));
    }
    for (kind, saved) in found {
        let partition = preview.partitions.get(saved.partition.0 as usize);
        let is_internal = saved.is_letter_note() || saved.group == SCHEDULE_GROUP;
        let Some(partition) = partition.filter(|_| !is_internal) else { continue };
        let group = preview.groups.entry(saved.group.to_string()).or_default();
        group.is_share = kind == GroupKind::Share;
        let offset = saved.offset.0.clamp(partition.start_offset, partition.end_offset);
        group.offsets.insert(saved.partition.0, offset);
        let finished = saved.finished.below(Offset(partition.end_offset));
        let finished = finished.missing_in(Offset(offset), &FinishedRanges::default());
        if !finished.packed.is_empty() {
            group.finished.insert(saved.partition.0, finished.packed.to_vec());
        }
    }
    Ok(())
}

/// Returns, by partition, the end of the records that a copy has and a topic has removed, or 0.
async fn find_removed_ends(
    store: &dyn Store,
    preview: &RestorePreview,
    topic_id: Uuid,
    log_starts: &BTreeMap<i32, Offset>,
) -> Result<Vec<Offset>, TierError> {
    let copied = preview.partitions.iter().take(if preview.is_copy { usize::MAX } else { 0 });
    let starts = Vec::from_iter((0..).zip(copied.map(|it| Offset(it.start_offset))));
    let ends = stream::iter(starts).map(|(index, start)| async move {
        let partition = TierPartition { topic_id, index: PartitionIndex(index) };
        let stored = load_manifest(store, partition, None).await?.map(|it| it.log_start);
        let end = stored.max(log_starts.get(&index).copied());
        Ok::<_, TierError>(end.filter(|end| *end > start).unwrap_or(Offset::ZERO))
    });
    ends.buffered(CONCURRENT_PARTITIONS).try_collect().await
}

fn describe(offsets: Range<Offset>, bytes: u64, gaps: Vec<Range<Offset>>) -> RestoredPartition {
    let gaps = gaps.into_iter().map(|gap| [gap.start.0, gap.end.0]).collect();
    RestoredPartition { start_offset: offsets.start.0, end_offset: offsets.end.0, bytes, gaps }
}

/// Withholds the preview of a topic that the caller may not describe, and counts hidden groups.
pub fn hide_in_preview(
    view: &mut Visibility<'_>,
    subject: &RestoreSubject,
    report: &mut Result<RestorePreview, String>,
) -> Option<()> {
    let name = match subject {
        RestoreSubject::New(request) => &request.name,
        RestoreSubject::Begun(name) => name,
    };
    view.sees(AclResource::Topic(name)).then_some(())?;
    let Ok(preview) = report else { return Some(()) };
    view.sees(AclResource::Topic(&preview.source_name)).then_some(())?;
    let count = preview.groups.len();
    preview.groups.retain(|group, _| view.sees(AclResource::Group(group)));
    preview.hidden_groups += count - preview.groups.len();
    Some(())
}
