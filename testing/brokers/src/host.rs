//! A simulated node: the production broker and controller, with their own disk.
//!
//! A *kill* terminates the process: its writes survive, synced or not, and its machine refuses
//! connections. A *power cut* takes down the machine: unsynced writes are lost, the boot id
//! changes, and the host does not respond at all.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use milena_broker::api::Broker;
use milena_broker::server::{Node, NodeEnvironment, ThreadingMode};
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_runtime::config::{Config, ConfigSources, Secret};
use milena_runtime::system::simulated_waits::{self, DiskWork};
use milena_seeds::Rng;
use milena_storage::disk::{FaultDisk, OpenMode};
use milena_storage::{Disk, LogDirectory, WriteOptions};
use tokio::runtime::Handle;
use tokio::sync::watch;
use turmoil::{Builder, Sim};

use crate::disk::SimulatedDisk;
use crate::disk_speed::{DiskSpeed, METADATA_DISK};
use crate::history::RunHistory;
use crate::layout::PARTITIONS;
use crate::plan::{Mount, PowerCut};
use crate::planted::PlantedBug;
use crate::progress::RunProgress;
use crate::registry_workload::RegistryWorkload;

/// The port for client and inter-broker traffic.
pub const PORT: u16 = 9092;
/// The port for ZooKeeper clients.
pub const ZOOKEEPER_PORT: u16 = 2181;
const CONTROLLER_PORT: u16 = 9093;
/// The id of the cluster that begins at the first host, and that of the other one.
pub(crate) const CLUSTER_IDS: [&str; 2] = ["c2ltdWxhdGlvbi0wMDAwMA", "c2ltdWxhdGlvbi0wMDAwMQ"];
/// The smallest possible chunk of the write buffer.
pub(crate) const CHUNK_BYTES: usize = 4096;
/// The number of syncs that a drive loses with its cache: those of about a second.
const CACHED_SYNCS: usize = 40;

/// A write buffer and a sync journal so small that both fill up, and reuse their space.
pub(crate) const SMALL_WRITES: WriteOptions = WriteOptions {
    buffer_bytes: 16 * CHUNK_BYTES,
    chunk_bytes: CHUNK_BYTES,
    chunk_time: Duration::from_secs(5),
    journal_bytes: 128 << 10,
    journal_from_syncs: 1,
    journal_from_logs: 2,
};

/// Begins a simulation whose network delivers messages at the next tick.
pub(crate) fn simulation(seed: u64, tick: Duration, longest: Duration) -> Builder {
    let mut builder = Builder::new();
    builder
        .rng_seed(seed)
        .tick_duration(tick)
        .simulation_duration(longest)
        .min_message_latency(Duration::ZERO)
        .max_message_latency(Duration::ZERO)
        .tcp_capacity(1 << 14);
    builder
}

/// What the nodes of a cluster have in common.
#[derive(Clone, Debug)]
pub struct ClusterSetup {
    /// The host of its first node. Node ids begin at 1 in each cluster.
    pub first_host: usize,
    pub nodes: usize,
    pub seed: u64,
    pub bug: Option<PlantedBug>,
    pub writes: WriteOptions,
    /// Settings in the form `name=value`, which override the usual ones.
    pub settings: Vec<String>,
    /// The progress of the run, if its nodes use the schema registry.
    pub registry_progress: Option<RunProgress>,
    /// Whether frozen and degraded nodes are demoted. That needs the long default timeouts.
    pub has_early_failover: bool,
    /// Whether the metadata log is on a second disk, which is never slow and loses nothing.
    pub has_metadata_disk: bool,
}

impl ClusterSetup {
    /// A cluster on the first hosts, without a bug or the schema registry.
    pub(crate) fn new(nodes: usize, writes: WriteOptions, settings: Vec<String>) -> Self {
        Self {
            first_host: 0,
            nodes,
            seed: 0,
            bug: None,
            writes,
            settings,
            registry_progress: None,
            has_early_failover: false,
            has_metadata_disk: false,
        }
    }
}

/// The state of a node's current or last process.
#[derive(Debug, Default)]
pub struct ProcessStatus {
    /// When it opened its directories. It syncs them at whole seconds from then on.
    pub started_at: Duration,
    pub is_serving: bool,
    /// The error with which it exited.
    pub error: Option<String>,
    directory: Weak<LogDirectory>,
    broker: Weak<Broker>,
    runtime: Option<Handle>,
}

/// A broker, and the runtime on which calls to it must run.
pub(crate) type ServingProcess = (Weak<Broker>, Handle);

impl ProcessStatus {
    pub(crate) fn time_to_next_sync(&self) -> Duration {
        let uptime = turmoil::sim_elapsed().unwrap_or_default() - self.started_at;
        Duration::from_secs(uptime.as_secs() + 1) - uptime
    }

