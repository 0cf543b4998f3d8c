//! The data directories of brokers, the replicas in them, and moves of replicas between them.

use std::collections::BTreeMap;

use milena_protocol::api::alter_replica_log_dirs::{
    AlterReplicaLogDirsDirectory, AlterReplicaLogDirsRequest, AlterReplicaLogDirsTopic,
};
use milena_protocol::api::describe_log_dirs::{
    DescribeLogDirsRequest, DescribeLogDirsRequestTopic, DescribeLogDirsResult,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};

use super::ask::Admin;
use super::described_group::{TopicPartition, by_topic};
use crate::error::{ClientError, Refused};

/// A log directory of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogDir {
    /// The directory's path on the broker.
    pub path: String,
    /// The size of its volume in bytes; −1 if the broker does not report it.
    pub total_bytes: i64,
    /// The free space of its volume in bytes; −1 if the broker does not report it.
    pub usable_bytes: i64,
    /// The replicas stored in it.
    pub replicas: Vec<ReplicaSize>,
}

/// A log directory of a broker, with its state and the replicas that are moving to it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogDirStatus {
    /// The directory's path on the broker.
    pub path: String,
    /// Whether the directory is offline.
    pub is_offline: bool,
    /// Whether the directory is cordoned, so that it receives no new replicas.
    pub is_cordoned: bool,
    /// The size of its volume in bytes; −1 if the broker does not report it.
    pub total_bytes: i64,
    /// The free space of its volume in bytes; −1 if the broker does not report it.
    pub usable_bytes: i64,
    /// The replicas stored in it.
    pub replicas: Vec<ReplicaSize>,
    /// The future replicas: those being copied here from another directory of the broker.
    pub future_replicas: Vec<ReplicaSize>,
}

/// The size of one replica in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaSize {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: PartitionIndex,
    /// The size of its log in bytes.
    pub bytes: i64,
    /// The number of records by which it lags the leader or, for a future replica, the current
    /// replica.
    pub offset_lag: i64,
}

/// A replica, and the directory on its broker to move it to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryMove {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: PartitionIndex,
    /// The path of the destination directory.
    pub path: String,
}

impl Admin {
    /// Returns the log directories of a broker and the replicas in them.
    ///
    /// # Errors
    /// When the broker does not exist or does not respond, or one of its directories is offline.
    pub async fn describe_log_dirs(&self, node_id: NodeId) -> Result<Vec<LogDir>, ClientError> {
        let directories = self.all_log_dirs(node_id).await?;
        if directories.iter().any(|directory| directory.is_offline) {
            let rejected = Refused { code: ErrorCode::KAFKA_STORAGE_ERROR, message: None };
            return Err(rejected.of(format!("log directories of {node_id}")));
        }
        let described = |status: LogDirStatus| {
            let LogDirStatus { path, total_bytes, usable_bytes, replicas, .. } = status;
            LogDir { path, total_bytes, usable_bytes, replicas }
        };
        Ok(directories.into_iter().map(described).collect())
    }

    /// Like [`Self::describe_log_dirs`], but includes offline directories and future replicas.
    ///
    /// # Errors
    /// When the broker does not exist or does not respond.
    pub async fn all_log_dirs(&self, node_id: NodeId) -> Result<Vec<LogDirStatus>, ClientError> {
        self.log_dirs_with(node_id, None).await
    }

    /// Like [`Self::all_log_dirs`], with only the replicas of the given partitions, or of all with
    /// `None`.
    ///
    /// # Errors
    /// When the broker does not exist or does not respond.
    pub async fn log_dirs_with(
        &self,
        node_id: NodeId,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Vec<LogDirStatus>, ClientError> {
        let topics = partitions.map(|partitions| {
            let topics = by_topic(partitions).into_iter();
            let topic = |(topic, partitions)| DescribeLogDirsRequestTopic { topic, partitions };
            topics.map(topic).collect()
        });
        let request = DescribeLogDirsRequest { topics };
        let response = self.client.broker(node_id).await?.ask(&request).await?;
        let rejected = |rejected: Refused| rejected.of(format!("log directories of {node_id}"));
        Refused::check(response.error_code, None).map_err(rejected)?;
        let mut directories = Vec::new();
        for result in &response.results {
            let is_offline = result.error_code == ErrorCode::KAFKA_STORAGE_ERROR;
            if !is_offline {
                Refused::check(result.error_code, None).map_err(rejected)?;
            }
            directories.push(directory(result, is_offline));
        }
        Ok(directories)
    }

    /// Moves replicas between a broker's log directories. The result for each replica says whether
    /// its move has started or is already complete; moves continue in the background. Requesting a
    /// moving replica's current directory cancels its move.
    ///
    /// # Errors
    /// When the broker does not exist or does not respond.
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
