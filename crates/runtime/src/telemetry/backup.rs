//! The failures of the tasks that keep the cluster's own state in the bucket.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// One of those tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupTask {
    Metadata,
    Offsets,
    Purge,
    Keys,
    Checkpoints,
    ZooKeeper,
}

impl BackupTask {
    /// What it does, as its failure says.
    pub fn work(self) -> &'static str {
        match self {
            Self::Metadata => "save the cluster's metadata in the bucket",
            Self::Offsets => "save group offsets in the bucket",
            Self::Purge => "delete the objects of deleted topics",
            Self::Keys => "use the new keys for the object store",
            Self::Checkpoints => "note in the bucket how complete it is",
            Self::ZooKeeper => "save the ZooKeeper tree in the bucket",
        }
    }
}

/// The last error of each task that is failing.
#[derive(Debug, Default)]
pub struct BackupBoard(Mutex<BTreeMap<BackupTask, String>>);

impl BackupBoard {
    /// Records the result of a task's attempt, and logs when it starts or stops failing.
    pub fn note(&self, task: BackupTask, error: Option<String>) {
        let work = task.work();
        let mut errors = self.0.lock();
        match error {
            Some(error) => {
                if errors.insert(task, format!("cannot {work}: {error}")).is_none() {
                    warn!(error, "cannot {work}; retrying");
                }
            }
            None => {
                if errors.remove(&task).is_some() {
                    info!("no longer failing to {work}");
                }
            }
        }
    }

    /// What a task cannot do and why, if it is failing.
    pub fn failure(&self, task: BackupTask) -> Option<String> {
        self.0.lock().get(&task).cloned()
    }
}
