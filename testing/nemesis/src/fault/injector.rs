//! Injects faults and heals them.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use milena_seeds::Rng;

use super::cuts::disturbance;
use super::damage::{self, Damage, DamagedFiles};
use super::freeze::FrozenFileSystem;
use super::kind::Kind;
use super::schedule::PlannedFault;
use super::{disk, sync};
use crate::cluster::clock;
use crate::cluster::gateway::TlsGateways;
use crate::cluster::members::NodeProcesses;
use crate::cluster::plan::NodeId;
use crate::cluster::process::ChildProcess;
use crate::cluster::store::ObjectStore;
use crate::network::faults::FaultyNetwork;

/// The latest point during startup at which a node is killed, in milliseconds.
const STARTING_MS: u64 = 40;

/// The sizes of clock jumps, in seconds. All are below `producer.id.expiration.ms`, beyond which
/// a broker forgets producers as Apache Kafka does.
const CLOCK_JUMPS: [i64; 6] = [-21_600, -600, -5, 5, 600, 21_600];

/// The delays of slow syncs, in milliseconds: from tolerable to longer than most timeouts.
const SYNC_DELAYS: [u64; 4] = [200, 700, 2_000, 3_000];

/// How long the removal of a node may take, until its process has ended.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(120);
const REMOVAL_PAUSE: Duration = Duration::from_millis(50);

/// The nodes, the network between them, and the faults that are active.
#[derive(Debug)]
pub struct FaultInjector {
    /// Dropped before the nodes, which cannot exit while they wait for it.
    frozen: Option<FrozenFileSystem>,
    pub members: NodeProcesses,
    pub store: Option<ObjectStore>,
    network: Option<FaultyNetwork>,
    ballast: Option<PathBuf>,
    tracers: Vec<ChildProcess>,
    /// The kinds of damage to choose from.
    damages: Vec<Damage>,
    /// The damage of the last round, until it is repaired.
    damaged: Vec<DamagedFiles>,
    /// The node that was removed from the voters, until it is a voter again.
    removed_voter: Option<NodeId>,
    /// The node that is being drained, and the command that started the drain.
    draining: Option<(NodeId, ChildProcess)>,
    gateways: Option<TlsGateways>,
    /// The command that rotates the CA, until it has succeeded.
    rotating: Option<ChildProcess>,
    /// The command that removes a node.
    removing: Option<ChildProcess>,
}

impl FaultInjector {
    pub fn new(
        members: NodeProcesses,
        store: Option<ObjectStore>,
        network: Option<FaultyNetwork>,
        damages: Vec<Damage>,
        gateways: Option<TlsGateways>,
    ) -> Self {
        Self {
            frozen: None,
            members,
            store,
            network,
            ballast: None,
            tracers: Vec::new(),
            damages,
            damaged: Vec::new(),
            removed_voter: None,
            draining: None,
            gateways,
            rotating: None,
            removing: None,
        }
    }

    /// Starts the store and the nodes that are not running.
    pub fn start(&mut self) -> io::Result<()> {
        self.store.as_mut().map_or(Ok(()), ObjectStore::start)?;
        if let Some(network) = &self.network {
            self.members.nodes().iter().for_each(|node| network.up(node.id));
        }
        self.members.start_missing()
    }

