//! Partition reassignments: moving replicas between brokers (KIP-455).

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::api::alter_partition_reassignments::{
    AlterPartitionReassignmentsPartition, AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsTopic,
};
use milena_protocol::api::list_partition_reassignments::ListPartitionReassignmentsRequest;
use milena_protocol::ids::{NodeId, PartitionIndex};

use super::ask::Admin;
use super::described_group::TopicPartition;
use crate::error::{BoxedResult, ClientError, Refused};

/// The replicas that a partition should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: PartitionIndex,
    /// The target replicas, the preferred leader first.
    pub replicas: Vec<NodeId>,
}

/// A reassignment in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: PartitionIndex,
    /// All its current replicas.
    pub replicas: Vec<NodeId>,
    /// The replicas being added.
    pub adding: Vec<NodeId>,
    /// The replicas to be removed once the new ones are in sync.
    pub removing: Vec<NodeId>,
}

impl Reassignment {
    /// Returns the replicas that remain when the reassignment is complete.
    pub fn target(&self) -> Vec<NodeId> {
        self.replicas.iter().copied().filter(|id| !self.removing.contains(id)).collect()
    }

    /// Returns how many bytes the new replicas lack compared with the leader. `bytes` returns the
    /// size of a broker's replica.
    pub fn missing_bytes(&self, leader: NodeId, bytes: impl Fn(NodeId) -> i64) -> i64 {
        self.adding.iter().map(|id| (bytes(leader) - bytes(*id)).max(0)).sum()
    }
}

/// A partition, and whether the controller has accepted its change.
pub type ChangedPartition = (String, PartitionIndex, Result<(), Refused>);

impl Admin {
    /// Starts reassignments. The result says for each partition whether it was accepted.
    ///
    /// # Errors
    /// When there is no response, or the controller rejects the whole request.
    pub async fn reassign(&self, moves: &[Move]) -> Result<Vec<ChangedPartition>, ClientError> {
        let wanted = |one: &Move| (one.topic.clone(), one.partition, Some(one.replicas.clone()));
        self.alter_reassignments(moves.iter().map(wanted).collect()).await
    }

    /// Cancels reassignments: the partitions keep the replicas that they had. The result says for
    /// each partition whether it was accepted.
    ///
    /// # Errors
    /// As [`Admin::reassign`].
    pub async fn cancel_reassignments(
        &self,
        moves: &[Reassignment],
    ) -> Result<Vec<ChangedPartition>, ClientError> {
        let partitions: Vec<TopicPartition> =
            moves.iter().map(|one| (one.topic.clone(), one.partition)).collect();
        self.cancel_reassignments_of(&partitions).await
    }

    /// Like [`Admin::cancel_reassignments`], by partition.
    ///
    /// # Errors
    /// As [`Admin::reassign`].
    pub async fn cancel_reassignments_of(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<Vec<ChangedPartition>, ClientError> {
        let cancelled = partitions.iter().map(|(topic, index)| (topic.clone(), *index, None));
        self.alter_reassignments(cancelled.collect()).await
    }

    async fn alter_reassignments(
        &self,
        wanted: Vec<(String, PartitionIndex, Option<Vec<NodeId>>)>,
    ) -> Result<Vec<ChangedPartition>, ClientError> {
        let mut topics: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for (topic, partition_index, replicas) in wanted {
            let partition = AlterPartitionReassignmentsPartition { partition_index, replicas };
            topics.entry(topic).or_default().push(partition);
        }
        let topic = |(name, partitions): (String, _)| AlterPartitionReassignmentsTopic {
            name: name.into(),
            partitions,
        };
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: self.timeout_ms(),
            allow_replication_factor_change: true,
            topics: topics.into_iter().map(topic).collect(),
        };
        let response = self.client.ask_any(&request).await?;
        Refused::check(response.error_code, response.error_message.as_deref())
            .map_err(|rejected| rejected.of("the reassignments"))?;
        let mut begun = Vec::new();
        for topic in &response.responses {
            for one in &topic.partitions {
                let outcome = Refused::check(one.error_code, one.error_message.as_deref());
                begun.push((topic.name.to_string(), one.partition_index, outcome));
            }
        }
        Ok(begun)
    }

