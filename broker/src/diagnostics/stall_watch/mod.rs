//! Detects stalls of the runtime, the controller, lock holders, disk I/O, individual requests and
//! the whole process, as well as wall clock jumps. The log and the cluster health report what has
//! stalled and for how long. The service manager's watchdog is notified only while everything makes
//! progress.

mod clocks;
mod requests;
pub mod threads;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use milena_replication::replicas::ReplicaManager;
use milena_reports::format::names::with_names;
use milena_runtime::system::threads::{ThreadState, threads_of, waiting_for_devices};
use milena_runtime::system::{service_manager, tasks, thread_work};
use milena_runtime::telemetry::metrics::Metrics;
use milena_runtime::telemetry::stalls::Stall;
use tokio::time::timeout;

use self::clocks::{ClockWatch, Clocks};
use self::threads::ThreadWatch;
use crate::controller::ControllerHandle;
use crate::diagnostics::flight_recorder::{FlightRecorder, OpenRequest};

const INTERVAL: Duration = Duration::from_secs(2);
/// How long without progress counts as a stall.
const STALLED_AFTER: Duration = Duration::from_secs(7);
/// The number of intervals between thread scans, since reading thread states from the kernel is
/// slow.
const INTERVALS_PER_THREAD_SCAN: u32 = 3;

/// The parts of a node that are watched, and the metrics to which stalls are reported.
pub struct WatchedNode {
    pub controller: ControllerHandle,
    pub replicas: Arc<ReplicaManager>,
    pub requests: Arc<FlightRecorder>,
    pub metrics: Metrics,
}

/// Heartbeat counters that tasks increment for the watcher thread.
#[derive(Debug, Default)]
struct Beats {
    /// Incremented by a task, which proves that the runtime is running tasks.
    runtime: AtomicU64,
    /// The number of responses from the controller.
    controller: AtomicU64,
}

/// Starts stall detection for a node. It stops with the runtime.
pub fn start(node: WatchedNode) {
    if milena_client::simulation::is_active() {
        return;
    }
    let (node, beats) = (Arc::new(node), Arc::new(Beats::default()));
    let watch = StallWatch::new(Arc::downgrade(&beats), Arc::downgrade(&node));
    tasks::spawn(beat(node, beats));
    // A dedicated thread, because the runtime itself may stall.
    let started =
        std::thread::Builder::new().name("stall-watch".to_owned()).spawn(move || watch.run());
    if let Err(error) = started {
        warn!(%error, "stall detection is disabled");
    }
}

/// Increments the heartbeat counters while tasks run and the controller responds.
async fn beat(node: Arc<WatchedNode>, beats: Arc<Beats>) {
    let manager = service_manager::watchdog_interval();
    let interval = manager.map_or(INTERVAL, |limit| INTERVAL.min(limit / 3));
    loop {
        beats.runtime.fetch_add(1, Ordering::Relaxed);
        // Served by the thread that writes the metadata log.
        if timeout(interval, node.controller.committed()).await.is_ok() {
            beats.controller.fetch_add(1, Ordering::Relaxed);
            if manager.is_some() {
                service_manager::notify_alive();
            }
        }
        tokio::time::sleep(interval).await;
    }
}

/// A heartbeat counter, and when it last increased.
#[derive(Debug)]
struct Pulse {
    count: u64,
    grew_at: Instant,
}

impl Pulse {
    fn new(now: Instant) -> Self {
        Self { count: 0, grew_at: now }
    }

    /// Returns when the counter last increased, if that was too long ago.
    fn stopped(&mut self, count: u64, now: Instant) -> Option<Instant> {
        if count != self.count {
            *self = Self { count, grew_at: now };
        }
        (now - self.grew_at >= STALLED_AFTER).then_some(self.grew_at)
    }
}

/// The state of the watcher thread.
struct StallWatch {
    beats: Weak<Beats>,
    node: Weak<WatchedNode>,
    runtime: Pulse,
    controller: Pulse,
    clocks: ClockWatch,
    works: ThreadWatch,
    requests: Vec<OpenRequest>,
    /// Threads that are blocked on a device: how often each has run, and since when it has been
    /// blocked.
    devices: BTreeMap<u32, (u64, Instant)>,
    on_devices: Vec<Stall>,
}

impl StallWatch {
    fn new(beats: Weak<Beats>, node: Weak<WatchedNode>) -> Self {
        let clocks = Clocks::now();
        Self {
            beats,
            node,
            runtime: Pulse::new(clocks.steady),
            controller: Pulse::new(clocks.steady),
            clocks: ClockWatch::new(clocks),
            works: ThreadWatch::default(),
            requests: Vec::new(),
            devices: BTreeMap::new(),
            on_devices: Vec::new(),
        }
    }

