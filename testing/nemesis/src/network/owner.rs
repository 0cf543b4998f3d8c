//! Finds the process that opened a connection. Linux lists the inode of each socket with its ports
//! in `/proc/net/tcp`, and the inodes that a process holds in `/proc/PID/fd`.

use std::collections::BTreeMap;
use std::fs;

use super::link::LinkEnd;
use crate::cluster::plan::NodeId;

/// Identifies the ends that connected from `ports` to `listener`, all on this machine: one of
/// `processes`, or else a client.
pub fn connection_owners(
    ports: &[u16],
    listener: u16,
    processes: &BTreeMap<NodeId, u32>,
) -> Vec<LinkEnd> {
    let mut inodes = BTreeMap::new();
    // Java uses IPv6 sockets even for IPv4.
    for table in ["/proc/net/tcp", "/proc/net/tcp6"] {
        if ports.iter().any(|port| !inodes.contains_key(port)) {
            let table = fs::read_to_string(table).unwrap_or_default();
            inodes.extend(table.lines().filter_map(|line| connection_to(line, listener)));
        }
    }
    let holders: BTreeMap<u64, NodeId> = processes
        .iter()
        .flat_map(|(&node, &process)| socket_inodes(process).map(move |inode| (inode, node)))
        .collect();
    let holder = |port| holders.get(inodes.get(port)?).copied();
    ports.iter().map(|port| holder(port).map_or(LinkEnd::Client, LinkEnd::Node)).collect()
}

/// Returns the local port and the inode in a line of the table, if it is connected to `listener`.
fn connection_to(line: &str, listener: u16) -> Option<(u16, u64)> {
    let mut words = line.split_whitespace().skip(1);
    let ends = [words.next()?, words.next()?];
    let [local, remote] = ends.map(|end| {
        let (_, port) = end.rsplit_once(':')?;
        u16::from_str_radix(port, 16).ok()
    });
    if remote != Some(listener) {
        return None;
    }
    // Skips state, queues, timer, retransmissions, user and timeout.
    Some((local?, words.nth(6)?.parse().ok()?))
}

fn socket_inodes(process: u32) -> impl Iterator<Item = u64> {
    let descriptors = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten();
    descriptors.flatten().filter_map(|entry| {
        let target = fs::read_link(entry.path()).ok()?;
        target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    /// A node's connection that is mistaken for a client's would escape network partitions.
    #[test]
    fn the_owner_of_a_connection_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let stream = TcpStream::connect(address).unwrap();
        let port = stream.local_addr().unwrap().port();
        let us = BTreeMap::from([(NodeId(2), std::process::id())]);
        let owners = connection_owners(&[1, port], address.port(), &us);
        assert_eq!(owners, [LinkEnd::Client, LinkEnd::Node(NodeId(2))]);
        let owners = connection_owners(&[port], address.port(), &BTreeMap::new());
        assert_eq!(owners, [LinkEnd::Client]);
    }

    #[test]
    fn a_line_counts_only_if_its_remote_port_is_the_listener() {
        let line = "   7: 0100007F:A1B2 0100007F:2384 01 00000000:00000000 00:00000000 00000000  \
                    1000        0 123456 1 0000000000000000 20 4 30 10 -1";
        assert_eq!(connection_to(line, 0x2384), Some((0xa1b2, 123_456)));
        assert_eq!(connection_to(line, 0xa1b2), None);
        assert_eq!(connection_to("  sl  local_address", 2), None);
    }
}
