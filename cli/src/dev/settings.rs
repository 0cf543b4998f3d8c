//! The ports, settings and environment of the nodes.

use std::ffi::OsString;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use milena_base::spelling::did_you_mean_setting;
use milena_cluster::configs;
use milena_cluster::metadata::image::NEWEST_LEVEL;
use milena_reports::dev::cluster::{DevNode, NodeState};
use tokio::net::TcpSocket;

use super::directory::ClusterDirectory;
use crate::output::{CliError, CliResult};

/// The settings that differ from those of `serve`, unless `--set` overrides them.
const DEFAULTS: [&str; 13] = [
    "group.initial.rebalance.delay.ms=0",
    "group.streams.initial.rebalance.delay.ms=0",
    "group.consumer.assignment.interval.ms=0",
    "group.share.assignment.interval.ms=0",
    "group.streams.assignment.interval.ms=0",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "milena.log.fast.writes.enable=false",
    "milena.log.write.buffer.bytes=0",
    // A librdkafka consumer that closes would send its last metrics behind a waiting fetch.
    "milena.client.metrics.interval.ms=0",
    // All nodes stop together, so none could take over.
    "controlled.shutdown.enable=false",
    // A restarted node waits until the user has restored the quorum.
    "initial.broker.registration.timeout.ms=2147483647",
];

/// The keys that decide where a node listens and writes, and which cluster it belongs to.
const RESERVED_KEYS: [&str; 15] = [
    "advertised.listeners",
    "broker.id",
    "cluster.id",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "http.listeners",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "milena.schema.registry.listeners",
    "node.id",
    "process.roles",
];

/// The beginnings of variables that would configure a node, but are meant for the application.
const IGNORED_VARIABLES: [&str; 6] =
    ["KAFKA_", "CLUSTER_ID", "MILENA_", "OTEL_", "NOTIFY_SOCKET", "WATCHDOG_"];

pub fn ignored_variables() -> Vec<OsString> {
    let is_ignored = |name: &str| IGNORED_VARIABLES.iter().any(|prefix| name.starts_with(prefix));
    std::env::vars_os().map(|it| it.0).filter(|name| is_ignored(&name.to_string_lossy())).collect()
}

pub fn check_overrides(overrides: &[String]) -> CliResult {
    for setting in overrides {
        let Some((key, _)) = setting.split_once('=') else {
            return Err(CliError::Usage(
                "--set needs KEY=VALUE, as in num.partitions=3".to_owned(),
            ));
        };
        let key = key.trim();
        if RESERVED_KEYS.contains(&key) {
            return Err(CliError::Usage(format!(
                "`milena dev` chooses {key} itself; use --port, --nodes and --data, or run \
                 `milena serve`"
            )));
        }
        // A node would only warn, and test runners hide the output of tests that pass.
        if configs::broker(key).is_none() && !key.starts_with("config.providers") {
            let suggestion =
                did_you_mean_setting(key, configs::of_brokers().iter().map(|it| it.name));
            return Err(CliError::Usage(format!(
                "{key} is not a broker setting (topic settings need --apply){suggestion}"
            )));
        }
    }
    Ok(())
}

/// Returns the settings of one of the nodes, as arguments of `--set`.
pub fn of_node(
    node: &DevNode,
    nodes: &[DevNode],
    directory: &ClusterDirectory,
    overrides: &[String],
) -> Vec<String> {
    let voters: Vec<_> = nodes.iter().map(|node| format!("{}@{}", node.id, node.address)).collect();
    let own = [
        format!("node.id={}", node.id),
        format!("cluster.id={}", directory.identity.cluster_id),
        format!("log.dirs={}/node-{}", directory.path.display(), node.id),
        format!("listeners=PLAINTEXT://{}", node.address),
        format!("http.listeners={}", node.http_url),
        format!("milena.schema.registry.listeners={}", node.schema_registry_url),
        format!("controller.quorum.voters={}", voters.join(",")),
    ];
    // With a `cluster.id`, a cluster would start at level 0.
    let level = [format!("milena.initial.version={NEWEST_LEVEL}")];
    [&DEFAULTS.map(str::to_owned)[..], &level[..], overrides, &own[..]].concat()
}

/// Sockets that are bound, but do not listen. A node can listen on the same port, and while it is
/// stopped, the system rejects connections and assigns the port to no other program.
#[derive(Default)]
pub struct ReservedPorts(Vec<TcpSocket>);

impl ReservedPorts {
    /// Reserves the ports of all nodes. `first_port` is that of `--port`.
    pub fn reserve_nodes(&mut self, count: u16, first_port: u16) -> CliResult<Vec<DevNode>> {
        let mut nodes = Vec::new();
        for index in 0..count {
            let port = if first_port == 0 { Some(0) } else { first_port.checked_add(index) };
            let too_high = || CliError::Usage(format!("{count} nodes need a lower --port"));
            nodes.push(DevNode {
                id: i32::from(index) + 1,
                state: NodeState::Stopped,
                pid: None,
                address: self.reserve(port.ok_or_else(too_high)?)?.to_string(),
                http_url: format!("http://{}", self.reserve(0)?),
                schema_registry_url: format!("http://{}", self.reserve(0)?),
            });
        }
        Ok(nodes)
    }

    fn reserve(&mut self, port: u16) -> CliResult<SocketAddr> {
        let mut bind = || -> io::Result<SocketAddr> {
            let socket = self.0.push_mut(TcpSocket::new_v4()?);
            socket.set_reuseaddr(true)?;
            socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
            socket.local_addr()
        };
        bind().map_err(|error| {
            let advice = if port == 0 { "" } else { "; omit --port to get free ports" };
            CliError::Cannot(format!("cannot bind 127.0.0.1:{port}: {error}{advice}"))
        })
    }
}
