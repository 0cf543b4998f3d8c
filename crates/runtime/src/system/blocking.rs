//! Runs work that blocks, such as IO on a disk, without holding up the connections of a thread.

use std::cell::Cell;
use std::sync::LazyLock;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::{JoinError, JoinHandle};

use super::erased::Erased;
use super::platform::memory;

/// The pool has a thread for this much of the node's memory. Its stacks take a small part of that.
const BYTES_PER_THREAD: usize = 1 << 20;
/// Enough for the jobs and sections of three hung directories.
const MIN_THREADS: usize = 256;
const MAX_THREADS: usize = 2048;
const MAX_JOBS: usize = 512;

pub(super) static POOL_LIMITS: LazyLock<PoolLimits> =
    LazyLock::new(|| PoolLimits::for_memory(memory::usable_bytes()));
static JOBS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(POOL_LIMITS.jobs));

thread_local! {
    /// Whether this thread is in a [`BlockingScope`].
    static MAY_BLOCK: Cell<bool> = const { Cell::new(false) };
}

/// The size of the blocking thread pool.
pub(super) struct PoolLimits {
    /// Short work can reach this too: without CPU time, each handoff starts another thread.
    pub(super) threads: usize,
    /// The most jobs that run at once. The other threads are for workers that are handed off.
    jobs: usize,
}

impl PoolLimits {
    fn for_memory(bytes: usize) -> Self {
        let threads = (bytes / BYTES_PER_THREAD).clamp(MIN_THREADS, MAX_THREADS);
        Self { threads, jobs: (threads / 2).min(MAX_JOBS) }
    }
}

/// Whether this thread may wait for a disk. A worker of a runtime with several threads may not,
/// except in the functions of this module and in a disk gate's section.
pub fn may_block() -> bool {
    !is_in_task() || !has_workers()
}

/// Whether this thread runs a task, outside of any [`BlockingScope`].
pub(super) fn is_in_task() -> bool {
    !MAY_BLOCK.get() && tokio::task::try_id().is_some()
}

fn has_workers() -> bool {
    Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Permits this thread to block, until it is dropped.
pub(super) struct BlockingScope {
    outer: bool,
}

impl BlockingScope {
    #[inline]
    pub(super) fn enter() -> Self {
        Self { outer: MAY_BLOCK.replace(true) }
    }
}

impl Drop for BlockingScope {
    #[inline]
    fn drop(&mut self) {
        MAY_BLOCK.set(self.outer);
    }
}

/// Runs blocking work on the current thread, while other threads of the runtime take over its
/// connections. A runtime with one thread, as in tests, simply blocks.
pub fn run_blocking_in_place<T>(run: impl FnOnce() -> T) -> T {
    let (mut run, mut result) = (Some(run), None);
    hand_off_and_run(&mut || result = run.take().map(|run| run()));
    result.expect("the work has run exactly once")
}

/// Not generic, so that `block_in_place` is compiled once.
#[cold]
fn hand_off_and_run(run: &mut dyn FnMut()) {
    super::deferred_wakes::flush();
    let _scope = BlockingScope::enter();
    if has_workers() { tokio::task::block_in_place(run) } else { run() }
}

/// Runs work on the blocking thread pool. In a simulation, which has one thread and an instant
/// disk, it runs as a task. The work starts at once, and continues if the future is dropped.
pub fn spawn<T: Send + 'static>(
    run: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> {
    let task = spawn_boxed(Box::new(move || Erased::new(run())));
    async { task.await.map(Erased::into_inner) }
}

/// As [`spawn`], for work that is boxed already.
pub fn spawn_boxed<T: Send + 'static>(run: Box<dyn FnOnce() -> T + Send>) -> JoinHandle<T> {
    if milena_client::simulation::is_active() {
        return super::tasks::spawn(async move { run() });
    }
    let start = |permit: Option<SemaphorePermit<'static>>| {
        tokio::task::spawn_blocking(move || {
            let _held = (permit, BlockingScope::enter());
            run()
        })
    };
    if let Ok(permit) = JOBS.try_acquire() {
        return start(Some(permit));
    }
    super::tasks::spawn(async move {
        match start(JOBS.acquire().await.ok()).await.map_err(JoinError::try_into_panic) {
            Ok(result) => result,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and cancels this task too.
            Err(Err(_)) => std::future::pending().await,
        }
    })
}

/// Runs work with [`run_blocking_in_place`] if it is costly, and directly otherwise.
///
/// A computation does not need this to keep the sockets polled. It is for work that may wait, and
/// for work of which clients can start enough to occupy all workers.
#[inline]
pub fn run_in_place_if<T>(is_costly: bool, run: impl FnOnce() -> T) -> T {
    if is_costly { run_blocking_in_place(run) } else { run() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_node_has_fewer_threads_and_jobs_cannot_take_them_all() {
        let limits = [64 << 20, 512 << 20, usize::MAX].map(PoolLimits::for_memory);
        assert_eq!(limits.map(|it| (it.threads, it.jobs)), [(256, 128), (512, 256), (2048, 512)]);
    }
}
