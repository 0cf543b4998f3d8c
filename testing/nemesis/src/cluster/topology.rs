//! The shape of a cluster, as `NAME:option=value:…`. Each name is a set of defaults:
//!
//! | Option | `production` | `combined` | `plain` |
//! | --- | --- | --- | --- |
//! | `nodes`: brokers | 3 | 3 | 3 |
//! | `controllers`: dedicated ones | 3 | 0 | 0 |
//! | `voters`: brokers that are also controllers | 0 | all | all |
//! | `racks` | 3 | 0 | 0 |
//! | `directories`: data directories of a broker | 2 | 1 | 1 |
//! | `one-listener`: for clients, replication and the quorum | false | true | false |
//! | `quorum`: `static`, `dynamic` or `join` | `static` | `join` | `static` |
//! | `security`: `none`, `external-ca` or `built-in-ca` | `external-ca` | `external-ca` | `none` |
//! | `memory-mib`: the limit of each node; 0 is none | 256 | 256 | 0 |
//! | `open-files`: `ulimit -n` of each node; 0 inherits it | 0 | 0 | 0 |
//! | `loopback`: no network namespaces | false | false | false |
//! | `same-mounts`: a start does not get new mounts | false | false | false |
//!
//! The options of a [`VolumeSpec`] apply too.
//!
//! `manual` has the commands of [the manual](super::manual), and no setting on a node or a topic.
//! With `grows`, the workloads start on its first node, before the others join.

use std::io;
use std::path::Path;

use clap::ValueEnum;

use super::needs::ClusterNeeds;
use super::plan::{ClusterNode, NodeId};
use super::properties::QuorumKind;
use super::secure::SecurityKind;
use crate::error::RunResult;
use crate::spec::Spec;
use crate::volume::VolumeSpec;

/// The most nodes of each role.
const MAX_NODES: usize = 9;

#[derive(Clone, Debug)]
pub struct Topology {
    pub brokers: usize,
    pub dedicated_controllers: usize,
    /// How many of the brokers are also controllers.
    pub combined_nodes: usize,
    pub racks: usize,
    pub directories: usize,
    pub has_one_listener: bool,
    pub quorum: QuorumKind,
    pub security: SecurityKind,
    pub memory_mib: u64,
    pub open_files: u64,
    pub is_on_loopback: bool,
    pub has_new_mounts: bool,
    pub follows_manual: bool,
    /// Whether the other nodes join only once the first one has the workloads' topics.
    pub grows: bool,
    pub volumes: VolumeSpec,
}

impl Topology {
    /// Takes the options that it knows from `spec`.
    ///
    /// # Errors
    /// When the name is unknown, or a value is invalid.
    pub fn parse(spec: &mut Spec) -> RunResult<Self> {
        let (controllers, racks, directories, quorum, security, memory_mib) = match spec.name() {
            "production" => (3, 3, 2, "static", "external-ca", 256),
            "combined" => (0, 0, 1, "join", "external-ca", 256),
            "plain" => (0, 0, 1, "static", "none", 0),
            "manual" => (0, 0, 1, "join", "none", 0),
            name => {
                let names = "production, combined, plain or manual";
                return Err(format!("no topology {name}: use {names}").into());
            }
        };
        let follows_manual = spec.name() == "manual";
        let has_one_listener = spec.name() == "combined" || follows_manual;
        let (brokers, controllers) =
            (spec.take("nodes", 3)?, spec.take("controllers", controllers)?);
        let topology = Self {
            brokers,
            dedicated_controllers: controllers,
            combined_nodes: spec.take("voters", if controllers == 0 { brokers } else { 0 })?,
            racks: spec.take("racks", racks)?,
            directories: spec.take("directories", directories)?,
            has_one_listener: spec.take("one-listener", has_one_listener)?,
            quorum: take_choice(spec, "quorum", quorum)?,
            security: take_choice(spec, "security", security)?,
            memory_mib: spec.take("memory-mib", memory_mib)?,
            open_files: spec.take("open-files", 0)?,
            is_on_loopback: spec.take("loopback", false)?,
            has_new_mounts: !spec.take("same-mounts", false)?,
            follows_manual,
            grows: follows_manual && spec.take("grows", false)?,
            volumes: VolumeSpec::parse(spec)?,
        };
        if [brokers, controllers + topology.combined_nodes, topology.directories].contains(&0) {
            return Err("a topology needs at least one broker, controller and directory".into());
        }
        if brokers.max(controllers) > MAX_NODES {
            return Err(format!("a topology has at most {MAX_NODES} nodes of each role").into());
        }
        if topology.has_one_listener && controllers > 0 {
            return Err("dedicated controllers need their own listener: one-listener=false".into());
        }
        Ok(topology)
    }

