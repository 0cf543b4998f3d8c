//! The owner of the stray logs and quarantined files on this node. It deletes those that have
//! expired or whose removal the metadata log proves, and reports the others with their sizes.

use std::cmp::Reverse;
use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_base::collections::OrdSet;
use milena_base::sort::StableSort;
use milena_cluster::configs::TopicTiering;
use milena_cluster::metadata::batch::{decode_control_records, decode_records};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::metadata::removals::RemovalSearch;
use milena_protocol::ids::{Offset, Uuid};
use milena_protocol::metadata_record::MetadataRecord;
use milena_protocol::partition::TopicIdPartition;
use milena_protocol::record::run::Batches;
use milena_replication::replicas::planted::DurabilityBug;
use milena_reports::health::SetAsideReport;
use milena_runtime::system::blocking;
use milena_storage::{LogDirectory, ReadLimit, SetAside};
use tokio::time::sleep;

use crate::broker::Broker;

/// Keeps the first review out of the way of the start.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The pause while something is reported, so that health notices its deletion soon.
const SHORT_PAUSE: Duration = Duration::from_secs(5);
const LONG_PAUSE: Duration = Duration::from_secs(60);
/// A review lists the files of every log.
const PAUSE_PER_LOG: Duration = Duration::from_millis(10);
const READ_BYTES: usize = 1 << 20;

/// The kind of record that would allow a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Removal {
    OfTopic(Uuid),
    OfReplica(TopicIdPartition),
}

impl Removal {
    fn topic_id(self) -> Uuid {
        match self {
            Self::OfTopic(topic_id) => topic_id,
            Self::OfReplica(replica) => replica.topic_id,
        }
    }
}

struct SetAsideReview {
    broker: Arc<Broker>,
    last_known: Option<Offset>,
    /// What the metadata log was searched for in vain.
    unproven: OrdSet<(PathBuf, Removal)>,
    /// What this process has failed to delete. It is reported, and tried again at the next start.
    undeletable: OrdSet<PathBuf>,
}

/// Runs until the runtime shuts down. `last_known` is the last offset that the metadata log had
/// when this process started, unless it had lost records. The first review uses `at_start`, because
/// a replica that returns during the pause would hide that its old log was removed.
pub(super) async fn review_set_aside(
    broker: Arc<Broker>,
    last_known: Option<Offset>,
    at_start: Arc<MetadataImage>,
) {
    let (unproven, undeletable) = Default::default();
    let mut review = SetAsideReview { broker, last_known, unproven, undeletable };
    let (mut pause, mut at_start) = (FIRST_PAUSE, Some(at_start));
    loop {
        sleep(pause).await;
        let at_start = at_start.take();
        let reviewed = blocking::spawn(move || (review.run(at_start), review));
        let Ok(next) = reviewed.await else { return };
        (pause, review) = next;
    }
}

impl SetAsideReview {
    /// Reviews all directories against `image`, or else the current one. Returns the pause until
    /// the next review. Blocks.
    fn run(&mut self, image: Option<Arc<MetadataImage>>) -> Duration {
        let broker = Arc::clone(&self.broker);
        let replicas = &broker.replicas;
        let mut found: Vec<(&Arc<LogDirectory>, SetAside)> = Vec::new();
        replicas.retry_stray_logs();
        for directory in replicas.all_directories().filter(|it| !it.is_offline()) {
            match directory.review_set_aside(broker.clock.now()) {
                Ok(listed) => found.extend(listed.into_iter().map(|kept| (directory, kept))),
                Err(error) => debug!(%error, "cannot list what was set aside"),
            }
        }
        found.stable_sort_by(|(_, a), (_, b)| {
            (Reverse(a.bytes), &a.path).cmp(&(Reverse(b.bytes), &b.path))
        });
        // Quarantined metadata may have brought a topic or a replica back.
        let is_metadata = |kept: &SetAside| {
            kept.partition.as_ref().is_some_and(|it| it.topic == "__cluster_metadata")
        };
        let image = image.unwrap_or_else(|| broker.metadata.image_owned());
        let proven = match found.iter().any(|(_, kept)| is_metadata(kept)) {
            true => OrdSet::new(),
            false => self.find_proven(found.iter().map(|(_, kept)| kept), &image),
        };
        let mut reports = Vec::new();
        for (directory, kept) in found {
            let (path, bytes) = (kept.path.display(), kept.bytes);
            if proven.contains(&kept.path) {
                let Err(error) = directory.delete_set_aside(&kept) else {
                    info!(%path, bytes, "deleted the records of a removed topic or replica");
                    continue;
                };
                warn!(%path, %error, "cannot delete the records of a removed topic or replica");
                if error.kind() == std::io::ErrorKind::PermissionDenied {
                    self.undeletable.insert(kept.path.clone());
                }
            }
            let topic = kept.partition.as_ref().map(|partition| partition.topic.to_string());
            let is_stray = kept.is_stray;
            reports.push(SetAsideReport { path: path.to_string(), topic, bytes, is_stray });
        }
        // A log that is opened later may belong to an earlier topic of that name.
        let is_quiet = reports.is_empty() && replicas.waiting_count() == 0;
        *broker.metrics.observed.set_aside.lock() = reports;
        let least = PAUSE_PER_LOG * u32::try_from(replicas.count()).unwrap_or(u32::MAX);
        least.max(if is_quiet { LONG_PAUSE } else { SHORT_PAUSE })
    }

