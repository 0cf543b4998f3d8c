//! The directories that AlterReplicaLogDirs has requested for replicas, stored in the first data
//! directory so that they survive a restart.
//!
//! | file | replicas |
//! |---|---|
//! | `wished-directories` | those that this broker does not have yet, before a reassignment |
//! | `directory-moves` | those that move, or wait for their turn |
//!
//! Each is a checkpoint with the lines `topicId partition directoryId`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_storage::LogDirectory;
use milena_storage::checkpoint::{self, DurabilityLevel};
use parking_lot::Mutex;

/// The requested directory of each replica.
pub(crate) struct RequestedDirectories {
    place: Option<(Arc<LogDirectory>, PathBuf)>,
    requests: Mutex<BTreeMap<TopicIdPartition, Uuid>>,
}

impl RequestedDirectories {
    /// Loads the directories requested for new replicas before the restart.
    pub(crate) fn of_new_replicas(directories: &[Arc<LogDirectory>]) -> Self {
        Self::load(directories, "wished-directories")
    }

    /// Loads the move targets requested before the restart.
    pub(crate) fn of_moves(directories: &[Arc<LogDirectory>]) -> Self {
        Self::load(directories, "directory-moves")
    }

    fn load(directories: &[Arc<LogDirectory>], file: &str) -> Self {
        let place = directories.first().map(|first| (Arc::clone(first), first.path().join(file)));
        let text = place.as_ref().and_then(|(_, path)| std::fs::read_to_string(path).ok());
        Self { place, requests: Mutex::new(text.map(|text| parse(&text)).unwrap_or_default()) }
    }

    /// Returns the directory requested for a replica.
    pub(crate) fn find(&self, replica: TopicIdPartition) -> Option<Uuid> {
        self.requests.lock().get(&replica).copied()
    }

    /// Remembers a directory for a replica. Blocks.
    pub(crate) fn keep(&self, replica: TopicIdPartition, directory: Uuid) {
        let mut requests = self.requests.lock();
        if requests.insert(replica, directory) != Some(directory) {
            self.write(&requests);
        }
    }

    /// Removes the entries of replicas that have arrived or whose topic is gone. Blocks if there
    /// were any.
    pub(crate) fn forget(&self, is_over: impl Fn(&TopicIdPartition) -> bool) {
        let mut requests = self.requests.lock();
        let before = requests.len();
        requests.retain(|replica, _| !is_over(replica));
        if requests.len() < before {
            self.write(&requests);
        }
    }

    fn write(&self, requests: &BTreeMap<TopicIdPartition, Uuid>) {
        let Some((directory, path)) = &self.place else { return };
        let lines = requests.iter().map(|(TopicIdPartition { topic_id, partition }, directory)| {
            format!("{topic_id} {partition} {directory}")
        });
        let text = checkpoint::render(lines);
        let disk = &**directory.disk();
        let survives = DurabilityLevel::PowerLoss;
        if let Err(error) = checkpoint::replace_atomically(disk, path, text.as_bytes(), survives) {
            tracing::warn!(
                %error,
                "cannot persist the pending log directory moves; they are lost on restart"
            );
        }
    }
}

fn parse(text: &str) -> BTreeMap<TopicIdPartition, Uuid> {
    let rows = checkpoint::parse(text).unwrap_or_default();
    let request = |row: Vec<&str>| {
        let [topic_id, partition, directory] = row[..] else { return None };
        let replica =
            TopicIdPartition::new(Uuid::parse(topic_id)?, PartitionIndex(partition.parse().ok()?));
        Some((replica, Uuid::parse(directory)?))
    };
    rows.into_iter().filter_map(request).collect()
}
