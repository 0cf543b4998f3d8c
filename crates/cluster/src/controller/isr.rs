//! AlterPartition: a leader proposes an ISR and the controller decides (KIP-497, KIP-841, KIP-903).
//!
//! A proposal includes the epochs that the leader knows: its own broker epoch, the partition's
//! leader epoch and partition epoch, and the broker epoch of each replica. If any of them is stale,
//! the proposal is rejected, so a replica that has since restarted cannot rejoin the ISR unnoticed.

use std::collections::BTreeSet;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionIndex, Uuid};
use milena_protocol::metadata_record::{MetadataRecord, PartitionChangeRecord, PartitionRecord};

use super::elections::{PartitionTarget, change};
use super::features::ELIGIBLE_LEADERS;
use super::machine::{Controller, ControllerDecision, ControllerError};
use crate::eligibility::{Duty, Verdict};
use crate::metadata::image::{PartitionImage, TopicImage};
use crate::mirror::epochs::MAX_SOURCE_EPOCH;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChange {
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the proposal is based on.
    pub partition_epoch: i32,
    /// The proposed ISR, each replica with its broker epoch if the proposer knows it.
    pub isr: Vec<(NodeId, Option<BrokerEpoch>)>,
    pub is_recovering: bool,
    /// If it is above `leader_epoch`, the leader continues in it, and the ISR stays.
    pub min_leader_epoch: LeaderEpoch,
}

/// A partition's state after a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderAndIsr {
    pub leader: NodeId,
    pub leader_epoch: LeaderEpoch,
    pub isr: Vec<NodeId>,
    /// 1 while the leader is recovering, else 0.
    pub leader_recovery_state: i8,
    /// The partition epoch, which the next proposal has to name.
    pub partition_epoch: i32,
}

impl From<&PartitionImage> for LeaderAndIsr {
    fn from(partition: &PartitionImage) -> Self {
        Self {
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            isr: partition.isr.clone(),
            leader_recovery_state: partition.leader_recovery_state,
            partition_epoch: partition.partition_epoch,
        }
    }
}

/// The result of each proposal, in order.
pub type AlterPartitionOutcome = Vec<Result<LeaderAndIsr, ControllerError>>;

