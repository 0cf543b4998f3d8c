//! Saves the notes that say which dead letters were sent back, and passes them on to copies.
//!
//! A note must not reach the bucket before its resent records, or a restore would lose them. The
//! records can therefore be ahead of the notes, and a restore searches them for the rest.

use std::collections::BTreeSet;
use std::iter::successors;
use std::time::Duration;

use milena_client::ClientError;
use milena_client::client::Client;
use milena_client::dead_letters::notes::{self, NOTES_TOPIC, Sent};
use milena_cluster::backup::{OffsetReading, OffsetSaver};
use milena_cluster::configs::TopicTiering;
use milena_cluster::finished_ranges::{FinishedRange, FinishedRanges};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::tier::{BucketOwner, DeletedTopic, SavedOffset, TierPartition, TopicRestore};
use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use milena_replication::peers::{BrokerConnector, PeerPurpose};
use milena_tier::backup::{check_owner, save_offsets};
use milena_tier::layout::LETTER_NOTES;
use milena_tier::{TierError, load_manifest};
use tokio::time::timeout;

use super::outputs::upload_topics;
use super::restore_plan::has_unwritten_notes;
use crate::broker::Broker;

const READ_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn has_notes(image: &MetadataImage) -> bool {
    image.topic(NOTES_TOPIC).is_some()
}

/// Returns whether the notes are saved now, or are the duty of another broker. It is that of the
/// first group coordinator, whose checkpoint therefore covers them.
pub(super) async fn save(
    broker: &Broker,
    owner: BucketOwner,
    saver: &mut OffsetSaver,
) -> Result<bool, TierError> {
    let groups = &broker.coordinators.groups;
    if groups.ensure_topic().await.is_err() {
        return Ok(false);
    }
    let image = broker.metadata.image_owned();
    let first = image.topic(groups.topic()).and_then(|it| it.partition(PartitionIndex(0)));
    let Some(epoch) = first.filter(|it| it.leader == broker.node_id).map(|it| it.leader_epoch)
    else {
        return Ok(first.is_some());
    };
    // A second restore needs the notes that the bucket has.
    if has_unwritten_notes(broker) {
        return Ok(false);
    }
    let Ok(Ok(notes)) = timeout(READ_TIMEOUT, read(broker, &image)).await else {
        warn!(topic = NOTES_TOPIC, "the backup waits until it can read this topic");
        return Ok(false);
    };
    let reading = OffsetReading { coordinator: LETTER_NOTES.1, epoch, offsets: notes };
    if saver.is_saved(&reading, broker.clock.now()) {
        return Ok(true);
    }
    // The first upload waits for the transactions to end, and the second includes their markers.
    for _ in 0..2 {
        if let Some(topic) = upload_topics(broker, uploaded_topics(broker)).await.first() {
            warn!(%topic, "the backup of sent dead letters waits for the upload of this topic");
            return Ok(false);
        }
    }
    let store = broker.tiering.probed_store().await?;
    check_owner(&*store, owner).await?;
    save_offsets(&*store, owner, LETTER_NOTES, epoch, &reading.offsets).await?;
    saver.note_saved(&reading, None);
    Ok(true)
}

