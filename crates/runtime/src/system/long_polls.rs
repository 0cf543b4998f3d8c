//! A thread that keeps the runtime going while a task computes for long.
//!
//! Tokio's idle workers sleep until a running one wakes them. While the only running worker is in a
//! long poll, no thread polls the sockets or the timers. The monitor then wakes another worker.
//!
//! It sleeps on the CPU clock of the process, which the kernel checks at each scheduler tick. So an
//! idle node does not wake it, and a request makes no system call for it. A worker that waits for a
//! disk uses no CPU time, and is left to the monitor of [`super::disk_gate`].

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, Handle, Runtime, RuntimeMetrics};

use super::{platform, stranded_tasks};

/// How long the sockets may go unpolled, and the least CPU time between two samples.
const LONG_POLL: Duration = Duration::from_micros(400);

/// Builds a runtime with a monitor, which ends at its first sample after the runtime has.
pub(super) fn build_monitored(builder: &mut Builder) -> io::Result<Runtime> {
    let sockets = Arc::new(SocketPolling { origin: Instant::now(), left_at_ns: AtomicU64::new(0) });
    let (parked, unparked) = (Arc::clone(&sockets), Arc::clone(&sockets));
    builder.on_thread_park(move || parked.resume()).on_thread_unpark(move || unparked.leave());
    let runtime = builder.build()?;
    let handle = Arc::new(runtime.handle().clone());
    let monitored = Arc::downgrade(&handle);
    // A handle keeps descriptors open, so it belongs to a task, which the shutdown drops.
    runtime.spawn(async move {
        let _handle = handle;
        std::future::pending::<()>().await;
    });
    thread::Builder::new()
        .name("long-polls".to_owned())
        .spawn(move || run(&monitored, &sockets))?;
    Ok(runtime)
}

fn run(runtime: &Weak<Handle>, sockets: &SocketPolling) {
    let mut workers = WorkerSamples::default();
    loop {
        if let Err(error) = platform::sleep_on_cpu_clock(LONG_POLL) {
            warn!(%error, "cannot use the CPU clock, so a long request may delay all others");
            return;
        }
        let Some(runtime) = runtime.upgrade() else { return };
        let is_stuck = workers.is_any_stuck(&runtime.metrics());
        if is_stuck {
            stranded_tasks::wake_all();
        }
        if is_stuck || sockets.unpolled_for() >= LONG_POLL {
            stranded_tasks::spawn_empty(&runtime);
        }
    }
}

/// Whether a worker polls the sockets. One that parks takes that over, unless another has it. So
/// they can be unpolled only if no worker has parked since the last one woke up.
#[repr(align(64))]
struct SocketPolling {
    origin: Instant,
    /// When a worker last woke up, relative to `origin`; 0 if one has parked since.
    left_at_ns: AtomicU64,
}

impl SocketPolling {
    fn resume(&self) {
        self.left_at_ns.store(0, Ordering::Relaxed);
    }

    fn leave(&self) {
        self.left_at_ns.store(self.origin.elapsed().as_nanos() as u64, Ordering::Relaxed);
    }

    fn unpolled_for(&self) -> Duration {
        match self.left_at_ns.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            left_at_ns => self.origin.elapsed().saturating_sub(Duration::from_nanos(left_at_ns)),
        }
    }
}

/// Each worker's count of parks and unparks, and its busy time, at the previous sample. A worker
/// publishes them when it parks or wakes up, and after at most 61 tasks.
#[derive(Default)]
struct WorkerSamples(Vec<Option<(u64, Duration)>>);

