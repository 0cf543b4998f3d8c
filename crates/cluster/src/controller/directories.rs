//! The log directories of brokers: failed and cordoned ones, and the directory of each replica
//! (KIP-858, KIP-1066).

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, NodeId, PartitionIndex, Uuid};
use milena_protocol::metadata_record::{
    BrokerRegistrationChangeRecord, MetadataRecord, PartitionChangeRecord,
};

use super::elections::change;
use super::features::ELIGIBLE_LEADERS;
use super::machine::{Controller, ControllerDecision, ControllerError};
use crate::metadata::batch::{CORDONED, DIRECTORIES};
use crate::metadata::image::{BrokerImage, PartitionImage, TopicImage};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectoryAssignment {
    pub directory: Uuid,
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
}

/// The result for each reported replica, in order.
pub type DirectoryAssignmentResults = Vec<Result<(), ControllerError>>;

impl Controller {
    /// Records the directories that a broker reports for its replicas. A replica in a failed
    /// directory cannot lead or be in sync. A replica that was recreated after its directory
    /// failed, or that its broker reports as lost, cannot be elected until it has caught up.
    pub fn assign_replicas_to_directories(
        &self,
        broker: NodeId,
        epoch: BrokerEpoch,
        placed: &[DirectoryAssignment],
    ) -> ControllerDecision<Result<DirectoryAssignmentResults, ControllerError>> {
        let reject = |rejected| ControllerDecision { records: Vec::new(), response: Err(rejected) };
        if self.image.metadata_version() < DIRECTORIES {
            let message = "metadata.version is too low for replica directories";
            return reject(ControllerError::new(ErrorCode::UNSUPPORTED_VERSION, message));
        }
        let broker = match self.registered(broker, epoch) {
            Ok(broker) => broker,
            Err(rejected) => return reject(rejected),
        };
        let mut records = Vec::new();
        let response = placed
            .iter()
            .map(|it| {
                let (topic, partition) = self.check_placed(broker.id, it)?;
                records.extend(self.place_replica(broker, topic, partition, it));
                Ok(())
            })
            .collect();
        ControllerDecision { records, response: Ok(response) }
    }

    fn check_placed(
        &self,
        broker: NodeId,
        placed: &DirectoryAssignment,
    ) -> Result<(&TopicImage, &PartitionImage), ControllerError> {
        let index = placed.partition;
        let topic = self.image.topic_by_id(placed.topic_id).ok_or_else(|| {
            ControllerError::new(ErrorCode::UNKNOWN_TOPIC_ID, "no topic has this id")
        })?;
        let partition = topic.partition(index).ok_or_else(|| {
            let message = format!("partition {}-{index} does not exist", topic.name());
            ControllerError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message)
        })?;
        if !partition.replicas.contains(&broker) {
            let message = format!("broker {broker} has no replica of {}-{index}", topic.name());
            return Err(ControllerError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, message));
        }
        Ok((topic, partition))
    }

    fn place_replica(
        &self,
        broker: &BrokerImage,
        topic: &TopicImage,
        partition: &PartitionImage,
        placed: &DirectoryAssignment,
    ) -> Option<MetadataRecord> {
        let before = partition.directory_of(broker.id)?;
        let is_last = partition.isr.iter().chain(&partition.elr).all(|id| *id == broker.id);
        if placed.directory == Uuid::LOST_DIRECTORY
            && is_last
            && broker.has_online_directory(before)
        {
            // No other replica has more records, so it remains leader with what it has.
            return None;
        }
        let is_moved = before != placed.directory;
        let with_elr = self.image.feature(ELIGIBLE_LEADERS) > 0;
        let is_gone =
            !broker.has_online_directory(before) || placed.directory == Uuid::LOST_DIRECTORY;
        let is_lost = with_elr && is_moved && is_gone;
        let is_out = is_lost || !broker.has_online_directory(placed.directory);
        let holds = [&partition.isr, &partition.elr].iter().any(|it| it.contains(&broker.id));
        let consequence = (is_out && holds).then(|| {
            let mut target = self.target_without(topic, partition, broker.id);
            target.elr.retain(|id| *id != broker.id || !is_lost);
            change(topic, placed.partition, partition, &target)
        });
        let mut record = match consequence.flatten() {
            Some(MetadataRecord::PartitionChange(record)) => record,
            _ if !is_moved => return None,
            _ => PartitionChangeRecord {
                partition_id: placed.partition,
                topic_id: topic.id(),
                ..Default::default()
            },
        };
        if is_moved {
            let own = partition.replicas.iter().position(|id| *id == broker.id)?;
            let mut directories = partition.directories.clone();
            *directories.get_mut(own)? = placed.directory;
            record.directories = Some(directories);
            record = self.with_election(topic, partition, record);
        }
        Some(record.into())
    }

    /// Returns the directory for a new replica if the broker has exactly one that is not cordoned.
    /// Otherwise the directory is left unassigned for the broker to choose.
    pub(super) fn default_directory(&self, id: NodeId) -> Uuid {
        let Some(broker) = self.image.broker(id) else { return Uuid::UNASSIGNED_DIRECTORY };
        let mut open = broker.open_directories();
        match (open.next(), open.next()) {
            (Some(only), None) => only,
            _ => Uuid::UNASSIGNED_DIRECTORY,
        }
    }

    /// Returns the changes for a broker's failed directories: their replicas lose leadership and
    /// leave the ISR, and the broker continues with its other directories. Returns none if no
    /// directory failed, or if all did, in which case the broker is fenced.
    pub(super) fn without_directories(
        &self,
        broker: &BrokerImage,
        offline: &[Uuid],
    ) -> Vec<MetadataRecord> {
        let failed = |directory: &Uuid| offline.contains(directory);
        let is_news = broker.log_dirs.iter().any(failed) && !has_lost_all(broker, offline);
        if !is_news || self.image.metadata_version() < DIRECTORIES {
            return Vec::new();
        }
        let log_dirs = broker.log_dirs.iter().copied().filter(|it| !failed(it)).collect();
        let record = BrokerRegistrationChangeRecord { log_dirs, ..unchanged(broker) };
        let mut records = vec![record.into()];
        for topic in self.image.topics() {
            for (index, partition) in topic.partitions() {
                let takes_part =
                    partition.leader == broker.id || partition.isr.contains(&broker.id);
                let is_there = partition.directory_of(broker.id).is_some_and(|it| failed(&it));
                if takes_part && is_there {
                    let target = self.target_without(topic, partition, broker.id);
                    records.extend(change(topic, index, partition, &target));
                }
            }
        }
        records
    }

    /// The change of a broker's cordoned directories, if there is one.
    pub(super) fn cordon(
        &self,
        broker: &BrokerImage,
        cordoned: Option<&[Uuid]>,
    ) -> Option<MetadataRecord> {
        let known = broker.cordoned_log_dirs.as_deref().unwrap_or_default();
        let cordoned = cordoned.filter(|cordoned| *cordoned != known)?;
        if self.image.metadata_version() < CORDONED {
            return None;
        }
        let cordoned_log_dirs = Some(cordoned.to_vec());
        Some(BrokerRegistrationChangeRecord { cordoned_log_dirs, ..unchanged(broker) }.into())
    }
}

pub(super) fn has_lost_all(broker: &BrokerImage, offline: &[Uuid]) -> bool {
    let mut directories = broker.log_dirs.iter();
    !broker.log_dirs.is_empty() && directories.all(|directory| offline.contains(directory))
}

fn unchanged(broker: &BrokerImage) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord {
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        ..Default::default()
    }
}
