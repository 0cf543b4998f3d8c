//! A replica that found records missing at startup. It does not lead until it has caught up, or
//! until it is known that no replica has more.
//!
//! | State in the metadata | Action |
//! | --- | --- |
//! | outside the ISR and the ELR | follows, and joins the ISR like any other replica |
//! | in one of them, with other replicas | withdraws: reports its log as lost, and the controller removes it |
//! | the leader, and the only replica in them | rejects clients, and compares all logs using its followers' fetches |
//!
//! If another log is more complete, the leader proposes that replica for the ISR. It is then no
//! longer the only member, so it withdraws and the controller elects the other. This uses only
//! standard Kafka requests, so controllers need no special support. If the leader had offsets that
//! the successor lacks, the successor first has to confirm that it has reserved them.
//!
//! After a power cut no replica is known to be complete, and the controller elects the last known
//! leader. That one compares the logs in the same way, but waits only for a limited time, and hands
//! over only to a log that extends its own. So it never loses more than it would by leading.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::time::Duration;

use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, Uuid};

use super::comparison::{LogSummary, best_log};
use super::proposal::{IsrProposal, ProposalId};
use super::rules::{KafkaReplicaRules, ReplicaRules};
use crate::metadata::batch::DIRECTORIES;
use crate::metadata::image::{MetadataImage, PartitionImage};
use crate::time::MonotonicTime;

/// How long the last known leader waits for the other logs after a power cut.
pub const POWER_LOSS_WAIT: Duration = Duration::from_secs(30);
/// The maximum number of times that a replica with a gap withdraws. A gap that no replica can fill
/// would otherwise move the leadership back and forth forever.
const MAX_WITHDRAWALS_FOR_GAP: u32 = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerLog {
    /// The follower's broker epoch; brokers before KIP-903 send none.
    pub broker_epoch: Option<BrokerEpoch>,
    pub leader_epoch: LeaderEpoch,
    pub summary: LogSummary,
    /// The offset below which it appends no record if it leads next. `None` for Apache Kafka,
    /// which reserves no offsets.
    pub reserved_end: Option<Offset>,
}

#[derive(Clone, Debug)]
pub struct OwnLog {
    pub summary: LogSummary,
    /// Whether it has reached the high watermark of the leader that it follows.
    pub has_caught_up: bool,
    /// Whether records are missing before its end.
    pub has_gap: bool,
    pub former_end: FormerEnd,
}

/// Where a log ended before it lost records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FormerEnd {
    /// An end offset that it is known to have reached.
    pub known: Option<Offset>,
    /// The most offsets that it can have had beyond every known end; 0 if it had none.
    pub unknown_offsets: i64,
    /// The number of replicas that had acknowledged each committed record.
    pub min_isr: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IncompleteAction {
    Follow,
    /// Report the log as lost to the controller, and do not lead.
    Withdraw,
    /// Do not lead: the logs of these replicas are not known yet.
    WaitFor(Vec<NodeId>),
    /// Do not lead, and send this offset to the successor until it has reserved those below it.
    Reserve {
        successor: NodeId,
        /// The end of the offsets that only this replica may have had.
        end_offset: Offset,
    },
    /// Do not lead, and send this proposal to the controller.
    HandOver {
        successor: NodeId,
        /// The end offset of that log.
        end_offset: Offset,
        /// Whether the successor skips lost offsets, and so aborts its open transactions.
        skips_offsets: bool,
        /// The ISR with both replicas.
        proposal: IsrProposal,
    },
    /// No replica has more. Lead with this log; what it lacks is lost.
    Lead,
    /// The log is complete again.
    Complete,
}

/// The logs that a comparison waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AwaitedLogs {
    All,
    Online,
    None,
}

