//! The ids, roles and addresses of a cluster's nodes, as settings that Kafka understands too.

use std::fmt::Display;
use std::ops::RangeInclusive;

use crate::check::TaskResult;
use crate::ports::free_port;

/// The setting by which a node finds the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FindBy {
    /// `controller.quorum.voters`
    Voters,
    /// `controller.quorum.bootstrap.servers`: voters and their addresses can change.
    BootstrapServers,
}

impl FindBy {
    /// Builds the setting from each controller's id and address.
    pub fn setting(self, controllers: impl IntoIterator<Item = (i32, impl Display)>) -> String {
        let key = if self == Self::Voters { "voters" } else { "bootstrap.servers" };
        let entries = controllers.into_iter().map(|(id, address)| match self {
            Self::Voters => format!("{id}@{address}"),
            Self::BootstrapServers => address.to_string(),
        });
        format!("controller.quorum.{key}={}", Vec::from_iter(entries).join(","))
    }

    /// As [`Self::setting`], for the controllers among these nodes.
    pub fn setting_for(self, nodes: &[NodeLayout]) -> String {
        self.setting(nodes.iter().filter_map(|node| Some((node.id, node.controller.as_ref()?))))
    }
}

/// A node, with a plaintext listener at `HOST:PORT` for each of its roles.
#[derive(Clone, Debug)]
pub struct NodeLayout {
    pub id: i32,
    pub broker: Option<String>,
    pub controller: Option<String>,
}

impl NodeLayout {
    /// Places the nodes with these ids on free ports of loopback. Ids start at 1.
    pub fn on_loopback(
        brokers: RangeInclusive<usize>,
        controllers: RangeInclusive<usize>,
    ) -> TaskResult<Vec<Self>> {
        let address = || free_port().map(|port| format!("127.0.0.1:{port}"));
        let node = |id| {
            let broker = brokers.contains(&id).then(address).transpose()?;
            let controller = controllers.contains(&id).then(address).transpose()?;
            Ok(Self { id: id as i32, broker, controller })
        };
        (1..=*brokers.end().max(controllers.end())).map(node).collect()
    }

    /// Returns the value of `listeners`.
    pub fn listeners(&self) -> String {
        let broker = self.broker.iter().map(|address| format!("PLAINTEXT://{address}"));
        let controller = self.controller.iter().map(|address| format!("CONTROLLER://{address}"));
        Vec::from_iter(broker.chain(controller)).join(",")
    }

    /// Returns the node's settings and then `more`. Both roles are Milena's default.
    pub fn settings(&self, more: &[&str]) -> Vec<String> {
        let roles = match (&self.broker, &self.controller) {
            (None, _) => Some("process.roles=controller"),
            (_, None) => Some("process.roles=broker"),
            _ => None,
        };
        let id = format!("node.id={}", self.id);
        let listeners = format!("listeners={}", self.listeners());
        let own = [&id, &listeners, "controller.listener.names=CONTROLLER"];
        own.iter().chain(&roles).chain(more).map(|setting| (*setting).to_owned()).collect()
    }
}
