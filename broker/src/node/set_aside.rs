//! The owner of the stray logs, quarantined files and logs of former replicas on this node. It
//! deletes those that have expired or whose removal the metadata log proves, and reports the others
//! with their sizes.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::configs::TopicTiering;
use milena_cluster::metadata::batch::{decode_control_records, decode_records};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::metadata::removals::{FormerReplica, RemovalSearch};
use milena_protocol::ids::{Offset, Uuid};
use milena_protocol::metadata_record::MetadataRecord;
use milena_protocol::record::run::Batches;
use milena_replication::replicas::planted::DurabilityBug;
use milena_reports::health::SetAsideReport;
use milena_runtime::jobs::{Failure, Job, JobError, JobSpec, Step};
use milena_runtime::system::blocking;
use milena_storage::{LogDirectory, ReadLimit, SetAside};
use parking_lot::Mutex;

use crate::broker::Broker;

/// Keeps the first review out of the way of the start.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The pause while something is reported, so that health notices its deletion soon.
const SHORT_PAUSE: Duration = Duration::from_secs(5);
const LONG_PAUSE: Duration = Duration::from_secs(60);
/// A review lists the files of every log.
const PAUSE_PER_LOG: Duration = Duration::from_millis(10);
const READ_BYTES: usize = 1 << 20;

struct SetAsideReview {
    broker: Arc<Broker>,
    last_known: Option<Offset>,
    /// What the metadata log was searched for in vain.
    unproven: BTreeSet<(PathBuf, Uuid)>,
    /// What this process has failed to delete. It is reported, and tried again at the next start.
    undeletable: BTreeSet<PathBuf>,
}

/// Starts the periodic reviews. `last_known` is the last offset that the metadata log had
/// when this process started, unless it had lost records.
pub(super) fn spawn_job(broker: Arc<Broker>, last_known: Option<Offset>) {
    let jobs = broker.diagnostics.jobs.clone();
    let (unproven, undeletable) = Default::default();
    let review = SetAsideReview { broker, last_known, unproven, undeletable };
    let job = ReviewJob { review: Arc::new(Mutex::new(review)), pause: FIRST_PAUSE };
    jobs.spawn(JobSpec::auxiliary("set-aside review").delayed().without_retries(), Box::new(job));
}

struct ReviewJob {
    review: Arc<Mutex<SetAsideReview>>,
    pause: Duration,
}

impl Job for ReviewJob {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let (review, mut failures) = (Arc::clone(&self.review), Vec::new());
            let reviewed = blocking::spawn(move || (review.lock().run(&mut failures), failures));
            let (pause, failures) = reviewed.await?;
            self.pause = pause;
            JobError::check(failures)
        })
    }

    fn pause(&self) -> Option<Duration> {
        Some(self.pause)
    }
}

