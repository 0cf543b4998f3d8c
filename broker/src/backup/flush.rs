//! Puts everything that a restore needs into the bucket at once: for `milena tier flush`, and when
//! a broker stops.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_admin::tier::FlushReport;
use milena_cluster::configs::{TopicTiering, broker_keys};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::tier::BucketOwner;
use milena_protocol::codec::Text;
use milena_protocol::ids::Uuid;
use milena_tier::backup::load_cluster;
use tokio::time::{sleep, timeout};

use super::offsets::save_changed;
use crate::broker::Broker;

/// How long a report waits for the store. The command asks again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_PAUSE: Duration = Duration::from_millis(50);

/// Starts a flush of one topic or of all, and reports how far it has got.
pub async fn flush_report(broker: &Broker, topic: Option<&str>) -> Option<FlushReport> {
    broker.tiering.store()?;
    let image = broker.metadata.image_owned();
    broker.tiering.begin_flush(topic);
    let saved = timeout(REPORT_TIMEOUT, save_state(broker, &image, topic)).await;
    let unsaved = saved.unwrap_or_else(|_| Err("the store is slow to respond".to_owned())).err();
    let mut report = FlushReport { unsaved, ..FlushReport::default() };
    for (_, name, partitions) in tiered_topics(broker, &image, topic) {
        report.topics.entry(name.to_string()).or_default().partitions = partitions;
    }
    for (name, index, progress) in broker.tiering.flush_progress(topic) {
        if let Some(topic) = report.topics.get_mut(name.as_str()) {
            topic.led.insert(index.0, progress);
        }
    }
    Some(report)
}

/// Flushes for at most `milena.tier.shutdown.flush.timeout.ms`, and does not wait for what fails.
pub async fn flush_before_stopping(broker: &Broker) {
    let image = broker.metadata.image_owned();
    let limit = broker.resolver(&image).broker(broker_keys::MILENA_TIER_SHUTDOWN_FLUSH_TIMEOUT_MS);
    if limit.is_zero() || broker.tiering.store().is_none() || BucketOwner::of(&image).is_none() {
        return;
    }
    broker.tiering.begin_flush(None);
    let pending = || {
        let progress = broker.tiering.flush_progress(None).into_iter().map(|(.., it)| it);
        progress.filter(|it| it.uploaded_end < it.committed_end)
    };
    let flushing = async {
        let is_reachable = save_changed(broker).await.is_ok();
        while pending().any(|it| it.obstacle.is_none()) {
            sleep(POLL_PAUSE).await;
        }
        // Records are of no use without their topic, which the active controller saves soon.
        while is_reachable && are_topics_saved(broker, &image, None).await == Ok(false) {
            sleep(4 * POLL_PAUSE).await;
        }
    };
    let _ = timeout(limit, flushing).await;
    let partitions = pending().count();
    if partitions > 0 {
        tracing::warn!(partitions, "stopping with records that are not in the bucket yet");
    }
}

/// Saves the group offsets, and checks that the topics are saved.
async fn save_state(
    broker: &Broker,
    image: &MetadataImage,
    topic: Option<&str>,
) -> Result<(), String> {
    if !are_topics_saved(broker, image, topic).await? {
        return Err("the active controller has not saved the newest topics".to_owned());
    }
    match save_changed(broker).await.map_err(|error| error.to_string())? {
        true => Ok(()),
        false => Err("a group coordinator is loading".to_owned()),
    }
}

async fn are_topics_saved(
    broker: &Broker,
    image: &MetadataImage,
    topic: Option<&str>,
) -> Result<bool, String> {
    let Some(store) = broker.tiering.store() else { return Ok(false) };
    let saved = load_cluster(&*store).await.map_err(|error| error.to_string())?;
    let Some(saved) = saved.filter(|saved| Some(saved.owner) == BucketOwner::of(image)) else {
        return Err("the bucket does not have this cluster's metadata".to_owned());
    };
    let tiered = saved.metadata.topics.iter().filter(|topic| topic.is_tiered());
    let ids: BTreeSet<Uuid> = tiered.map(|topic| topic.id).collect();
    Ok(tiered_topics(broker, image, topic).iter().all(|(id, ..)| ids.contains(id)))
}

/// The id, name and partition count of one tiered topic or of all.
fn tiered_topics(
    broker: &Broker,
    image: &MetadataImage,
    name: Option<&str>,
) -> Vec<(Uuid, Text, usize)> {
    let resolver = broker.resolver(image);
    let wanted = image.topics().filter(|it| name.is_none_or(|name| it.name().as_str() == name));
    let tiered = wanted.filter(|topic| TopicTiering::of(&resolver, topic.name()).is_some());
    tiered.map(|topic| (topic.id(), topic.name().clone(), topic.partitions().count())).collect()
}