impl WorkerSamples {
    /// Takes a sample. Returns whether a worker has been running without progress since the last.
    fn is_any_stuck(&mut self, metrics: &RuntimeMetrics) -> bool {
        self.0.resize(metrics.num_workers(), None);
        let mut is_stuck = false;
        for (worker, previous) in self.0.iter_mut().enumerate() {
            let count = metrics.worker_park_unpark_count(worker);
            let sample = (count, metrics.worker_total_busy_duration(worker));
            let is_running = count.is_multiple_of(2);
            is_stuck |= previous.replace(sample) == Some(sample) && is_running;
        }
        is_stuck
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::os::unix::net::UnixStream;
    use std::sync::atomic::AtomicBool;
    use std::sync::mpsc;

    use tokio::sync::oneshot;

    use super::*;
    use crate::system::{deferred_wakes, tasks};

    const TIMEOUT: Duration = Duration::from_secs(30);
    const POLL_PAUSE: Duration = Duration::from_millis(1);

    /// A runtime, and a computation that lasts until the test ends.
    struct Node {
        runtime: Runtime,
        is_computing: Arc<AtomicBool>,
        has_ended: Arc<AtomicBool>,
    }

    impl Node {
        fn new(workers: usize) -> Self {
            let mut builder = Builder::new_multi_thread();
            let runtime = build_monitored(builder.worker_threads(workers).enable_all()).unwrap();
            Self { runtime, is_computing: Arc::default(), has_ended: Arc::default() }
        }

        fn computation(&self) -> impl FnOnce() + use<> {
            let (is_computing, has_ended) = (self.is_computing.clone(), self.has_ended.clone());
            move || {
                is_computing.store(true, Ordering::SeqCst);
                while !has_ended.load(Ordering::SeqCst) {
                    std::hint::spin_loop();
                }
            }
        }

        /// Returns a socket whose first byte runs `handle`, and then gets a response.
        fn connect(&self, handle: impl FnOnce() + Send + 'static) -> UnixStream {
            let (mut client, mut writer) = UnixStream::pair().unwrap();
            client.set_read_timeout(Some(TIMEOUT)).unwrap();
            writer.set_nonblocking(true).unwrap();
            self.runtime.spawn(async move {
                let reader = tokio::net::UnixStream::from_std(writer.try_clone().unwrap()).unwrap();
                writer.write_all(b"!").unwrap();
                reader.readable().await.unwrap();
                handle();
                // The test may have ended.
                let _ = writer.write_all(b"!");
            });
            client.read_exact(&mut [0]).unwrap();
            client
        }

        fn await_parked_workers(&self) {
            let metrics = self.runtime.metrics();
            let is_parked = |worker| metrics.worker_park_unpark_count(worker) % 2 == 1;
            until("the workers park", || {
                metrics.global_queue_depth() == 0 && (0..metrics.num_workers()).all(is_parked)
            });
        }
    }

    impl Drop for Node {
        fn drop(&mut self) {
            self.has_ended.store(true, Ordering::SeqCst);
        }
    }

    fn until(what: &str, condition: impl Fn() -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        while !condition() {
            assert!(Instant::now() < deadline, "timed out until {what}");
            thread::sleep(POLL_PAUSE);
        }
    }

    #[test]
    fn sockets_are_polled_while_the_only_running_worker_computes() {
        for workers in [2, 16] {
            let node = Node::new(workers);
            let (mut costly, mut other) = (node.connect(node.computation()), node.connect(|| ()));
            node.await_parked_workers();
            costly.write_all(b"?").unwrap();
            until("the computation runs", || node.is_computing.load(Ordering::SeqCst));
            other.write_all(b"?").unwrap();
            assert!(other.read_exact(&mut [0]).is_ok(), "no response with {workers} workers");
        }
    }

    #[test]
    fn a_connection_runs_although_the_one_that_woke_it_computes() {
        let node = Node::new(2);
        let _entered = node.runtime.enter();
        let ((wake, woken), (report, reports)) = (oneshot::channel(), mpsc::channel());
        tasks::spawn(deferred_wakes::scope(Box::pin(async move { _ = report.send(woken.await) })));
        node.await_parked_workers();
        let compute = node.computation();
        tasks::spawn(deferred_wakes::scope(Box::pin(async move {
            wake.send(()).unwrap();
            tasks::expose_others();
            compute();
        })));
        assert!(reports.recv_timeout(TIMEOUT).is_ok(), "the task is stranded");
    }
}
