//! Slow and hung disks in a simulation. Its one thread cannot block, so a task waits in virtual
//! time at the nearest `await` instead. A release build contains none of these waits.

use std::cell::RefCell;
use std::time::Duration;

use tokio::runtime::{Handle, Id};
use tokio::time::{Instant, sleep};

use super::{blocking, tasks};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// What a simulated node does with its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskWork {
    Append,
    Sync,
    MetadataSync,
    /// Measuring the data directory's latency.
    Check,
}

/// Returns how long work takes now. For a hung disk, that is more than the time since it hung.
pub type DiskModel = Box<dyn Fn(DiskWork) -> Duration>;

thread_local! {
    /// Each simulated process has its own runtime.
    static MODELS: RefCell<Vec<(Id, DiskModel)>> = const { RefCell::new(Vec::new()) };
}

/// Sets the disk of the simulated process that calls this. By default, work takes no time.
pub fn install(model: DiskModel) {
    MODELS.with_borrow_mut(|models| models.push((Handle::current().id(), model)));
}

/// Returns the result of this process's [`DiskModel`]; zero outside of a simulation.
#[inline]
pub fn duration(work: DiskWork) -> Duration {
    if !milena_client::simulation::is_active() {
        return Duration::ZERO;
    }
    let process = Handle::try_current().ok().map(|runtime| runtime.id());
    MODELS.with_borrow(|models| {
        models.iter().rfind(|it| Some(it.0) == process).map_or(Duration::ZERO, |it| it.1(work))
    })
}

/// Waits for the [`duration`] of work, without yielding if that is zero.
pub async fn wait(work: DiskWork) {
    if duration(work).is_zero() {
        return;
    }
    let began_at = Instant::now();
    while began_at.elapsed() < duration(work) {
        Box::pin(sleep(POLL_INTERVAL)).await;
    }
}

/// As [`blocking::spawn_boxed`], for a job that syncs a data directory.
pub fn spawn_sync(job: Box<dyn FnOnce() + Send>) {
    if duration(DiskWork::Sync).is_zero() {
        return drop(blocking::spawn_boxed(job));
    }
    tasks::spawn(async move {
        wait(DiskWork::Sync).await;
        job();
    });
}
