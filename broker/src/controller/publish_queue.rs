//! Publishes committed metadata on a thread of its own, so that the quorum does not wait while this
//! broker opens the logs of many partitions.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_runtime::system::environment::ThreadingMode;
use milena_runtime::system::tasks;

use super::handle::DecisionReply;
use super::work_queue::{self, WorkReceiver, WorkSender};

/// How long the quorum waits for group settings to take effect. The leader assumes that a node
/// which knows of them also uses them.
const GROUP_SETTINGS_WAIT: Duration = Duration::from_millis(100);

/// Applies a committed image to this broker.
pub type PublishCallback = Box<dyn FnMut(&Arc<MetadataImage>, &MetadataChanges) + Send>;

/// Committed metadata, and the replies that are due once it has taken effect.
#[derive(Default)]
pub(super) struct CommittedUpdate {
    /// The image and its changes, if it is new.
    pub image: Option<(Arc<MetadataImage>, MetadataChanges)>,
    pub responses: Vec<DecisionReply>,
}

/// The publisher thread's queue; `None` if committed metadata is not applied, as in tests.
#[derive(Default)]
pub(super) struct PublishQueue(Option<WorkSender<CommittedUpdate>>);

impl PublishQueue {
    pub fn open(mut publish: PublishCallback, threads: ThreadingMode) -> std::io::Result<Self> {
        let (sender, updates) = work_queue::open(threads);
        match updates {
            WorkReceiver::Thread(updates) => {
                let run =
                    move || updates.into_iter().for_each(|update| apply(update, &mut publish));
                std::thread::Builder::new().name("metadata".into()).spawn(run)?;
            }
            WorkReceiver::Task(mut updates) => drop(tasks::spawn(async move {
                while let Some(update) = updates.recv().await {
                    apply(update, &mut publish);
                }
            })),
        }
        Ok(Self(Some(sender)))
    }

    /// Adds an update. Updates take effect in the order of these calls.
    pub fn push(&self, mut update: CommittedUpdate) {
        if update.image.is_none() && update.responses.is_empty() {
            return;
        }
        let changes = update.image.as_ref().map(|(_, changes)| changes);
        let is_awaited = changes.is_some_and(MetadataChanges::is_only_about_groups);
        match &self.0 {
            // The thread exits only with the process.
            Some(sender @ WorkSender::Thread(_)) if is_awaited => {
                let (done, in_effect) = mpsc::channel();
                update.responses.push(Box::new(move |_| {
                    let _ = done.send(());
                }));
                let _ = sender.send(update);
                let _ = in_effect.recv_timeout(GROUP_SETTINGS_WAIT);
            }
            Some(sender) => {
                let _ = sender.send(update);
            }
            None => update.responses.into_iter().for_each(|reply| reply(Ok(()))),
        }
    }
}

fn apply(update: CommittedUpdate, publish: &mut PublishCallback) {
    let CommittedUpdate { image, responses } = update;
    if let Some((image, changes)) = image {
        publish(&image, &changes);
    }
    responses.into_iter().for_each(|reply| reply(Ok(())));
}
