//! Finds the partitions that this broker should lead, but that reject or stall ordinary writes.
//!
//! It reads only published state, so it costs requests nothing, waits for no disk, and never takes
//! a client's own error for a fault. A valid batch can fail at these steps:
//!
//! | step | obstacle | health learns it from |
//! |---|---|---|
//! | find the leader | there is none, or it is down | the metadata and the survey of brokers |
//! | find the log | not open, or not leading | this watch |
//! | wait for the disk | no response | this watch |
//! | check the schema | the registry is unavailable | the registry's problems |
//! | check the transaction | its coordinator does not load | the coordinators' job |
//! | admit | settings are not applied | this watch |
//! | admit | too few in-sync replicas | the metadata |
//! | append | full or offline; no descriptors or memory | the report on storage |
//! | acknowledge | a sync or a follower stalls | this watch |
//! | check, admit or append | any other | this watch, from the errors that producers get |

use std::collections::BTreeMap;
use std::time::Duration;

use milena_cluster::metadata::image::{MetadataImage, TopicImage};
use milena_cluster::mirror::ledger::TopicLinkage;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::telemetry::problems::Failure;
use tokio::time::Instant;

use super::partition::Partition;
use super::replica_manager::ReplicaManager;

/// A busy disk may be in a shorter stall at every check.
const MIN_DISK_STALL: Duration = Duration::from_secs(10);
/// Longer than a producer's backoff, but too short for one rejection to become a problem.
const REJECTION_MEMORY: Duration = Duration::from_secs(10);

/// Compares each partition's progress with that at the previous check.
#[derive(Debug, Default)]
pub struct WriteWatch {
    /// The log end that each high watermark has yet to reach, in the leadership that began with
    /// this epoch.
    awaited_ends: BTreeMap<TopicIdPartition, (LeaderEpoch, Offset)>,
    rejections: BTreeMap<TopicIdPartition, SeenRejection>,
}

#[derive(Clone, Copy, Debug)]
struct SeenRejection {
    code: ErrorCode,
    seen_at: Instant,
    log_end: Offset,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum WriteObstacle {
    #[error("the leader has not opened its log")]
    NotOpen,
    #[error("the elected replica has not begun to lead")]
    NotLeading,
    #[error("the leader's disk does not respond")]
    StalledDisk,
    #[error("the leader has not applied the topic's new settings")]
    OutdatedSettings,
    #[error("records are not committed, because a sync or an in-sync follower stalls")]
    Uncommitted,
    #[error("the leader stores nothing, and rejects writes with {0}")]
    Rejecting(ErrorCode),
}

impl WriteWatch {
    /// Returns what holds up writes now. All of it is normal for a moment, so only a failure that
    /// lasts is a problem. Topics that are read-only on purpose are left out.
    pub fn check(&mut self, replicas: &ReplicaManager, image: &MetadataImage) -> Vec<Failure> {
        let (earlier, node) = (std::mem::take(self), replicas.shared().node());
        // A write moves its log to the front of those that are being opened.
        let is_opening = replicas.waiting_count() > 0;
        let mut failures = Vec::new();
        for topic in image.topics() {
            for (index, _) in topic.partitions().filter(|(_, it)| it.leader == node) {
                let obstacle = match replicas.find(TopicIdPartition::new(topic.id(), index)) {
                    Some(partition) => self.check_partition(&earlier, &partition),
                    None => (!is_opening).then_some(WriteObstacle::NotOpen),
                };
                if let Some(obstacle) = obstacle.filter(|_| !is_read_only(image, topic)) {
                    failures.push(Failure::of_partition(topic.name(), index, &obstacle));
                }
            }
        }
        failures
    }

