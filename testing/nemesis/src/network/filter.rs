//! Drops packets with nftables, in the network namespaces of the run.
//!
//! A packet is dropped where it arrives, because the sender's own kernel would report the drop to
//! TCP. Each filter has its own tables, so filters overlap and end independently.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use super::wires::HOST_ADDRESS;
use crate::cluster::plan::ClusterNode;
use crate::{namespace, tool};

static NEXT_TABLE: AtomicU64 = AtomicU64::new(0);

/// An address with a network namespace that this run has created.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host {
    pub address: Ipv4Addr,
    /// `None` for the namespace of this process.
    namespace: Option<PathBuf>,
}

/// The packets from one host to another that match a condition.
#[derive(Clone, Debug)]
pub struct DropRule {
    from: Ipv4Addr,
    to: Host,
    condition: String,
    action: &'static str,
}

/// Rules that are in effect.
#[derive(Debug)]
pub struct PacketFilter {
    table: String,
    receivers: Vec<Host>,
}

/// What a filter has dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DropCount {
    pub dropped: u64,
    /// All packets between the hosts of its rules.
    pub seen: u64,
}

impl Host {
    pub fn of(node: &ClusterNode) -> io::Result<Self> {
        let namespace = node.network.clone().ok_or_else(shared_network)?;
        Ok(Self { address: node.address, namespace: Some(namespace) })
    }

    /// Returns the host of all clients, and of the object store.
    pub fn clients() -> io::Result<Self> {
        let host = Self { address: HOST_ADDRESS, namespace: None };
        namespace::has_network().then_some(host).ok_or_else(shared_network)
    }

    /// Runs a tool in the host's namespace, and returns its output.
    pub fn run(&self, name: &str, arguments: &[&str]) -> io::Result<String> {
        let mut command = tool::find(name);
        command.args(arguments);
        if let Some(file) = &self.namespace {
            command = namespace::inside(file, &command);
        }
        tool::output(&mut command, "")
    }
}

fn shared_network() -> io::Error {
    io::Error::other("network faults need network namespaces")
}

impl DropRule {
    pub fn one_way(senders: &[Host], receivers: &[Host]) -> Vec<Self> {
        let pairs = senders.iter().flat_map(|from| receivers.iter().map(move |to| (from, to)));
        pairs
            .map(|(from, to)| Self {
                from: from.address,
                to: to.clone(),
                condition: String::new(),
                action: "drop",
            })
            .collect()
    }

    pub fn between(one_side: &[Host], other_side: &[Host]) -> Vec<Self> {
        [Self::one_way(one_side, other_side), Self::one_way(other_side, one_side)].concat()
    }

    /// Matches both directions of the connections to one port of a server.
    pub fn with_port(clients: &[Host], server: &Host, port: u16) -> Vec<Self> {
        let server = std::slice::from_ref(server);
        let requests = Self::only(Self::one_way(clients, server), &format!("tcp dport {port}"));
        let responses = Self::only(Self::one_way(server, clients), &format!("tcp sport {port}"));
        [requests, responses].concat()
    }

    /// Makes rules respond with a reset, as a closed port does.
    pub fn rejecting(rules: Vec<Self>) -> Vec<Self> {
        let rules = Self::only(rules, "tcp flags & rst == 0").into_iter();
        rules.map(|rule| Self { action: "reject with tcp reset", ..rule }).collect()
    }

    /// Restricts rules to the packets that match an nftables expression.
    pub fn only(rules: Vec<Self>, condition: &str) -> Vec<Self> {
        rules.into_iter().map(|rule| Self { condition: condition.to_owned(), ..rule }).collect()
    }
}

impl PacketFilter {
    pub fn install(rules: &[DropRule]) -> io::Result<Self> {
        let table = format!("ip fault{}", NEXT_TABLE.fetch_add(1, Ordering::Relaxed));
        let mut chains: BTreeMap<&Host, (BTreeSet<String>, String)> = BTreeMap::new();
        for DropRule { from, to, condition, action } in rules {
            let (senders, drops) = chains.entry(to).or_default();
            senders.insert(format!("ip saddr {from} counter; "));
            drops.push_str(&format!("ip saddr {from} {condition} counter {action}; "));
        }
        for (host, (senders, drops)) in &chains {
            let rules: String = senders.iter().chain([drops]).map(String::as_str).collect();
            let chain = format!("chain input {{ type filter hook input priority 0; {rules} }}");
            host.run("nft", &[&format!("table {table} {{ {chain}; }}")])?;
        }
        Ok(Self { table, receivers: chains.into_keys().cloned().collect() })
    }

    pub fn remove(self) -> io::Result<DropCount> {
        let mut listing = String::new();
        for host in &self.receivers {
            listing += &host.run("nft", &["list table", &self.table])?;
            host.run("nft", &["delete table", &self.table])?;
        }
        let has_action = |rule: &str| rule.ends_with(" drop") || rule.ends_with(" reset");
        let count = |is_drop: bool| {
            let rules = listing.lines().filter(|rule| has_action(rule) == is_drop);
            let counters = rules.filter_map(|rule| rule.split_once("counter packets "));
            counters.filter_map(|(_, rest)| rest.split(' ').next()?.parse::<u64>().ok()).sum()
        };
        Ok(DropCount { dropped: count(true), seen: count(false) })
    }
}