impl Controller {
    /// Handles a broker's proposals for partitions that it leads. If the broker epoch is stale, the
    /// whole request is rejected with STALE_BROKER_EPOCH.
    pub fn alter_partitions(
        &self,
        broker: NodeId,
        broker_epoch: BrokerEpoch,
        changes: &[IsrChange],
    ) -> ControllerDecision<Result<AlterPartitionOutcome, ControllerError>> {
        let mut records = Vec::new();
        if let Err(error) = self.registered(broker, broker_epoch) {
            return ControllerDecision { records, response: Err(error) };
        }
        let mut seen = BTreeSet::new();
        let response = changes
            .iter()
            .map(|wanted| {
                if !seen.insert((wanted.topic_id, wanted.partition)) {
                    let message = "the request contains the partition twice";
                    return Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message));
                }
                let (topic, partition) = self.check_isr_change(broker, wanted)?;
                if wanted.min_leader_epoch > partition.leader_epoch {
                    let leader_epoch = wanted.min_leader_epoch;
                    records.push(raised(topic, wanted.partition, partition, leader_epoch));
                    let partition_epoch = partition.partition_epoch + 1;
                    return Ok(LeaderAndIsr { leader_epoch, partition_epoch, ..partition.into() });
                }
                let target = self.isr_target(topic, partition, wanted);
                let changed = change(topic, wanted.partition, partition, &target);
                let renewed = || renewed(topic, wanted.partition, partition);
                let record = self.completed(changed.unwrap_or_else(renewed));
                let altered = altered(broker, partition, &record);
                records.push(record);
                altered
            })
            .collect();
        ControllerDecision { records, response: Ok(response) }
    }

    fn check_isr_change(
        &self,
        broker: NodeId,
        wanted: &IsrChange,
    ) -> Result<(&TopicImage, &PartitionImage), ControllerError> {
        let topic = self.image.topic_by_id(wanted.topic_id).ok_or_else(|| {
            ControllerError::new(ErrorCode::UNKNOWN_TOPIC_ID, "no topic has this id")
        })?;
        let partition = topic.partition(wanted.partition).ok_or_else(|| {
            let message = format!("partition {}-{} does not exist", topic.name(), wanted.partition);
            ControllerError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message)
        })?;
        check_epochs(broker, partition, wanted)?;
        check_members(broker, partition, wanted)?;
        self.check_eligible(topic, partition, wanted)?;
        Ok((topic, partition))
    }

    /// Checks that replicas that join the ISR are active and have not restarted since the leader
    /// saw them (KIP-841, KIP-903), and are not held.
    fn check_eligible(
        &self,
        topic: &TopicImage,
        partition: &PartitionImage,
        wanted: &IsrChange,
    ) -> Result<(), ControllerError> {
        // A rejection would keep out a healthy replica that joins together with a held one. The
        // held broker's next heartbeat removes it again.
        let joining =
            || wanted.isr.iter().map(|(id, _)| id).filter(|id| !partition.isr.contains(id));
        let min_in_sync = self.min_insync_replicas(topic, partition);
        let reject =
            |message: String| Err(ControllerError::new(ErrorCode::INELIGIBLE_REPLICA, message));
        for (id, epoch) in &wanted.isr {
            let others = if joining().eq([id]) { wanted.isr.len() - 1 } else { 0 };
            let duty = Duty::StayInSync { others, min_in_sync };
            if let Verdict::Unfit(condition) = self.verdict(partition, *id, duty) {
                return reject(format!("broker {id} {condition}"));
            }
            if epoch.is_some_and(|epoch| self.registered(*id, epoch).is_err()) {
                return reject(format!("broker {id} has registered again"));
            }
        }
        Ok(())
    }

    /// The new state of the partition. Replicas that leave an ISR below `min.insync.replicas` stay
    /// eligible (KIP-966).
    fn isr_target(
        &self,
        topic: &TopicImage,
        partition: &PartitionImage,
        wanted: &IsrChange,
    ) -> PartitionTarget {
        // In assignment order, so that equal ISRs compare as equal.
        let is_wanted = |id: &NodeId| wanted.isr.iter().any(|(wanted, _)| wanted == id);
        let isr: Vec<NodeId> = partition.replicas.iter().copied().filter(is_wanted).collect();
        assert!(isr.contains(&partition.leader), "an ISR without the leader is accepted");
        let is_same =
            isr.len() == partition.isr.len() && partition.isr.iter().all(|id| isr.contains(id));
        let isr = if is_same { partition.isr.clone() } else { isr };
        let with_elr = self.image.feature(ELIGIBLE_LEADERS) > 0;
        let mut elr = Vec::new();
        if with_elr && isr.len() < self.min_insync_replicas(topic, partition) {
            let before = partition.elr.iter().chain(&partition.isr).copied();
            for id in before.filter(|id| !isr.contains(id)) {
                if !elr.contains(&id) {
                    elr.push(id);
                }
            }
        }
        let leader = partition.leader;
        let recovers = partition.leader_recovery_state != 0 && !wanted.is_recovering;
        PartitionTarget { isr, elr, leader, is_unclean: false, recovers, is_renewed: false }
    }
}

/// Rejects a proposal whose epochs are stale, or newer than this controller knows.
fn check_epochs(
    broker: NodeId,
    partition: &PartitionImage,
    wanted: &IsrChange,
) -> Result<(), ControllerError> {
    let reject = |code, message: &str| Err(ControllerError::new(code, message));
    if wanted.leader_epoch > partition.leader_epoch
        || wanted.partition_epoch > partition.partition_epoch
    {
        return reject(
            ErrorCode::NOT_CONTROLLER,
            "the proposal has a newer epoch than this controller",
        );
    }
    if wanted.leader_epoch < partition.leader_epoch {
        return reject(ErrorCode::FENCED_LEADER_EPOCH, "a newer leader epoch has started");
    }
    if broker != partition.leader {
        return reject(ErrorCode::INVALID_REQUEST, "only the leader can propose an ISR");
    }
    if wanted.min_leader_epoch > MAX_SOURCE_EPOCH {
        return reject(ErrorCode::INVALID_REQUEST, "the leader epoch would soon overflow");
    }
    if wanted.partition_epoch < partition.partition_epoch {
        return reject(
            ErrorCode::INVALID_UPDATE_VERSION,
            "the partition has changed since this proposal",
        );
    }
    Ok(())
}

fn check_members(
    broker: NodeId,
    partition: &PartitionImage,
    wanted: &IsrChange,
) -> Result<(), ControllerError> {
    let reject = |message: &str| Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message));
    let ids: BTreeSet<NodeId> = wanted.isr.iter().map(|(id, _)| *id).collect();
    if ids.len() != wanted.isr.len() || !ids.iter().all(|id| partition.replicas.contains(id)) {
        return reject("the ISR contains a duplicate node or a node without a replica");
    }
    if !ids.contains(&broker) {
        return reject("the ISR must contain the leader");
    }
    if wanted.is_recovering && ids.len() > 1 {
        return reject("only the leader can be in the ISR until it has recovered");
    }
    if wanted.is_recovering && partition.leader_recovery_state == 0 {
        return reject("a leader that has recovered cannot be recovering again");
    }
    Ok(())
}

