//! Inflicts faults on the hosts of a run and on the network between them.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use milena_client::tcp;
use milena_storage::disk::InjectedFault as DiskFault;
use turmoil::Sim;

use crate::disk_speed::DiskSpeed;
use crate::host::{SimulatedHost, name};
use crate::plan::{Fault, Mount, PowerCut};

pub(crate) struct FaultInjector {
    /// The nodes of all clusters, in the order of their names.
    pub(crate) hosts: Vec<SimulatedHost>,
    /// The clients' host names.
    clients: Vec<String>,
    /// The links that drop traffic, as pairs of sender and receiver.
    dropping: Vec<(IpAddr, IpAddr)>,
}

impl FaultInjector {
    pub(crate) fn new(hosts: Vec<SimulatedHost>, clients: Vec<String>) -> Self {
        Self { hosts, clients, dropping: Vec::new() }
    }

    pub(crate) fn inflict(&mut self, sim: &mut Sim<'_>, fault: Fault) -> io::Result<()> {
        match fault {
            Fault::Kill(node) => self.hosts[node].kill(sim),
            Fault::Stop(node) => self.hosts[node].stop(),
            Fault::CutPower(node, how) => self.hosts[node].cut_power(sim, how)?,
            Fault::Blackout => {
                self.hosts.iter_mut().try_for_each(|host| host.cut_power(sim, PowerCut::Tears))?;
            }
            Fault::Start(node, mount) => {
                // Disarm a disk fault that has not fired yet, so that nothing more is lost.
                self.hosts[node].disk.clear_fault();
                self.hosts[node].start(sim, mount)?;
            }
            Fault::Hold(one, other) => sim.hold(name(one), name(other)),
            Fault::Release(one, other) => sim.release(name(one), name(other)),
            Fault::Isolate(node) => self.others(node).for_each(|other| sim.hold(name(node), other)),
            Fault::Rejoin(node) => {
                self.others(node).for_each(|other| sim.release(name(node), other));
            }
            Fault::Drop(one, other) => {
                self.cut(sim, one, other);
                self.cut(sim, other, one);
                sim.partition(name(one), name(other));
            }
            Fault::DropOneWay(from, to) => {
                self.cut(sim, from, to);
                sim.partition_oneway(name(from), name(to));
            }
            Fault::Repair(one, other) => self.repair(sim, one, other),
            Fault::Slow(one, other, millis) => {
                sim.set_link_max_message_latency(
                    name(one),
                    name(other),
                    Duration::from_millis(millis),
                );
            }
            Fault::Disk(node, speed) => self.hosts[node].set_disk_speed(sim, speed),
            Fault::Fill(node) => self.hosts[node].disk.limit_space(Some(0)),
            Fault::Empty(node) => self.hosts[node].disk.limit_space(None),
            Fault::FailStep(node, step) => {
                let fault = DiskFault::Error(rustix::io::Errno::IO);
                self.hosts[node].disk.fail_in(step, fault);
            }
            Fault::FailSync(node, step) => {
                self.hosts[node].disk.fail_in(step, DiskFault::FailedSync);
            }
            Fault::TearStep(node, step) => {
                self.hosts[node].disk.fail_in(step, DiskFault::Torn);
            }
        }
        Ok(())
    }

    /// Returns the host names of all clients and all other nodes.
    fn others(&self, node: usize) -> impl Iterator<Item = String> {
        let nodes = (0..self.hosts.len()).filter(move |other| *other != node).map(name);
        nodes.chain(self.clients.clone())
    }

    fn cut(&mut self, sim: &Sim<'_>, from: usize, to: usize) {
        let way = (sim.lookup(name(from)), sim.lookup(name(to)));
        self.dropping.push(way);
        tcp::cut(way.1);
    }

    fn repair(&mut self, sim: &Sim<'_>, one: usize, other: usize) {
        sim.repair(name(one), name(other));
        let (one, other) = (sim.lookup(name(one)), sim.lookup(name(other)));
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
        for one in 0..self.hosts.len() {
            for other in self.others(one) {
                sim.release(name(one), other);
            }
            for other in (0..self.hosts.len()).filter(|other| *other != one) {
                self.repair(sim, one, other);
            }
        }
        for host in &mut self.hosts {
            host.disk.limit_space(None);
            host.disk.clear_fault();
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
