//! Puts records into the bucket before a client removes them, so that the removal can be undone.
//! A removal whose upload does not finish is rejected, and can be repeated.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::configs::{RemovalUndo, topic_keys};
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, Uuid};
use milena_replication::replicas::partition::Partition;
use tokio::time::{Instant, sleep, timeout};

use super::flush::flush_everywhere;
use super::offsets::save_everywhere;
use super::uploads::{SEAL_LEASE, UPLOAD_TIMEOUT, UploadStep, query_replicas, upload_each};
use crate::broker::Broker;

const POLL_PAUSE: Duration = Duration::from_millis(10);
const FLUSH_PAUSE: Duration = Duration::from_millis(100);
/// The wait for a client that allows no time, which in Kafka means that it does not wait.
const LEAST_WAIT: Duration = Duration::from_secs(2);

/// The message for a rejected deletion.
pub fn not_uploaded(image: &MetadataImage) -> &'static str {
    if image.is_upgrade_finished() {
        "The topic was not deleted, because its newest records are not in the bucket yet, and the \
         deletion could not be undone. `milena tier flush` shows why. Stop its producers and try \
         again, or set milena.undo.ms=0 on the topic to delete it for good."
    } else {
        "The topic was not deleted, because the deletion could not be undone. Try again once its \
         leaders run this release. If they do, `milena tier flush` shows why its newest records \
         are not in the bucket yet."
    }
}

/// How long a request with this timeout waits for uploads. The client must still get the response.
pub fn upload_wait(timeout_ms: i32) -> Duration {
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    (timeout / 2).clamp(LEAST_WAIT, UPLOAD_TIMEOUT)
}

/// The topics of a deletion that can be undone, after their upload.
#[derive(Debug, Default)]
pub struct UploadedTopics {
    /// They take no more records, which their deletion would lose.
    sealed: BTreeSet<Text>,
    /// They lack records in the bucket, and must stay.
    pub unsaved: BTreeSet<Text>,
}

impl UploadedTopics {
    /// Uploads those of the topics whose deletion can be undone, and the offsets of groups.
    pub async fn upload(broker: &Broker, ids: &[Uuid], wait: Duration) -> Self {
        let image = broker.metadata.image_owned();
        let resolver = broker.resolver(&image);
        let names = ids.iter().filter_map(|id| Some(image.topic_by_id(*id)?.name().clone()));
        let kept = names.filter(|name| {
            matches!(RemovalUndo::of_deletion(&resolver, name), RemovalUndo::Kept(_))
                && RemovalUndo::uploads(&resolver, name)
                && !resolver.topic(name, topic_keys::MILENA_DELETION_PROTECTION)
        });
        let mut sealed: BTreeSet<Text> = kept.collect();
        if sealed.is_empty() {
            return Self::default();
        }
        let started_at = Instant::now();
        // A deletion must not depend on other topics. Records that are still held stay in the
        // manifest, and return with the topic.
        let _ = timeout(wait / 2, Box::pin(pass_held_starts(broker, &sealed))).await;
        let wait = wait.saturating_sub(started_at.elapsed()).max(LEAST_WAIT);
        query_each(broker, &sealed, UploadStep::Seal).await;
        let uploads = upload_each(broker, sealed.clone(), UploadStep::Seal, wait);
        let unsaved = with_renewed_seals(broker, &sealed, uploads).await;
        query_each(broker, &unsaved, UploadStep::Unseal).await;
        sealed.retain(|name| !unsaved.contains(name));
        if !sealed.is_empty() {
            // Last, because an undo repeats what is processed after this.
            with_renewed_seals(broker, &sealed, Box::pin(save_everywhere(broker))).await;
        }
        Self { sealed, unsaved }
    }

    /// Keeps the topics sealed during their deletion. A topic that stays opens when its seal ends.
    pub async fn keep_sealed<T>(&self, broker: &Broker, deletion: impl Future<Output = T>) -> T {
        with_renewed_seals(broker, &self.sealed, deletion).await
    }
}

/// Waits until a restore needs none of the records that were trimmed from these topics.
async fn pass_held_starts(broker: &Broker, topics: &BTreeSet<Text>) {
    for name in topics {
        loop {
            let reports = query_replicas(broker, name, UploadStep::Upload).await;
            if reports.iter().flat_map(|it| it.led.values()).all(|it| it.held_start.is_none()) {
                break;
            }
            if flush_everywhere(broker).await.is_some() {
                return;
            }
            sleep(FLUSH_PAUSE).await;
        }
    }
}

async fn with_renewed_seals<T>(
    broker: &Broker,
    topics: &BTreeSet<Text>,
    work: impl Future<Output = T>,
) -> T {
    let mut work = pin!(work);
    loop {
        let renewal = async {
            sleep(SEAL_LEASE / 4).await;
            query_each(broker, topics, UploadStep::Seal).await;
        };
        tokio::select! {
            biased;
            done = &mut work => return done,
            () = renewal => {}
        }
    }
}

async fn query_each(broker: &Broker, topics: &BTreeSet<Text>, step: UploadStep) {
    let mut queries = Vec::new();
    for name in topics {
        queries.push(query_replicas(broker, name, step));
    }
    join_all(queries).await;
}

/// Whether a trim up to `end` must wait for an upload.
pub fn lacks_upload(broker: &Broker, partition: &Partition, end: Offset) -> bool {
    let (reader, image) = (partition.reader(), broker.metadata.image());
    let offsets = reader.offsets();
    (offsets.log_start_offset.plus(1)..=offsets.high_watermark).contains(&end)
        && reader.uploaded_end() < Some(end)
        && RemovalUndo::uploads_first(&broker.resolver(&image), partition.topic())
}

/// Waits until a trim up to `end` can be undone, and returns whether it can. The caller has begun
/// the flush of the topic.
pub async fn await_upload(
    broker: &Broker,
    partition: &Partition,
    end: Offset,
    deadline: Instant,
) -> bool {
    while lacks_upload(broker, partition, end) {
        if Instant::now() >= deadline || !partition.is_leading() {
            return false;
        }
        sleep(POLL_PAUSE).await;
    }
    true
}