    fn run(mut self) {
        for turn in 0_u32.. {
            std::thread::sleep(INTERVAL);
            let (Some(beats), Some(node)) = (self.beats.upgrade(), self.node.upgrade()) else {
                return;
            };
            if turn.is_multiple_of(INTERVALS_PER_THREAD_SCAN) {
                self.scan_blocked_threads();
            }
            let stalls = self.look(&beats, &node);
            let changes = node.metrics.observed.stalls.observe(stalls);
            for stall in changes.begun {
                let what = with_names(&stall.reported(stall.since.elapsed()));
                error!("{what}; run `milena debug` for details");
            }
            for stall in changes.ended.iter().filter(|stall| stall.lasts) {
                let what = with_names(&stall.reported(stall.since.elapsed()));
                warn!("no longer stalled: {what}");
            }
        }
    }

    /// Returns all current stalls, the likely causes first.
    fn look(&mut self, beats: &Beats, node: &WatchedNode) -> Vec<Stall> {
        let clocks = Clocks::now();
        let now = clocks.steady;
        let mut stalls = self.clocks.look(clocks, INTERVAL);
        let works = self.works.look(thread_work::now(), now);
        stalls.extend(threads::stalls(&works, &node.replicas));
        // A thread that holds a lock or does disk I/O already has a more detailed report.
        let is_notified =
            |stall: &&Stall| works.iter().any(|(it, _)| stall.key == on_device(it.thread));
        stalls.extend(self.on_devices.iter().filter(|stall| !is_notified(stall)).cloned());
        let runtime = self.runtime.stopped(beats.runtime.load(Ordering::Relaxed), now);
        let controller = self.controller.stopped(beats.controller.load(Ordering::Relaxed), now);
        if let Some(since) = runtime {
            stalls.push(Stall {
                key: "runtime".to_owned(),
                what: format!("the runtime is stalled: no task is running{}", busy_threads()),
                since,
                lasts: true,
            });
        } else if let Some(since) = controller {
            // The controller is queried by a task, so it also appears silent while no task runs.
            let what = "the controller is stalled: the metadata cannot change".to_owned();
            stalls.push(Stall { key: "controller".to_owned(), what, since, lasts: true });
        }
        let open = node.requests.open();
        stalls.extend(requests::stalls(&open, &self.requests, &node.replicas, now));
        self.requests = open;
        stalls
    }

    /// Finds threads that are blocked in the kernel.
    fn scan_blocked_threads(&mut self) {
        let now = Instant::now();
        let before = std::mem::take(&mut self.devices);
        self.on_devices.clear();
        for thread in waiting_for_devices() {
            let known = before.get(&thread.id).filter(|(switches, _)| *switches == thread.switches);
            let since = known.map_or(now, |(_, since)| *since);
            self.devices.insert(thread.id, (thread.switches, since));
            if known.is_some() {
                let what = format!("a thread is blocked on disk I/O: {}", display(&thread));
                let key = on_device(thread.id);
                self.on_devices.push(Stall { key, what, since, lasts: true });
            }
        }
    }
}

/// Returns the stall key of a thread that is blocked on a device.
fn on_device(thread: u32) -> String {
    format!("device {thread}")
}

/// Lists the threads of this process that are not sleeping.
fn busy_threads() -> String {
    let threads = threads_of(None);
    let is_busy = |it: &&ThreadState| it.state != 'S' && it.id != thread_work::current_thread();
    let busy: Vec<String> = threads.iter().filter(is_busy).map(display).collect();
    if busy.is_empty() { String::new() } else { format!(" ({})", busy.join(", ")) }
}

fn display(thread: &ThreadState) -> String {
    let ThreadState { id, name, state, waits_in, .. } = thread;
    let place = if waits_in.is_empty() { String::new() } else { format!(" in {waits_in}") };
    format!("{name} ({id}, {state}{place})")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A hung runtime is reported, but one that has just resumed is not.
    #[test]
    fn a_pulse_stops_after_a_while() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut pulse = Pulse::new(began);
        assert_eq!(pulse.stopped(0, at(2)), None);
        assert_eq!(pulse.stopped(0, at(8)), Some(began));
        assert_eq!(pulse.stopped(1, at(10)), None);
        assert_eq!(pulse.stopped(1, at(18)), Some(at(10)));
    }
}