    fn check_partition(&mut self, earlier: &Self, partition: &Partition) -> Option<WriteObstacle> {
        if !partition.is_leading() {
            return Some(WriteObstacle::NotLeading);
        }
        if partition.gate().stalled_for() >= MIN_DISK_STALL {
            return Some(WriteObstacle::StalledDisk);
        }
        if partition.fence().has_outdated_config() {
            return Some(WriteObstacle::OutdatedSettings);
        }
        let (offsets, since) = (partition.reader().offsets(), partition.leading_since());
        if offsets.high_watermark >= offsets.log_end_offset {
            return self.check_rejections(earlier, partition, offsets.log_end_offset);
        }
        // A busy partition always has uncommitted records, but not the same ones.
        let awaited = earlier.awaited_ends.get(&partition.key()).copied();
        let overdue =
            awaited.filter(|(epoch, end)| *epoch == since && offsets.high_watermark < *end);
        self.awaited_ends
            .insert(partition.key(), overdue.unwrap_or((since, offsets.log_end_offset)));
        overdue.map(|_| WriteObstacle::Uncommitted)
    }

    fn check_rejections(
        &mut self,
        earlier: &Self,
        partition: &Partition,
        log_end: Offset,
    ) -> Option<WriteObstacle> {
        let before = earlier.rejections.get(&partition.key()).filter(|it| it.log_end == log_end);
        let latest = match partition.last_rejection().take() {
            Some(code) => SeenRejection { code, seen_at: Instant::now(), log_end },
            None => *before.filter(|it| it.seen_at.elapsed() < REJECTION_MEMORY)?,
        };
        self.rejections.insert(partition.key(), latest);
        before.map(|_| WriteObstacle::Rejecting(latest.code))
    }
}

fn is_read_only(image: &MetadataImage, topic: &TopicImage) -> bool {
    TopicLinkage::of(image, topic.id()).is_some_and(|it| it.rejection(topic.name()).is_some())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use milena_protocol::ids::{NodeId, PartitionIndex, Timestamp, Uuid};
    use milena_protocol::record::{BatchBuilder, BatchOptions};
    use milena_storage::{DirectoryOptions, LogConfig, LogDirectory, RealDisk, single_batch};

    use super::*;

    fn durable_partition(root: &tempfile::TempDir) -> (LogDirectory, Arc<Partition>) {
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(root.path(), options, Arc::new(RealDisk)).unwrap();
        // A durable log commits nothing until a request starts a sync.
        let config = LogConfig { flush_messages: 1, ..LogConfig::default() };
        let log = directory.open_log("t", Uuid::from_u128(9 << 64), PartitionIndex(0), config);
        let partition = Arc::new(Partition::led_alone(directory.id(), log.unwrap()));
        (directory, partition)
    }

    #[tokio::test(start_paused = true)]
    async fn rejections_count_while_they_recur_and_nothing_is_stored() {
        let root = tempfile::tempdir().unwrap();
        let (_directory, partition) = durable_partition(&root);
        let (mut watch, fault) = (WriteWatch::default(), ErrorCode::UNKNOWN_SERVER_ERROR);
        let mut check = |code, log_end| {
            partition.last_rejection().note(code);
            let earlier = std::mem::take(&mut watch);
            watch.check_rejections(&earlier, &partition, Offset(log_end))
        };
        for code in [ErrorCode::CORRUPT_MESSAGE, ErrorCode::INVALID_RECORD] {
            assert_eq!(check(code, 0), None);
        }
        for log_end in [0, 1] {
            assert_eq!(check(fault, log_end), None);
            assert_eq!(check(ErrorCode::NONE, log_end), Some(WriteObstacle::Rejecting(fault)));
        }
        tokio::time::advance(REJECTION_MEMORY).await;
        assert_eq!(check(ErrorCode::NONE, 1), None);
    }

    #[tokio::test]
    async fn a_partition_stalls_only_while_the_same_records_are_uncommitted() {
        let root = tempfile::tempdir().unwrap();
        let (_directory, partition) = durable_partition(&root);
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(Timestamp(1), None, Some(b"v"), &[]);
        let batch = batch.build().unwrap();
        let mut watch = WriteWatch::default();
        for _ in 0..2 {
            let batch = single_batch(&batch).unwrap();
            let receipt = partition.append_as_leader(batch, -1, Timestamp(1), None).unwrap();
            for expected in [None, Some(WriteObstacle::Uncommitted)] {
                let earlier = std::mem::take(&mut watch);
                assert_eq!(watch.check_partition(&earlier, &partition), expected);
            }
            partition.acknowledged(receipt.acknowledgement).await.unwrap();
        }
    }
}
