//! A host with a service manager, which starts its node again after every exit. Unlike that of a
//! [`crate::host::SimulatedHost`], the node can be replaced by another.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use milena_broker::server::{Node, NodeEnvironment, ThreadingMode};
use milena_runtime::config::Config;
use milena_storage::{Disk, WriteOptions};
use tokio::sync::Notify;
use tokio::time::sleep;
use turmoil::Sim;

use super::store::Bucket;
use crate::history::RunHistory;

/// The pause before a node that has exited by itself is started again.
const RESTART_PAUSE: Duration = Duration::from_millis(500);

/// What is installed on a machine.
#[derive(Clone)]
pub(super) struct Installation {
    pub(super) config: Config,
    pub(super) disk: Arc<dyn Disk>,
}

pub(super) struct Machine {
    pub(super) name: String,
    installed: RefCell<Option<Installation>>,
    /// The pause before the next start.
    downtime: Cell<Duration>,
    /// The next process sees an empty mount point instead of the bucket until this time.
    pub(super) mounted_at: Cell<Duration>,
    /// Whether its node and the others do not see each other's tokens.
    pub(super) has_own_tokens: Cell<bool>,
    pub(super) is_serving: Cell<bool>,
    signal: RefCell<Rc<Notify>>,
    /// Only the loop around the simulation can end a process.
    must_reset: Arc<AtomicBool>,
    bucket: Arc<Bucket>,
    history: RunHistory,
}

impl Machine {
    pub(super) fn new(
        sim: &mut Sim<'_>,
        name: String,
        bucket: &Arc<Bucket>,
        history: &RunHistory,
    ) -> Rc<Self> {
        let machine = Rc::new(Self {
            name,
            installed: RefCell::default(),
            downtime: Cell::default(),
            mounted_at: Cell::default(),
            has_own_tokens: Cell::default(),
            is_serving: Cell::default(),
            signal: RefCell::default(),
            must_reset: Arc::default(),
            bucket: Arc::clone(bucket),
            history: history.clone(),
        });
        let software = Rc::clone(&machine);
        sim.host(machine.name.as_str(), move || Rc::clone(&software).run());
        machine
    }

    /// Kills the node, and starts another one, if any.
    pub(super) fn install(&self, installation: Option<Installation>) {
        self.installed.replace(installation);
        self.mounted_at.take();
        self.kill(Duration::ZERO);
    }

    /// Kills the process at the end of this tick.
    pub(super) fn kill(&self, downtime: Duration) {
        self.downtime.set(downtime);
        self.is_serving.set(false);
        self.must_reset.store(true, Ordering::SeqCst);
    }

    /// Sends SIGTERM.
    pub(super) fn stop(&self) {
        self.signal.borrow().notify_one();
    }

    /// Ends the process if that is due. Call it between two ticks.
    pub(super) fn supervise(&self, sim: &mut Sim<'_>) {
        if self.must_reset.swap(false, Ordering::SeqCst) {
            self.is_serving.set(false);
            sim.bounce(self.name.as_str());
        }
    }

    async fn run(self: Rc<Self>) -> turmoil::Result {
        let Some(installation) = self.installed.borrow().clone() else { return Ok(()) };
        sleep(self.downtime.replace(RESTART_PAUSE)).await;
        let result = self.serve(installation).await;
        self.history.note(None, format_args!("{} exits: {result:?}", self.name));
        self.must_reset.store(true, Ordering::SeqCst);
        std::future::pending().await
    }

    async fn serve(&self, Installation { config, disk }: Installation) -> Result<(), String> {
        let signal = Rc::new(Notify::new());
        self.signal.replace(Rc::clone(&signal));
        let must_reset = Arc::clone(&self.must_reset);
        let environment = NodeEnvironment {
            disk,
            writes: WriteOptions::default(),
            threads: ThreadingMode::None,
            end: Arc::new(move || must_reset.store(true, Ordering::SeqCst)),
        };
        let node = Node::start_on(environment, config, Instant::now()).await;
        let node = node.map_err(|error| error.to_string())?;
        // A node sends no request before it serves.
        let store = node.broker().tiering.store().ok_or("the node has no store")?;
        store.replace(self.bucket.for_node(self.mounted_at.get(), self.has_own_tokens.get()));
        let stop = || async {
            signal.notified().await;
            Ok(())
        };
        let ready = |_: &_| {
            self.is_serving.set(true);
            self.history.note(None, format_args!("{} serves", self.name));
        };
        node.serve_until(stop, ready).await.map_err(|error| error.to_string())
    }
}
