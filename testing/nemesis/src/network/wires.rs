//! Gives each node a network namespace with one end of a virtual cable. The other ends are on a
//! bridge in the network of the clients. Node `n` starts at the address `10.85.0.n`.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use crate::cluster::plan::ClusterNode;
use crate::namespace;

/// The address of the clients and of the object store.
pub const HOST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 85, 0, 254);
/// The clients' network device.
const BRIDGE: &str = "nemesis";
/// A node's network device.
const DEVICE: &str = "eth0";

/// The network namespaces of all nodes, and the bridge between them.
#[derive(Debug)]
pub struct VethNetwork {
    /// The files to which the namespaces are bound.
    files: Vec<PathBuf>,
}

impl VethNetwork {
    /// Gives each node a network namespace and an address. The parent of the nodes' directories
    /// must exist.
    ///
    /// # Errors
    /// When this process does not have its own network namespace, or a network change fails.
    pub fn create_networks(nodes: &mut [ClusterNode]) -> io::Result<Self> {
        if !namespace::has_network() {
            return Err(io::Error::other("this process shares its network with others"));
        }
        namespace::change_network(None, &add_device(BRIDGE, "bridge", HOST_ADDRESS))?;
        let mut network = Self { files: Vec::new() };
        for node in nodes {
            let number = u8::try_from(node.id.0).map_err(io::Error::other)?;
            node.address = Ipv4Addr::new(10, 85, 0, number);
            let (file, cable) =
                (node.directory.with_extension("network"), cable_name(node.address));
            network.files.push(file.clone());
            let kind = format!("veth peer name {cable} netns {}", std::process::id());
            namespace::make_network(&file, &add_device(DEVICE, &kind, node.address))?;
            namespace::change_network(None, &[format!("link set {cable} master {BRIDGE} up")])?;
            node.network = Some(file);
        }
        Ok(network)
    }
}

impl Drop for VethNetwork {
    fn drop(&mut self) {
        for file in &self.files {
            namespace::unmount(file);
            // A leftover file is empty and harmless.
            let _ = std::fs::remove_file(file);
        }
    }
}

/// Sets whether a node's cable carries up to 64 kB as one packet, which is its default. A filter
/// sees the packets of a real network only without that.
pub fn set_segmentation_offload(node: &ClusterNode, is_enabled: bool) -> io::Result<()> {
    let file = node.network.as_deref().ok_or_else(|| io::Error::other("the node has no cable"))?;
    let segments = if is_enabled { u16::MAX } else { 1 };
    let change = |device: &str| [format!("link set {device} gso_max_segs {segments}")];
    namespace::change_network(Some(file), &change(DEVICE))?;
    namespace::change_network(None, &change(&cable_name(node.address)))
}

/// Returns the name of the bridge's end of the cable to an address.
pub(super) fn cable_name(address: Ipv4Addr) -> String {
    format!("node-{}", address.octets()[3])
}

/// Returns the commands that set up a namespace with one device.
fn add_device(name: &str, kind: &str, address: Ipv4Addr) -> [String; 4] {
    [
        "link set lo up".to_owned(),
        format!("link add name {name} type {kind}"),
        format!("address add {address}/24 dev {name}"),
        format!("link set {name} up"),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bridge must not be created in the host's network namespace.
    #[test]
    fn a_shared_network_is_not_changed() {
        let error = VethNetwork::create_networks(&mut []).unwrap_err();
        assert!(error.to_string().contains("others"), "{error}");
    }
}
