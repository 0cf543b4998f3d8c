//! The proxies of a cluster.

use std::collections::BTreeMap;

use milena_seeds::Rng;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::disturbance::NetworkDisturbance;
use super::link::{LinkEnd, LinkQuality, LinkTable};
use super::proxy::ListenerProxy;
use crate::cluster::members::NodeProcesses;
use crate::cluster::plan::NodeId;

#[derive(Debug)]
pub struct ProxyNetwork {
    links: LinkTable,
    is_up: BTreeMap<NodeId, watch::Sender<bool>>,
}

impl ProxyNetwork {
    /// Starts a proxy in front of each listener, for as long as the runtime lives.
    pub fn begin(runtime: &Handle, members: &NodeProcesses, random: &mut Rng) -> Self {
        let links = LinkTable::default();
        let mut is_up = BTreeMap::new();
        for node in members.nodes() {
            let up = watch::Sender::new(false);
            for endpoint in [node.clients, node.controllers] {
                let proxy = ListenerProxy {
                    node: node.id,
                    endpoint,
                    links: links.clone(),
                    ids: members.pids(),
                    random: random.fork(),
                };
                runtime.spawn(proxy.serve(up.subscribe()));
            }
            is_up.insert(node.id, up);
        }
        Self { links, is_up }
    }

    /// Lets the proxies of a node listen once the node does.
    pub fn up(&self, node: NodeId) {
        self.turn(node, true);
    }

    /// Makes the proxies of a node refuse connections.
    pub fn down(&self, node: NodeId) {
        self.turn(node, false);
    }

    fn turn(&self, node: NodeId, is_up: bool) {
        if let Some(up) = self.is_up.get(&node) {
            up.send_if_modified(|now| std::mem::replace(now, is_up) != is_up);
        }
    }

    /// Disturbs the links between the ends.
    pub fn disturb(&self, disturbance: &NetworkDisturbance) {
        match disturbance {
            NetworkDisturbance::Cuts(cuts) => {
                for (from, to) in cuts {
                    self.links.set(LinkEnd::Node(*from), LinkEnd::Node(*to), LinkQuality::cut());
                }
            }
            NetworkDisturbance::NodeQuality(node, quality) => {
                let node = LinkEnd::Node(*node);
                for other in self.is_up.keys().copied().map(LinkEnd::Node).chain([LinkEnd::Client])
                {
                    self.links.set(node, other, *quality);
                    self.links.set(other, node, *quality);
                }
            }
        }
    }

    pub fn heal(&self) {
        self.links.heal();
    }
}
