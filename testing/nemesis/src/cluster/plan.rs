//! The nodes of a cluster: their ids, directories and ports.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
#[serde(transparent)]
pub struct NodeId(pub i32);

/// A port of a node, and the port that it advertises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeEndpoint {
    pub port: u16,
    /// The port that others connect to: the same one, or that of a proxy in front of it.
    pub advertised: u16,
}

/// One node: broker and controller.
#[derive(Clone, Debug)]
pub struct ClusterNode {
    pub id: NodeId,
    /// The directory for the node's settings, data and log.
    pub directory: PathBuf,
    /// The address on which it listens.
    pub address: Ipv4Addr,
    /// The file of the node's network namespace, if it has its own.
    pub network: Option<PathBuf>,
    /// The id by which the network knows this address: the node's own, until it changes address.
    pub link: NodeId,
    /// The port for clients and other brokers.
    pub clients: NodeEndpoint,
    /// The port for the metadata quorum.
    pub controllers: NodeEndpoint,
    pub http_port: u16,
    /// The port of its TLS gateway on loopback, if it runs with `--secure`.
    pub gateway_port: Option<u16>,
}

impl ClusterNode {
    /// Returns the address advertised to clients.
    pub fn client_address(&self) -> SocketAddrV4 {
        match self.gateway_port {
            Some(port) => SocketAddrV4::new(Ipv4Addr::LOCALHOST, port),
            None => SocketAddrV4::new(self.address, self.clients.advertised),
        }
    }

    /// Returns the address advertised to the metadata quorum.
    pub fn controller_address(&self) -> SocketAddrV4 {
        SocketAddrV4::new(self.address, self.controllers.advertised)
    }

    /// Swaps address, network namespace and ports with another node.
    pub fn swap_addresses(&mut self, other: &mut Self) {
        std::mem::swap(self, other);
        std::mem::swap(&mut self.id, &mut other.id);
        std::mem::swap(&mut self.directory, &mut other.directory);
    }

    pub fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    pub fn properties(&self) -> PathBuf {
        self.directory.join("server.properties")
    }

    /// Returns the path of the file that receives the node's output.
    pub fn log(&self) -> PathBuf {
        self.directory.join("log")
    }
}

/// Plans `count` nodes on loopback, with their files under a directory.
pub fn nodes(count: usize, below: &Path, is_behind_proxies: bool) -> io::Result<Vec<ClusterNode>> {
    let mut planned = Vec::new();
    for id in (1..).take(count) {
        let endpoint = || -> io::Result<NodeEndpoint> {
            let port = free_port()?;
            let advertised = if is_behind_proxies { free_port()? } else { port };
            Ok(NodeEndpoint { port, advertised })
        };
        let (clients, controllers) = (endpoint()?, endpoint()?);
        let directory = below.join(format!("node-{id}"));
        let http_port = free_port()?;
        planned.push(ClusterNode {
            id: NodeId(id),
            directory,
            address: Ipv4Addr::LOCALHOST,
            network: None,
            link: NodeId(id),
            clients,
            controllers,
            http_port,
            gateway_port: None,
        });
    }
    Ok(planned)
}

/// Gives each node the port of a TLS gateway.
pub fn add_gateways(nodes: &mut [ClusterNode]) -> io::Result<()> {
    nodes.iter_mut().try_for_each(|node| free_port().map(|port| node.gateway_port = Some(port)))
}

pub(crate) fn free_port() -> io::Result<u16> {
    milena_programs::ports::free_port().map_err(|error| io::Error::other(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_port_is_given_once() {
        let nodes = nodes(5, Path::new("/"), true).unwrap();
        let mut ports: Vec<u16> = nodes
            .iter()
            .flat_map(|node| {
                let ClusterNode { clients, controllers, http_port, .. } = node;
                let endpoints = [clients, controllers];
                let ports = endpoints.map(|endpoint| [endpoint.port, endpoint.advertised]);
                ports.concat().into_iter().chain([*http_port])
            })
            .collect();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 25);
    }
}