    /// Injects a fault into a node, and returns details for the log of the run.
    pub fn inject(&mut self, planned: &PlannedFault, victim: NodeId) -> io::Result<String> {
        let mut random = Rng::from_state(planned.random_seed);
        let node = self.members.node(victim)?.clone();
        match planned.kind {
            Kind::Kill => self.kill(victim)?,
            Kind::KillStart => self.kill_during_start(victim, planned.random_seed)?,
            Kind::Stop => self.stop(&[victim])?,
            Kind::KillAll => self.kill_all()?,
            Kind::StopAll => self.stop(&self.node_ids())?,
            Kind::Pause => self.members.process(victim).map_or(Ok(()), ChildProcess::pause)?,
            Kind::DiskFull => self.ballast = Some(disk::fill(&node.data())?),
            Kind::Fsync => {
                if let Some(process) = self.members.process(victim) {
                    self.tracers.push(sync::inject_sync_errors(process.id())?);
                }
            }
            Kind::SlowSync => {
                let millis = SYNC_DELAYS[random.index(SYNC_DELAYS.len())];
                if let Some(process) = self.members.process(victim) {
                    self.tracers.push(sync::delay_syncs(process.id(), millis)?);
                }
                return Ok(format!("by {millis} ms"));
            }
            Kind::Fsfreeze => self.frozen = Some(FrozenFileSystem::freeze(&node.data())?),
            Kind::Damage => {
                let is_killed = !random.one_in(3);
                if is_killed { self.kill(victim) } else { self.stop(&[victim]) }?;
                let signal = if is_killed { "SIGKILL" } else { "SIGTERM" };
                return Ok(format!("{signal}, {}", self.damage(&node.data(), &mut random)?));
            }
            Kind::KillAllDamage => {
                self.kill_all()?;
                return self.damage_any(&node.data(), &mut random);
            }
            Kind::StopAllDamage => {
                self.stop(&self.node_ids())?;
                return self.damage_any(&node.data(), &mut random);
            }
            Kind::Wipe => {
                self.kill(victim)?;
                std::fs::remove_dir_all(node.data())?;
            }
            Kind::Rollback => {
                self.switch_release(victim, true)?;
                self.restart(victim)?;
            }
            Kind::Address => return self.change_address(victim, &mut random),
            Kind::Voter => {
                self.members.administer(&["cluster", "voters", "remove", &victim.0.to_string()])?;
                self.removed_voter = Some(victim);
            }
            Kind::Drain => {
                let id = victim.0.to_string();
                let command = self.members.admin_command(&["cluster", "drain", &id])?;
                let log = node.directory.join("drain.log");
                self.draining = Some((victim, ChildProcess::start(&command, &log)?));
            }
            Kind::CaRotate => {
                self.gateways.as_ref().map_or(Ok(()), |gateways| gateways.trust_cas_of(&node))?;
                let command = self.members.admin_command(&["cluster", "ca", "rotate"])?;
                self.rotating =
                    Some(ChildProcess::start(&command, &node.directory.join("ca.log"))?);
            }
            Kind::NodeRemove => self.removing = Some(self.start_removal(victim)?),
            Kind::StoreKill => self.store.iter_mut().for_each(ObjectStore::kill),
            Kind::StorePause => self.store_process().map_or(Ok(()), ChildProcess::pause)?,
            Kind::Clock => {
                let seconds = CLOCK_JUMPS[random.index(CLOCK_JUMPS.len())];
                clock::set_offset(&node, seconds)?;
                return Ok(format!("by {seconds} s"));
            }
            kind @ (Kind::Partition | Kind::Oneway | Kind::Bridge | Kind::Loss | Kind::Delay) => {
                let links: Vec<NodeId> = self.members.nodes().iter().map(|it| it.link).collect();
                let disturbance = disturbance(kind, node.link, &links, &mut random);
                if let Some(network) = &mut self.network {
                    network.disturb(&disturbance, random)?;
                }
            }
        }
        Ok(String::new())
    }

    /// Stops a node and selects the previous or the current release for its next start.
    pub fn switch_release(&mut self, node: NodeId, is_previous: bool) -> io::Result<()> {
        self.members.set_rolled_back(node, is_previous);
        self.kill(node)
    }

    pub fn node_ids(&self) -> Vec<NodeId> {
        self.members.nodes().iter().map(|node| node.id).collect()
    }

    fn store_process(&mut self) -> Option<&mut ChildProcess> {
        self.store.as_mut()?.process()
    }

    fn kill(&mut self, victim: NodeId) -> io::Result<()> {
        if let Some(network) = &self.network {
            network.down(victim);
        }
        self.members.kill(victim)
    }

    fn kill_all(&mut self) -> io::Result<()> {
        self.node_ids().into_iter().try_for_each(|id| self.kill(id))
    }

    fn stop(&mut self, victims: &[NodeId]) -> io::Result<()> {
        self.members.stop(victims)?;
        self.network.iter().for_each(|network| victims.iter().for_each(|id| network.down(*id)));
        Ok(())
    }

    /// Damages the data directory of a stopped node, and describes how.
    fn damage(&mut self, data: &Path, random: &mut Rng) -> io::Result<String> {
        let damaged = damage::inject(data, &self.damages, &self.damaged, random)?;
        Ok(self.note_damage(damaged.into_iter().collect()))
    }

    /// Damages this data directory, or all of them. No node may be running.
    fn damage_any(&mut self, data: &Path, random: &mut Rng) -> io::Result<String> {
        if !random.one_in(3) {
            return self.damage(data, random);
        }
        let all: Vec<PathBuf> = self.members.nodes().iter().map(|node| node.data()).collect();
        let damaged = damage::inject_everywhere(&all, &self.damages, random)?;
        Ok(self.note_damage(damaged))
    }

    fn note_damage(&mut self, damaged: Vec<DamagedFiles>) -> String {
        let descriptions: Vec<&str> = damaged.iter().map(|it| it.description.as_str()).collect();
        let description = descriptions.join(", ");
        self.damaged.extend(damaged);
        description
    }

    fn restart(&mut self, victim: NodeId) -> io::Result<()> {
        if let Some(network) = &self.network {
            network.up(victim);
        }
        self.members.start(victim)
    }

