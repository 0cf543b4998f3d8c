//! Inflicts faults on the hosts of a run and on the network between them.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use milena_client::tcp;
use milena_storage::disk::InjectedFault as DiskFault;
use turmoil::{Protocol, Segment, Sim};

use crate::disk_speed::DiskSpeed;
use crate::host::{SimulatedHost, name};
use crate::plan::{Fault, Mount, PowerCut, Remote};

/// The hosts of a simulation, with the faults of their links.
pub struct FaultInjector {
    /// The nodes of all clusters, in the order of their names.
    pub hosts: Vec<SimulatedHost>,
    /// The clients' host names.
    clients: Vec<String>,
    /// The links that drop traffic, as pairs of sender and receiver.
    dropping: Vec<(IpAddr, IpAddr)>,
    /// The links with silent connections, each with the sockets that have connected since.
    silenced: Vec<([IpAddr; 2], BTreeSet<SocketAddr>)>,
}

impl FaultInjector {
    pub fn new(hosts: Vec<SimulatedHost>, clients: Vec<String>) -> Self {
        Self { hosts, clients, dropping: Vec::new(), silenced: Vec::new() }
    }

    pub fn inflict(&mut self, sim: &mut Sim<'_>, fault: Fault) -> io::Result<()> {
        match fault {
            Fault::Kill(node) => self.hosts[node].kill(sim),
            Fault::Stop(node) => self.hosts[node].stop(),
            Fault::CutPower(node, how) => self.hosts[node].cut_power(sim, how)?,
            Fault::Blackout => {
                self.hosts.iter_mut().try_for_each(|host| host.cut_power(sim, PowerCut::Tears))?;
            }
            Fault::Start(node, mount) => {
                // Disarm a disk fault that has not fired yet, so that nothing more is lost.
                self.hosts[node].disks.iter().for_each(|(_, disk)| disk.clear_fault());
                self.hosts[node].start(sim, mount)?;
            }
            Fault::Hold(one, other) => sim.hold(name(one), name(other)),
            Fault::Release(one, other) => sim.release(name(one), name(other)),
            Fault::Isolate(node) => self.others(node).for_each(|other| sim.hold(name(node), other)),
            Fault::Rejoin(node) => {
                self.others(node).for_each(|other| sim.release(name(node), other));
            }
            Fault::Drop(one, other) => self.inflict(sim, Fault::Sever(one, Remote::Node(other)))?,
            Fault::DropOneWay(from, to) => self.cut(sim, &name(from), &name(to)),
            Fault::Repair(one, other) => self.repair(sim, &name(one), &name(other)),
            Fault::Sever(node, remote) => {
                for other in self.resolve(node, remote) {
                    self.cut(sim, &name(node), &other);
                    self.cut(sim, &other, &name(node));
                }
            }
            Fault::Silence(node, remote) => {
                for other in self.resolve(node, remote) {
                    let ends = [sim.lookup(name(node)), sim.lookup(other)];
                    sim.hold(ends[0], ends[1]);
                    self.silenced.push((ends, BTreeSet::new()));
                }
            }
            Fault::Reconnect(node) => self.reconnect(sim, node),
            Fault::Jump(node, millis) => self.hosts[node].move_clock(millis),
            Fault::Slow(one, other, millis) => {
                sim.set_link_max_message_latency(
                    name(one),
                    name(other),
                    Duration::from_millis(millis),
                );
            }
            Fault::Disk(node, speed) => self.hosts[node].set_disk_speed(sim, speed),
            Fault::Fill(node, disk) => self.hosts[node].disk(disk).limit_space(Some(0)),
            Fault::Empty(node, disk) => self.hosts[node].disk(disk).limit_space(None),
            Fault::FailStep(node, disk, step) => {
                let fault = DiskFault::Error(rustix::io::Errno::IO);
                self.hosts[node].disk(disk).fail_in(step, fault);
            }
            Fault::FailSync(node, disk, step) => {
                self.hosts[node].disk(disk).fail_in(step, DiskFault::FailedSync);
            }
            Fault::TearStep(node, disk, step) => {
                self.hosts[node].disk(disk).fail_in(step, DiskFault::Torn);
            }
        }
        Ok(())
    }

    /// Lets new connections pass the silenced links. Call it after every step.
    pub fn deliver_new_connections(&mut self, sim: &Sim<'_>) {
        if self.silenced.is_empty() {
            return;
        }
        sim.links(|links| {
            for message in links.flatten() {
                let (from, to) = message.pair();
                let is_link =
                    |ends: &[IpAddr]| ends.contains(&from.ip()) && ends.contains(&to.ip());
                let link = self.silenced.iter_mut().rfind(|(ends, _)| is_link(ends));
                let Some((_, sockets)) = link else { continue };
                if matches!(message.protocol(), Protocol::Tcp(Segment::Syn(_))) {
                    sockets.insert(from);
                }
                if sockets.contains(&from) || sockets.contains(&to) {
                    message.deliver();
                }
            }
        });
    }

    /// Returns the host names of all clients and all other nodes.
    fn others(&self, node: usize) -> impl Iterator<Item = String> + use<> {
        self.resolve(node, Remote::Peers).into_iter().chain(self.clients.clone())
    }

    fn resolve(&self, node: usize, remote: Remote) -> Vec<String> {
        let peers = (0..self.hosts.len()).filter(|other| *other != node);
        let is_active = |peer: &usize| {
            self.hosts[*peer].broker().is_some_and(|it| it.controllers.local.is_active())
        };
        match remote {
            Remote::Node(other) => vec![name(other)],
            // If the node is the controller, another one loses it.
            Remote::Controller => peers.max_by_key(is_active).map(name).into_iter().collect(),
            Remote::Peers => peers.map(name).collect(),
            Remote::Clients => self.clients.clone(),
        }
    }

    fn cut(&mut self, sim: &Sim<'_>, from: &str, to: &str) {
        sim.partition_oneway(from, to);
        let way = (sim.lookup(from), sim.lookup(to));
        self.dropping.push(way);
        tcp::cut(way.1);
    }

    fn reconnect(&mut self, sim: &Sim<'_>, node: usize) {
        self.silenced.retain(|(ends, _)| !ends.contains(&sim.lookup(name(node))));
        for other in self.others(node) {
            self.repair(sim, &name(node), &other);
            sim.release(name(node), other);
        }
    }

    fn repair(&mut self, sim: &Sim<'_>, one: &str, other: &str) {
        sim.repair(one, other);
        let (one, other) = (sim.lookup(one), sim.lookup(other));
        self.dropping.retain(|way| {
            let is_over = *way == (one, other) || *way == (other, one);
            if is_over {
                tcp::reconnect(way.1);
            }
            !is_over
        });
    }

    /// Repairs all faults.
    pub(crate) fn heal(&mut self, sim: &mut Sim<'_>) -> io::Result<()> {
        (0..self.hosts.len()).for_each(|node| self.reconnect(sim, node));
        for host in &mut self.hosts {
            for (_, disk) in &host.disks {
                disk.limit_space(None);
                disk.clear_fault();
            }
            if host.has_lost_second_directory() {
                host.kill(sim);
            }
            host.set_disk_speed(sim, DiskSpeed::Normal);
            host.start(sim, Mount::Same)?;
        }
        Ok(())
    }
}

impl Drop for FaultInjector {
    fn drop(&mut self) {
        for (_, to) in self.dropping.drain(..) {
            tcp::reconnect(to);
        }
    }
}
