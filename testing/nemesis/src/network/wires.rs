//! Gives each node a network namespace with one end of a virtual cable. The other ends are on a
//! bridge in the network of the clients.
//!
//! | End | Address | Hardware address |
//! | --- | --- | --- |
//! | node `n` | `10.85.0.n` | `02:00:00:00:00:n` |
//! | clients | `10.85.0.254` | `02:00:00:00:00:fe` |
//! | none | | `02:00:00:00:00:ff` |
//!
//! All ends have fixed neighbour tables, so there are no ARP requests. To cut the link from one
//! node to another, the sender's table gets the hardware address that no end has: the packets are
//! dropped, and the sender sees no error.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use milena_seeds::Rng;

use super::bursts::LossInjector;
use super::disturbance::NetworkDisturbance;
use super::link::LinkEnd;
use crate::cluster::plan::{ClusterNode, NodeId};
use crate::namespace;

/// The clients' network device.
const BRIDGE: &str = "nemesis";
/// A node's network device.
const PORT: &str = "eth0";
/// The last byte of the clients' addresses.
const CLIENTS: u8 = 0xfe;
/// The last byte of the hardware address that no end has.
const UNUSED: u8 = 0xff;

/// The network namespaces of all nodes, and the bridge between them.
#[derive(Debug)]
pub struct VethNetwork {
    /// The files to which the namespaces are bound.
    networks: BTreeMap<NodeId, PathBuf>,
    is_cut: bool,
    bursts: Option<LossInjector>,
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
        namespace::change_network(None, &bridge())?;
        let mut wires = Self { networks: BTreeMap::new(), is_cut: false, bursts: None };
        for node in nodes {
            let file = node.directory.with_extension("network");
            wires.networks.insert(node.id, file.clone());
            namespace::make_network(&file, &cable(node.id, std::process::id()))?;
            set_cable_connected(node.id, true)?;
            node.address = address(LinkEnd::Node(node.id));
            node.network = Some(file);
        }
        namespace::change_network(None, &neighbours(LinkEnd::Client, &wires.ends(), &[]))?;
        wires.update_neighbours(&[])?;
        Ok(wires)
    }

    /// Disturbs the network.
    ///
    /// # Errors
    /// When a network change fails, or the disturbance delays packets, which only proxies can do.
    pub fn disturb(&mut self, disturbance: &NetworkDisturbance, random: Rng) -> io::Result<()> {
        match disturbance {
            NetworkDisturbance::Cuts(cuts) => {
                self.is_cut = true;
                self.update_neighbours(cuts)
            }
            NetworkDisturbance::NodeQuality(node, quality) if quality.delay.is_zero() => {
                let node = *node;
                let open = move |is_open| set_cable_connected(node, is_open);
                self.bursts = Some(LossInjector::begin(quality.loss_percent, random, open));
                Ok(())
            }
            NetworkDisturbance::NodeQuality(..) => {
                Err(io::Error::other("only proxies can delay packets"))
            }
        }
    }

    /// Ends all disturbances.
    ///
    /// # Errors
    /// When a network change fails, or failed during the disturbance.
    pub fn heal(&mut self) -> io::Result<()> {
        if let Some(bursts) = self.bursts.take() {
            bursts.end()?;
        }
        if std::mem::take(&mut self.is_cut) {
            self.update_neighbours(&[])?;
        }
        Ok(())
    }

    fn update_neighbours(&self, cuts: &[(NodeId, NodeId)]) -> io::Result<()> {
        let ends = self.ends();
        self.networks.iter().try_for_each(|(id, file)| {
            namespace::change_network(Some(file), &neighbours(LinkEnd::Node(*id), &ends, cuts))
        })
    }

    fn ends(&self) -> Vec<LinkEnd> {
        self.networks.keys().copied().map(LinkEnd::Node).chain([LinkEnd::Client]).collect()
    }
}

impl Drop for VethNetwork {
    fn drop(&mut self) {
        for file in self.networks.values() {
            namespace::unmount(file);
            // A leftover file is empty and harmless.
            let _ = std::fs::remove_file(file);
        }
    }
}

/// Connects a node's cable to the bridge, or disconnects it.
fn set_cable_connected(node: NodeId, is_plugged: bool) -> io::Result<()> {
    let place = if is_plugged { format!("master {BRIDGE} up") } else { "nomaster".to_owned() };
    namespace::change_network(None, &[format!("link set {} {place}", cable_name(node))])
}