impl SetAsideReview {
    /// Reviews all directories, and returns the pause until the next review. Blocks.
    fn run(&mut self, failures: &mut Vec<Failure>) -> Duration {
        let broker = Arc::clone(&self.broker);
        let replicas = &broker.replicas;
        let mut found: Vec<(&Arc<LogDirectory>, SetAside)> = Vec::new();
        replicas.retry_stray_logs();
        for directory in replicas.all_directories().filter(|it| !it.is_offline()) {
            match directory.review_set_aside(broker.metadata.clock().expiry_time()) {
                Ok(listed) => found.extend(listed.into_iter().map(|kept| (directory, kept))),
                Err(error) => {
                    let path = directory.path().display();
                    failures.push(Failure::new(&format!("cannot list {path}: {error}")));
                }
            }
        }
        found.sort_by(|(_, a), (_, b)| {
            (Reverse(a.bytes), &a.path).cmp(&(Reverse(b.bytes), &b.path))
        });
        // Quarantined metadata may have brought a topic or a replica back.
        let is_metadata = |kept: &SetAside| {
            kept.partition.as_ref().is_some_and(|it| it.topic == "__cluster_metadata")
        };
        let doubts_metadata = found.iter().any(|(_, kept)| is_metadata(kept));
        let mut had_former_replicas = false;
        let discarded = replicas.discard_former_replicas(|image, former| {
            had_former_replicas = true;
            if doubts_metadata { Ok(BTreeSet::new()) } else { self.find_reassigned(former, image) }
        });
        failures.extend(discarded.err());
        let proven = match doubts_metadata {
            true => BTreeSet::new(),
            false => self.find_deleted(found.iter().map(|(_, kept)| kept), &replicas.image()),
        };
        let mut reports = Vec::new();
        for (directory, kept) in found {
            let (path, bytes) = (kept.path.display(), kept.bytes);
            if proven.contains(&kept.path) {
                let Err(error) = directory.delete_set_aside(&kept) else {
                    info!(%path, bytes, "deleted the records of a removed topic");
                    continue;
                };
                warn!(%path, %error, "cannot delete the records of a removed topic");
                if error.kind() == std::io::ErrorKind::PermissionDenied {
                    self.undeletable.insert(kept.path.clone());
                }
            }
            let topic = kept.partition.as_ref().map(|partition| partition.topic.to_string());
            let is_stray = kept.is_stray;
            reports.push(SetAsideReport { path: path.to_string(), topic, bytes, is_stray });
        }
        // A log that is opened later may belong to an earlier topic of that name.
        let is_quiet = reports.is_empty() && !had_former_replicas && replicas.waiting_count() == 0;
        *broker.metrics.observed.set_aside.lock() = reports;
        let least = PAUSE_PER_LOG * u32::try_from(replicas.count()).unwrap_or(u32::MAX);
        least.max(if is_quiet { LONG_PAUSE } else { SHORT_PAUSE })
    }

    /// Returns the former replicas whose removal a committed record proves.
    fn find_reassigned(
        &self,
        former: Vec<FormerReplica>,
        image: &MetadataImage,
    ) -> Result<BTreeSet<FormerReplica>, Failure> {
        // The records that the metadata log has lost may have brought a replica back.
        if self.last_known.is_none() {
            return Ok(BTreeSet::new());
        }
        let topics = former.iter().map(|replica| replica.key.topic_id).collect();
        let search = self.search(topics, image)?;
        let is_reassigned = |replica: &FormerReplica| {
            let partition = image.partition(replica.key.topic_id, replica.key.partition);
            partition.is_some_and(|it| search.is_reassigned(*replica, it.leader_epoch))
        };
        Ok(former.into_iter().filter(is_reassigned).collect())
    }

    /// Returns the paths of the topics whose deletion a committed record proves.
    fn find_deleted<'a>(
        &mut self,
        found: impl Iterator<Item = &'a SetAside>,
        image: &MetadataImage,
    ) -> BTreeSet<PathBuf> {
        let candidates: BTreeSet<(PathBuf, Uuid)> = found
            .filter(|it| !self.undeletable.contains(&it.path))
            .filter_map(|it| Some((it.path.clone(), it.topic_id?)))
            .filter(|(_, topic_id)| image.topic_by_id(*topic_id).is_none())
            .collect();
        if candidates.is_subset(&self.unproven) || DurabilityBug::DeletedTopicIsKept.is_planted() {
            return BTreeSet::new();
        }
        let topics = candidates.iter().map(|(_, topic_id)| *topic_id).collect();
        // They stay reported, and the next review searches again.
        let Ok(search) = self.search(topics, image) else { return BTreeSet::new() };
        let (proven, unproven): (Vec<_>, Vec<_>) =
            candidates.into_iter().partition(|(_, topic_id)| search.is_deleted(*topic_id));
        self.unproven = unproven.into_iter().collect();
        proven.into_iter().map(|(path, _)| path).collect()
    }

    fn search(
        &self,
        topics: BTreeSet<Uuid>,
        image: &MetadataImage,
    ) -> Result<RemovalSearch, Failure> {
        let mut search = RemovalSearch::new(self.broker.node_id, topics);
        self.read_log(&mut search, image).map_err(|error| {
            Failure::new(&format!("cannot search the metadata log for removed replicas: {error}"))
        })?;
        Ok(search)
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
                        search.replay(&record);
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
