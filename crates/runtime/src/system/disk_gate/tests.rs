//! A closed [`Hang`] stands for a disk that does not respond.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::sync::atomic::AtomicUsize;
use std::sync::{OnceLock, mpsc};
use std::task::{Context, Wake, Waker};
use std::time::Instant;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Notify, oneshot};

use super::sections::{MAX_JOBS, MAX_THREADS};
use super::*;
use crate::system::deferred_wakes;

const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_PAUSE: Duration = Duration::from_millis(1);

#[derive(Default)]
struct Hang {
    entered: AtomicUsize,
    ended: OnceLock<()>,
}

impl Hang {
    fn wait(&self) {
        self.entered.fetch_add(1, Ordering::SeqCst);
        self.ended.wait();
    }
}

struct Node {
    runtime: Runtime,
    hung: DiskGate,
    healthy: DiskGate,
    hang: Arc<Hang>,
}

impl Node {
    fn new(workers: usize) -> Self {
        Self::from_builder(Builder::new_multi_thread().worker_threads(workers))
    }

    fn from_builder(builder: &mut Builder) -> Self {
        let runtime = builder.enable_all().build();
        let [hung, healthy] = DiskGate::for_directories(2).try_into().unwrap();
        Self { runtime: runtime.unwrap(), hung, healthy, hang: Arc::default() }
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let _entered = self.runtime.enter();
        tasks::spawn(task);
    }

    /// Returns an append to the hung directory.
    fn append(&self) -> impl FnOnce() + use<> {
        let (gate, hang) = (self.hung.clone(), Arc::clone(&self.hang));
        move || gate.run(|| hang.wait())
    }

    fn entered(&self) -> usize {
        self.hang.entered.load(Ordering::SeqCst)
    }

    fn thaw(&self) {
        self.hang.ended.get_or_init(|| ());
    }

    /// Returns a socket whose first byte runs `handle`, and is then answered.
    fn connect(&self, handle: impl FnOnce() + Send + 'static) -> UnixStream {
        let (mut client, server) = UnixStream::pair().unwrap();
        client.set_read_timeout(Some(TIMEOUT)).unwrap();
        server.set_nonblocking(true).unwrap();
        self.spawn(async move {
            let mut writer = server.try_clone().unwrap();
            let server = tokio::net::UnixStream::from_std(server).unwrap();
            writer.write_all(b"!").unwrap();
            server.readable().await.unwrap();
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
        self.thaw();
    }
}

fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out until {what}");
        std::thread::sleep(POLL_PAUSE);
    }
}

#[test]
fn sockets_are_polled_while_the_only_running_worker_is_blocked() {
    for workers in [2, 16] {
        let node = Node::new(workers);
        let (mut writer, mut other) = (node.connect(node.append()), node.connect(|| ()));
        node.await_parked_workers();
        writer.write_all(b"?").unwrap();
        until("the append blocks", || node.entered() == 1);
        other.write_all(b"?").unwrap();
        assert!(other.read_exact(&mut [0]).is_ok(), "no response with {workers} workers");
    }
}

#[test]
fn a_thousand_blocked_writers_take_few_threads_and_spare_other_directories() {
    for workers in [1, 2, 16] {
        let (node, started) = (Node::new(workers), Arc::new(AtomicUsize::new(0)));
        for _ in 0..1_000 {
            let (gate, append, started) = (node.hung.clone(), node.append(), started.clone());
            node.spawn(async move {
                started.fetch_add(1, Ordering::SeqCst);
                gate.admit().await;
                append();
            });
        }
        until("all writers have started", || started.load(Ordering::SeqCst) == 1_000);
        let healthy = node.healthy.clone();
        let mut other = node.connect(move || healthy.run(|| ()));
        other.write_all(b"?").unwrap();
        assert!(other.read_exact(&mut [0]).is_ok(), "no response with {workers} workers");
        assert!(node.entered() <= MAX_THREADS + workers, "{} threads wait", node.entered());
        node.thaw();
        until("all writers have appended", || node.entered() == 1_000);
    }
}