    /// Returns the reassignments in progress.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn reassignments(&self) -> Result<Vec<Reassignment>, ClientError> {
        self.reassignments_boxed().await
    }

    fn reassignments_boxed(&self) -> BoxedResult<'_, Vec<Reassignment>> {
        Box::pin(async move {
            let request = ListPartitionReassignmentsRequest {
                timeout_ms: self.timeout_ms(),
                topics: None,
                ..Default::default()
            };
            let response = self.client.ask_any(&request).await?;
            Refused::check(response.error_code, response.error_message.as_deref())
                .map_err(|rejected| rejected.of("the reassignments"))?;
            let of_topic = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|one| Reassignment {
                    topic: topic.name.to_string(),
                    partition: one.partition_index,
                    replicas: one.replicas.clone(),
                    adding: one.adding_replicas.clone(),
                    removing: one.removing_replicas.clone(),
                })
            });
            Ok(of_topic.collect())
        })
    }

    /// Returns the number of bytes left to copy. A replica counts as empty if its broker does not
    /// report it.
    pub async fn bytes_to_copy(&self, moves: &[Reassignment]) -> i64 {
        let known = self.client.metadata();
        let led = moves.iter().filter_map(|one| {
            let (leader, _) = known.leader(&one.topic, one.partition)?;
            Some((one, leader))
        });
        let led: Vec<(&Reassignment, NodeId)> = led.collect();
        let new = led.iter().flat_map(|(one, _)| one.adding.iter().copied());
        let requested: BTreeSet<NodeId> =
            led.iter().map(|(_, leader)| *leader).chain(new).collect();
        let partitions: Vec<TopicPartition> =
            led.iter().map(|(one, _)| (one.topic.clone(), one.partition)).collect();
        let mut sizes = BTreeMap::new();
        for node_id in requested {
            sizes.insert(
                node_id,
                self.replica_sizes(node_id, &partitions).await.unwrap_or_default(),
            );
        }
        let missing = |(one, leader): &(&Reassignment, NodeId)| {
            let partition = (one.topic.clone(), one.partition);
            let size = |id| sizes.get(&id)?.get(&partition).copied();
            one.missing_bytes(*leader, |id| size(id).unwrap_or(0))
        };
        led.iter().map(missing).sum()
    }

    /// Returns the size in bytes of each replica that a broker has of the given partitions.
    ///
    /// # Errors
    /// When the broker does not exist or does not respond.
    pub async fn replica_sizes(
        &self,
        node_id: NodeId,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        let directories = self.log_dirs_with(node_id, Some(partitions)).await?;
        let replicas = directories.into_iter().flat_map(|directory| directory.replicas);
        Ok(replicas.map(|replica| ((replica.topic, replica.partition), replica.bytes)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new replica that has not started fetching counts with the leader's full size.
    #[test]
    fn new_replicas_lack_what_the_leader_has() {
        let [leader, full, begun, empty] = [1, 2, 3, 4].map(NodeId);
        let moving = Reassignment {
            topic: "t".to_owned(),
            partition: PartitionIndex(0),
            replicas: vec![full, begun, empty, leader],
            adding: vec![full, begun, empty],
            removing: vec![leader],
        };
        assert_eq!(moving.target(), [full, begun, empty]);
        // A replica that is larger than the leader's (not compacted yet, or with older segments)
        // does not reduce what the others lack.
        let sizes = BTreeMap::from([(leader, 100), (full, 120), (begun, 30)]);
        let bytes = |id| sizes.get(&id).copied().unwrap_or(0);
        assert_eq!(moving.missing_bytes(leader, bytes), 70 + 100);
    }
}
