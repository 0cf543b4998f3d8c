//! A node's machine, with its disks and its clock.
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
use std::time::Duration;

use milena_broker::api::Broker;
use milena_broker::server::{NodeEnvironment, ThreadingMode};
use milena_protocol::ids::PartitionIndex;
use milena_runtime::config::Config;
use milena_seeds::Rng;
use milena_storage::Disk;
use milena_storage::disk::{FaultDisk, OpenMode};
use tokio::sync::watch;
use turmoil::Sim;

use super::process::{BrokerProcess, ProcessStatus, ServingProcess};
use super::setup::{CLUSTER_IDS, ClusterSetup, config, format, name};
use crate::disk::SimulatedDisk;
use crate::disk_speed::{DiskSpeed, METADATA_DISK};
use crate::history::RunHistory;
use crate::plan::{Mount, PowerCut};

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
    /// The data directories, each with its fault-injecting disk.
    pub(crate) disks: Vec<(PathBuf, FaultDisk)>,
    /// How far its wall clock is ahead, in milliseconds.
    clock_offset: Rc<Cell<i64>>,
    /// The speed of the disks, and the time of the last change.
    speed: Rc<Cell<(DiskSpeed, Duration)>>,
    config: Rc<RefCell<Config>>,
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
        Self::with_disk(sim, below, node, setup, history, |disks| {
            let second = disks.get(1).map(|(_, disk)| disk.clone());
            Arc::new(SimulatedDisk::new(disks[0].1.clone(), setup.bug).with_second(second))
        })
    }

    /// As [`Self::new`], with the disk that `wrap` builds for the node's data directories.
    pub(crate) fn with_disk(
        sim: &mut Sim<'_>,
        below: &Path,
        node: usize,
        setup: &ClusterSetup,
        history: &RunHistory,
        wrap: impl FnOnce(&[(PathBuf, FaultDisk)]) -> Arc<dyn Disk>,
    ) -> io::Result<Self> {
        let root = below.join(name(setup.first_host + node));
        let roots = setup.directories(node, &root).into_iter();
        let disks: Vec<_> = roots.map(|root| (root, FaultDisk::new())).collect();
        let cluster_id = CLUSTER_IDS[usize::from(setup.first_host > 0)];
        for (index, (root, disk)) in (0..).zip(&disks) {
            format(disk, root, cluster_id, node, setup.seed ^ (index << 48))?;
        }
        if setup.has_metadata_disk {
            let metadata = root.with_extension(METADATA_DISK);
            format(&FaultDisk::new(), &metadata, cluster_id, node, !setup.seed)?;
        }
        let (starts, may_start) = watch::channel(true);
        let (stops, must_stop) = watch::channel(false);
        let ended = Arc::new(AtomicBool::new(false));
        let machine = NodeEnvironment {
            disk: wrap(&disks),
            writes: setup.writes,
            threads: ThreadingMode::None,
            end: {
                let ended = Arc::clone(&ended);
                Arc::new(move || ended.store(true, Ordering::SeqCst))
            },
        };
        let (config, status) = (Rc::new(RefCell::new(config(node, &root, setup))), Rc::default());
        let registry_progress = setup.registry_progress.clone().filter(|_| node < setup.nodes);
        let clock_offset = Rc::new(Cell::new(setup.clock_skew_millis(node)));
        let node = setup.first_host + node;
        let speed = Rc::default();
        let process = BrokerProcess {
            speed: Rc::clone(&speed),
            has_metadata_disk: setup.has_metadata_disk,
            node,
            machine,
            config: Rc::clone(&config),
            may_start,
            must_stop,
            status: Rc::clone(&status),
            registry_progress,
            clock_offset: Rc::clone(&clock_offset),
            history: history.clone(),
        };
        sim.host(name(node), move || process.clone().run());
        let (life, history) = (HostState::Up, history.clone());
        let rng = Rng::new(setup.seed ^ ((node as u64 + 1) << 32));
        Ok(Self {
            node,
            disks,
            clock_offset,
            speed,
            config,
            starts,
            stops,
            ended,
            life,
            status,
            rng,
            history,
        })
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

    /// Moves the wall clock, also for later processes.
    pub(crate) fn move_clock(&self, millis: i64) {
        self.clock_offset.set(self.clock_offset.get() + millis);
    }

    /// Replaces the settings from the next start on.
    pub(crate) fn reconfigure(&self, setup: &ClusterSetup) {
        self.config.replace(config(self.node - setup.first_host, self.root(), setup));
    }

    /// Returns the first data directory.
    pub fn root(&self) -> &Path {
        &self.disks[0].0
    }

    /// Returns the disk of a data directory.
    pub(crate) fn disk(&self, directory: usize) -> &FaultDisk {
        &self.disks[directory].1
    }

    /// Returns whether the process runs without that directory, which only a restart brings back.
    pub(crate) fn has_lost_second_directory(&self) -> bool {
        let is_lost =
            |it: Arc<Broker>| it.replicas.directories().get(1).is_none_or(|it| it.is_offline());
        self.disks.len() > 1 && self.broker().is_some_and(is_lost)
    }

    /// Reports whether the process has exited on its own, or its disk has crashed, since the last
    /// call.
    pub fn take_exit(&mut self) -> Option<ProcessExit> {
        let has_ended = self.ended.swap(false, Ordering::SeqCst);
        match self.life {
            HostState::Up if self.disks.iter().any(|it| it.1.has_crashed()) => {
                Some(ProcessExit::Disk)
            }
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
        self.disks.iter().try_for_each(|(root, disk)| {
            if how == PowerCut::LosesDriveCache {
                disk.lose_drive_cache();
            }
            match how {
                PowerCut::LosesUnsynced => disk.cut_power(root),
                _ => disk.cut_power_torn(root, || self.rng.draw()),
            }
        })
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
        let (root, disk) = (self.root(), self.disk(0).clone().restarted());
        for path in entries.iter().map(|name| root.join(name)).filter(|path| path.exists()) {
            if path.is_dir() {
                disk.sync_all(&path)?;
            } else {
                disk.sync_data(&disk.open(&path, OpenMode::Read)?)?;
            }
            disk.sync_directory(root)?;
        }
        disk.cut_power(root)
    }

    fn crash(&mut self, sim: &mut Sim<'_>) {
        let directories =
            Vec::from_iter(self.status().directories.iter().filter_map(Weak::upgrade));
        let uses_buffer = directories.iter().any(|it| it.buffered_bytes() > 0);
        let uses_journal = directories.into_iter().any(|it| it.journaled_bytes() > 0);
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
        for (root, disk) in &self.disks {
            match mount {
                Mount::Same => {}
                Mount::New => disk.new_mount(root),
                Mount::Remounted => disk.remount(root)?,
                Mount::Rebooted => disk.reboot(root)?,
            }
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
