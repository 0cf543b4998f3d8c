//! The nodes of a cluster: their ids, directories and ports.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
#[serde(transparent)]
pub struct NodeId(pub i32);

#[derive(Clone, Debug)]
pub struct ClusterNode {
    pub id: NodeId,
    pub is_broker: bool,
    pub is_controller: bool,
    pub rack: Option<String>,
    /// The number of its data directories.
    pub directory_count: usize,
    /// The directory for the node's settings, data and log.
    pub directory: PathBuf,
    /// The address on which it listens.
    pub address: Ipv4Addr,
    /// The file of the node's network namespace, if it has its own.
    pub network: Option<PathBuf>,
    /// The port for clients. Unless controllers are dedicated, brokers also replicate through it.
    pub client_port: u16,
    /// The port for the metadata quorum, or for replication beside dedicated controllers. It equals
    /// `client_port` on a node with one listener.
    pub internal_port: u16,
    pub http_port: u16,
    pub registry_port: u16,
    pub zookeeper_port: u16,
}

impl ClusterNode {
    /// Plans a combined node on loopback, with its files under a directory.
    pub fn plan(id: NodeId, below: &Path) -> io::Result<Self> {
        Ok(Self {
            id,
            is_broker: true,
            is_controller: true,
            rack: None,
            directory_count: 1,
            directory: below.join(format!("node-{}", id.0)),
            address: Ipv4Addr::LOCALHOST,
            network: None,
            client_port: free_port()?,
            internal_port: free_port()?,
            http_port: free_port()?,
            registry_port: free_port()?,
            zookeeper_port: free_port()?,
        })
    }

    pub fn has_one_listener(&self) -> bool {
        self.client_port == self.internal_port
    }

    /// Returns the ports on which it serves the Kafka protocol.
    pub fn kafka_ports(&self) -> Vec<u16> {
        let clients = (self.is_broker && !self.has_one_listener()).then_some(self.client_port);
        clients.into_iter().chain([self.internal_port]).collect()
    }

    /// Returns the URL of one of its HTTP ports.
    pub fn url(&self, port: u16, has_tls: bool) -> String {
        format!("{}://{}:{port}", if has_tls { "https" } else { "http" }, self.address)
    }

    /// Returns the address advertised to clients.
    pub fn client_address(&self) -> SocketAddrV4 {
        SocketAddrV4::new(self.address, self.client_port)
    }

    /// Returns the address advertised to the metadata quorum.
    pub fn controller_address(&self) -> SocketAddrV4 {
        SocketAddrV4::new(self.address, self.internal_port)
    }

    /// Swaps address, network namespace and ports with another node. Both or neither
    /// must be brokers.
    pub fn swap_addresses(&mut self, other: &mut Self) {
        std::mem::swap(self, other);
        std::mem::swap(&mut self.id, &mut other.id);
        std::mem::swap(&mut self.rack, &mut other.rack);
        std::mem::swap(&mut self.is_controller, &mut other.is_controller);
        std::mem::swap(&mut self.directory, &mut other.directory);
    }

    pub fn data_directories(&self) -> Vec<PathBuf> {
        let more = (2..=self.directory_count).map(|it| self.directory.join(format!("data-{it}")));
        [self.data()].into_iter().chain(more).collect()
    }

    /// Returns whether it has never joined a cluster, or has lost its metadata log.
    pub fn is_new(&self) -> bool {
        !self.data().join("meta.properties").exists()
    }

    /// Returns the first data directory, which holds the metadata log.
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

pub(crate) fn free_port() -> io::Result<u16> {
    milena_programs::ports::free_port().map_err(|error| io::Error::other(error.to_string()))
}