/// Returns the record for a no-op proposal. It still bumps the partition epoch, so that no
/// duplicate of an earlier proposal can be accepted. A leader relies on this after a rejection.
pub(super) fn renewed(
    topic: &TopicImage,
    partition_id: PartitionIndex,
    partition: &PartitionImage,
) -> MetadataRecord {
    MetadataRecord::PartitionChange(PartitionChangeRecord {
        partition_id,
        topic_id: topic.id(),
        isr: Some(partition.isr.clone()),
        ..Default::default()
    })
}

/// Returns the record that starts a later leader epoch, with the same leader.
pub(super) fn raised(
    topic: &TopicImage,
    index: PartitionIndex,
    partition: &PartitionImage,
    leader_epoch: LeaderEpoch,
) -> MetadataRecord {
    MetadataRecord::Partition(PartitionRecord {
        leader_epoch,
        partition_epoch: partition.partition_epoch + 1,
        ..partition.to_record(topic.id(), index)
    })
}

/// The partition's new state. The change may complete a reassignment that moves the leadership to
/// another broker; then the proposer gets an error and waits for the metadata.
fn altered(
    broker: NodeId,
    partition: &PartitionImage,
    record: &MetadataRecord,
) -> Result<LeaderAndIsr, ControllerError> {
    let after = match record {
        MetadataRecord::PartitionChange(record) => partition.changed(record),
        _ => partition.clone(),
    };
    if after.leader != broker {
        let message =
            "the partition's reassignment is complete, and another broker is now the leader";
        return Err(ControllerError::new(ErrorCode::NEW_LEADER_ELECTED, message));
    }
    Ok((&after).into())
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Offset;
    use milena_protocol::metadata_record::TopicRecord;

    use super::*;
    use crate::controller::fixture::{broker_record, healthy_partition};

    const TOPIC: Uuid = Uuid::from_u128(4711);

    /// Brokers 1 to 4 with epochs 101 to 104, of which 4 is fenced. A partition on all of them, led
    /// by 1 in leader epoch 7 and partition epoch 9, with 1 and 2 in sync.
    fn controller() -> Controller {
        let brokers = [1, 2, 3, 4].map(|id| broker_record(id, 100 + i64::from(id), id == 4));
        let topic = TopicRecord { name: "t".into(), topic_id: TOPIC };
        let partition = PartitionRecord {
            isr: [1, 2].map(NodeId).to_vec(),
            leader_epoch: LeaderEpoch(7),
            partition_epoch: 9,
            ..healthy_partition(TOPIC, &[1, 2, 3, 4].map(NodeId))
        };
        let mut controller = Controller::empty();
        controller.replay_next(&brokers);
        controller.replay_next(&[topic.into(), partition.into()]);
        controller
    }

    fn proposal(isr: &[i32]) -> IsrChange {
        let member = |id: &i32| (NodeId(*id), Some(BrokerEpoch(100 + i64::from(*id))));
        IsrChange {
            topic_id: TOPIC,
            partition: PartitionIndex(0),
            leader_epoch: LeaderEpoch(7),
            partition_epoch: 9,
            isr: isr.iter().map(member).collect(),
            is_recovering: false,
            min_leader_epoch: LeaderEpoch::NONE,
        }
    }

    fn code(broker: i32, wanted: IsrChange) -> ErrorCode {
        let epoch = BrokerEpoch(100 + i64::from(broker));
        let decided = controller().alter_partitions(NodeId(broker), epoch, &[wanted]);
        assert!(decided.records.is_empty());
        decided.response.unwrap()[0].as_ref().unwrap_err().code
    }

    #[test]
    fn a_leader_changes_the_isr() {
        let mut controller = controller();
        let (broker, epoch) = (NodeId(1), BrokerEpoch(101));
        let decided = controller.alter_partitions(broker, epoch, &[proposal(&[3, 1, 2])]);
        let altered = decided.response.unwrap()[0].clone().unwrap();
        assert_eq!(altered.isr, [1, 2, 3].map(NodeId));
        assert_eq!((altered.partition_epoch, altered.leader_epoch), (10, LeaderEpoch(7)));
        controller.replay(Offset(50), LeaderEpoch(1), &decided.records).unwrap();
        let partition = controller.image().partition(TOPIC, PartitionIndex(0)).unwrap();
        assert_eq!(partition.isr, altered.isr);
        assert_eq!((partition.partition_epoch, partition.leader_epoch), (10, LeaderEpoch(7)));
    }

    #[test]
    fn only_the_current_leader_continues_in_a_later_epoch() {
        let raise = |epoch| IsrChange { min_leader_epoch: epoch, ..proposal(&[1, 2]) };
        let (wanted, mut controller) = (raise(LeaderEpoch(10_007)), controller());
        let former = IsrChange { leader_epoch: LeaderEpoch(6), ..wanted.clone() };
        assert_eq!(code(1, former), ErrorCode::FENCED_LEADER_EPOCH);
        assert_eq!(code(2, wanted.clone()), ErrorCode::INVALID_REQUEST);
        assert_eq!(code(1, raise(LeaderEpoch(i32::MAX))), ErrorCode::INVALID_REQUEST);

        let decided = controller.alter_partitions(NodeId(1), BrokerEpoch(101), &[wanted]);
        controller.replay(Offset(50), LeaderEpoch(1), &decided.records).unwrap();
        let after = controller.image().partition(TOPIC, PartitionIndex(0)).unwrap();
        assert_eq!((after.leader, after.leader_epoch), (NodeId(1), LeaderEpoch(10_007)));
        assert_eq!(decided.response.unwrap(), [Ok(after.into())]);
    }

    /// After a rejection, the leader must be able to rule out that a duplicate of its proposal is
    /// accepted later. Otherwise its high watermark would wait for the proposed replica forever.
    #[test]
    fn a_proposal_that_changes_nothing_ends_those_before_it() {
        let mut controller = controller();
        let (broker, epoch) = (NodeId(1), BrokerEpoch(101));
        let decided = controller.alter_partitions(broker, epoch, &[proposal(&[1, 2])]);
        let altered = decided.response.unwrap()[0].clone().unwrap();
        assert_eq!((altered.isr, altered.partition_epoch), ([1, 2].map(NodeId).to_vec(), 10));
        controller.replay(Offset(50), LeaderEpoch(1), &decided.records).unwrap();
        let late = controller.alter_partitions(broker, epoch, &[proposal(&[1, 2, 3])]);
        let error = late.response.unwrap()[0].clone().unwrap_err();
        assert_eq!(error.code, ErrorCode::INVALID_UPDATE_VERSION);
        let partition = controller.image().partition(TOPIC, PartitionIndex(0)).unwrap();
        assert_eq!((partition.partition_epoch, partition.leader_epoch), (10, LeaderEpoch(7)));
    }

    #[test]
    fn a_proposal_with_outdated_epochs_is_rejected() {
        let with = |leader_epoch, partition_epoch| IsrChange {
            leader_epoch: LeaderEpoch(leader_epoch),
            partition_epoch,
            ..proposal(&[1, 2, 3])
        };
        assert_eq!(code(1, with(6, 9)), ErrorCode::FENCED_LEADER_EPOCH);
        assert_eq!(code(1, with(8, 9)), ErrorCode::NOT_CONTROLLER);
        assert_eq!(code(1, with(7, 8)), ErrorCode::INVALID_UPDATE_VERSION);
        assert_eq!(code(1, with(7, 10)), ErrorCode::NOT_CONTROLLER);
        assert_eq!(code(2, proposal(&[1, 2])), ErrorCode::INVALID_REQUEST);
        let stale = controller().alter_partitions(NodeId(1), BrokerEpoch(99), &[]);
        assert_eq!(stale.response.unwrap_err().code, ErrorCode::STALE_BROKER_EPOCH);
    }

    /// A replica that lost records in a restart must not count as in sync (KIP-903).
    #[test]
    fn only_active_replicas_that_the_leader_saw_join() {
        assert_eq!(code(1, proposal(&[1, 2, 4])), ErrorCode::INELIGIBLE_REPLICA);
        let mut restarted = proposal(&[1, 2, 3]);
        restarted.isr[2].1 = Some(BrokerEpoch(77));
        assert_eq!(code(1, restarted), ErrorCode::INELIGIBLE_REPLICA);
        assert_eq!(code(1, proposal(&[2, 3])), ErrorCode::INVALID_REQUEST);
        assert_eq!(code(1, proposal(&[1, 2, 2])), ErrorCode::INVALID_REQUEST);
        assert_eq!(code(1, proposal(&[1, 9])), ErrorCode::INVALID_REQUEST);
        let recovering = IsrChange { is_recovering: true, ..proposal(&[1]) };
        assert_eq!(code(1, recovering), ErrorCode::INVALID_REQUEST);
    }
}
