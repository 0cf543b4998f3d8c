//! Finishes a restore with the notes that say which dead letters were sent back: it writes the
//! saved ones, and then searches the records for the rest.
//!
//! A letter without its note would be sent twice, so this never gives up. The plan stays until
//! every topic is searched, and its name says whether the saved notes are written.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use milena_client::ClientError;
use milena_client::client::Client;
use milena_client::dead_letters::{notes, recovery};
use milena_cluster::configs::broker_keys;
use milena_cluster::configs::topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE;
use milena_cluster::tier::SavedOffset;
use milena_protocol::codec::Text;
use milena_protocol::ids::{Timestamp, Uuid};
use milena_runtime::jobs::{Failure, Job, JobError, JobSpec, Step};
use milena_runtime::system::{blocking, private_file};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::letter_notes::{connect, has_notes};
use super::restore::{NOTES_FILE_NAME, about_file, read_plan, sync_directory, sync_partitions};
use crate::broker::Broker;

/// The name of the plan once only the search is left.
const SEARCH_FILE_NAME: &str = "restore-search";
/// A topic that cannot be read must not hold up the others.
const CONCURRENT_SEARCHES: usize = 8;

/// Restores the notes, for which the node must serve its own client. It returns early if that takes
/// long, and the work goes on. The backup must start afterwards, or it would save their absence.
///
/// # Errors
/// When the data directory fails.
pub async fn restore_letter_notes(broker: &Arc<Broker>) -> Result<(), String> {
    let directory = &broker.config.metadata_log_dir;
    let path = directory.join(NOTES_FILE_NAME);
    let (saved, since) = match read_plan(&path)? {
        Some(mut plan) => {
            plan.share_offsets.retain(SavedOffset::is_letter_note);
            // The saved metadata can be older than the topic of the notes.
            let may_have_notes = !plan.share_offsets.is_empty()
                || has_notes(&broker.metadata.image())
                || !letter_topics(broker, |_| false).is_empty();
            if !plan.cluster.metadata.has_letter_notes() || !may_have_notes {
                let removed = private_file::remove(&path).and_then(|()| sync_directory(broker));
                return removed.map_err(|error| about_file(&path, &error));
            }
            (Some(plan.share_offsets), plan.noted_at)
        }
        None => match read_plan(&directory.join(SEARCH_FILE_NAME))? {
            Some(plan) => (None, plan.noted_at),
            None => return Ok(()),
        },
    };
    let ((done, finished), searched) = (oneshot::channel(), BTreeSet::new());
    let job = NoteRestore { broker: broker.clone(), saved, since, searched, done: Some(done) };
    broker.diagnostics.jobs.spawn(JobSpec::essential("restore of dead letters"), Box::new(job));
    if timeout(broker.config.get(broker_keys::REQUEST_TIMEOUT_MS), finished).await.is_err() {
        warn!("still searching for the dead letters that were sent back; send none back meanwhile");
    }
    Ok(())
}

struct NoteRestore {
    broker: Arc<Broker>,
    /// `None` once they are written.
    saved: Option<Vec<SavedOffset>>,
    /// A time as of which those are complete.
    since: Option<Timestamp>,
    searched: BTreeSet<Text>,
    /// Dropped when everything is restored.
    done: Option<oneshot::Sender<()>>,
}

impl Job for NoteRestore {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.restore())
    }
}

impl NoteRestore {
    async fn restore(&mut self) -> Result<(), JobError> {
        if self.done.is_none() {
            return Ok(());
        }
        let client = connect(&self.broker).await.map_err(|error| Failure::new(&error))?;
        if let Some(saved) = &self.saved {
            write_saved(&client, saved).await.map_err(|error| Failure::new(&error))?;
            self.advance_plan(NOTES_FILE_NAME, Some(SEARCH_FILE_NAME)).await?;
            self.saved = None;
        }
        self.search(&client).await?;
        self.advance_plan(SEARCH_FILE_NAME, None).await?;
        info!("restored which dead letters were sent back");
        self.done = None;
        Ok(())
    }

    async fn search(&mut self, client: &Client) -> Result<(), JobError> {
        let noted = notes::read_all(client, &notes::consumer_options()).await;
        let noted = noted.map_err(|error| Failure::new(&error))?;
        let (topics, since) =
            (letter_topics(&self.broker, |id| noted.contains_key(&id)), self.since);
        let mut searches = Vec::new();
        for name in &topics - &self.searched {
            searches.push(async move { (recovery::note_resent(client, &name, since).await, name) });
        }
        let mut results = stream::iter(searches).buffer_unordered(CONCURRENT_SEARCHES);
        let mut failures = Vec::new();
        while let Some((result, name)) = results.next().await {
            match result {
                Ok(()) => _ = self.searched.insert(name),
                Err(error) => failures.push(Failure::of_topic(&name, &error)),
            }
        }
        JobError::check(failures)
    }

    /// Renames or removes the plan, once the notes are on the disk.
    async fn advance_plan(&self, from: &str, to: Option<&str>) -> Result<(), JobError> {
        sync_partitions(&self.broker).await.map_err(|error| Failure::new(&error))?;
        let (broker, directory) = (self.broker.clone(), &self.broker.config.metadata_log_dir);
        let (from, to) = (directory.join(from), to.map(|name| directory.join(name)));
        let advancing = blocking::spawn(move || {
            let advanced = match to {
                // An earlier attempt may have failed only in the sync.
                _ if !from.exists() => Ok(()),
                Some(to) => std::fs::rename(&from, to),
                None => private_file::remove(&from),
            };
            advanced.and_then(|()| sync_directory(&broker)).map_err(|it| about_file(&from, &it))
        });
        Ok(advancing.await?.map_err(|error| Failure::new(&error))?)
    }
}

/// The topics that take the dead letters of share groups, or have notes.
fn letter_topics(broker: &Broker, is_noted: impl Fn(Uuid) -> bool) -> BTreeSet<Text> {
    let image = broker.metadata.image_owned();
    let resolver = broker.resolver(&image);
    let takes_letters = |name| resolver.topic(name, ERRORS_DEADLETTERQUEUE_GROUP_ENABLE);
    let topics = image.topics().filter(|it| is_noted(it.id()) || takes_letters(it.name()));
    topics.map(|it| it.name().clone()).collect()
}

async fn write_saved(client: &Client, saved: &[SavedOffset]) -> Result<(), ClientError> {
    // If the notes' own topic is tiered, it can be ahead of the records.
    let mut all = notes::read_all(client, &notes::consumer_options()).await?;
    all.values_mut().flat_map(|sent| sent.values_mut()).for_each(|it| *it = Default::default());
    for note in saved {
        let ranges = note.finished.iter().map(|it| (it.first, it.end)).collect();
        all.entry(note.topic_id).or_default().insert(note.partition, ranges);
    }
    let mut records = Vec::new();
    for (id, sent) in &all {
        records.extend(sent.iter().map(|(index, ranges)| notes::note(*id, *index, ranges)));
    }
    if records.is_empty() { Ok(()) } else { notes::write(client, records).await }
}
