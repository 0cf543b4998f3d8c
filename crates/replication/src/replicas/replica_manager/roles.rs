//! Applies the metadata to this broker's partitions: leads, follows or deletes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use milena_cluster::balance::ledger;
use milena_cluster::controller::directories::DirectoryAssignment;
use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::metadata::image::{MetadataImage, PartitionImage, TopicImage};
use milena_cluster::mirror::role::{MirrorRole, MirrorRoles};
use milena_cluster::replica::PartitionEpochState;
use milena_cluster::replica::follower::LeaderAndEpoch;
use milena_cluster::replica::incomplete::IncompleteAction;
use milena_cluster::replica::sync_duty::is_synced_topic;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_storage::{OpenLogError, StorageError};

use super::super::event_digest::PartitionEvent;
use super::super::log_config::TopicConfig;
use super::super::partition::{Partition, PartitionIdentity};
use super::ReplicaManager;
use crate::replicas::disks::data_directories::OpenedLog;
use crate::replicas::disks::opening_queue::UnopenedLogs;
use crate::replicas::follower::initial_copy;
use crate::replicas::partition::throttle::ThrottledRoles;

/// The fewest threads that open the logs of a directory. With more cores, it gets its share.
const MIN_OPENERS: usize = 2;
static CORES: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
/// The fewest logs that are worth a thread.
const LOGS_PER_OPENER: usize = 8;
/// Beside appends, partitions are retired in steps of at least this many, because each adds an
/// error or a removal to the fetches that replicate other partitions.
const RETIRED_TOGETHER: usize = 256;
/// These two bound the delay of the image.
const MAX_RETIRE_STEPS: usize = 40;
const RETIRE_PAUSE: Duration = Duration::from_millis(5);

/// A partition that this broker hosts, with its metadata.
struct ReplicaAssignment<'a> {
    image: &'a MetadataImage,
    topic: &'a TopicImage,
    index: PartitionIndex,
    partition: &'a PartitionImage,
    config: &'a TopicConfig,
    mirror: MirrorRole,
    /// Whether the replica is older than this process, so that its log should be there.
    is_expected: bool,
    /// The index of the directory that applies it.
    directory: usize,
}

impl ReplicaAssignment<'_> {
    fn key(&self) -> TopicIdPartition {
        TopicIdPartition::new(self.topic.id(), self.index)
    }
}

/// The result of opening a set of logs.
#[derive(Default)]
struct OpenedReplicas {
    partitions: Vec<Arc<Partition>>,
    failed: Vec<TopicIdPartition>,
    deferred: Vec<TopicIdPartition>,
}

/// Whether opening a log may succeed later, once there is space or a descriptor, or its files are
/// back.
fn is_retriable(error: &OpenLogError) -> bool {
    matches!(error, OpenLogError::Storage(error) if error.is_transient())
        || matches!(error, OpenLogError::Io { .. })
}

