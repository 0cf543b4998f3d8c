//! A common interface for injecting faults into either kind of network.

use std::io;

use milena_seeds::Rng;

use super::disturbance::NetworkDisturbance;
use super::proxies::ProxyNetwork;
use super::wires::VethNetwork;
use crate::cluster::plan::NodeId;

#[derive(Debug)]
pub enum FaultyNetwork {
    /// Loopback with a proxy in front of each listener.
    Proxies(ProxyNetwork),
    /// A network namespace for each node, and a bridge.
    Wires(VethNetwork),
}

impl FaultyNetwork {
    /// Must be called before a node starts.
    pub fn up(&self, node: NodeId) {
        if let Self::Proxies(proxies) = self {
            proxies.up(node);
        }
    }

    /// Must be called before a node is killed.
    pub fn down(&self, node: NodeId) {
        if let Self::Proxies(proxies) = self {
            proxies.down(node);
        }
    }

    /// Disturbs the network.
    ///
    /// # Errors
    /// When this kind of network does not support the disturbance.
    pub fn disturb(&mut self, disturbance: &NetworkDisturbance, random: Rng) -> io::Result<()> {
        match self {
            Self::Proxies(proxies) => {
                proxies.disturb(disturbance);
                Ok(())
            }
            Self::Wires(wires) => wires.disturb(disturbance, random),
        }
    }

    /// Ends all disturbances.
    ///
    /// # Errors
    /// When a network change fails, or failed during the disturbance.
    pub fn heal(&mut self) -> io::Result<()> {
        match self {
            Self::Proxies(proxies) => {
                proxies.heal();
                Ok(())
            }
            Self::Wires(wires) => wires.heal(),
        }
    }
}
