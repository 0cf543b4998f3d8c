//! The active controller's job that copies the records of pending restores within the bucket, and
//! then has their topics created. A successor continues after the last committed object.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use milena_cluster::tier::{BucketOwner, Fence, TierPartition, TopicRestore, Writer};
use milena_protocol::ids::{LeaderEpoch, PartitionIndex, Uuid};
use milena_runtime::jobs::{Failure, Job, JobError, Step};
use milena_runtime::limits::memory_plan::MemoryPart;
use milena_runtime::system::entropy::random_u64;
use milena_storage::ProducerSnapshot;
use milena_tier::backup::{check_owner, load_cluster};
use milena_tier::store::Store;
use milena_tier::{CopyOptions, PartitionCopy, TierError, TierReader, TierWriter};

use super::letter_notes;
use crate::broker::Broker;

const CONCURRENT_PARTITIONS: usize = 4;
/// The memory for the blocks that are being read.
pub(super) const READ_BUDGET_BYTES: u64 = 16 << 20;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct TopicCopier(pub(super) Arc<Broker>);

impl Job for TopicCopier {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let (broker, mut failures) = (&self.0, Vec::new());
            let image = broker.metadata.image_owned();
            let pending: Vec<_> = TopicRestore::all(&image).filter(|it| it.is_pending).collect();
            for restore in pending.iter().filter(|it| is_wanted(broker, it.topic.id)) {
                let copied = AtomicU64::new(0);
                let result = tokio::select! {
                    result = complete(broker, restore, &copied) => result,
                    never = report_progress(broker, restore.topic.id, &copied) => match never {},
                };
                if let Err(error) = result {
                    failures.push(Failure::of_topic(&restore.topic.name, &error));
                    note(broker, restore.topic.id, &copied, Some(error)).await;
                }
            }
            JobError::check(failures)
        })
    }

    fn pause(&self) -> Option<Duration> {
        Some(POLL_INTERVAL)
    }
}

fn is_wanted(broker: &Broker, id: Uuid) -> bool {
    broker.controllers.local.is_active()
        && TopicRestore::all(&broker.metadata.image()).any(|it| it.is_pending && it.topic.id == id)
}

async fn report_progress(
    broker: &Broker,
    id: Uuid,
    copied: &AtomicU64,
) -> std::convert::Infallible {
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        note(broker, id, copied, None).await;
    }
}

async fn note(broker: &Broker, id: Uuid, copied: &AtomicU64, failure: Option<String>) {
    let (local, bytes) = (&broker.controllers.local, copied.load(Ordering::Relaxed));
    // It fails only if another controller is active, which continues the copy.
    let _ = local.call(move |it, _| it.note_copy_progress(id, bytes, failure.as_deref())).await;
}

async fn complete(
    broker: &Broker,
    restore: &TopicRestore,
    copied: &AtomicU64,
) -> Result<(), String> {
    let (id, name) = (restore.topic.id, &restore.topic.name);
    if broker.metadata.image().topic(name).is_some() {
        return Err("a topic with this name has been created since; delete it, or cancel".into());
    }
    let copying = copy_partitions(broker, restore, copied).await;
    let Some(last_epoch) = copying.map_err(|error| error.to_string())? else { return Ok(()) };
    Box::pin(letter_notes::copy(broker, restore)).await?;
    let local = &broker.controllers.local;
    match local.call(move |it, now| it.finish_copy(id, last_epoch, now)).await {
        Ok(Err(error)) => Err(error.message),
        Ok(Ok(())) | Err(_) => Ok(()),
    }
}

/// Returns the highest leader epoch of the records; `None` if the copy must wait or stop.
async fn copy_partitions(
    broker: &Broker,
    restore: &TopicRestore,
    copied: &AtomicU64,
) -> Result<Option<LeaderEpoch>, TierError> {
    let store: Arc<dyn Store> = broker.tiering.probed_store().await?;
    let owner = BucketOwner::of(&broker.metadata.image()).unwrap_or_default();
    check_owner(&*store, owner).await?;
    // A restored cluster must know of the objects, or nothing would ever purge them.
    let saved = load_cluster(&*store).await?;
    if !saved.is_some_and(|it| it.metadata.restored_topic_ids().any(|id| id == restore.topic.id)) {
        return Ok(None);
    }
    let reader = TierReader::new(Arc::clone(&store), READ_BUDGET_BYTES);
    let options = CopyOptions {
        object_bytes: MemoryPart::TierObject.bytes() / CONCURRENT_PARTITIONS,
        no_producers: ProducerSnapshot::default().encode().into(),
    };
    let on_commit = |bytes| {
        copied.fetch_add(bytes, Ordering::Relaxed);
        is_wanted(broker, restore.topic.id)
    };
    let (store, reader, options, on_commit) = (&store, &reader, &options, &on_commit);
    let copies = (0..restore.topic.partition_count as i32).map(|index| async move {
        if !on_commit(0) {
            return Ok(None);
        }
        let partition = |topic_id| TierPartition { topic_id, index: PartitionIndex(index) };
        let source = partition(restore.source_id);
        let copy = PartitionCopy::plan(&**store, reader, source, restore.until).await?;
        // Below every leader of the new topic, which therefore stops a former controller.
        let fence = Fence { incarnation: owner.incarnation, leader_epoch: LeaderEpoch(0) };
        let (writer, target) = (Writer { fence, id: random_u64() }, partition(restore.topic.id));
        let mut writer =
            TierWriter::claim(Arc::clone(store), target, &restore.topic.name, writer).await?;
        on_commit(writer.manifest().records_bytes());
        let is_complete = copy.run(reader, &mut writer, options, on_commit).await?;
        let manifest = writer.manifest();
        Ok::<_, TierError>(is_complete.then(|| manifest.epoch_at(manifest.end_offset)))
    });
    let copies = stream::iter(copies).buffer_unordered(CONCURRENT_PARTITIONS);
    let epochs: Vec<Option<LeaderEpoch>> = copies.try_collect().await?;
    Ok(epochs.into_iter().try_fold(LeaderEpoch(0), |last, epoch| Some(last.max(epoch?))))
}
