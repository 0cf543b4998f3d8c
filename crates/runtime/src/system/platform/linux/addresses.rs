//! The addresses of this machine.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Returns the IPv4 addresses, then the IPv6 addresses that are not link-local.
pub fn local_addresses() -> Vec<IpAddr> {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let v4 = v4_addresses(&read("/proc/net/fib_trie")).into_iter().map(IpAddr::V4);
    let v6 = v6_addresses(&read("/proc/net/if_inet6")).into_iter().map(IpAddr::V6);
    v4.chain(v6).collect()
}

/// The addresses in the routing table that stand for this machine.
fn v4_addresses(routes: &str) -> Vec<Ipv4Addr> {
    let mut last: Option<Ipv4Addr> = None;
    let mut found = Vec::new();
    for line in routes.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            last = address.parse().ok();
        } else if line == "/32 host LOCAL" {
            found.extend(last);
        }
    }
    found
}

/// The addresses in the list of interfaces, without link-local ones.
fn v6_addresses(interfaces: &str) -> Vec<Ipv6Addr> {
    let digits = interfaces.lines().filter_map(|line| line.split(' ').next());
    let addresses = digits.filter_map(|digits| u128::from_str_radix(digits, 16).ok());
    addresses.map(Ipv6Addr::from).filter(|address| !address.is_unicast_link_local()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients would reject the node's certificate at any address that is missed.
    #[test]
    fn all_addresses_are_found() {
        let routes = "Local:\n  +-- 10.0.0.0/24 2 0 2\n\
                      \x20    |-- 10.0.0.0\n        /24 link UNICAST\n\
                      \x20    |-- 10.0.0.5\n        /32 host LOCAL\n\
                      \x20    |-- 10.0.0.255\n        /32 link BROADCAST\n";
        assert_eq!(v4_addresses(routes), [Ipv4Addr::new(10, 0, 0, 5)]);
        let interfaces = "fe8000000000000000fc00fffe000001 04 40 20 80     eth0\n\
                          fd000000000000000000000000000002 04 40 00 82     eth0\n";
        assert_eq!(v6_addresses(interfaces), ["fd00::2".parse::<Ipv6Addr>().unwrap()]);
    }
}
