//! Carries out what [`IncompleteReplica`] decides for replicas that may lack records, and lists
//! the losses of this broker.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::topic_keys;
use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_cluster::replica::incomplete::{
    FollowerLog, IncompleteAction, IncompleteReplica, POWER_LOSS_WAIT,
};
use milena_protocol::ids::{NodeId, Offset, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_reports::health::ReplicaLosses;
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::status_reads::read_unless_hung;
use milena_runtime::telemetry::names::PartitionName;
use milena_storage::{Log, StorageError};

use super::super::context::PartitionProposal;
use super::super::incomplete_replicas::TrackedReplica;
use super::super::partition::{NextLeader, Partition};
use super::ReplicaManager;
use crate::replicas::disks::pending_changes::Outdated;

/// The pause before a proposal that had no effect is repeated.
const PROPOSAL_INTERVAL: Duration = Duration::from_secs(1);

impl ReplicaManager {
    /// Decides and executes the next action of a possibly incomplete replica under this metadata,
    /// except for taking a role and reporting its directory. Returns `None` once it is complete.
    pub(super) fn step_incomplete(
        &self,
        hosted: &Partition,
        image: &MetadataImage,
        partition: &PartitionImage,
    ) -> Option<IncompleteAction> {
        if partition.leader != NodeId::NONE
            && hosted.completeness().note_leader()
            && !hosted.may_lack_records()
        {
            self.compare_after_power_loss(hosted, partition);
        }
        if !hosted.may_lack_records() {
            return None;
        }
        hosted.completeness().accept_leaders_start();
        let resolver = self.configs.resolver(image);
        let min_isr = resolver.min_in_sync(hosted.topic()).of(partition);
        let (key, own) = (hosted.key(), hosted.completeness().own_log(min_isr));
        let unclean = resolver.topic(hosted.topic(), topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE);
        // A log that a cut has emptied is copied from its source. If its leader withdrew, only
        // replicas that have missed the cut would be left to lead.
        let leads_cut =
            partition.leader == self.node && hosted.is_mirror() && hosted.pending_cut().is_some();
        let now = self.shared.clock().now();
        let mut is_after_power_loss = false;
        let awaits_bucket = hosted.is_unchecked_against_bucket(image, partition.leader_epoch);
        let is_whole_log_lost = own.former_end.unknown_offsets > 0 && hosted.is_blank();
        let mut has_other_copy = false;
        let (action, is_new, is_due, has_reported_loss) = self.incomplete.with(|replicas| {
            let new = || TrackedReplica::new(IncompleteReplica::new(self.node));
            let tracked = replicas.entry(key).or_insert_with(new);
            is_after_power_loss = tracked.machine.is_after_power_loss();
            let action = match leads_cut {
                true => IncompleteAction::Lead,
                false => tracked.machine.decide(image, partition, &own, unclean, now),
            };
            let is_new = tracked.last_action.replace(action.clone()).as_ref() != Some(&action);
            let is_due =
                is_new || tracked.proposed_at.is_none_or(|at| now.since(at) >= PROPOSAL_INTERVAL);
            let has_reported_loss = tracked.has_reported_loss;
            has_other_copy = !tracked.machine.may_lack_every_copy(partition, min_isr);
            match action {
                IncompleteAction::HandOver { .. } if is_due => {
                    (tracked.proposed_at, tracked.has_reported_loss) = (Some(now), true);
                }
                IncompleteAction::Lead if awaits_bucket => {}
                IncompleteAction::Lead | IncompleteAction::Complete => drop(replicas.remove(&key)),
                _ => {}
            }
            (action, is_new, is_due, has_reported_loss)
        });
        let ends_comparison =
            matches!(action, IncompleteAction::HandOver { .. } | IncompleteAction::Lead);
        if is_whole_log_lost && has_other_copy && ends_comparison {
            hosted.completeness().forget_lost_tail();
        }
        if is_new && is_after_power_loss {
            log_action_after_power_loss(hosted, &action);
        } else if is_new {
            log_action(hosted, &action);
        }
        match &action {
            IncompleteAction::HandOver { end_offset, skips_offsets, proposal, .. } if is_due => {
                if !has_reported_loss {
                    let leader = NextLeader::Other { skips_offsets: *skips_offsets };
                    hosted.lost_records().report_loss(*end_offset, leader);
                }
                let (topic_id, index, proposal) = (key.topic_id, key.partition, proposal.clone());
                self.shared.propose(PartitionProposal { topic_id, index, proposal });
            }
            // The bucket may have what the log has lost.
            IncompleteAction::Lead if awaits_bucket => {}
            IncompleteAction::Lead | IncompleteAction::Complete => {
                if action == IncompleteAction::Lead {
                    hosted.completeness().expect_end_before_reboot();
                    if partition.replicas.len() == 1 {
                        hosted.lost_records().salvage_records(WallClock.now());
                    }
                    let end = hosted.completeness().own_log(min_isr).summary.extent.end_offset;
                    hosted.lost_records().report_loss(end, NextLeader::This);
                    hosted
                        .lost_records()
                        .skip_lost_offsets(partition.leader_epoch, WallClock.now());
                }
                hosted.completeness().mark_complete();
                return None;
            }
            _ => {}
        }
        Some(action)
    }

    /// Marks a log of an earlier process as incomplete if the controller has kept it eligible
    /// because of `flush.messages=1`, but the machine went down before that setting took effect.
    pub(super) fn doubt_unsynced_log(
        &self,
        log: &mut Log,
        directory_id: Uuid,
        partition: &PartitionImage,
    ) -> Result<(), StorageError> {
        let is_trusted = log.config().flush_messages == 1
            && partition.replicas.len() > 1
            && partition.leader_recovery_state == 0
            && (partition.isr.contains(&self.node) || partition.elr.contains(&self.node));
        let is_lossy = || {
            let directory = self.directories.find(directory_id);
            directory.is_some_and(|it| it.previous_witness().is_some() && !it.has_kept_records())
        };
        if is_trusted && is_lossy() && !log.has_synced_mark() {
            log.mark_incomplete()?;
        }
        Ok(())
    }

    /// Has the first leader after a restart compare the logs, if its election was unclean.
    fn compare_after_power_loss(&self, hosted: &Partition, partition: &PartitionImage) {
        let now = self.shared.clock().now();
        if let Some(machine) = IncompleteReplica::after_power_loss(self.node, partition, now) {
            hosted.completeness().doubt_log();
            let key = hosted.key();
            self.incomplete.with(|replicas| replicas.insert(key, TrackedReplica::new(machine)));
        }
    }

    /// Whether a replica of this broker may need the logs of its followers.
    pub fn may_compare_logs(&self) -> bool {
        self.incomplete.has_any()
    }

    /// Notes the log of a follower whose fetch was rejected: an incomplete replica that is the
    /// leader in the metadata compares the logs of all replicas. Returns the end of the lost
    /// offsets, if the follower is the successor and has to reserve them.
    pub fn note_rejected_fetch(
        &self,
        key: TopicIdPartition,
        follower: NodeId,
        log: FollowerLog,
    ) -> Option<Offset> {
        let image = self.image.load();
        let partition = image.partition(key.topic_id, key.partition)?;
        let is_current = log.leader_epoch == partition.leader_epoch;
        self.incomplete.with(|replicas| {
            let tracked = replicas.get_mut(&key)?;
            tracked.machine.note_fetch(partition, follower, log);
            match tracked.last_action {
                Some(IncompleteAction::Reserve { successor, end_offset }) => {
                    (successor == follower && is_current).then_some(end_offset)
                }
                _ => None,
            }
        })
    }

    /// Returns once this broker has a replica that may lack records.
    pub async fn has_incomplete(&self) {
        self.incomplete.any().await;
    }

    /// Lets the replicas that may lack records decide again. Blocks.
    pub fn review_incomplete(self: &Arc<Self>) {
        let keys: Vec<_> = self.incomplete.with(|replicas| replicas.keys().copied().collect());
        // After the keys, so that a topic that it lacks is a deleted one.
        let image = self.image();
        for key in keys {
            match image.topic_by_id(key.topic_id) {
                Some(topic) => _ = self.queue(topic.name(), key, Outdated::Completeness),
                None => _ = self.incomplete.with(|replicas| replicas.remove(&key)),
            }
        }
        self.apply_everywhere();
    }

    /// Stops tracking a replica that is complete or gone, and returns whether it is neither.
    pub(super) fn is_still_incomplete(&self, key: TopicIdPartition) -> bool {
        let is_incomplete = self.find(key).is_some_and(|it| it.may_lack_records());
        if !is_incomplete {
            self.incomplete.with(|replicas| replicas.remove(&key));
        }
        is_incomplete
    }

    /// The partitions that have lost records here, or are unavailable because they may have.
    pub fn losses(&self) -> ReplicaLosses {
        let image = self.image();
        let name = |key: &TopicIdPartition| {
            Some(PartitionName(image.topic_by_id(key.topic_id)?.name(), key.partition).to_string())
        };
        let mut losses = ReplicaLosses::default();
        let reports = self.all_directories().flat_map(|directory| {
            let (known, directory) = (directory.known_losses(), directory.clone());
            if known.is_empty() {
                return known;
            }
            read_unless_hung(directory.id(), move || directory.loss_reports()).unwrap_or(known)
        });
        for report in reports {
            let partition = PartitionName(&report.topic, report.partition).to_string();
            let path = report.path.display();
            losses.lost.insert(partition, format!("{} ({path})", report.description));
        }
        self.incomplete.with(|replicas| {
            losses.incomplete = replicas.len();
            for (key, tracked) in replicas.iter() {
                if let Some(IncompleteAction::WaitFor(brokers)) = &tracked.last_action {
                    let brokers = brokers.iter().map(|id| id.0).collect();
                    losses.waiting.extend(name(key).map(|name| (name, brokers)));
                }
            }
        });
        losses
    }
}

/// After a power cut this concerns every partition, so only a handover is a warning.
fn log_action_after_power_loss(partition: &Partition, action: &IncompleteAction) {
    match action {
        IncompleteAction::WaitFor(brokers) => {
            let brokers: Vec<i32> = brokers.iter().map(|id| id.0).collect();
            debug!(
                %partition, ?brokers, timeout_ms = POWER_LOSS_WAIT.as_millis() as u64,
                "unsynced records may be lost: waiting for the logs of these brokers"
            );
        }
        IncompleteAction::HandOver { successor, end_offset, .. } => warn!(
            %partition, successor = successor.0, end_offset = end_offset.0,
            "another replica has more records after the restart of this machine, and takes over"
        ),
        _ => {}
    }
}

fn log_action(partition: &Partition, action: &IncompleteAction) {
    let cause = partition.completeness().incomplete().unwrap_or_default();
    match action {
        IncompleteAction::Follow | IncompleteAction::Reserve { .. } | IncompleteAction::Lead => {}
        IncompleteAction::Withdraw => warn!(
            %partition, %cause,
            "the log may lack records: another replica leads until this one has caught up"
        ),
        IncompleteAction::WaitFor(brokers) => {
            let brokers: Vec<i32> = brokers.iter().map(|id| id.0).collect();
            warn!(
                %partition, %cause, ?brokers,
                "the log may lack records: the partition is unavailable until these brokers have \
                 reported their logs. If one is permanently lost, set \
                 unclean.leader.election.enable=true on the topic"
            );
        }
        IncompleteAction::HandOver { successor, end_offset, .. } => warn!(
            %partition, %cause, successor = successor.0, end_offset = end_offset.0,
            "the log may lack records: the replica with the most complete log takes over"
        ),
        IncompleteAction::Complete => debug!(%partition, "the log has caught up"),
    }
}
