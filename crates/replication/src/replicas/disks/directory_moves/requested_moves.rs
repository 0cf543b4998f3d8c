//! The directories that AlterReplicaLogDirs has requested for replicas, stored in the first data
//! directory so that they survive a restart.
//!
//! | file | replicas |
//! |---|---|
//! | `wished-directories` | those that this broker does not have yet, before a reassignment |
//! | `directory-moves` | those that move, or wait for their turn |
//!
//! Each is a checkpoint with the lines `topicId partition directoryId` and a trailer.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_storage::state_files::{DIRECTORY_MOVES, StateFile, WISHED_DIRECTORIES};
use milena_storage::{LogDirectory, checkpoint};
use parking_lot::Mutex;

/// The requested directory of each replica.
pub(crate) struct RequestedDirectories {
    place: Option<(Arc<LogDirectory>, StateFile)>,
    /// Never held during IO.
    requests: Mutex<BTreeMap<TopicIdPartition, Uuid>>,
    writing: Mutex<()>,
}

impl RequestedDirectories {
    /// Loads the directories requested for new replicas before the restart.
    pub(crate) fn of_new_replicas(directories: &[Arc<LogDirectory>]) -> Self {
        Self::load(directories, WISHED_DIRECTORIES)
    }

    /// Loads the move targets requested before the restart.
    pub(crate) fn of_moves(directories: &[Arc<LogDirectory>]) -> Self {
        Self::load(directories, DIRECTORY_MOVES)
    }

    fn load(directories: &[Arc<LogDirectory>], file: StateFile) -> Self {
        let place = directories.first().map(|first| (Arc::clone(first), file));
        // A damaged file requests nothing: replicas stay where they are.
        let stored = place.as_ref().and_then(|(directory, file)| {
            file.read(&**directory.disk(), directory.path(), parse).ok()?
        });
        Self { place, requests: Mutex::new(stored.unwrap_or_default()), writing: Mutex::new(()) }
    }

    pub fn find(&self, replica: TopicIdPartition) -> Option<Uuid> {
        self.requests.lock().get(&replica).copied()
    }

    /// Remembers a directory for a replica. Blocks.
    pub fn keep(&self, replica: TopicIdPartition, directory: Uuid) {
        let mut requests = self.requests.lock();
        if requests.insert(replica, directory) != Some(directory) {
            drop(requests);
            self.write();
        }
    }

    /// Removes the entries of replicas that have arrived or whose topic is gone. Blocks if there
    /// were any.
    pub(crate) fn forget(&self, is_over: impl Fn(&TopicIdPartition) -> bool) {
        let mut requests = self.requests.lock();
        let before = requests.len();
        requests.retain(|replica, _| !is_over(replica));
        if requests.len() < before {
            drop(requests);
            self.write();
        }
    }

    fn write(&self) {
        let Some((directory, file)) = &self.place else { return };
        let _alone = self.writing.lock();
        let requests = self.requests.lock().clone();
        let lines = requests.iter().map(|(TopicIdPartition { topic_id, partition }, directory)| {
            format!("{topic_id} {partition} {directory}")
        });
        let text = checkpoint::render(lines);
        let disk = &**directory.disk();
        if let Err(error) = file.replace(disk, directory.path(), &text) {
            warn!(
                %error,
                "cannot persist the pending log directory moves; they are lost on restart"
            );
        }
    }
}

/// Reads the text of the file; `None` if a line is malformed.
pub fn parse(text: &str) -> Option<BTreeMap<TopicIdPartition, Uuid>> {
    let mut requests = BTreeMap::new();
    // Stored files may have a count that includes the trailer.
    for line in text.strip_prefix("0\n")?.lines().skip(1) {
        let mut fields = line.split(' ');
        let topic_id = Uuid::parse(fields.next()?)?;
        let replica = TopicIdPartition::new(topic_id, PartitionIndex(fields.next()?.parse().ok()?));
        requests.insert(replica, Uuid::parse(fields.next()?)?);
    }
    Some(requests)
}
