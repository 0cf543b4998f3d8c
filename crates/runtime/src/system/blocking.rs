//! Runs work that blocks, such as IO on a disk, without holding up the connections of a thread.

use std::cell::Cell;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::{JoinError, JoinHandle};

use super::erased::Erased;

/// The most jobs that run at once. The pool has further threads, for workers that are handed off.
pub(super) const MAX_JOBS: usize = 512;

static JOBS: Semaphore = Semaphore::const_new(MAX_JOBS);

thread_local! {
    /// Whether this thread is in a [`BlockingScope`].
    static MAY_BLOCK: Cell<bool> = const { Cell::new(false) };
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
#[inline]
pub fn run_in_place_if<T>(is_costly: bool, run: impl FnOnce() -> T) -> T {
    if is_costly { run_blocking_in_place(run) } else { run() }
}
