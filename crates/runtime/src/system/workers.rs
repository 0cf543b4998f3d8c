//! The threads of a node's runtime.

use std::cell::Cell;
use std::io;
use std::num::NonZero;
use std::thread::available_parallelism;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

use super::blocking::POOL_LIMITS;
use super::long_polls;

/// Idle threads take jobs in turn, so after a burst the pool shrinks only to the number of jobs in
/// this time.
const KEEP_ALIVE: Duration = Duration::from_millis(250);

thread_local! {
    static IS_NODE_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// Notes that this thread belongs to a node's runtime. Call it from any `on_thread_start` that
/// replaces the one of [`build_runtime`].
pub fn mark_node_thread() {
    IS_NODE_THREAD.set(true);
}

pub(crate) fn is_node_thread() -> bool {
    IS_NODE_THREAD.get()
}

/// Builds a node's runtime, after `adjust` has changed its settings. It has a worker for each core,
/// or as many as `TOKIO_WORKER_THREADS` says, and half as many again, which a slow disk cannot
/// block. While one worker computes, another polls the sockets.
///
/// # Errors
/// Fails if the system has no thread or descriptor for it.
pub fn build_runtime(adjust: impl FnOnce(&mut Builder) -> &mut Builder) -> io::Result<Runtime> {
    let configured = std::env::var("TOKIO_WORKER_THREADS").ok().and_then(|it| it.parse().ok());
    let threads = configured.or_else(|| available_parallelism().ok()).map_or(1, NonZero::get);
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(threads + threads.div_ceil(2)).on_thread_start(mark_node_thread);
    builder.max_blocking_threads(POOL_LIMITS.threads).thread_keep_alive(KEEP_ALIVE).enable_all();
    long_polls::build_monitored(adjust(&mut builder))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::{Arc, Barrier};

    use super::*;

    #[test]
    fn the_threads_of_a_burst_end_although_jobs_keep_coming() {
        const BURST: usize = 60;
        const POLL_PAUSE: Duration = Duration::from_millis(20);
        static ENDED: AtomicUsize = AtomicUsize::new(0);
        let count = || _ = ENDED.fetch_add(1, Ordering::Relaxed);
        let runtime = build_runtime(|builder| builder.on_thread_stop(count)).unwrap();
        let barrier = Arc::new(Barrier::new(BURST + 1));
        for barrier in vec![Arc::clone(&barrier); BURST] {
            runtime.spawn_blocking(move || barrier.wait());
        }
        barrier.wait();
        let mut jobs = 0;
        while ENDED.load(Ordering::Relaxed) < BURST / 2 {
            assert!(jobs < 1_000, "only {ENDED:?} of {BURST} threads have ended");
            runtime.block_on(runtime.spawn_blocking(|| ())).unwrap();
            jobs += 1;
            std::thread::sleep(POLL_PAUSE);
        }
    }
}
