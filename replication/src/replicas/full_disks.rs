//! Data directories that reject clients' records because their disks are full. The start and the
//! end of that condition are logged, not every request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_protocol::ids::Uuid;
use milena_storage::LogDirectory;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::system::tasks;

/// How often a full disk is checked again.
const FULL_DISK_RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The directories whose disks are full, and whether each has rejected a batch since the last
/// check.
#[derive(Debug, Default)]
pub(super) struct FullDisks(Mutex<BTreeMap<Uuid, bool>>);

impl FullDisks {
    /// Records that a directory rejected a batch. Returns the task that watches for free space, if
    /// a new one was started.
    pub(super) fn note(self: &Arc<Self>, directory: &Arc<LogDirectory>) -> Option<JoinHandle<()>> {
        if self.0.lock().insert(directory.id(), true).is_some() {
            return None;
        }
        let path = directory.path().display();
        warn!(%path, "a disk is full: rejecting produced records that do not fit");
        let (full_disks, directory) = (Arc::clone(self), Arc::clone(directory));
        Some(tasks::spawn(async move { full_disks.wait_for_free_space(&directory).await }))
    }

    async fn wait_for_free_space(&self, directory: &LogDirectory) {
        loop {
            tokio::time::sleep(FULL_DISK_RECHECK_INTERVAL).await;
            let has_rejected = self.0.lock().insert(directory.id(), false).unwrap_or(false);
            // A batch rejected since the last check may be larger than the free space, or a disk
            // quota may be exhausted.
            if !has_rejected && directory.usage().space.is_some_and(|space| !space.is_full()) {
                let path = directory.path().display();
                warn!(%path, "a disk has free space again: accepting produced records");
                self.0.lock().remove(&directory.id());
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use milena_protocol::ids::NodeId;
    use milena_storage::DirectoryOptions;
    use milena_storage::disk::FaultDisk;
    use tracing_subscriber::fmt::writer::BoxMakeWriter;

    use super::*;
    use crate::telemetry::logging::{self, LogFormat};

    #[tokio::test(start_paused = true)]
    async fn a_full_disk_is_logged_once() {
        let place = tempfile::tempdir().unwrap();
        let lines = place.path().join("lines");
        let writer = BoxMakeWriter::new(Arc::new(File::create(&lines).unwrap()));
        let subscriber = logging::subscriber(LogFormat::Text, "warn", false, writer).unwrap();
        let _logging = tracing::subscriber::set_default(subscriber);
        let disk = Arc::new(FaultDisk::new());
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(&place.path().join("data"), options, disk.clone());
        let directory = Arc::new(directory.unwrap());
        let full_disks = Arc::new(FullDisks::default());

        disk.limit_space(Some(0));
        let looks = full_disks.note(&directory).expect("it was not known to be full");
        assert!(full_disks.note(&directory).is_none());
        disk.limit_space(None);
        tokio::time::timeout(3 * FULL_DISK_RECHECK_INTERVAL, looks)
            .await
            .expect("there is room")
            .unwrap();
        let reported = fs::read_to_string(&lines).unwrap();
        let reported: Vec<&str> = reported.lines().collect();
        assert!(reported.len() == 2 && reported[0].contains("is full"), "{reported:?}");
        assert!(reported[1].contains("has free space again"), "{reported:?}");
        assert!(full_disks.note(&directory).is_some(), "it is told anew");
    }
}
