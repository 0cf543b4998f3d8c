//! Finishes a restore with the notes that say which dead letters were sent back: it writes the
//! saved ones, and then searches the records for the rest.
//!
//! A letter without its note would be sent twice, so this never gives up, and no node permits a
//! send-back from a topic before it is searched. The restored node writes the saved notes from its
//! plan. The active controller searches, and keeps its progress in these keys of [`BUCKET`]:
//!
//! | key | value |
//! |---|---|
//! | `letter-search` | a time as of which the saved notes are complete; empty if there is none |
//! | `letter-search.<topic id>` | empty; the topic has been searched |
//!
//! Backups and mirrors lack these keys, so the notes of a topic also carry that time until it is
//! searched.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use milena_client::ClientError;
use milena_client::client::Client;
use milena_client::dead_letters::{DeadLetterTopic, SentRanges, notes, recovery};
use milena_cluster::configs::broker_keys;
use milena_cluster::configs::topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE;
use milena_cluster::controller::ControllerDecision;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::metadata::private::BUCKET;
use milena_cluster::tier::SavedOffset;
use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Timestamp, Uuid};
use milena_protocol::metadata_record::MetadataRecord;
use milena_runtime::jobs::{Failure, Job, JobError, JobSpec, Step};
use milena_runtime::system::{blocking, private_file, tasks};
use tokio::time::timeout;

use super::letter_notes::{connect, has_notes};
use super::restore_plan::{
    NOTES_FILE_NAME, about_file, read_plan, sync_directory, sync_partitions,
};
use crate::broker::Broker;

const SEARCH_KEY: &str = "letter-search";
/// A topic that cannot be read must not hold up the others.
const CONCURRENT_SEARCHES: usize = 8;
/// How often a node checks whether it has become the active controller.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

fn is_searching(image: &MetadataImage) -> bool {
    BUCKET.text(image, SEARCH_KEY).is_some()
}

fn search_start(image: &MetadataImage) -> Option<Timestamp> {
    BUCKET.text(image, SEARCH_KEY)?.parse().ok().map(Timestamp)
}

fn searched_key(topic_id: Uuid) -> String {
    format!("{SEARCH_KEY}.{topic_id}")
}

fn is_searched(image: &MetadataImage, topic_id: Uuid) -> bool {
    BUCKET.text(image, &searched_key(topic_id)).is_some()
}

/// Whether this transactional id sends back the dead letters of a topic that is not searched yet.
/// A sender initializes its id before it reads the notes.
pub fn is_send_back_blocked(image: &MetadataImage, transactional_id: &str) -> bool {
    is_searching(image)
        && transactional_id
            .strip_prefix(DeadLetterTopic::transactional_id("").as_str())
            .is_some_and(|name| image.topic(name).is_none_or(|it| !is_searched(image, it.id())))
}

/// Blocks send-backs if the restored cluster may have had any, and returns whether it may.
pub(super) async fn begin_search(
    broker: &Broker,
    saved: &[SavedOffset],
    since: Option<Timestamp>,
) -> Result<bool, String> {
    // The saved metadata can be older than the topic of the notes.
    let may_have_notes = !saved.is_empty()
        || has_notes(&broker.metadata.image())
        || !letter_topics(broker, |_| false).is_empty();
    if may_have_notes {
        let since = since.map(|at| at.0.to_string()).unwrap_or_default();
        commit(broker, vec![BUCKET.text_record(SEARCH_KEY, Some(&since))]).await?;
    }
    Ok(may_have_notes)
}

async fn commit(broker: &Broker, records: Vec<MetadataRecord>) -> Result<(), String> {
    let call = broker.controllers.local.call(|_, _| ControllerDecision { records, response: () });
    call.await.map_err(|code| code.to_string())
}

/// Restores the notes, for which the node must serve its own client. It returns early if that takes
/// long, and the work goes on. The backup must start afterwards, or it would save their absence.
///
/// # Errors
/// When the data directory fails.
pub async fn restore_letter_notes(broker: &Arc<Broker>) -> Result<(), String> {
    let mut saved = read_plan(&broker.config.metadata_log_dir.join(NOTES_FILE_NAME))?
        .map(|it| it.share_offsets);
    if let Some(saved) = &mut saved {
        saved.retain(SavedOffset::is_letter_note);
    }
    let (has_plan, job) = (saved.is_some(), NoteRestore { broker: broker.clone(), saved });
    tasks::spawn(async move {
        let broker = job.broker.clone();
        broker.metadata.until(|image| has_plan || is_searching(image)).await;
        broker.diagnostics.jobs.spawn(JobSpec::essential("restore of dead letters"), Box::new(job));
    });
    let finished = broker.metadata.until(|image| !has_plan || !is_searching(image));
    if timeout(broker.config.get(broker_keys::REQUEST_TIMEOUT_MS), finished).await.is_err() {
        warn!("still searching for the dead letters that were sent back; send-backs wait for that");
    }
    Ok(())
}

struct NoteRestore {
    broker: Arc<Broker>,
    /// `None` once they are written.
    saved: Option<Vec<SavedOffset>>,
}

