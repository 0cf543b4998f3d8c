//! One run of a node's process, from its start to its exit.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use milena_broker::api::Broker;
use milena_broker::server::{Node, NodeEnvironment};
use milena_runtime::config::Config;
use milena_runtime::request::simulated_responses;
use milena_runtime::system::clock::simulate_offset;
use milena_runtime::system::simulated_waits::{self, DiskWork};
use milena_storage::LogDirectory;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::setup::name;
use crate::disk_speed::DiskSpeed;
use crate::error_codes::assert_handled;
use crate::history::RunHistory;
use crate::progress::RunProgress;
use crate::registry_workload::RegistryWorkload;

/// The state of a node's current or last process.
#[derive(Debug, Default)]
pub struct ProcessStatus {
    /// When it opened its directories. It syncs them at whole seconds from then on.
    pub started_at: Duration,
    pub is_serving: bool,
    /// The error with which it exited.
    pub error: Option<String>,
    pub(super) directories: Vec<Weak<LogDirectory>>,
    pub(super) broker: Weak<Broker>,
    pub(super) runtime: Option<Handle>,
}

/// A broker, and the runtime on which calls to it must run.
pub(crate) type ServingProcess = (Weak<Broker>, Handle);

impl ProcessStatus {
    pub(crate) fn time_to_next_sync(&self) -> Duration {
        let uptime = turmoil::sim_elapsed().unwrap_or_default() - self.started_at;
        Duration::from_secs(uptime.as_secs() + 1) - uptime
    }

    /// Returns why a data directory is offline, if one is.
    pub fn offline_reason(&self) -> Option<String> {
        self.directories.iter().find_map(|it| it.upgrade()?.usage().offline_reason)
    }
}

/// The inputs of a broker process, recreated for each start.
#[derive(Clone)]
pub(super) struct BrokerProcess {
    pub(super) clock_offset: Rc<Cell<i64>>,
    pub(super) speed: Rc<Cell<(DiskSpeed, Duration)>>,
    pub(super) has_metadata_disk: bool,
    pub(super) node: usize,
    pub(super) machine: NodeEnvironment,
    /// The settings of the next start.
    pub(super) config: Rc<RefCell<Config>>,
    pub(super) may_start: watch::Receiver<bool>,
    pub(super) must_stop: watch::Receiver<bool>,
    pub(super) status: Rc<RefCell<ProcessStatus>>,
    pub(super) registry_progress: Option<RunProgress>,
    pub(super) history: RunHistory,
}

impl BrokerProcess {
    fn install_disk_model(&self) {
        let (speed, has_metadata_disk) = (Rc::clone(&self.speed), self.has_metadata_disk);
        simulated_waits::install(Box::new(move |work| {
            if has_metadata_disk && work == DiskWork::MetadataSync {
                return Duration::ZERO;
            }
            let (speed, changed_at) = speed.get();
            let now = turmoil::sim_elapsed().unwrap_or_default();
            speed.duration(work, now.saturating_sub(changed_at))
        }));
    }

    pub(super) async fn run(self) -> turmoil::Result {
        wait_until_set(self.may_start.clone()).await;
        self.install_disk_model();
        simulated_responses::install(assert_handled);
        simulate_offset(self.clock_offset);
        let who = name(self.node);
        self.history.note(None, format_args!("{who} starts"));
        let end = Arc::clone(&self.machine.end);
        let config = self.config.borrow().clone();
        match Node::start_on(self.machine, config, Instant::now()).await {
            Ok(node) => {
                let directories = node.broker().replicas.directories();
                self.status.replace(ProcessStatus {
                    started_at: turmoil::sim_elapsed().unwrap_or_default(),
                    directories: directories.iter().map(Arc::downgrade).collect(),
                    broker: Arc::downgrade(node.broker()),
                    runtime: Some(Handle::current()),
                    ..ProcessStatus::default()
                });
                let ready = |_: &_| {
                    self.status.borrow_mut().is_serving = true;
                    self.history.note(None, format_args!("{who} serves"));
                };
                let is_delivered = Cell::new(false);
                // The node waits for a signal again during controlled shutdown, and a second one
                // would terminate it immediately.
                let reported = || async {
                    if is_delivered.get() {
                        std::future::pending::<()>().await;
                    }
                    wait_until_set(self.must_stop.clone()).await;
                    is_delivered.set(true);
                    Ok(())
                };
                let workload = self.registry_progress.map(|progress| {
                    let (broker, history) = (Arc::clone(node.broker()), self.history.clone());
                    RegistryWorkload { node: self.node, broker, history }.run(progress)
                });
                let serving = node.serve_until(reported, ready);
                let served = match workload {
                    None => serving.await,
                    Some(workload) => tokio::select! {
                        biased;
                        served = serving => served,
                        never = Box::pin(workload) => match never {},
                    },
                };
                self.history.note(None, format_args!("{who} stops: {served:?}"));
                self.status.borrow_mut().error = served.err().map(|error| error.to_string());
            }
            Err(error) => {
                self.history.note(None, format_args!("{who} does not start: {error}"));
                self.status.borrow_mut().error = Some(error.to_string());
            }
        }
        end();
        std::future::pending::<()>().await;
        Ok(())
    }
}

/// Waits for a flag that the simulation sets.
async fn wait_until_set(mut flag: watch::Receiver<bool>) {
    // The sender is only dropped when the simulation ends.
    let _ = flag.wait_for(|is_set| *is_set).await;
}
