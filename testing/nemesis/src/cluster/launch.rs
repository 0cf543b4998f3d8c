//! How the nodes of one cluster are started.

use std::path::PathBuf;

use super::broker::BrokerProgram;
use super::manual;
use super::plan::ClusterNode;
use super::properties::{self, QuorumKind};
use super::secure::ClusterSecurity;

#[derive(Clone, Debug)]
pub struct LaunchOptions {
    pub broker: BrokerProgram,
    /// Its previous release, if nodes are rolled back.
    pub previous: Option<BrokerProgram>,
    /// How nodes find the metadata quorum.
    pub quorum: QuorumKind,
    /// Additional settings, as `KEY=VALUE`.
    pub settings: Vec<String>,
    /// The path of libfaketime, if clocks jump.
    pub clock_library: Option<PathBuf>,
    pub security: Option<ClusterSecurity>,
    pub has_registry: bool,
    pub has_zookeeper: bool,
    /// Whether each start gets a mount namespace of its own, as in a container.
    pub has_new_mounts: bool,
    /// Whether the nodes have only the commands of the manual.
    pub follows_manual: bool,
}

impl LaunchOptions {
    pub fn has_built_in_ca(&self) -> bool {
        self.security.as_ref().is_some_and(|security| security.has_built_in_ca)
    }

    /// With `--secure`, a new node can only join with a token.
    pub fn quorum_of(&self, node: &ClusterNode) -> QuorumKind {
        if self.has_built_in_ca() && node.is_new() { QuorumKind::Join } else { self.quorum }
    }

    /// Renders the settings file of one of `nodes`.
    pub fn settings_text(&self, node: &ClusterNode, nodes: &[ClusterNode]) -> String {
        if self.follows_manual {
            return manual::settings(node, nodes).join("\n");
        }
        let services = self.broker.milena_binary().map(|_| self.service_settings(node));
        let more = [services.unwrap_or_default(), self.settings.clone()].concat();
        properties::text(node, nodes, self.quorum_of(node), self.security.as_ref(), &more)
    }

    /// Returns the settings of the listeners that only Milena has.
    fn service_settings(&self, node: &ClusterNode) -> Vec<String> {
        let url = |port| node.url(port, self.security.is_some());
        let mut settings = vec![format!("http.listeners={}", url(node.http_port))];
        if self.security.is_none() && !node.address.is_loopback() {
            settings.push("http.allow.unauthenticated=true".to_owned());
        }
        if self.has_registry && node.is_broker {
            settings.push(format!("milena.schema.registry.listeners={}", url(node.registry_port)));
        }
        if self.has_zookeeper && node.is_broker {
            let address = format!("{}:{}", node.address, node.zookeeper_port);
            settings.push(match &self.security {
                Some(security) => format!(
                    "milena.zookeeper.listeners=SSL://{address}\n\
                     listener.name.zookeeper.ssl.client.auth=required\n\
                     listener.name.zookeeper.ssl.truststore.location={}",
                    security.external_ca().display()
                ),
                None => format!(
                    "milena.zookeeper.listeners={address}\n\
                     milena.zookeeper.allow.unauthenticated=true"
                ),
            });
        }
        settings
    }
}
