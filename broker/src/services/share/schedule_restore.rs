//! Gives a restored topic the progress of its copies to `milena.schedule.target`, so that the
//! target does not receive the same records again.
//!
//! The copier starts as soon as the topic exists, so no client could set its offsets in time.

use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::tier::{BucketOwner, DeletedTopic, SavedOffset, TierPartition, TopicRestore};
use milena_coordinators::share::state::{SharePartitionKey, ShareState};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp, Uuid};
use milena_replication::replicas::partition::Partition;
use milena_tier::backup::load_topic_offsets;
use milena_tier::layout::GroupKind;
use milena_tier::store::Store;
use milena_tier::{TierError, load_manifest};

use super::context::ShareContext;

/// The deleted topic whose name and records a restored one has.
struct Predecessor {
    id: Uuid,
    deleted_at: Timestamp,
    /// Records of later epochs are not the predecessor's, although it may have had their offsets.
    last_epoch: LeaderEpoch,
}

impl Predecessor {
    fn of(image: &MetadataImage, topic_id: Uuid) -> Option<Self> {
        let restore_of = |id: Uuid| TopicRestore::all(image).find(|it| it.topic.id == id);
        let restore = restore_of(topic_id)?;
        if !restore.is_copy() {
            let last_epoch = restore.topic.leader_epoch;
            return Some(Self { id: topic_id, deleted_at: restore.as_of, last_epoch });
        }
        let name = restore.topic.name.clone();
        let copy =
            if restore.source_name == name { restore } else { restore_of(restore.source_id)? };
        let deleted = DeletedTopic::all(image)
            .find(|it| it.topic.id == copy.source_id && it.topic.name == name)?;
        let deleted_at = deleted.ended_at().unwrap_or(Timestamp(i64::MAX));
        Some(Self { id: deleted.topic.id, deleted_at, last_epoch: copy.topic.leader_epoch })
    }

    /// The records that it had copied, for a log that begins at `log_start`.
    async fn load_copied(
        &self,
        store: &dyn Store,
        owner: BucketOwner,
        key: &SharePartitionKey,
        log_start: Offset,
    ) -> Result<FinishedRanges, TierError> {
        let partition = TierPartition { topic_id: self.id, index: key.partition };
        let removed_end = load_manifest(store, partition, None).await?.map(|it| it.log_start);
        // A trim also moves the progress past records that were never copied.
        let mut ends = vec![Offset::ZERO; key.partition.0 as usize];
        ends.extend(removed_end.filter(|end| *end > log_start));
        let folder = (owner, GroupKind::Share);
        let all = load_topic_offsets(store, folder, self.id, self.deleted_at, &ends).await?;
        let own = all.iter().find(|it| it.group == key.group && it.partition == key.partition);
        Ok(own.map(SavedOffset::all_finished).unwrap_or_default())
    }
}

/// Stores the progress from before a restore in a state without a start offset. Returns whether
/// the topic has such progress.
///
/// # Errors
/// KAFKA_STORAGE_ERROR if the bucket cannot be read, and those of [`ShareContext::store`].
pub(super) async fn restore_progress(
    context: &ShareContext,
    key: &SharePartitionKey,
    partition: &Partition,
    state: &ShareState,
) -> Result<bool, ErrorCode> {
    let image = context.metadata.image_owned();
    let Some(predecessor) = Predecessor::of(&image, key.topic_id) else { return Ok(false) };
    let store = context.tiering.store().ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?;
    let owner = BucketOwner::of(&image).unwrap_or_default();
    let log = partition.reader().offsets();
    let epoch_end = partition.reader().end_offset_for_epoch(predecessor.last_epoch);
    let copied = predecessor.load_copied(&*store, owner, key, log.log_start_offset).await;
    let copied = copied.map_err(|error| {
        warn!(%partition, %error, "cannot read which due records were copied before the restore");
        ErrorCode::KAFKA_STORAGE_ERROR
    })?;
    let copied = copied.below(epoch_end.map_or(log.log_end_offset, |it| it.1));
    let passed = copied.iter().take_while(|it| it.first <= log.log_start_offset).last();
    let start = passed.map_or(Offset::ZERO, |it| it.end).max(log.log_start_offset);
    let beyond = copied.missing_in(start, &FinishedRanges::default());
    let changes =
        Vec::from_iter(state.changes_to_add(state.leader_epoch, start, (&beyond, &beyond)));
    for change in changes {
        context.store(key, partition, change).await?;
    }
    Ok(true)
}