impl ReplicaManager {
    /// Gives partitions the role that the image has for them here. Opens up to `logs` logs; the
    /// others wait. `are_expected` says that the replicas are older than this process, unless they
    /// were queued as new.
    pub(super) fn apply_roles(
        &self,
        (directory, unopened): (usize, &mut UnopenedLogs),
        image: &MetadataImage,
        partitions: &BTreeMap<Uuid, BTreeSet<PartitionIndex>>,
        logs: usize,
        are_expected: bool,
    ) {
        if partitions.is_empty() {
            return;
        }
        let mut configs: BTreeMap<Uuid, TopicConfig> = BTreeMap::new();
        for topic_id in partitions.keys() {
            if let Some(topic) = image.topic_by_id(*topic_id) {
                configs.insert(*topic_id, self.configs.topic(image, topic.name()));
            }
        }
        let (mut to_open, mut to_remove) = (Vec::new(), Vec::new());
        for (topic_id, indexes) in partitions {
            let (Some(topic), Some(config)) = (image.topic_by_id(*topic_id), configs.get(topic_id))
            else {
                continue;
            };
            let mirrors = MirrorRoles::of(image, *topic_id);
            for index in indexes.iter().copied() {
                let Some(partition) = topic.partition(index) else { continue };
                let is_kept = partition.replicas.contains(&self.node);
                let key = TopicIdPartition::new(*topic_id, index);
                let is_new = unopened.is_new(&key);
                let was_unopened = unopened.remove(&key);
                let is_expected = !is_new && (are_expected || was_unopened);
                let mirror = mirrors.partition(index);
                let assignment = ReplicaAssignment {
                    image,
                    topic,
                    index,
                    partition,
                    config,
                    mirror,
                    is_expected,
                    directory,
                };
                match self.registry.find(topic_id, index) {
                    Some(hosted) if is_kept && self.can_replace_offline_log(&hosted, partition) => {
                        self.close_offline_log(&hosted);
                        to_open.push(ReplicaAssignment { is_expected: true, ..assignment });
                    }
                    Some(hosted) if is_kept => {
                        if !self.apply_role(&hosted, &assignment) {
                            unopened.defer([key]);
                        }
                    }
                    Some(hosted) => to_remove.push(hosted),
                    None if is_kept => {
                        if is_expected && !was_unopened {
                            let named = partition.directory_of(self.node);
                            self.directories.note_expected(assignment.key(), named);
                        }
                        to_open.push(assignment);
                    }
                    None => {
                        self.failed.write().remove(&key);
                        // The review of former replicas sets such a log aside.
                        let storage = &self.directories()[directory];
                        if was_unopened && !storage.must_keep_log(topic.name(), key) {
                            self.queues[directory].removed.add_unopened(topic.name(), key);
                        }
                    }
                }
            }
        }
        to_remove.iter().for_each(|hosted| hosted.notify(PartitionEvent::Deleted));
        self.discard(directory, to_remove);
        if to_open.len() > logs {
            // Coordinators need the internal topics, and an older log whose role has changed may be
            // needed for a failover.
            let is_urgent = |assignment: &ReplicaAssignment<'_>| {
                assignment.topic.is_internal() || assignment.is_expected && !are_expected
            };
            to_open.sort_by_key(|assignment| !is_urgent(assignment));
            let later = to_open.split_off(logs.max(to_open.partition_point(is_urgent)));
            unopened.wait(later.iter().map(ReplicaAssignment::key));
            unopened.mark_new(later.iter().filter(|it| !it.is_expected).map(|it| it.key()));
        }
        let deferred = self.open(&to_open);
        // Otherwise the next attempt would take the missing log for a lost one.
        let new = to_open.iter().filter(|it| !it.is_expected).map(ReplicaAssignment::key);
        let new: BTreeSet<TopicIdPartition> = new.collect();
        unopened.mark_new(deferred.iter().copied().filter(|key| new.contains(key)));
        unopened.defer(deferred);
    }

    /// Leads or follows a partition according to the image. Returns false if that must be retried.
    fn apply_role(&self, hosted: &Arc<Partition>, assignment: &ReplicaAssignment<'_>) -> bool {
        let key = hosted.key();
        let Err(error) = self.try_apply_role(hosted, assignment) else {
            if self.failed.read().contains(&key) {
                self.failed.write().remove(&key);
            }
            return true;
        };
        if !error.is_offline() {
            error!(partition = %hosted, %error, "cannot lead or follow");
        }
        if matches!(error, StorageError::Exhausted { .. }) {
            self.note_exhausted(&error);
        }
        self.failed.write().insert(key);
        !error.is_transient()
    }

    fn try_apply_role(
        &self,
        hosted: &Arc<Partition>,
        assignment: &ReplicaAssignment<'_>,
    ) -> Result<(), StorageError> {
        let ReplicaAssignment { image, topic, index, partition, config, .. } = assignment;
        let (leader, epoch) = (partition.leader, partition.leader_epoch);
        hosted.set_mirror_role(assignment.mirror)?;
        let was_durable = hosted.is_durable();
        hosted.set_replacement(self.is_replacement(partition));
        if was_durable != hosted.is_durable() {
            self.lanes.reassign_lane(hosted);
        }
        hosted.update_synced_mark(partition.replicas.len());
        self.throttle(hosted, config);
        let settings = config.leader(partition);
        let min_in_sync = settings.min_insync_replicas;
        hosted.throttle().copy_pause.apply(partition, self.node, hosted.reader(), min_in_sync);
        let is_paced = partition.adding_replicas.contains(&self.node)
            && ledger::is_own_move(image, topic.id(), *index);
        let was_paced = hosted.throttle().set_paced(is_paced);
        if was_paced && !is_paced {
            self.lanes.wake_throttled(topic.id(), *index);
        }
        let incomplete = self.step_incomplete(hosted, image, partition);
        let is_lost =
            incomplete == Some(IncompleteAction::Withdraw) || hosted.reader().has_failed();
        let directory =
            if is_lost { Uuid::LOST_DIRECTORY } else { hosted.location().announced_directory() };
        if partition.directory_of(self.node) == Some(directory) {
            self.shared.directory_reported(topic.id(), *index);
        } else {
            // For example after a disk was lost: the metadata has the replica in the lost
            // directory, and considers the replica lost too.
            let (topic_id, partition) = (topic.id(), *index);
            self.shared.report_directory(DirectoryAssignment { directory, topic_id, partition });
        }
        let standing =
            (leader == self.node).then(|| PartitionEpochState::of(image, topic.id(), *index));
        let standing = standing.flatten();
        let awaits_bucket = match &incomplete {
            // It leads only after the comparison with the bucket.
            Some(IncompleteAction::Lead) => true,
            // A comparison that has begun ends the wait of its epoch, so it has to take effect.
            Some(_) => hosted.tier().is_awaiting(epoch),
            None => standing.as_ref().is_some_and(|it| Self::must_await_bucket(hosted, image, it)),
        };
        hosted.tier().set_awaited_epoch(awaits_bucket.then_some(epoch));
        if leader != self.node {
            hosted.lost_records().note_other_leader(partition, self.node);
            let is_in_sync = partition.isr.contains(&self.node);
            hosted.throttle().set_in_sync(is_in_sync);
            let is_new = hosted.follow(LeaderAndEpoch { leader, epoch })?;
            if is_in_sync && incomplete.is_none() {
                hosted.note_in_sync(epoch);
            }
            if is_new {
                self.lanes.assign(hosted, leader);
            } else {
                self.lanes.reassign_lane(hosted);
            }
            return Ok(());
        }
        self.lanes.remove(hosted.topic_id(), hosted.index());
        match standing {
            _ if incomplete.is_some() || awaits_bucket => {
                hosted.follow(LeaderAndEpoch { leader: NodeId::NONE, epoch }).map(drop)
            }
            Some(standing) => hosted.lead(standing, settings),
            None => Ok(()),
        }
    }

    /// Notes whether the cluster has a synced topic. Only a change can create the first one.
    pub(super) fn note_synced_topics(
        &self,
        image: &MetadataImage,
        changes: &MetadataChanges,
        is_first: bool,
    ) {
        let (known, resolver) = (&self.shared.has_synced_topic, self.configs.resolver(image));
        let is_synced = |resource| is_synced_topic(&resolver, resource);
        let may_have_ended = known.load(Ordering::Acquire)
            && !(changes.configs.is_empty() && changes.removed_topics.is_empty());
        if is_first || may_have_ended {
            known.store(image.config_resources().any(is_synced), Ordering::Release);
        } else if changes.configs.iter().any(is_synced) {
            known.store(true, Ordering::Release);
        }
    }

    /// Throttles a partition as its topic's configuration says.
    pub(super) fn throttle(&self, partition: &Partition, config: &TopicConfig) {
        let (topic_id, index) = (partition.topic_id(), partition.index());
        let roles = ThrottledRoles {
            as_leader: config.throttled_as_leader.contains(index),
            as_follower: config.throttled_as_follower.contains(index),
        };
        let before = partition.throttle().set_roles(roles);
        // This broker's fetches do not depend on its leader throttle.
        if before.as_follower != roles.as_follower {
            self.lanes.wake_throttled(topic_id, index);
        }
    }

    /// Takes partitions out of service, and queues their logs for deletion.
    pub(super) fn discard(&self, directory: usize, partitions: Vec<Arc<Partition>>) {
        if partitions.is_empty() {
            return;
        }
        let step_size = RETIRED_TOGETHER.max(partitions.len().div_ceil(MAX_RETIRE_STEPS));
        for (number, step) in partitions.chunks(step_size).enumerate() {
            if number > 0 && self.directories()[directory].pacer().is_yielding() {
                self.lanes.announce();
                std::thread::sleep(RETIRE_PAUSE);
            }
            step.iter().for_each(|hosted| self.retire(hosted));
        }
        // Only now, so that they can be fenced if the disk holds up their retirement.
        self.registry.remove(partitions.iter().map(|hosted| hosted.key()));
        self.fetch_sessions.release_retired();
        let image = self.image();
        for hosted in partitions {
            let is_kept =
                image.topic_by_id(hosted.topic_id()).is_some() && !hosted.prepare_removal();
            self.queues[directory].removed.add(hosted, is_kept);
        }
    }

    /// Whether a log is offline on its own, and another replica leads without it. Otherwise it
    /// stays offline, so that an operator can restore its files.
    fn can_replace_offline_log(&self, hosted: &Partition, partition: &PartitionImage) -> bool {
        hosted.reader().has_failed()
            && partition.leader != NodeId::NONE
            && !partition.isr.contains(&self.node)
    }

    /// Closes a log that is offline, to open it again as an incomplete one.
    fn close_offline_log(&self, hosted: &Partition) {
        warn!(partition = %hosted, "opening the offline log again, to fetch what it lost");
        self.registry.remove([hosted.key()]);
        self.retire(hosted);
        self.fetch_sessions.release_retired();
        hosted.completeness().mark_incomplete();
        self.incomplete.with(|replicas| replicas.remove(&hosted.key()));
        if let Some(directory) = self.directories.find(hosted.directory_id()) {
            directory.close_failed_log(hosted.topic(), hosted.index());
        }
    }

    fn retire(&self, hosted: &Partition) {
        self.lanes.remove(hosted.topic_id(), hosted.index());
        hosted.retire();
        if let Some(moving) = self.moves.find(hosted.key()) {
            moving.give_up();
            self.moves.remove(&moving);
        }
    }

    /// Opens logs, in parallel if there are many. Returns those that must be retried.
    fn open(&self, assignments: &[ReplicaAssignment<'_>]) -> Vec<TopicIdPartition> {
        // All before the first is opened, because that rewrites the checkpoints of deleted logs.
        for ReplicaAssignment { topic, index, .. } in assignments {
            let directories = self.directories().iter();
            let conflicting =
                directories.filter_map(|it| it.conflicting_topic(topic.name(), *index));
            for name in conflicting.chain([topic.name().clone()]) {
                let name = (name, *index);
                self.queues.iter().for_each(|it| it.removed.delete(&self.directories, &name));
            }
        }
        let mut opened = OpenedReplicas::default();
        // New logs leave the other cores to appends.
        let yields = |it: &ReplicaAssignment<'_>| {
            !it.is_expected && self.directories()[it.directory].pacer().is_yielding()
        };
        if assignments.len() < MIN_OPENERS * LOGS_PER_OPENER
            || assignments.iter().all(yields)
            || milena_client::simulation::is_active()
        {
            opened = self.open_each(assignments);
        } else {
            let openers = MIN_OPENERS.max(*CORES / self.directories().len());
            std::thread::scope(|scope| {
                let workers: Vec<_> = assignments
                    .chunks(assignments.len().div_ceil(openers).max(LOGS_PER_OPENER))
                    .map(|chunk| scope.spawn(|| self.open_each(chunk)))
                    .collect();
                for worker in workers {
                    let other = worker.join().expect("opening a log does not panic");
                    opened.partitions.extend(other.partitions);
                    opened.failed.extend(other.failed);
                    opened.deferred.extend(other.deferred);
                }
            });
        }
        if let Some(expected) = assignments.iter().find(|assignment| assignment.is_expected) {
            self.directories()[expected.directory].write_outdated_checkpoints();
        }
        let mut failed = self.failed.write();
        for partition in &opened.partitions {
            failed.remove(&partition.key());
        }
        failed.extend(opened.failed);
        drop(failed);
        if !opened.partitions.is_empty() {
            self.registry.insert(opened.partitions.clone());
            // An image that was published meanwhile could not fence them.
            let latest = self.image();
            for partition in &opened.partitions {
                partition.fence_if_outdated(&latest);
                if partition.tier().is_managed() {
                    partition.notify_tiering();
                }
            }
        }
        opened.deferred
    }

    fn open_each(&self, assignments: &[ReplicaAssignment<'_>]) -> OpenedReplicas {
        let mut opened = OpenedReplicas::default();
        for assignment in assignments {
            match self.open_one(assignment) {
                Ok(partition) => opened.partitions.push(partition),
                Err(error) => {
                    self.note_open_failure(assignment.topic.name(), assignment.key(), &error);
                    // A new replica starts in the ISR, where it would hold up all writes.
                    if matches!(&error, OpenLogError::Storage(error) if error.is_transient())
                        && !assignment.is_expected
                        && assignment.partition.isr.len() > 1
                        && assignment.partition.isr.contains(&self.node)
                    {
                        self.report_lost(assignment.key());
                    }
                    opened.failed.push(assignment.key());
                    if is_retriable(&error) {
                        opened.deferred.push(assignment.key());
                    }
                }
            }
        }
        opened
    }

    fn open_one(&self, assignment: &ReplicaAssignment<'_>) -> Result<Arc<Partition>, OpenLogError> {
        let ReplicaAssignment { topic, index, partition, config, .. } = assignment;
        let key = assignment.key();
        let requested = self.requested_directory(topic.name(), key);
        let named = requested.or_else(|| partition.directory_of(self.node));
        let OpenedLog { mut log, directory_id, is_orphan } = self.directories.open_log(
            named,
            (assignment.directory, assignment.image.broker(self.node)),
            (topic.name().as_str(), topic.id(), *index),
            &config.log,
            assignment.is_expected,
            assignment.image,
        )?;
        if partition.replicas.len() == 1 {
            log.expect_end_before_reboot()?;
        }
        if assignment.is_expected {
            self.doubt_unsynced_log(&mut log, directory_id, partition)?;
        }
        let is_added =
            partition.adding_replicas.contains(&self.node) && !partition.isr.contains(&self.node);
        if is_added || log.incomplete().is_some() {
            initial_copy::mark_outdated(&mut log)?;
        }
        let copy = self.directories.find_copy(topic.name(), topic.id(), *index);
        let (topic, topic_id, index) = (topic.name().clone(), topic.id(), *index);
        let identity = PartitionIdentity { topic, topic_id, index, directory_id };
        let hosted = Arc::new(Partition::host(identity, log, Arc::clone(&self.shared)));
        hosted.fence().note_configured(assignment.image.offset());
        hosted.tier().set_switched_off(config.is_switched_off);
        hosted.tier().set_managed(config.uses_remote_tier);
        Self::warn_if_not_tiered(&hosted, config);
        // No leader wrote such an epoch. The other replicas have the records undamaged.
        let has_invalid_epoch = hosted.reader().latest_epoch() > Some(partition.leader_epoch);
        if is_orphan || has_invalid_epoch && partition.replicas.len() > 1 {
            hosted.completeness().mark_incomplete();
        }
        if assignment.is_expected {
            hosted.completeness().note_restart();
        }
        if requested.is_some() {
            self.forget_request(assignment.topic.name(), key);
        }
        // A move was started before the restart.
        if let Some(target) = copy {
            if partition.directory_of(self.node) == Some(target) {
                hosted.location().announce_directory(target);
            }
            hosted.compaction().expect_copy(true);
            self.begin_move(&hosted, target);
        } else if let Some(target) = self.move_targets.find(key) {
            // The move had to wait for its turn, or had just ended.
            match target == directory_id {
                true => self.move_targets.forget(|replica| *replica == key),
                false => self.begin_move(&hosted, target),
            }
        }
        self.try_apply_role(&hosted, assignment)?;
        Ok(hosted)
    }
}
