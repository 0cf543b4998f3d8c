//! Faults that drop or delay some of a node's packets.

use std::io;
use std::time::Duration;

use super::hosts::{Hosts, draw_peer};
use crate::cluster::plan::ClusterNode;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Hit, require_effect};
use crate::network::congestion::Congestion;
use crate::network::filter::{DropCount, DropRule, Host, PacketFilter};
use crate::network::wires::set_segmentation_offload;

/// Drops packets until the fault is healed, and then reports how many.
pub fn drop_packets(rules: &[DropRule]) -> RunResult<ActiveFault> {
    let filter = PacketFilter::install(rules)?;
    Ok(ActiveFault::default().on_heal_with_detail(|_| remove_filter(filter)))
}

fn remove_filter(filter: PacketFilter) -> RunResult<String> {
    let DropCount { dropped, seen } = filter.remove()?;
    require_effect(dropped > 0, format!("dropped {dropped} of {seen} packets"))
}

pub(super) fn block_port(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let (hosts, node) = (Hosts::around(deployment, hit)?, deployment.members.node(hit.victim)?);
    let block = |port| DropRule::with_port(&hosts.others(), &hosts.victim[0], port);
    drop_packets(&node.kafka_ports().into_iter().flat_map(block).collect::<Vec<_>>())
}

pub(super) fn lose(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let percent = hit.options.take("percent", hit.random.within(5, 20))?;
    hit.detail = format!("{percent} %");
    drop_segments(deployment, hit, &format!("numgen random mod 100 < {percent}"))
}

pub(super) fn lose_everywhere(
    deployment: &mut Deployment,
    hit: &mut Hit,
) -> RunResult<ActiveFault> {
    let percent: u8 = hit.options.take("percent", 20)?;
    let brokers = deployment.members.nodes().iter().filter(|node| node.is_broker);
    let hosts = brokers.map(Host::of).collect::<io::Result<Vec<_>>>()?;
    let links = (1..hosts.len()).flat_map(|it| DropRule::between(&hosts[..it], &hosts[it..=it]));
    drop_packets(&DropRule::only(links.collect(), &format!("numgen random mod 100 < {percent}")))
}

/// Acts as a tunnel with a small MTU whose ICMP errors are lost.
pub(super) fn drop_large(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    drop_segments(deployment, hit, "meta length > 1400")
}

fn drop_segments(deployment: &Deployment, hit: &Hit, condition: &str) -> RunResult<ActiveFault> {
    let hosts = Hosts::around(deployment, hit)?;
    let node = deployment.members.node(hit.victim)?.clone();
    set_segmentation_offload(&node, false)?;
    let rules = DropRule::between(&hosts.victim, &hosts.others());
    let filter = PacketFilter::install(&DropRule::only(rules, condition))?;
    Ok(ActiveFault::default().on_heal_with_detail(move |_| {
        set_segmentation_offload(&node, true)?;
        remove_filter(filter)
    }))
}

pub(super) fn delay(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let millis = hit.options.take("ms", hit.random.within(40, 600))?;
    hit.detail = format!("by {millis} ms");
    delay_packets(deployment.members.node(hit.victim)?, Duration::from_millis(millis))
}

/// Delays the packets to a node until the fault is healed, and then reports by how much.
pub fn delay_packets(node: &ClusterNode, delay: Duration) -> RunResult<ActiveFault> {
    let congestion = Congestion::begin(node, delay)?;
    Ok(ActiveFault::default().on_heal_with_detail(move |_| {
        let took = congestion.round_trip();
        require_effect(took >= delay / 4, format!("a round trip took {} ms", took.as_millis()))
    }))
}

/// Acts as a firewall that has lost its table of connections.
pub(super) fn silence_connections(
    deployment: &mut Deployment,
    hit: &mut Hit,
) -> RunResult<ActiveFault> {
    let hosts = Hosts::around(deployment, hit)?;
    let others = match hit.options.take("all", false)? {
        true => hosts.others(),
        false => vec![draw_peer(deployment, hit)?],
    };
    let mut rules = Vec::new();
    for other in others {
        let ports = list_connections(&hosts.victim[0], &other)?.join(", ");
        if ports.is_empty() {
            continue;
        }
        let (victim, other) = (&hosts.victim, &[other]);
        let (sent, received) = (DropRule::one_way(victim, other), DropRule::one_way(other, victim));
        rules.extend(DropRule::only(sent, &format!("tcp sport . tcp dport {{ {ports} }}")));
        rules.extend(DropRule::only(received, &format!("tcp dport . tcp sport {{ {ports} }}")));
    }
    drop_packets(&rules)
}

/// Returns the ports of each established connection, as `LOCAL . REMOTE`.
fn list_connections(local: &Host, remote: &Host) -> RunResult<Vec<String>> {
    let address = remote.address.to_string();
    let table = local.run("ss", &["-Htn", "state", "established", "dst", &address])?;
    let ports = |line: &str| {
        let addresses = line.split_whitespace().filter_map(|word| word.rsplit_once(':'));
        addresses.map(|(_, port)| port).collect::<Vec<_>>().join(" . ")
    };
    Ok(table.lines().map(ports).collect())
}
