//! The data directories of brokers, the replicas in them, and moves of replicas between them.

use std::collections::BTreeMap;

use milena_protocol::api::alter_replica_log_dirs::{
    AlterReplicaLogDirsDirectory, AlterReplicaLogDirsRequest, AlterReplicaLogDirsTopic,
};
use milena_protocol::api::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResult};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};

use super::ask::Admin;
use super::described_group::TopicPartition;
use crate::error::{ClientError, Refused};

/// A log directory of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDir {
    /// Its path.
    pub path: String,
    /// The size of its volume in bytes; −1 if the broker does not report it.
    pub total_bytes: i64,
    /// The free space of its volume in bytes; −1 if the broker does not report it.
    pub usable_bytes: i64,
    /// The replicas in it.
    pub replicas: Vec<ReplicaSize>,
}

/// A log directory of a broker, with its state and the replicas that move to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirStatus {
    /// Its path.
    pub path: String,
    /// Whether it is out of service.
    pub is_offline: bool,
    /// Whether it gets no new replicas.
    pub is_cordoned: bool,
    /// The size of its volume in bytes; −1 if the broker does not report it.
    pub total_bytes: i64,
    /// The free space of its volume in bytes; −1 if the broker does not report it.
    pub usable_bytes: i64,
    /// The replicas in it.
    pub replicas: Vec<ReplicaSize>,
    /// The copies of replicas that are on their way here from another directory of the broker.
    pub future_replicas: Vec<ReplicaSize>,
}

/// The size of one replica in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaSize {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionIndex,
    /// The size of its log in bytes.
    pub bytes: i64,
    /// How many records it is behind the leader, or, on its way, behind the replica.
    pub offset_lag: i64,
}

/// A replica, and the directory of its broker in which it is to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryMove {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionIndex,
    /// The directory's path.
    pub path: String,
}

impl Admin {
    /// The log directories of a broker and the replicas in them.
    ///
    /// # Errors
    /// When there is no such broker, or it does not answer, or one of the directories is out of
    /// service.
    pub async fn describe_log_dirs(&self, node_id: NodeId) -> Result<Vec<LogDir>, ClientError> {
        let directories = self.all_log_dirs(node_id).await?;
        if directories.iter().any(|directory| directory.is_offline) {
            let refused = Refused { code: ErrorCode::KAFKA_STORAGE_ERROR, message: None };
            return Err(refused.of(format!("log directories of {node_id}")));
        }
        let described = |status: LogDirStatus| {
            let LogDirStatus { path, total_bytes, usable_bytes, replicas, .. } = status;
            LogDir { path, total_bytes, usable_bytes, replicas }
        };
        Ok(directories.into_iter().map(described).collect())
    }

    /// As [`Self::describe_log_dirs`], with those that are out of service, and with moves.
    ///
    /// # Errors
    /// When there is no such broker, or it does not answer.
    pub async fn all_log_dirs(&self, node_id: NodeId) -> Result<Vec<LogDirStatus>, ClientError> {
        let request = DescribeLogDirsRequest { topics: None };
        let response = self.client.broker(node_id).await?.ask(&request).await?;
        let refused = |refused: Refused| refused.of(format!("log directories of {node_id}"));
        Refused::check(response.error_code, None).map_err(refused)?;
        let mut directories = Vec::new();
        for result in &response.results {
            let is_offline = result.error_code == ErrorCode::KAFKA_STORAGE_ERROR;
            if !is_offline {
                Refused::check(result.error_code, None).map_err(refused)?;
            }
            directories.push(directory(result, is_offline));
        }
        Ok(directories)
    }

    /// Has a broker move replicas between its log directories. Answers for each whether the broker
    /// has begun, or is done; the moves go on after that. A replica that is on its way stays where
    /// it is if that is what is asked for.
    ///
    /// # Errors
    /// When there is no such broker, or it does not answer.
    pub async fn move_between_log_dirs(
        &self,
        node_id: NodeId,
        moves: &[DirectoryMove],
    ) -> Result<Vec<(TopicPartition, Result<(), Refused>)>, ClientError> {
        let mut by_path: BTreeMap<&str, BTreeMap<&str, Vec<PartitionIndex>>> = BTreeMap::new();
        for one in moves {
            let topics = by_path.entry(&one.path).or_default();
            topics.entry(&one.topic).or_default().push(one.partition);
        }
        let topics = |topics: BTreeMap<&str, Vec<PartitionIndex>>| {
            let topic = |(name, partitions): (&str, _)| AlterReplicaLogDirsTopic {
                name: name.into(),
                partitions,
            };
            topics.into_iter().map(topic).collect()
        };
        let dirs = by_path.into_iter().map(|(path, moved)| AlterReplicaLogDirsDirectory {
            path: path.into(),
            topics: topics(moved),
        });
        let request = AlterReplicaLogDirsRequest { dirs: dirs.collect() };
        let response = self.client.broker(node_id).await?.ask(&request).await?;
        let results = response.results.iter().flat_map(|topic| {
            topic.partitions.iter().map(|one| {
                let place = (topic.topic_name.to_string(), one.partition_index);
                (place, Refused::check(one.error_code, None))
            })
        });
        Ok(results.collect())
    }
}

fn directory(result: &DescribeLogDirsResult, is_offline: bool) -> LogDirStatus {
    let replicas = |is_future: bool| {
        let replicas = result.topics.iter().flat_map(|topic| {
            let partitions =
                topic.partitions.iter().filter(move |it| it.is_future_key == is_future);
            partitions.map(|partition| ReplicaSize {
                topic: topic.name.to_string(),
                partition: partition.partition_index,
                bytes: partition.partition_size,
                offset_lag: partition.offset_lag,
            })
        });
        replicas.collect()
    };
    LogDirStatus {
        path: result.log_dir.to_string(),
        is_offline,
        is_cordoned: result.is_cordoned,
        total_bytes: result.total_bytes,
        usable_bytes: result.usable_bytes,
        replicas: replicas(false),
        future_replicas: replicas(true),
    }
}