    /// Returns why its data directory is offline, if it is.
    pub fn offline_reason(&self) -> Option<String> {
        self.directory.upgrade()?.usage().offline_reason
    }
}

pub fn name(node: usize) -> String {
    format!("broker-{}", node + 1)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HostState {
    Up,
    /// The process has exited, but the machine is up.
    Killed,
    /// The machine is off.
    Off,
}

/// A node in the simulation.
pub struct SimulatedHost {
    node: usize,
    root: PathBuf,
    /// The fault-injecting disk.
    pub disk: FaultDisk,
    /// Its speed, and the time of the last change.
    speed: Rc<Cell<(DiskSpeed, Duration)>>,
    /// Whether the process may start.
    starts: watch::Sender<bool>,
    /// Whether the process has been signalled to shut down.
    stops: watch::Sender<bool>,
    ended: Arc<AtomicBool>,
    life: HostState,
    status: Rc<RefCell<ProcessStatus>>,
    /// Chooses what survives a power cut.
    rng: Rng,
    history: RunHistory,
}

impl SimulatedHost {
    /// Sets up a node and starts its process immediately.
    pub fn new(
        sim: &mut Sim<'_>,
        below: &Path,
        node: usize,
        setup: &ClusterSetup,
        history: &RunHistory,
    ) -> io::Result<Self> {
        Self::with_disk(sim, below, node, setup, history, |disk, _| {
            Arc::new(SimulatedDisk::new(disk.clone(), setup.bug))
        })
    }

    /// As [`Self::new`], with the disk that `wrap` builds for the node's data directory.
    pub(crate) fn with_disk(
        sim: &mut Sim<'_>,
        below: &Path,
        node: usize,
        setup: &ClusterSetup,
        history: &RunHistory,
        wrap: impl FnOnce(&FaultDisk, &Path) -> Arc<dyn Disk>,
    ) -> io::Result<Self> {
        let root = below.join(name(setup.first_host + node));
        let disk = FaultDisk::new();
        let cluster_id = CLUSTER_IDS[usize::from(setup.first_host > 0)];
        format(&disk, &root, cluster_id, node, setup.seed)?;
        if setup.has_metadata_disk {
            let metadata = root.with_extension(METADATA_DISK);
            format(&FaultDisk::new(), &metadata, cluster_id, node, !setup.seed)?;
        }
        let (starts, may_start) = watch::channel(true);
        let (stops, must_stop) = watch::channel(false);
        let ended = Arc::new(AtomicBool::new(false));
        let machine = NodeEnvironment {
            disk: wrap(&disk, &root),
            writes: setup.writes,
            threads: ThreadingMode::None,
            end: {
                let ended = Arc::clone(&ended);
                Arc::new(move || ended.store(true, Ordering::SeqCst))
            },
        };
        let (config, status) = (config(node, &root, setup), Rc::default());
        let node = setup.first_host + node;
        let speed = Rc::default();
        let process = BrokerProcess {
            speed: Rc::clone(&speed),
            has_metadata_disk: setup.has_metadata_disk,
            node,
            machine,
            config,
            may_start,
            must_stop,
            status: Rc::clone(&status),
            registry_progress: setup.registry_progress.clone(),
            history: history.clone(),
        };
        sim.host(name(node), move || process.clone().run());
        let (life, history) = (HostState::Up, history.clone());
        let rng = Rng::new(setup.seed ^ ((node as u64 + 1) << 32));
        Ok(Self { node, root, disk, speed, starts, stops, ended, life, status, rng, history })
    }

    pub fn status(&self) -> std::cell::Ref<'_, ProcessStatus> {
        self.status.borrow()
    }

    /// Returns whether the node has a process.
    pub fn is_up(&self) -> bool {
        self.life == HostState::Up
    }

    /// Returns the broker, while its process runs.
    pub(crate) fn broker(&self) -> Option<Arc<Broker>> {
        self.status.borrow().broker.upgrade().filter(|_| self.is_up())
    }

    pub(crate) fn process(&self) -> Option<ServingProcess> {
        let status = self.status.borrow();
        Some((status.broker.clone(), status.runtime.clone().filter(|_| status.is_serving)?))
    }

    /// Returns the ISR size of a topic's first partition, as this node knows it.
    pub fn isr_size(&self, topic: &str) -> Option<usize> {
        Some(self.broker()?.metadata.image().topic(topic)?.partition(PartitionIndex(0))?.isr.len())
    }

    /// Changes the speed of the data disk, also for later processes.
    pub fn set_disk_speed(&self, sim: &Sim<'_>, speed: DiskSpeed) {
        if self.speed.get().0 != speed {
            self.speed.set((speed, sim.elapsed()));
        }
    }

    /// Returns the data directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Reports whether the process has exited on its own, or its disk has crashed, since the last
    /// call.
    pub fn take_exit(&mut self) -> Option<ProcessExit> {
        let has_ended = self.ended.swap(false, Ordering::SeqCst);
        match self.life {
            HostState::Up if self.disk.has_crashed() => Some(ProcessExit::Disk),
            HostState::Up if has_ended => Some(ProcessExit::Itself),
            _ => None,
        }
    }

    /// Signals the process to shut down, as a service manager does.
    pub fn stop(&self) {
        self.stops.send_replace(true);
    }

    /// Returns whether the process has been signalled to shut down.
    pub(crate) fn is_stopping(&self) -> bool {
        *self.stops.borrow()
    }

    /// Kills the process.
    pub fn kill(&mut self, sim: &mut Sim<'_>) {
        if self.life == HostState::Up {
            self.crash(sim);
            // The machine stays up, so connections are refused.
            sim.bounce(name(self.node));
            self.life = HostState::Killed;
        }
    }

    /// Changes what later power cuts tear.
    pub(crate) fn seed_power_cuts(&mut self, seed: u64) {
        self.rng = Rng::new(seed ^ self.rng.draw());
    }

    /// Powers off the machine.
    pub fn cut_power(&mut self, sim: &mut Sim<'_>, how: PowerCut) -> io::Result<()> {
        if self.life == HostState::Off {
            return Ok(());
        }
        self.crash(sim);
        self.life = HostState::Off;
        if how == PowerCut::LosesDriveCache {
            self.disk.lose_drive_cache();
        }
        match how {
            PowerCut::LosesUnsynced => self.disk.cut_power(&self.root),
            _ => self.disk.cut_power_torn(&self.root, || self.rng.draw()),
        }
    }

    /// Powers off the machine after the kernel has written back these entries of the data
    /// directory, and no others.
    pub(crate) fn cut_power_keeping(
        &mut self,
        sim: &mut Sim<'_>,
        entries: &[String],
    ) -> io::Result<()> {
        self.crash(sim);
        self.life = HostState::Off;
        let disk = self.disk.clone().restarted();
        for path in entries.iter().map(|name| self.root.join(name)).filter(|path| path.exists()) {
            if path.is_dir() {
                disk.sync_all(&path)?;
            } else {
                disk.sync_data(&disk.open(&path, OpenMode::Read)?)?;
            }
            disk.sync_directory(&self.root)?;
        }
        disk.cut_power(&self.root)
    }

    fn crash(&mut self, sim: &mut Sim<'_>) {
        let directory = self.status.borrow().directory.upgrade();
        let uses = directory.map(|it| (it.buffered_bytes() > 0, it.journaled_bytes() > 0));
        let (uses_buffer, uses_journal) = uses.unwrap_or_default();
        for (is_used, what) in [(uses_buffer, "write buffer"), (uses_journal, "sync journal")] {
            if is_used {
                let (at, who) = (Some(sim.elapsed()), name(self.node));
                self.history.note(at, format_args!("{who} crashes with records in its {what}"));
            }
        }
        self.status.borrow_mut().is_serving = false;
        self.starts.send_replace(false);
        sim.crash(name(self.node));
    }

    /// Changes the mount that the next process gets. The node must be down.
    pub fn mount(&self, mount: Mount) -> io::Result<()> {
        match mount {
            Mount::Same => {}
            Mount::New => self.disk.new_mount(&self.root),
            Mount::Remounted => self.disk.remount(&self.root)?,
            Mount::Rebooted => self.disk.reboot(&self.root)?,
        }
        Ok(())
    }

    /// Starts the process, powering on the machine if necessary.
    pub fn start(&mut self, sim: &mut Sim<'_>, mount: Mount) -> io::Result<()> {
        if self.life == HostState::Up && !self.is_stopping() {
            return Ok(());
        }
        // A process that is too slow to shut down is killed.
        self.kill(sim);
        self.mount(mount)?;
        self.status.take();
        self.ended.store(false, Ordering::SeqCst);
        self.stops.send_replace(false);
        self.starts.send_replace(true);
        if self.life == HostState::Off {
            sim.bounce(name(self.node));
        }
        self.life = HostState::Up;
        Ok(())
    }
}