/// Returns the commands that set up the clients' end.
fn bridge() -> Vec<String> {
    vec![
        "link set lo up".to_owned(),
        format!("link add name {BRIDGE} address {} type bridge", hardware(CLIENTS)),
        format!("address add {}/24 dev {BRIDGE}", address(LinkEnd::Client)),
        format!("link set {BRIDGE} up"),
    ]
}

/// Returns the commands that set up a node's end, with the peer in the network namespace of
/// `process`.
fn cable(node: NodeId, process: u32) -> Vec<String> {
    let (end, name) = (LinkEnd::Node(node), cable_name(node));
    let hardware = hardware(last_byte(end));
    vec![
        "link set lo up".to_owned(),
        format!(
            "link add name {PORT} address {hardware} type veth peer name {name} netns {process}"
        ),
        format!("address add {}/24 dev {PORT}", address(end)),
        format!("link set {PORT} up"),
    ]
}

/// Returns the commands that fill the neighbour table of one end.
fn neighbours(own: LinkEnd, ends: &[LinkEnd], cuts: &[(NodeId, NodeId)]) -> Vec<String> {
    let port = if own == LinkEnd::Client { BRIDGE } else { PORT };
    let is_cut = |other: LinkEnd| {
        let mut cuts = cuts.iter().map(|(from, to)| (LinkEnd::Node(*from), LinkEnd::Node(*to)));
        cuts.any(|cut| cut == (own, other))
    };
    let others = ends.iter().copied().filter(|other| *other != own);
    let line = |other| {
        let hardware = hardware(if is_cut(other) { UNUSED } else { last_byte(other) });
        format!("neigh replace {} lladdr {hardware} dev {port} nud permanent", address(other))
    };
    others.map(line).collect()
}

/// Returns the name of the peer end of a node's cable.
fn cable_name(node: NodeId) -> String {
    format!("node-{}", node.0)
}

fn address(end: LinkEnd) -> Ipv4Addr {
    Ipv4Addr::new(10, 85, 0, last_byte(end))
}

fn hardware(last_byte: u8) -> String {
    format!("02:00:00:00:00:{last_byte:02x}")
}

fn last_byte(end: LinkEnd) -> u8 {
    match end {
        LinkEnd::Client => CLIENTS,
        // There are never this many nodes.
        LinkEnd::Node(id) => u8::try_from(id.0).unwrap_or(UNUSED),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDS: [LinkEnd; 4] = [
        LinkEnd::Node(NodeId(1)),
        LinkEnd::Node(NodeId(2)),
        LinkEnd::Node(NodeId(10)),
        LinkEnd::Client,
    ];

    /// A cut affects only one direction, and never the clients.
    #[test]
    fn a_cut_is_an_address_that_no_end_has() {
        let cuts = [(NodeId(1), NodeId(2)), (NodeId(10), NodeId(1))];
        let line = |host: u8, hardware: &str, port: &str| {
            let hardware = format!("02:00:00:00:00:{hardware}");
            format!("neigh replace 10.85.0.{host} lladdr {hardware} dev {port} nud permanent")
        };
        assert_eq!(
            neighbours(ENDS[0], &ENDS, &cuts),
            [line(2, "ff", "eth0"), line(10, "0a", "eth0"), line(254, "fe", "eth0")]
        );
        assert_eq!(
            neighbours(ENDS[1], &ENDS, &cuts),
            [line(1, "01", "eth0"), line(10, "0a", "eth0"), line(254, "fe", "eth0")]
        );
        assert_eq!(
            neighbours(LinkEnd::Client, &ENDS, &cuts),
            [line(1, "01", "nemesis"), line(2, "02", "nemesis"), line(10, "0a", "nemesis")]
        );
    }

    #[test]
    fn a_node_has_the_addresses_that_its_neighbours_use() {
        let lines = cable(NodeId(10), 77);
        let has = |part: &str| lines.iter().any(|line| line.contains(part));
        assert!(has("name eth0 address 02:00:00:00:00:0a type veth peer name node-10 netns 77"));
        assert!(has("address add 10.85.0.10/24 dev eth0"));
        assert!(bridge().iter().any(|line| line.contains("nemesis address 02:00:00:00:00:fe ")));
    }

    /// The bridge must not be created in the host's network namespace.
    #[test]
    fn a_shared_network_is_not_changed() {
        let error = VethNetwork::create_networks(&mut []).unwrap_err();
        assert!(error.to_string().contains("others"), "{error}");
    }
}
