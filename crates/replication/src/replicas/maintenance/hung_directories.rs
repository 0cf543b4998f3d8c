//! Lets a task that serves all data directories leave a job behind in one that hangs.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use milena_protocol::ids::Uuid;
use milena_runtime::system::blocking;
use parking_lot::Mutex;
use tokio::task::JoinError;
use tokio::time::timeout;

/// A job is left behind after this long without a step. If it was only slow, its directory merely
/// gets no other job until it ends.
const HUNG_AFTER: Duration = Duration::from_secs(2);

/// The jobs that were left behind, by their directories.
#[derive(Debug, Default)]
pub(super) struct HungDirectories(Mutex<Vec<(Uuid, Weak<JobProgress>)>>);

/// Counts the steps of a job. The count is odd between two steps.
#[derive(Debug, Default)]
pub(super) struct JobProgress(AtomicU64);

impl JobProgress {
    /// Ends a step. The time in `pause` does not count as a hang.
    pub(super) fn end_step(&self, pause: impl FnOnce()) {
        self.0.fetch_add(1, Ordering::Relaxed);
        pause();
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

impl HungDirectories {
    /// Whether a job that was left behind is still running in a directory.
    pub(super) fn contains(&self, directory: Uuid) -> bool {
        let mut jobs = self.0.lock();
        jobs.retain(|(_, job)| job.strong_count() > 0);
        jobs.iter().any(|(id, _)| *id == directory)
    }

    /// Runs a job on a blocking thread. Returns `None` if it hangs, in which case it keeps running.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        directory: Uuid,
        job: impl FnOnce(&JobProgress) -> T + Send + 'static,
    ) -> Result<Option<T>, JoinError> {
        let (progress, mut seen) = (Arc::<JobProgress>::default(), 0);
        let shared = Arc::clone(&progress);
        let mut running = pin!(blocking::spawn(move || job(&shared)));
        loop {
            if let Ok(done) = timeout(HUNG_AFTER, &mut running).await {
                return done.map(Some);
            }
            let count = progress.0.load(Ordering::Relaxed);
            if std::mem::replace(&mut seen, count) == count && count.is_multiple_of(2) {
                self.0.lock().push((directory, Arc::downgrade(&progress)));
                return Ok(None);
            }
        }
    }
}