    fn kill_during_start(&mut self, victim: NodeId, seed: u64) -> io::Result<()> {
        self.kill(victim)?;
        self.members.start(victim)?;
        if let Some(process) = self.members.process(victim) {
            process.wait_for_exec()?;
        }
        std::thread::sleep(Duration::from_millis(seed % (STARTING_MS + 1)));
        self.members.kill(victim)
    }

    fn change_address(&mut self, victim: NodeId, random: &mut Rng) -> io::Result<String> {
        let nodes = self.node_ids();
        let other = nodes.get(random.index(nodes.len())).copied().filter(|id| *id != victim);
        [victim].into_iter().chain(other).try_for_each(|id| self.kill(id))?;
        self.members.swap_addresses(victim, other);
        Ok(other.map_or("to an unused one".into(), |it| format!("swapped with node {}", it.0)))
    }

    /// Ends a fault. Nodes that it stopped run again after [`Self::start`].
    pub fn heal(&mut self, kind: Kind, victim: NodeId) -> io::Result<()> {
        if let Some(network) = &mut self.network {
            network.heal()?;
        }
        if let Some(ballast) = self.ballast.take() {
            std::fs::remove_file(ballast)?;
        }
        self.frozen = None;
        for mut tracer in self.tracers.drain(..) {
            sync::restore_syncs(&mut tracer)?;
        }
        match kind {
            Kind::Pause => self.members.process(victim).map_or(Ok(()), ChildProcess::resume),
            Kind::StorePause => self.store_process().map_or(Ok(()), ChildProcess::resume),
            // After a failed sync only a new process knows the state of the files.
            Kind::Fsync => self.members.kill(victim),
            Kind::Rollback => self.switch_release(victim, false),
            Kind::NodeRemove => self.finish_removal(victim),
            Kind::Clock => clock::set_offset(self.members.node(victim)?, 0),
            _ => Ok(()),
        }
    }

    fn start_removal(&self, victim: NodeId) -> io::Result<ChildProcess> {
        let command = self.members.admin_command(&["cluster", "remove", &victim.0.to_string()])?;
        ChildProcess::start(&command, &self.members.node(victim)?.directory.join("remove.log"))
    }

    /// Waits until the removed node has ended by itself, then empties its disk.
    fn finish_removal(&mut self, victim: NodeId) -> io::Result<()> {
        let Some(mut command) = self.removing.take() else { return Ok(()) };
        let node = self.members.node(victim)?.clone();
        let failure = |what: &str| {
            io::Error::other(format!("{what}; see the logs in {}", node.directory.display()))
        };
        let deadline = Instant::now() + REMOVAL_TIMEOUT;
        loop {
            let process = self.members.process(victim);
            let is_running = process.map_or(Ok(false), |it| it.ended().map(|end| end.is_none()))?;
            match command.ended()? {
                Some(_) if !is_running && node.data().join("removed").exists() => break,
                _ if Instant::now() >= deadline => return Err(failure("the node was not removed")),
                // It gives up if an election takes long, and continues when it is run again.
                Some(status) if !status.success() => command = self.start_removal(victim)?,
                _ => std::thread::sleep(REMOVAL_PAUSE),
            }
        }
        self.members.forget(victim);
        std::fs::remove_dir_all(node.data())
    }

    /// Performs the part of recovery that needs a running cluster: adds a removed voter back,
    /// finishes a drain, and checks that damaged files are repaired.
    ///
    /// # Errors
    /// While one of these is not done; the caller retries.
    pub fn complete_recovery(&mut self) -> io::Result<()> {
        if let Some(voter) = self.removed_voter {
            let address = self.members.node(voter)?.controller_address().to_string();
            let id = voter.0.to_string();
            self.members.administer(&["cluster", "voters", "add", &id, "--address", &address])?;
            self.removed_voter = None;
        }
        if let Some((node, command)) = &mut self.draining {
            // The command may have failed because of a second fault. Running it again resumes the
            // drain.
            command.kill()?;
            let id = node.0.to_string();
            self.members.administer(&["cluster", "drain", &id])?;
            // Reopens the broker for later drains. Below the balancer's level, it is open anyway.
            let _ = self.members.administer(&["cluster", "drain", &id, "--cancel"]);
            self.draining = None;
        }
        if let Some(command) = &mut self.rotating {
            let status = command.ended()?.ok_or_else(|| io::Error::other("the CA is rotating"))?;
            if !status.success() {
                // The command may have failed under a second fault.
                self.members.administer(&["cluster", "ca", "rotate"])?;
            }
            self.rotating = None;
        }
        self.damaged.iter().try_for_each(DamagedFiles::verify)?;
        self.damaged.clear();
        Ok(())
    }
}
