//! A simulated node: the production broker and controller, with their own disk.
//!
//! A *kill* terminates the process: its writes survive, synced or not, and its machine refuses
//! connections. A *power cut* takes down the machine: unsynced writes are lost, the boot id
//! changes, and the host does not respond at all.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use milena_broker::server::{Node, NodeEnvironment, ThreadingMode};
use milena_broker::settings::{Config, ConfigSources};
use milena_protocol::ids::Uuid;
use milena_storage::Disk;
use milena_storage::disk::{FaultDisk, OpenMode};
use tokio::sync::watch;
use turmoil::Sim;

use crate::disk::SimulatedDisk;
use crate::history::RunHistory;
use crate::layout::PARTITIONS;
use crate::plan::NODES;
use crate::planted::PlantedBug;

/// The port for client and inter-broker traffic.
pub const PORT: u16 = 9092;
const CONTROLLER_PORT: u16 = 9093;
const CLUSTER_ID: &str = "c2ltdWxhdGlvbi0wMDAwMA";
const WITNESS: &str = "loss-witness";

/// Returns the host name of a node.
#[must_use]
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
    /// Whether the process may start.
    starts: watch::Sender<bool>,
    /// Whether the process has been signalled to shut down.
    stops: watch::Sender<bool>,
    ended: Arc<AtomicBool>,
    life: HostState,
    power_cuts: usize,
    bug: Option<PlantedBug>,
}

impl SimulatedHost {
    /// Sets up a node and starts its process immediately.
    pub fn new(
        sim: &mut Sim<'_>,
        below: &Path,
        node: usize,
        seed: u64,
        bug: Option<PlantedBug>,
        history: &RunHistory,
    ) -> std::io::Result<Self> {
        let root = below.join(name(node));
        let disk = FaultDisk::new();
        format(&disk, &root, node, seed)?;
        let (starts, may_start) = watch::channel(true);
        let (stops, must_stop) = watch::channel(false);
        let ended = Arc::new(AtomicBool::new(false));
        let machine = NodeEnvironment {
            disk: Arc::new(SimulatedDisk::new(disk.clone(), bug)),
            threads: ThreadingMode::None,
            end: {
                let ended = Arc::clone(&ended);
                Arc::new(move || ended.store(true, Ordering::SeqCst))
            },
        };
        let config = config(node, &root, bug);
        let history = history.clone();
        let process = BrokerProcess { node, machine, config, may_start, must_stop, history };
        sim.host(name(node), move || process.clone().run());
        let life = HostState::Up;
        Ok(Self { node, root, disk, starts, stops, ended, life, power_cuts: 0, bug })
    }

    /// Returns the data directory.
    #[must_use]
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

    /// Kills the process.
    pub fn kill(&mut self, sim: &mut Sim<'_>) {
        if self.life == HostState::Up {
            self.starts.send_replace(false);
            sim.crash(name(self.node));
            // The machine stays up, so connections are refused.
            sim.bounce(name(self.node));
            self.life = HostState::Killed;
        }
    }

    /// Powers off the machine.
    pub fn cut_power(&mut self, sim: &mut Sim<'_>) -> std::io::Result<()> {
        if self.life == HostState::Off {
            return Ok(());
        }
        self.starts.send_replace(false);
        sim.crash(name(self.node));
        self.life = HostState::Off;
        self.power_cuts += 1;
        self.disk.cut_power(&self.root)?;
        if self.bug != Some(PlantedBug::LossyRestartStaysInIsr) {
            forge_boot_id(&self.root.join(WITNESS), self.power_cuts)?;
        }
        Ok(())
    }

    /// Starts the process, powering on the machine if necessary.
    pub fn start(&mut self, sim: &mut Sim<'_>) {
        if self.life == HostState::Up && !*self.stops.borrow() {
            return;
        }
        // A process that is too slow to shut down is killed.
        self.kill(sim);
        self.ended.store(false, Ordering::SeqCst);
        self.stops.send_replace(false);
        self.starts.send_replace(true);
        if self.life == HostState::Off {
            sim.bounce(name(self.node));
        }
        self.life = HostState::Up;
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
    node: usize,
    machine: NodeEnvironment,
    config: Config,
    may_start: watch::Receiver<bool>,
    must_stop: watch::Receiver<bool>,
    history: RunHistory,
}

impl BrokerProcess {
    async fn run(self) -> turmoil::Result {
        wait_until_set(self.may_start.clone()).await;
        let who = name(self.node);
        self.history.note(None, format_args!("{who} starts"));
        let end = Arc::clone(&self.machine.end);
        match Node::start_on(self.machine, self.config, Instant::now()).await {
            Ok(node) => {
                let history = self.history.clone();
                let ready = |_: &_| history.note(None, format_args!("{} serves", name(self.node)));
                let requested = Cell::new(false);
                // The node waits for a signal again during controlled shutdown, and a second one
                // would terminate it immediately.
                let reported = || {
                    let (must_stop, is_notified) =
                        (self.must_stop.clone(), requested.replace(true));
                    async move {
                        if is_notified {
                            std::future::pending::<()>().await;
                        }
                        wait_until_set(must_stop).await;
                        Ok(())
                    }
                };
                let served = node.serve_until(reported, ready).await;
                self.history.note(None, format_args!("{who} stops: {served:?}"));
            }
            Err(error) => self.history.note(None, format_args!("{who} does not start: {error}")),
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
fn format(disk: &FaultDisk, root: &Path, node: usize, seed: u64) -> std::io::Result<()> {
    std::fs::create_dir_all(root)?;
    let id = Uuid::from_u128((u128::from(seed) << 64) | 0x8000_0000_0000_0000 | (node as u128 + 1));
    let text =
        format!("version=1\nnode.id={}\ndirectory.id={id}\ncluster.id={CLUSTER_ID}\n", node + 1);
    let file = disk.open(&root.join("meta.properties"), OpenMode::CreateNew)?;
    disk.write_at(&file, text.as_bytes(), 0)?;
    disk.sync_data(&file)?;
    disk.sync_directory(root)
}

fn config(node: usize, root: &Path, bug: Option<PlantedBug>) -> Config {
    let voter = |node| format!("{}@{}:{CONTROLLER_PORT}", node + 1, name(node));
    let voters: Vec<String> = (0..NODES).map(voter).collect();
    let host = name(node);
    let unclean = bug == Some(PlantedBug::UncleanElections);
    let settings = [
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
        "default.replication.factor=3".to_owned(),
        "min.insync.replicas=2".to_owned(),
        "auto.create.topics.enable=false".to_owned(),
        "broker.session.timeout.ms=3000".to_owned(),
        "broker.heartbeat.interval.ms=500".to_owned(),
        "replica.lag.time.max.ms=4000".to_owned(),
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
    let set = settings.map(milena_broker::settings::Secret::new).into();
    Config::load(&ConfigSources { set, ..ConfigSources::default() })
        .expect("these settings are fine")
}

/// Changes the boot id in the loss witness, as a real reboot would.
fn forge_boot_id(witness: &Path, time: usize) -> std::io::Result<()> {
    let Ok(text) = std::fs::read_to_string(witness) else { return Ok(()) };
    let body = text.split_inclusive('\n').filter(|line| !line.starts_with("crc="));
    let body: String = body
        .map(|line| match line.strip_prefix("boot.id=") {
            Some(_) => format!("boot.id=earlier-{time}\n"),
            None => line.to_owned(),
        })
        .collect();
    let crc = crc32fast::hash(body.as_bytes());
    std::fs::write(witness, format!("{body}crc={crc:08x}\n"))
}