    /// Fails if a run claims to have no settings, but needs some, or the other way round.
    pub fn check_manual_setup(&self, needs: &ClusterNeeds) -> RunResult {
        let has_settings = needs.has_settings()
            || (self.combined_nodes, self.racks, self.directories) != (self.node_count(), 0, 1)
            || (self.quorum, self.security) != (QuorumKind::Join, SecurityKind::None)
            || !self.has_one_listener;
        match self.follows_manual {
            true if has_settings => Err("the topology `manual` takes no settings".into()),
            false if needs.manual_setup => Err("a fault needs the topology `manual`".into()),
            _ => Ok(()),
        }
    }

    /// Returns this topology with the quorum and the security that a run needs.
    pub fn adapted_to(&self, needs: &ClusterNeeds) -> Self {
        let mut adapted = self.clone();
        // Voters that have all moved find each other only through a list of addresses.
        if needs.spare_address || needs.dynamic_quorum && self.quorum == QuorumKind::Static {
            adapted.quorum = QuorumKind::Dynamic;
        }
        if needs.built_in_ca || self.security == SecurityKind::BuiltInCa {
            adapted.security = SecurityKind::BuiltInCa;
            let needs_list = needs.spare_address || self.combined_nodes == 0;
            adapted.quorum = if needs_list { QuorumKind::Dynamic } else { QuorumKind::Join };
            adapted.has_one_listener = false;
        }
        adapted
    }

    pub fn node_count(&self) -> usize {
        self.brokers + self.dedicated_controllers
    }

    /// Plans the brokers and then the dedicated controllers on loopback, with consecutive ids.
    pub fn plan_nodes(&self, first: NodeId, below: &Path) -> io::Result<Vec<ClusterNode>> {
        let plan = |(index, id): (usize, i32)| {
            let mut node = ClusterNode::plan(NodeId(id), below)?;
            node.is_broker = index < self.brokers;
            node.is_controller = !node.is_broker || index < self.combined_nodes;
            if node.is_broker {
                node.rack = index.checked_rem(self.racks).map(|rack| format!("rack-{}", rack + 1));
                node.directory_count = self.directories;
            }
            if self.has_one_listener {
                node.internal_port = node.client_port;
            }
            Ok(node)
        };
        (first.0..).take(self.node_count()).enumerate().map(plan).collect()
    }
}

fn take_choice<T: ValueEnum>(spec: &mut Spec, key: &str, default: &str) -> RunResult<T> {
    let text = spec.take(key, default.to_owned())?;
    T::from_str(&text, false).map_err(|_| {
        let values = T::value_variants().iter().filter_map(T::to_possible_value);
        let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
        format!("{key}={text} is not one of {}", names.join(", ")).into()
    })
}

#[cfg(test)]
mod tests {
    use super::super::properties;
    use super::*;

    /// A campaign would also pass on a simpler cluster than it claims.
    #[test]
    fn production_has_dedicated_controllers_and_brokers_with_racks_and_two_directories() {
        let topology = Topology::parse(&mut "production".parse().unwrap()).unwrap();
        let nodes = topology.plan_nodes(NodeId(1), Path::new("/")).unwrap();
        let shape = |node| {
            let text = properties::text(node, &nodes, topology.quorum, None, &[]);
            let value = |key| text.lines().find_map(|line| line.strip_prefix(key)).unwrap_or("-");
            ["process.roles=", "broker.rack=", "log.dirs="].map(value).join(" ")
        };
        let brokers = [1, 2, 3].map(|n| format!("broker rack-{n} /node-{n}/data,/node-{n}/data-2"));
        let controllers = [4, 5, 6].map(|n| format!("controller - /node-{n}/data"));
        assert_eq!(Vec::from_iter(nodes.iter().map(shape)), [brokers, controllers].concat());
    }
}