/// A replica whose log may lack committed records, in one run of its broker.
#[derive(Clone, Debug)]
pub struct IncompleteReplica<R = KafkaReplicaRules> {
    node: NodeId,
    /// Whether it has been outside the ISR and the ELR since its broker registered. Until then, its
    /// membership reflects the log that it had before the loss.
    was_excluded: bool,
    is_withdrawing: bool,
    withdrawals: u32,
    followers: BTreeMap<NodeId, FollowerLog>,
    /// When it was elected, if its log is only in doubt because of a power cut.
    elected_at: Option<MonotonicTime>,
    rules: PhantomData<R>,
}

impl<R: ReplicaRules> IncompleteReplica<R> {
    /// A replica on this broker that has seen no metadata yet.
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            was_excluded: false,
            is_withdrawing: false,
            withdrawals: 0,
            followers: BTreeMap::new(),
            elected_at: None,
            rules: PhantomData,
        }
    }

    /// A replica that has to compare the logs because it is the first leader since its broker lost
    /// unsynced records, by an unclean election. `None` if this metadata does not make it one.
    pub fn after_power_loss(
        node: NodeId,
        partition: &PartitionImage,
        now: MonotonicTime,
    ) -> Option<Self> {
        let is_unclean_leader = partition.leader == node && partition.leader_recovery_state != 0;
        (is_unclean_leader && partition.replicas.len() > 1)
            .then(|| Self { elected_at: Some(now), ..Self::new(node) })
    }

    /// Whether its log is only in doubt because of a power cut.
    pub fn is_after_power_loss(&self) -> bool {
        self.elected_at.is_some()
    }

    /// Records a fetch that was rejected because this replica does not serve as the leader.
    pub fn note_fetch(&mut self, partition: &PartitionImage, follower: NodeId, log: FollowerLog) {
        let epochs = |log: &FollowerLog| (log.leader_epoch, log.broker_epoch);
        let is_late = self.followers.get(&follower).is_some_and(|it| epochs(it) > epochs(&log));
        if partition.replicas.contains(&follower) && !is_late {
            self.followers.insert(follower, log);
        }
    }

    /// Whether committed records may be lost if this replica has lost its copy: as many
    /// replicas as acknowledge a record are empty or have not reported their logs.
    pub fn may_lack_every_copy(&self, partition: &PartitionImage, min_isr: usize) -> bool {
        let has_log = |id: &&NodeId| {
            self.followers.get(id).is_some_and(|FollowerLog { summary, .. }| {
                summary.extent.last_epoch.max(summary.followed_epoch) != LeaderEpoch::NONE
            })
        };
        let count = partition.replicas.len();
        count - partition.replicas.iter().filter(has_log).count() >= min_isr.min(count)
    }

    /// Decides by metadata that includes the broker's current registration. With `allows_unclean`
    /// (`unclean.leader.election.enable`) it does not wait for brokers that are down.
    #[must_use]
    pub fn decide(
        &mut self,
        image: &MetadataImage,
        partition: &PartitionImage,
        own: &OwnLog,
        allows_unclean: bool,
        now: MonotonicTime,
    ) -> IncompleteAction {
        let waits_for = match self.elected_at {
            Some(elected_at) if now.since(elected_at) >= POWER_LOSS_WAIT => AwaitedLogs::None,
            _ if allows_unclean => AwaitedLogs::Online,
            _ => AwaitedLogs::All,
        };
        let action = self.action(image, partition, own, waits_for);
        let is_withdrawing = action == IncompleteAction::Withdraw;
        self.withdrawals += u32::from(is_withdrawing && !self.is_withdrawing);
        self.is_withdrawing = is_withdrawing;
        action
    }

    fn action(
        &mut self,
        image: &MetadataImage,
        partition: &PartitionImage,
        own: &OwnLog,
        waits_for: AwaitedLogs,
    ) -> IncompleteAction {
        let is_electable = |id: &NodeId| partition.isr.contains(id) || partition.elr.contains(id);
        if !is_electable(&self.node) {
            self.was_excluded = true;
            return IncompleteAction::Follow;
        }
        let has_others = partition.replicas.iter().any(|id| *id != self.node && is_electable(id));
        let is_lost = partition.directory_of(self.node) == Some(Uuid::LOST_DIRECTORY);
        if has_others && is_lost && !partition.isr.contains(&self.node) {
            // Apache Kafka's controller leaves a lost replica in the ELR, but does not elect it.
            // When it next joins the ISR, that reflects its current log.
            self.was_excluded = true;
            return IncompleteAction::Withdraw;
        }
        let is_damaged = own.has_gap || own.summary.extent.last_epoch > partition.leader_epoch;
        let has_gap = is_damaged && self.withdrawals < MAX_WITHDRAWALS_FOR_GAP;
        if self.was_excluded && own.has_caught_up && !has_gap {
            return IncompleteAction::Complete;
        }
        let is_leader = partition.leader == self.node;
        if image.metadata_version() < DIRECTORIES {
            // A lost log cannot be reported to the controller.
            return if is_leader { IncompleteAction::Lead } else { IncompleteAction::Follow };
        }
        if has_others && (is_leader || !self.was_excluded) {
            IncompleteAction::Withdraw
        } else if is_leader {
            self.compare_logs(image, partition, own, has_gap, waits_for)
        } else {
            IncompleteAction::Follow
        }
    }

    /// Returns the logs that were reported in this leader epoch, and the replicas to wait for.
    fn reported_logs(
        &self,
        image: &MetadataImage,
        partition: &PartitionImage,
        waits_for: AwaitedLogs,
    ) -> (Vec<(NodeId, BrokerEpoch, LogSummary)>, Vec<NodeId>) {
        let (mut reported, mut unknown) = (Vec::new(), Vec::new());
        for id in partition.replicas.iter().copied().filter(|id| *id != self.node) {
            // A broker that was unregistered does not come back.
            let Some(broker) = image.broker(id) else { continue };
            let is_current = |log: &&FollowerLog| {
                log.leader_epoch == partition.leader_epoch
                    && log.broker_epoch.is_none_or(|epoch| epoch == broker.epoch)
            };
            let directory = partition.directory_of(id);
            let is_online = broker.is_active()
                && directory.is_none_or(|directory| broker.has_online_directory(directory));
            match self.followers.get(&id).filter(is_current) {
                _ if waits_for != AwaitedLogs::All && !is_online => {}
                Some(log) => {
                    reported.push((id, broker.epoch, log.summary.up_to_epoch(log.leader_epoch)));
                }
                None if waits_for == AwaitedLogs::None => {}
                None => unknown.push(id),
            }
        }
        (reported, unknown)
    }

    fn compare_logs(
        &self,
        image: &MetadataImage,
        partition: &PartitionImage,
        own: &OwnLog,
        has_gap: bool,
        waits_for: AwaitedLogs,
    ) -> IncompleteAction {
        let (former_end, own) = (own.former_end, own.summary.up_to_epoch(partition.leader_epoch));
        let (mut reported, unknown) = self.reported_logs(image, partition, waits_for);
        if !R::has_compared_enough(unknown.len(), !reported.is_empty()) {
            return IncompleteAction::WaitFor(unknown);
        }
        if self.is_after_power_loss() {
            reported.retain(|(.., log)| {
                log.extent > own.extent
                    && R::yields_after_power_loss(log.extends(&own) == Some(true))
            });
        }
        let own_candidate = (!self.is_after_power_loss()).then_some(&own);
        let logs: Vec<_> = reported.iter().map(|(.., log)| log).chain(own_candidate).collect();
        let best = best_log::<R>(&logs).filter(|best| *best != own.extent || has_gap);
        let found = reported.iter().find(|(.., log)| Some(log.extent) == best);
        let Some(&(successor, broker_epoch, LogSummary { extent, .. })) = found else {
            return IncompleteAction::Lead;
        };
        if !image.broker(successor).is_some_and(|broker| broker.is_active()) {
            return IncompleteAction::WaitFor(vec![successor]);
        }
        let reserved = self.followers.get(&successor).and_then(|log| log.reserved_end);
        let skip = self.lost_end(partition, former_end, extent.end_offset).zip(reserved);
        if let Some((end_offset, _)) = skip.filter(|(lost_end, reserved)| reserved < lost_end) {
            return IncompleteAction::Reserve { successor, end_offset };
        }
        let own_epoch = image.broker(self.node).map(|broker| broker.epoch);
        let proposal = IsrProposal {
            // Ensures that no leader of this epoch mistakes the response for one to its own
            // proposal.
            id: ProposalId { leader_epoch: partition.leader_epoch, attempt: u64::MAX },
            partition_epoch: partition.partition_epoch,
            isr: vec![(self.node, own_epoch), (successor, Some(broker_epoch))],
            is_recovering: false,
        };
        let (end_offset, skips_offsets) = (extent.end_offset, skip.is_some());
        IncompleteAction::HandOver { successor, end_offset, skips_offsets, proposal }
    }

    /// Returns the end of the offsets that this replica may have had beyond the best log.
    fn lost_end(
        &self,
        partition: &PartitionImage,
        former: FormerEnd,
        best_end: Offset,
    ) -> Option<Offset> {
        // Consumers have read only committed records, and another replica may have them all.
        let is_unknown = self.may_lack_every_copy(partition, former.min_isr);
        let unknown = if is_unknown { former.unknown_offsets } else { 0 };
        let known = former.known.map_or(best_end, |known| known.max(best_end));
        Some(Offset(known.0.saturating_add(unknown))).filter(|end| *end > best_end)
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::metadata_record::FeatureLevelRecord;

    use super::*;
    use crate::configs::StaticValues;
    use crate::controller::Controller;
    use crate::metadata::image::METADATA_VERSION;
    use crate::replica::comparison::LogExtent;

    #[test]
    fn a_lost_replica_that_kafka_keeps_in_the_elr_is_complete_once_it_has_joined_the_isr() {
        let (own, leader) = (NodeId(1), NodeId(2));
        let mut controller = Controller::new(leader, StaticValues::new(), MetadataImage::default());
        let name = METADATA_VERSION.into();
        let level = FeatureLevelRecord { name, feature_level: DIRECTORIES };
        let base = controller.image().offset().plus(1);
        controller.replay(base, LeaderEpoch(1), &[level.into()]).unwrap();
        let eligible = PartitionImage {
            replicas: vec![own, leader],
            directories: vec![Uuid::LOST_DIRECTORY, Uuid::from_u128(2 << 64)],
            isr: vec![leader],
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            elr: vec![own],
            last_known_elr: Vec::new(),
            leader,
            leader_epoch: LeaderEpoch(1),
            partition_epoch: 1,
            leader_recovery_state: 0,
        };
        let joined = PartitionImage { isr: vec![leader, own], elr: Vec::new(), ..eligible.clone() };
        let extent = LogExtent { last_epoch: LeaderEpoch(1), end_offset: Offset(10) };
        let (followed_epoch, high_watermark) = (LeaderEpoch(1), Offset(10));
        let summary = LogSummary { extent, followed_epoch, high_watermark, epochs: Vec::new() };
        let former_end = FormerEnd::default();
        let log = OwnLog { summary, has_caught_up: true, has_gap: false, former_end };
        let mut replica: IncompleteReplica = IncompleteReplica::new(own);
        let actions = [&eligible, &eligible, &joined].map(|partition| {
            replica.decide(controller.image(), partition, &log, false, MonotonicTime(0))
        });
        let expected =
            [IncompleteAction::Withdraw, IncompleteAction::Withdraw, IncompleteAction::Complete];
        assert_eq!(actions, expected);
    }
}
