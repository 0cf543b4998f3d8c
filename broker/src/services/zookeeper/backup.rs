//! The service's part in the backup. It works on the log, so it needs neither a listener nor a
//! running server. `crate::services::backup` sends the requests to the bucket.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::metadata::image::ZOOKEEPER_TOPIC;
use milena_cluster::tier::{Checkpoint, TierPartition};
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_replication::replicas::partition::Partition;
use milena_runtime::system::clock::WallClock;
use milena_zookeeper::TreeBackup;
use tokio::time::{sleep, timeout};

use super::log::{self, CommitError};
use super::service::PARTITION;
use super::service::{BackupState, ZooKeeperService};

/// How long a restored node may take to lead the new topic.
const LEADER_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_PAUSE: Duration = Duration::from_millis(20);

/// How much of the tree the bucket has.
pub struct BackupProgress {
    /// Nothing beyond this offset has been acknowledged.
    pub committed_end: Offset,
    /// −1 until this leader has saved the tree, and while the object is lost.
    pub saved_end: Offset,
    pub checkpoint: Option<Checkpoint>,
}

/// A save that has left the current tree in the bucket.
pub struct TreeSave {
    pub began_at: Timestamp,
    /// The high watermark up to which it has read the log.
    pub read_end: Offset,
    /// The end that the object names, which is earlier if the tree has not changed since.
    pub object_end: Offset,
}

impl ZooKeeperService {
    /// Returns the service's partition, if this broker leads it.
    pub fn led_partition(&self) -> Option<Arc<Partition>> {
        let topic_id = self.resources.metadata.image().topic(ZOOKEEPER_TOPIC)?.id();
        self.resources.replicas.leading(&topic_id, PARTITION).ok()
    }

    /// Returns `None` unless this broker leads the service's partition.
    pub fn backup_progress(&self) -> Option<BackupProgress> {
        let (now, partition) = (WallClock.now(), self.led_partition()?);
        let leadership = (partition.topic_id(), partition.leading_since());
        let offsets = partition.reader().offsets();
        let mut state = self.backup.lock();
        state.take_if(|state| state.leadership != leadership);
        let state = state.get_or_insert(BackupState {
            leadership,
            inherited_end: offsets.log_end_offset,
            saved_end: Offset::NONE,
            checkpoint: None,
        });
        let committed_end = offsets.high_watermark.max(state.inherited_end);
        if let Some(checkpoint) = &mut state.checkpoint
            && state.saved_end >= committed_end
        {
            checkpoint.complete_at = now;
        }
        let (saved_end, checkpoint) = (state.saved_end, state.checkpoint);
        Some(BackupProgress { committed_end, saved_end, checkpoint })
    }

    /// Notes a successful save by the leadership that began in the epoch `since`.
    pub fn note_saved(&self, since: LeaderEpoch, save: &TreeSave) {
        let mut state = self.backup.lock();
        let Some(state) = state.as_mut().filter(|state| state.leadership.1 == since) else {
            return;
        };
        let is_complete = save.read_end >= state.inherited_end;
        state.saved_end = save.read_end;
        state.checkpoint = Some(Checkpoint {
            partition: TierPartition { topic_id: state.leadership.0, index: PARTITION },
            log_start: Offset::ZERO,
            end_offset: save.object_end,
            complete_at: if is_complete { save.began_at } else { Timestamp::NONE },
        });
    }

    /// Notes that the bucket lacks the saved tree.
    pub fn note_backup_lost(&self) {
        if let Some(state) = &mut *self.backup.lock() {
            (state.saved_end, state.checkpoint) = (Offset::NONE, None);
        }
    }

    /// Creates the topic with the records of a [`TreeBackup`], on the only node of a cluster that
    /// is restored for the nth time. It can be repeated until the service starts.
    pub async fn restore(&self, records: Vec<Bytes>, restore_count: u32) -> Result<(), String> {
        self.create_topic().await?;
        let leading = async {
            loop {
                match self.led_partition() {
                    Some(partition) => return partition,
                    None => sleep(POLL_PAUSE).await,
                }
            }
        };
        let no_leader = || format!("this node does not lead {ZOOKEEPER_TOPIC}");
        let partition = timeout(LEADER_TIMEOUT, leading).await.map_err(|_| no_leader())?;
        let records = [TreeBackup::preamble(restore_count), records].concat();
        let committed = log::commit(&partition, partition.leading_since(), &records).await;
        committed.map_err(|error| match error {
            CommitError::Deposed => no_leader(),
            CommitError::Failed(cause) => format!("cannot write to {partition}: {cause}"),
        })
    }
}