#[test]
fn a_section_that_does_not_wait_stays_on_its_worker() {
    let node = Node::new(3);
    let gate = node.healthy.clone();
    let task = async move { (blocking::may_block(), gate.run(|| gate.run(blocking::may_block))) };
    assert_eq!(node.runtime.block_on(node.runtime.spawn(task)).unwrap(), (false, true));
    assert_eq!(node.healthy.directory().sample(), (0, None));
}

#[test]
fn a_stall_is_reported_for_its_directory_until_it_ends() {
    // One worker is never held, so its sections are sampled differently.
    for workers in [1, 3] {
        let node = Node::new(workers);
        node.hung.run(|| ());
        until("the monitor rests", || !node.hung.node.is_sampled.load(Ordering::SeqCst));
        let append = node.append();
        node.spawn(async { append() });
        until("the stall is reported", || node.hung.stalled_for() >= 5 * SAMPLE_INTERVAL);
        assert!(!node.healthy.is_stalled());
        node.thaw();
        until("the stall has ended", || !node.hung.is_stalled());
    }
}

#[test]
fn a_task_runs_although_the_one_that_woke_it_blocks() {
    async fn run(is_connection: bool, task: impl Future<Output = ()>) {
        if is_connection { deferred_wakes::scope(pin!(task)).await } else { task.await }
    }
    for is_connection in [false, true] {
        let node = Node::new(3);
        let ((wake, woken), (report, reports)) = (oneshot::channel(), mpsc::channel());
        node.spawn(run(is_connection, async move { _ = report.send(woken.await) }));
        node.await_parked_workers();
        let append = node.append();
        node.spawn(run(is_connection, async move {
            wake.send(()).unwrap();
            append();
        }));
        assert!(reports.recv_timeout(TIMEOUT).is_ok(), "stranded; a connection: {is_connection}");
    }
}

#[test]
fn a_task_runs_although_it_has_yielded_to_one_that_blocks() {
    let node = Node::new(3);
    let (append, (report, reports)) = (node.append(), mpsc::channel());
    node.spawn(async move {
        tasks::spawn(async { append() });
        tasks::yield_now().await;
        _ = report.send(());
    });
    assert!(reports.recv_timeout(TIMEOUT).is_ok(), "the task is stranded");
}

#[test]
fn a_task_runs_although_one_of_the_global_queue_overtakes_it_and_blocks() {
    #[derive(Default)]
    struct Signals {
        local: Notify,
        global: Notify,
    }
    impl Wake for Signals {
        fn wake(self: Arc<Self>) {
            self.local.notify_one();
            std::thread::spawn(move || self.global.notify_one()).join().unwrap();
        }
    }
    let mut builder = Builder::new_multi_thread();
    let node = Node::from_builder(builder.worker_threads(2).global_queue_interval(1));
    let (signals, (report, reports)) = (Arc::new(Signals::default()), mpsc::channel());
    // The other worker must not take the append.
    let (hang, report_busy) = (Arc::clone(&node.hang), report.clone());
    node.spawn(async move {
        report_busy.send(()).unwrap();
        until("the append blocks", || hang.entered.load(Ordering::SeqCst) == 1);
    });
    reports.recv_timeout(TIMEOUT).unwrap();
    let (append, awaited) = (node.append(), Arc::clone(&signals));
    node.spawn(async move {
        awaited.global.notified().await;
        append();
    });
    node.spawn(async move {
        // The worker calls this waker between two tasks, like that of a socket.
        let waker = Waker::from(Arc::clone(&signals));
        _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker));
        signals.local.notified().await;
        _ = report.send(());
    });
    assert!(reports.recv_timeout(TIMEOUT).is_ok(), "the task is stranded");
}

#[test]
fn jobs_of_a_hung_directory_leave_threads_for_others() {
    let node = Node::new(2);
    for _ in 0..1_000 {
        let hang = Arc::clone(&node.hang);
        node.runtime.spawn(node.hung.spawn(move || hang.wait()));
    }
    until("the jobs block", || node.entered() >= MAX_JOBS);
    node.await_parked_workers();
    assert_eq!(node.entered(), MAX_JOBS);
    assert_eq!(node.runtime.block_on(node.healthy.spawn(|| 7)).unwrap(), 7);
}