    /// Returns the paths whose removal a committed record proves.
    fn find_proven<'a>(
        &mut self,
        found: impl Iterator<Item = &'a SetAside>,
        image: &MetadataImage,
    ) -> OrdSet<PathBuf> {
        let found = found.filter(|it| !self.undeletable.contains(&it.path));
        let candidates =
            found.filter_map(|it| Some((it.path.clone(), self.removal_of(it, image)?)));
        let candidates: OrdSet<(PathBuf, Removal)> = candidates.collect();
        if candidates.is_subset(&self.unproven) || DurabilityBug::DeletedTopicIsKept.is_planted() {
            return OrdSet::new();
        }
        let topics = candidates.iter().map(|(_, removal)| removal.topic_id()).collect();
        let mut search = RemovalSearch::new(self.broker.node_id, topics);
        if let Err(error) = self.read_log(&mut search, image) {
            debug!(%error, "cannot search the metadata log for removed topics");
            return OrdSet::new();
        }
        let is_proven = |removal: Removal| match removal {
            Removal::OfTopic(topic_id) => search.is_deleted(topic_id),
            Removal::OfReplica(replica) => {
                self.last_known.is_some_and(|known| search.is_reassigned(replica, known))
            }
        };
        let (proven, unproven): (Vec<_>, Vec<_>) =
            candidates.into_iter().partition(|(_, removal)| is_proven(*removal));
        self.unproven = unproven.into_iter().collect();
        proven.into_iter().map(|(path, _)| path).collect()
    }

    /// The removal that would explain why the image does not have it on this node.
    fn removal_of(&self, kept: &SetAside, image: &MetadataImage) -> Option<Removal> {
        let topic_id = kept.topic_id?;
        let Some(topic) = image.topic_by_id(topic_id) else {
            return Some(Removal::OfTopic(topic_id));
        };
        // An older stray log was not the replica that a reassignment has copied.
        let index = kept.partition.as_ref().filter(|_| kept.is_recent)?.partition;
        let is_hosted = topic.partition(index)?.replicas.contains(&self.broker.node_id);
        (!is_hosted).then_some(Removal::OfReplica(TopicIdPartition::new(topic_id, index)))
    }

    /// Replays what is retained of the metadata log up to a committed image.
    fn read_log(
        &self,
        search: &mut RemovalSearch,
        image: &MetadataImage,
    ) -> Result<(), Box<dyn Error>> {
        let end = image.offset().plus(1);
        // A topic returns from the bucket with its id, and the metadata may have lost that. So a
        // deletion that this node knew of may be older than its log.
        let may_be_undone = |offset| {
            TopicTiering::has_bucket(image) && self.last_known.is_none_or(|known| offset <= known)
        };
        let log = self.broker.controllers.local.metadata_log().ok_or("there is no log")?;
        let mut next = log.offsets().log_start_offset;
        while next < end {
            let (from, read) = (next, log.read(next, ReadLimit::new(end, READ_BYTES))?);
            let records = Bytes::copy_from_slice(&read.records);
            for batch in Batches::new(&records) {
                for (_, record) in decode_control_records(&batch)? {
                    search.replay_control(&record);
                }
                for (index, record) in (0..).zip(decode_records(&batch)?) {
                    let offset = batch.base_offset().plus(index);
                    if !(matches!(record, MetadataRecord::RemoveTopic(_)) && may_be_undone(offset))
                    {
                        search.replay(offset, &record);
                    }
                }
                next = batch.next_offset();
            }
            if next <= from {
                return Err(format!("no batch at offset {from}").into());
            }
        }
        Ok(())
    }
}