/// Gives a complete copy the notes of its source, before its topic is created. If the source is a
/// copy too, it also gets those that the original has had since.
pub(super) async fn copy(broker: &Broker, restore: &TopicRestore) -> Result<(), String> {
    let image = broker.metadata.image_owned();
    if !has_notes(&image) {
        return Ok(());
    }
    let describe = |error: ClientError| format!("cannot copy the marks of dead letters: {error}");
    let store = broker.tiering.probed_store().await.map_err(|error| error.to_string())?;
    let client = connect(broker).await.map_err(describe)?;
    let mut all = notes::read_all(&client, &notes::consumer_options()).await.map_err(describe)?;
    let (topic_id, mut copied) = (restore.topic.id, Sent::new());
    for (source_id, last_epoch) in ancestors(&image, restore) {
        // Resent records name their letter's topic, so a search from the copy would find none.
        let is_incomplete = all.get(&source_id).and_then(notes::search_from).is_some();
        if let Some(topic) = image.topic_by_id(source_id).filter(|_| is_incomplete) {
            let name = topic.name();
            return Err(format!("{name} is still being searched for resent dead letters"));
        }
        for (index, sent) in all.remove(&source_id).unwrap_or_default() {
            let manifest = load_manifest(&*store, TierPartition { topic_id, index }, None).await;
            let Some(manifest) = manifest.map_err(|error| error.to_string())? else { continue };
            // New letters get the offsets from the end of a copy on.
            let later = manifest.epochs.iter().find(|it| it.epoch > last_epoch);
            let end = later.map_or(manifest.end_offset, |it| it.start_offset);
            let own = copied.entry(index).or_default();
            own.add_below(&sent, end);
            own.search_from = own.search_from.into_iter().chain(sent.search_from).min();
        }
    }
    let records = Vec::from_iter(copied.iter().map(|(at, sent)| notes::note(topic_id, *at, sent)));
    if records.is_empty() { Ok(()) } else { notes::write(&client, records).await.map_err(describe) }
}

/// The topics whose records a copy has, each with the last leader epoch of those records.
fn ancestors(image: &MetadataImage, restore: &TopicRestore) -> Vec<(Uuid, LeaderEpoch)> {
    let source_of = |&(id, epoch): &(Uuid, LeaderEpoch)| {
        let copy = TopicRestore::all(image).find(|it| it.topic.id == id && it.is_copy())?;
        Some((copy.source_id, epoch.min(copy.topic.leader_epoch)))
    };
    successors(Some((restore.source_id, LeaderEpoch(i32::MAX))), source_of).collect()
}

/// A note does not say to which topics its letters went.
fn uploaded_topics(broker: &Broker) -> BTreeSet<Text> {
    let image = broker.metadata.image_owned();
    let resolver = broker.resolver(&image);
    let mut topics: BTreeSet<Text> = image.topics().map(|it| it.name().clone()).collect();
    topics.retain(|name| TopicTiering::of(&resolver, name).is_some_and(|it| !it.is_copy_disabled));
    topics
}

pub(super) async fn connect(broker: &Broker) -> Result<Client, ClientError> {
    let metadata = broker.metadata.clone();
    BrokerConnector::new(PeerPurpose::DeadLetters, &broker.config, metadata).client().await
}

async fn read(broker: &Broker, image: &MetadataImage) -> Result<Vec<SavedOffset>, ClientError> {
    let (client, uploaded) = (connect(broker).await?, uploaded_topics(broker));
    let all = notes::read_all(&client, &notes::consumer_options()).await?;
    let restorable: BTreeSet<_> = DeletedTopic::ids(image).collect();
    let is_kept = |id| image.topic_by_id(id).is_some() || restorable.contains(&id);
    let mut saved = Vec::new();
    for (topic_id, mut sent) in all.into_iter().filter(|(id, _)| is_kept(*id)) {
        // The saved notes have no epochs, and the bucket may get other letters at lost offsets.
        if let Some(topic) = image.topic_by_id(topic_id).filter(|it| uploaded.contains(it.name())) {
            notes::remove_lost(&client, topic.name(), topic.partitions().len(), &mut sent).await?;
        }
        for (partition, ranges) in sent {
            let range = |(first, end)| FinishedRange { first, end, dead_letter_count: 0 };
            let finished = FinishedRanges::pack(&mut ranges.iter().map(range));
            let metadata = ranges.search_from.map(|at| at.0.to_string()).unwrap_or_default().into();
            let (group, offset) = (Text::default(), Offset::ZERO);
            saved.push(SavedOffset {
                group,
                topic_id,
                partition,
                offset,
                metadata,
                finished,
                ..SavedOffset::default()
            });
        }
    }
    Ok(saved)
}