/// The reason why a process exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessExit {
    /// The process exited on its own.
    Itself,
    /// Its disk crashed and took the machine down.
    Disk,
}

/// The inputs of a broker process, recreated for each start.
#[derive(Clone)]
struct BrokerProcess {
    speed: Rc<Cell<(DiskSpeed, Duration)>>,
    has_metadata_disk: bool,
    node: usize,
    machine: NodeEnvironment,
    config: Config,
    may_start: watch::Receiver<bool>,
    must_stop: watch::Receiver<bool>,
    status: Rc<RefCell<ProcessStatus>>,
    registry_progress: Option<RunProgress>,
    history: RunHistory,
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

    async fn run(self) -> turmoil::Result {
        wait_until_set(self.may_start.clone()).await;
        self.install_disk_model();
        let who = name(self.node);
        self.history.note(None, format_args!("{who} starts"));
        let end = Arc::clone(&self.machine.end);
        match Node::start_on(self.machine, self.config, Instant::now()).await {
            Ok(node) => {
                let directory = node.broker().replicas.directories().first().map(Arc::downgrade);
                self.status.replace(ProcessStatus {
                    started_at: turmoil::sim_elapsed().unwrap_or_default(),
                    directory: directory.unwrap_or_default(),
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

/// Formats a data directory with fixed ids, so that the node generates no random one.
pub(crate) fn format(
    disk: &FaultDisk,
    root: &Path,
    cluster_id: &str,
    node: usize,
    seed: u64,
) -> io::Result<()> {
    std::fs::create_dir_all(root)?;
    let id = Uuid::from_u128((u128::from(seed) << 64) | 0x8000_0000_0000_0000 | (node as u128 + 1));
    let text =
        format!("version=1\nnode.id={}\ndirectory.id={id}\ncluster.id={cluster_id}\n", node + 1);
    let file = disk.open(&root.join("meta.properties"), OpenMode::CreateNew)?;
    disk.write_at(&file, text.as_bytes(), 0)?;
    disk.sync_data(&file)?;
    disk.sync_directory(root)?;
    // From now on, the disk reports no id of the real machine.
    disk.reboot(root)?;
    disk.cache_syncs(CACHED_SYNCS);
    Ok(())
}

fn config(node: usize, root: &Path, setup: &ClusterSetup) -> Config {
    let voter = |node| format!("{}@{}:{CONTROLLER_PORT}", node + 1, name(setup.first_host + node));
    let voters: Vec<String> = (0..setup.nodes).map(voter).collect();
    let host = name(setup.first_host + node);
    let unclean = setup.bug == Some(PlantedBug::UncleanElections);
    let mut settings = vec![
        "process.roles=broker,controller".to_owned(),
        format!("node.id={}", node + 1),
        format!("controller.quorum.voters={}", voters.join(",")),
        format!("listeners=PLAINTEXT://0.0.0.0:{PORT},CONTROLLER://0.0.0.0:{CONTROLLER_PORT}"),
        format!(
            "advertised.listeners=PLAINTEXT://{host}:{PORT},CONTROLLER://{host}:{CONTROLLER_PORT}"
        ),
        "controller.listener.names=CONTROLLER".to_owned(),
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned(),
        "http.listeners=".to_owned(),
        format!("log.dirs={}", root.display()),
        format!("default.replication.factor={}", setup.nodes),
        format!("min.insync.replicas={}", setup.nodes.min(2)),
        format!("milena.log.write.buffer.bytes={}", setup.writes.buffer_bytes),
        "auto.create.topics.enable=false".to_owned(),
        "broker.heartbeat.interval.ms=500".to_owned(),
        "replica.socket.timeout.ms=3000".to_owned(),
        "request.timeout.ms=2000".to_owned(),
        "controller.quorum.request.timeout.ms=1000".to_owned(),
        "log.cleaner.enable=false".to_owned(),
        format!("offsets.topic.num.partitions={PARTITIONS}"),
        format!("transaction.state.log.num.partitions={PARTITIONS}"),
        "group.initial.rebalance.delay.ms=500".to_owned(),
        "group.min.session.timeout.ms=1000".to_owned(),
        "group.consumer.min.session.timeout.ms=1000".to_owned(),
        "group.consumer.session.timeout.ms=5000".to_owned(),
        "group.consumer.min.heartbeat.interval.ms=500".to_owned(),
        "group.consumer.heartbeat.interval.ms=1000".to_owned(),
        "metadata.log.max.record.bytes.between.snapshots=4000".to_owned(),
        format!("unclean.leader.election.enable={unclean}"),
    ];
    if !setup.has_early_failover {
        settings.push("broker.session.timeout.ms=3000".to_owned());
        settings.push("replica.lag.time.max.ms=4000".to_owned());
    }
    if setup.has_metadata_disk {
        settings.push(format!("metadata.log.dir={}", root.with_extension(METADATA_DISK).display()));
    }
    let set = settings.into_iter().chain(setup.settings.clone()).map(Secret::new).collect();
    Config::load(&ConfigSources { set, ..ConfigSources::default() })
        .expect("these settings are fine")
}
