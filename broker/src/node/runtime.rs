//! A runtime that can shut down while a task blocks in place.
//!
//! Such a task has handed its worker to another thread, so Tokio stops the timers without waiting
//! for it, and it panics at its next one. Tokio does wait for every worker. The worker that drops
//! [`TimerKeeper`] therefore stays until it is the last thread.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use milena_runtime::system::workers::{build_runtime, mark_node_thread};
use tokio::runtime::Runtime;

const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Builds a runtime whose timers outlast its other threads in a shutdown, by at most `timeout`.
pub(crate) fn build(timeout: Duration) -> io::Result<Runtime> {
    build_counting(Arc::default(), timeout)
}

/// Keeps the number of the runtime's threads in `threads`.
fn build_counting(threads: Arc<AtomicUsize>, timeout: Duration) -> io::Result<Runtime> {
    let (started, stopped) = (threads.clone(), threads.clone());
    let runtime = build_runtime(|builder| {
        builder
            .on_thread_start(move || {
                mark_node_thread();
                started.fetch_add(1, Ordering::SeqCst);
            })
            .on_thread_stop(move || _ = stopped.fetch_sub(1, Ordering::SeqCst))
    })?;
    let keeper = TimerKeeper { threads, timeout };
    runtime.spawn(async move {
        let _keeper = keeper;
        std::future::pending::<()>().await;
    });
    Ok(runtime)
}

struct TimerKeeper {
    threads: Arc<AtomicUsize>,
    timeout: Duration,
}

impl Drop for TimerKeeper {
    fn drop(&mut self) {
        let deadline = Instant::now() + self.timeout;
        while self.threads.load(Ordering::SeqCst) > 1 && Instant::now() < deadline {
            sleep(EXIT_POLL_INTERVAL);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use futures_util::FutureExt;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);
    const POLL_PAUSE: Duration = Duration::from_millis(1);

    #[test]
    fn a_task_that_blocks_in_place_has_timers_during_the_shutdown() {
        let threads = Arc::new(AtomicUsize::new(0));
        let runtime = build_counting(threads.clone(), TIMEOUT).unwrap();
        let ((report, reports), (resume, resumed)) = (channel(), channel());
        let workers = runtime.metrics().num_workers();
        runtime.spawn(async move {
            tokio::task::block_in_place(|| resumed.recv().unwrap());
            let timer = tokio::time::timeout(TIMEOUT, std::future::pending::<()>());
            report.send(timer.now_or_never()).unwrap();
        });
        let await_threads = |is_reached: &dyn Fn(usize) -> bool| {
            while !is_reached(threads.load(Ordering::SeqCst)) {
                sleep(POLL_PAUSE);
            }
        };
        await_threads(&|count| count > workers);
        runtime.shutdown_background();
        // The task's thread, and at most one worker.
        await_threads(&|count| count <= 2);
        resume.send(()).unwrap();
        assert_eq!(reports.recv(), Ok(None), "the task has panicked");
    }
}
