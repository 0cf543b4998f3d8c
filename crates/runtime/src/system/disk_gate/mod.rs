//! The bounded section: the only place where a runtime worker may wait for a data directory.
//!
//! An append normally takes microseconds, so it runs on the worker that has read its request. But
//! any store into a mapped file can wait for the disk. Therefore a directory has three tiers:
//!
//! 1. It may hold two thirds of the workers, and all directories together leave one free.
//! 2. Beyond that, or once it has stalled, a section first hands its worker to another thread.
//! 3. When many threads wait in it, requests wait without a thread, in [`DiskGate::admit`].

mod monitor;
mod sections;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::JoinError;

use self::monitor::SAMPLE_INTERVAL;
use self::sections::{DirectorySections, NodeSections, WorkerSection};
use super::blocking::{self, BlockingScope};
use super::simulated_waits::{self, DiskWork};
use super::tasks;

/// Waiting requests resume at this rate, so that others do not queue behind all of them.
const RESUMED_PER_MS: u32 = 8;

thread_local! {
    /// Whether this thread's current section holds a worker; `None` outside of sections.
    static HOLDS_WORKER: Cell<Option<bool>> = const { Cell::new(None) };
}

/// Bounds the threads that wait for one data directory. Clones share their state.
#[derive(Clone, Debug)]
pub struct DiskGate {
    node: Arc<NodeSections>,
    index: usize,
}

impl DiskGate {
    /// Creates the gates of a node's directories. They belong to the first runtime that uses them.
    pub fn for_directories(count: usize) -> Vec<Self> {
        let node = Arc::new(NodeSections::new(count));
        (0..count).map(|index| Self { node: Arc::clone(&node), index }).collect()
    }

    /// Runs short work that may wait for this directory. Other tasks keep running, however long it
    /// takes. A nested call belongs to the outer section.
    #[inline]
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let _on_worker = match HOLDS_WORKER.get() {
            _ if milena_client::simulation::is_active() => None,
            Some(holds_worker) => {
                if holds_worker {
                    tasks::expose_others();
                }
                None
            }
            None => {
                let Some(section) = self.enter_on_worker() else {
                    let (mut work, mut result) = (Some(work), None);
                    self.run_on_thread(&mut || result = work.take().map(|work| work()));
                    return result.expect("the work has run exactly once");
                };
                Some((SectionScope::enter(true), BlockingScope::enter(), section))
            }
        };
        work()
    }

    fn enter_on_worker(&self) -> Option<WorkerSection<'_>> {
        if !blocking::is_in_task() || self.is_stalled() {
            return None;
        }
        let section = self.node.enter_on_worker(self.index)?;
        monitor::ensure_sampling(&self.node);
        tasks::expose_others();
        Some(section)
    }

    /// Not generic, so that it is compiled once.
    #[cold]
    fn run_on_thread(&self, work: &mut dyn FnMut()) {
        let _section = self.directory().enter_on_thread();
        monitor::ensure_sampling(&self.node);
        let _scope = SectionScope::enter(false);
        blocking::run_in_place_if(blocking::is_in_task(), work);
    }

    /// Waits while the directory [is crowded](Self::is_crowded). Call it before [`Self::run`] where
    /// clients control the number of callers.
    pub async fn admit(&self) {
        if self.is_crowded() {
            tasks::rarely(|| self.wait_while(|| self.is_crowded())).await;
        }
    }

    /// Waits while a condition holds, which must imply that the directory is stalled or crowded. It
    /// is checked when that changes, and at least four times per second.
    pub async fn wait_while(&self, condition: impl Fn() -> bool) {
        while condition() {
            if milena_client::simulation::is_active() {
                Box::pin(tokio::time::sleep(simulated_waits::POLL_INTERVAL)).await;
                continue;
            }
            let changed = self.directory().changed.notified();
            if condition() {
                changed.await;
                let turn = self.directory().woken.fetch_add(1, Ordering::Relaxed) / RESUMED_PER_MS;
                if turn > 0 && !condition() {
                    tokio::time::sleep(Duration::from_millis(turn.into())).await;
                }
            }
        }
    }

    /// Runs work that is expected to wait for this directory on the blocking thread pool, of which
    /// it gets a bounded share. Work that has started continues if the future is dropped.
    pub fn spawn<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<T, JoinError>> + use<T, F> {
        let jobs = Arc::clone(&self.directory().jobs);
        async move {
            let permit = jobs.acquire_owned().await;
            simulated_waits::wait(DiskWork::Append).await;
            let job = move || {
                let _permit = permit;
                work()
            };
            blocking::spawn(job).await
        }
    }

    /// How long the oldest section has been running, in steps of 10 ms. Time in which the whole
    /// process was paused does not count.
    pub fn stalled_for(&self) -> Duration {
        SAMPLE_INTERVAL * self.directory().stalled_samples.load(Ordering::Relaxed)
    }

    /// Whether a section has been running for at least 10 ms.
    #[inline]
    pub fn is_stalled(&self) -> bool {
        self.directory().stalled_samples.load(Ordering::Relaxed) > 0
    }

    /// Whether so many threads are in its sections that no more requests should enter.
    #[inline]
    pub fn is_crowded(&self) -> bool {
        self.directory().is_crowded() || !simulated_waits::duration(DiskWork::Append).is_zero()
    }

    #[inline]
    fn directory(&self) -> &DirectorySections {
        &self.node.directories[self.index]
    }
}

/// Marks this thread as being in a section.
struct SectionScope;

impl SectionScope {
    #[inline]
    fn enter(holds_worker: bool) -> Self {
        HOLDS_WORKER.set(Some(holds_worker));
        Self
    }
}

impl Drop for SectionScope {
    #[inline]
    fn drop(&mut self) {
        HOLDS_WORKER.set(None);
    }
}
