//! Tests the connection handshake of Apache Kafka's clients. Since 4.4 they name the node that they
//! intend to reach (ApiVersions 5), which matters when one address leads to several nodes.
//!
//! The clients reach the brokers through a relay in `testing/interop/java/Relay.java`, whose
//! address the brokers advertise.

use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::ports::free_ports;

use super::java;
use super::milena::MilenaNode;

/// How long the clients may take.
const LIMIT: Duration = Duration::from_secs(120);
/// The number of brokers behind one address.
const BALANCED: usize = 2;

/// Runs the clients against one node, and against several behind one address.
pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    let programs = java::programs(place, "java")?;
    let scratch = place.scratch("handshakes")?;
    for node_count in [1, BALANCED] {
        let data = scratch.path().join(node_count.to_string());
        let behind = RelayedNodes::start(place, &data, node_count)?;
        programs
            .program("Handshakes", LIMIT)
            .arg(behind.relay_port.to_string())
            .arg(&behind.addresses)
            .run_checks(checks)?;
    }
    Ok(())
}

/// Nodes that advertise the address of a relay to clients, and reach each other without it.
struct RelayedNodes {
    relay_port: u16,
    /// The comma-separated addresses at which the relay reaches the nodes.
    addresses: String,
    _nodes: Vec<MilenaNode>,
}

impl RelayedNodes {
    fn start(place: &TestEnvironment, data: &Path, count: usize) -> TaskResult<Self> {
        let ports = free_ports(1 + 3 * count)?;
        let (relay_port, ports) = (ports[0], &ports[1..]);
        let (clients, ports) = ports.split_at(count);
        let (brokers, controllers) = ports.split_at(count);
        let local = |port: &u16| format!("127.0.0.1:{port}");
        let voters =
            (1..).zip(controllers).map(|(id, port): (i32, _)| format!("{id}@{}", local(port)));
        let voters = voters.collect::<Vec<_>>().join(",");
        let mut nodes = Vec::new();
        for (index, client) in clients.iter().enumerate() {
            let (broker, controller) = (local(&brokers[index]), local(&controllers[index]));
            let settings = [
                format!("node.id={}", index + 1),
                format!(
                    "listeners=PLAINTEXT://{},NODES://{broker},CONTROLLER://{controller}",
                    local(client)
                ),
                format!("advertised.listeners=PLAINTEXT://{},NODES://{broker}", local(&relay_port)),
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,NODES:PLAINTEXT,\
                 CONTROLLER:PLAINTEXT"
                    .to_owned(),
                "inter.broker.listener.name=NODES".to_owned(),
                "controller.listener.names=CONTROLLER".to_owned(),
                format!("controller.quorum.voters={voters}"),
                format!("milena.cluster.check.enable={}", count == 1),
            ];
            let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
            let directory: PathBuf = data.with_extension((index + 1).to_string());
            nodes.push(MilenaNode::spawn(place, &directory, *client, &settings)?);
        }
        // With several voters, no node becomes ready alone.
        for node in &mut nodes {
            node.wait_until_ready()?;
        }
        let addresses = clients.iter().map(local).collect::<Vec<_>>().join(",");
        Ok(Self { relay_port, addresses, _nodes: nodes })
    }
}