impl Job for NoteRestore {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.restore())
    }

    fn pause(&self) -> Option<Duration> {
        is_searching(&self.broker.metadata.image()).then_some(POLL_INTERVAL)
    }
}

impl NoteRestore {
    async fn restore(&mut self) -> Result<(), JobError> {
        let broker = &self.broker;
        if let Some(saved) = &self.saved {
            let client = connect(broker).await.map_err(|error| Failure::new(&error))?;
            write_saved(broker, &client, saved).await.map_err(|error| Failure::new(&error))?;
            remove_plan(broker).await?;
            self.saved = None;
        }
        if !broker.controllers.local.is_active() || !is_searching(&broker.metadata.image()) {
            return Ok(());
        }
        search(broker).await?;
        let image = broker.metadata.image_owned();
        let keys = BUCKET.entries(&image).filter(|(key, _)| key.starts_with(SEARCH_KEY));
        let removals = Vec::from_iter(keys.map(|(key, _)| BUCKET.text_record(key, None)));
        commit(broker, removals).await.map_err(|error| Failure::new(&error))?;
        info!("restored which dead letters were sent back");
        Ok(())
    }
}

async fn search(broker: &Broker) -> Result<(), JobError> {
    let client = &connect(broker).await.map_err(|error| Failure::new(&error))?;
    let noted = notes::read_all(client, &notes::consumer_options()).await;
    let noted = noted.map_err(|error| Failure::new(&error))?;
    let image = broker.metadata.image_owned();
    let since = search_start(&image);
    let mut searches = Vec::new();
    for (name, id) in letter_topics(broker, |id| noted.contains_key(&id)) {
        if !is_searched(&image, id) {
            searches.push(
                async move { (search_topic(broker, client, (&name, id), since).await, name) },
            );
        }
    }
    let mut results = stream::iter(searches).buffer_unordered(CONCURRENT_SEARCHES);
    let mut failures = Vec::new();
    while let Some((result, name)) = results.next().await {
        failures.extend(result.err().map(|error| Failure::of_topic(&name, &error)));
    }
    JobError::check(failures)
}

async fn search_topic(
    broker: &Broker,
    client: &Client,
    (name, id): (&Text, Uuid),
    since: Option<Timestamp>,
) -> Result<(), String> {
    recovery::note_resent(client, name, since).await.map_err(|error| error.to_string())?;
    sync_partitions(broker).await?;
    commit(broker, vec![BUCKET.text_record(&searched_key(id), Some(""))]).await
}

/// Removes the plan, once its notes are on the disk.
async fn remove_plan(broker: &Arc<Broker>) -> Result<(), JobError> {
    sync_partitions(broker).await.map_err(|error| Failure::new(&error))?;
    let (path, broker) = (broker.config.metadata_log_dir.join(NOTES_FILE_NAME), broker.clone());
    let removing = blocking::spawn(move || {
        let removed = private_file::remove(&path);
        removed.and_then(|()| sync_directory(&broker)).map_err(|it| about_file(&path, &it))
    });
    Ok(removing.await?.map_err(|error| Failure::new(&error))?)
}

/// The topics that take the dead letters of share groups, or have notes.
fn letter_topics(broker: &Broker, is_noted: impl Fn(Uuid) -> bool) -> BTreeMap<Text, Uuid> {
    let image = broker.metadata.image_owned();
    let resolver = broker.resolver(&image);
    let takes_letters = |name| resolver.topic(name, ERRORS_DEADLETTERQUEUE_GROUP_ENABLE);
    let topics = image.topics().filter(|it| is_noted(it.id()) || takes_letters(it.name()));
    topics.map(|it| (it.name().clone(), it.id())).collect()
}

async fn write_saved(
    broker: &Broker,
    client: &Client,
    saved: &[SavedOffset],
) -> Result<(), ClientError> {
    // If the notes' own topic is tiered, it can be ahead of the records.
    let mut all = notes::read_all(client, &notes::consumer_options()).await?;
    all.values_mut().flat_map(|sent| sent.values_mut()).for_each(|it| *it = Default::default());
    for note in saved {
        let mut ranges: SentRanges = note.finished.iter().map(|it| (it.first, it.end)).collect();
        ranges.search_from = note.metadata.parse().ok().map(Timestamp);
        all.entry(note.topic_id).or_default().insert(note.partition, ranges);
    }
    let since = search_start(&broker.metadata.image()).unwrap_or(Timestamp(0));
    let mut searched = letter_topics(broker, |id| all.contains_key(&id));
    // A single node may be unable to create the topic, which most clusters never need.
    if all.is_empty() && !has_notes(&broker.metadata.image()) {
        searched.clear();
    }
    for id in searched.into_values() {
        let first = all.entry(id).or_default().entry(PartitionIndex(0)).or_default();
        first.search_from = Some(first.search_from.map_or(since, |earlier| earlier.min(since)));
    }
    let mut records = Vec::new();
    for (id, sent) in &all {
        records.extend(sent.iter().map(|(index, ranges)| notes::note(*id, *index, ranges)));
    }
    if records.is_empty() { Ok(()) } else { notes::write(client, records).await }
}
