//! Tests the connection handshake of Apache Kafka's clients. Since 4.4 they name the node that they
//! intend to reach (ApiVersions 5), which matters when one address leads to several nodes.
//!
//! The clients reach the brokers through a relay in `testing/interop/java/Relay.java`, whose
//! address the brokers advertise.

use std::path::Path;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::layout::{FindBy, NodeLayout};
use milena_programs::milena::MilenaNode;
use milena_programs::ports::{free_port, free_ports};

use super::java;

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
        let (relay_port, layouts) = (free_port()?, NodeLayout::on_loopback(1..=count, 1..=count)?);
        let nodes = layouts.iter().zip(free_ports(count)?).map(|(node, port)| {
            let peers = format!("NODES://127.0.0.1:{port}");
            let settings = node.settings(&[
                &FindBy::Voters.setting_for(&layouts),
                &format!("listeners={},{peers}", node.listeners()),
                &format!("advertised.listeners=PLAINTEXT://127.0.0.1:{relay_port},{peers}"),
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,NODES:PLAINTEXT,\
                 CONTROLLER:PLAINTEXT",
                "inter.broker.listener.name=NODES",
                &format!("milena.cluster.check.enable={}", count == 1),
            ]);
            (&place.binary, settings)
        });
        let nodes = MilenaNode::start_all(data, nodes)?;
        let addresses = Vec::from_iter(layouts.into_iter().filter_map(|it| it.broker)).join(",");
        Ok(Self { relay_port, addresses, _nodes: nodes })
    }
}
