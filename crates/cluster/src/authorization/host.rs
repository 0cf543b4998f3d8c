//! Matching of client addresses against the host of an ACL.

use std::net::IpAddr;

use ipnet::IpNet;
use milena_protocol::acl::WILDCARD;

/// The prefix length of an IPv4-mapped IPv6 address, in bits.
const MAPPED_BITS: u8 = 96;

/// The client addresses to which an ACL applies. Variants that can match many addresses sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AclHost {
    Any,
    /// Any address in this network (KIP-1276). Its host bits are zero.
    Network(IpNet),
    Address(IpAddr),
    /// No address: the host is not `*`, an address or a network. Apache Kafka does not support host
    /// names either.
    None,
}

impl AclHost {
    /// Parses a host. `::1` equals `0:0:0:0:0:0:0:1`, and an IPv4-mapped IPv6 address equals its
    /// IPv4 address.
    pub(super) fn read(host: &str) -> Self {
        if host == WILDCARD {
            return Self::Any;
        }
        if host.contains('/') {
            return read_network(host).map_or(Self::None, Self::Network);
        }
        host.parse().map_or(Self::None, Self::of)
    }

    pub(super) fn of(address: IpAddr) -> Self {
        Self::Address(address.to_canonical())
    }

    pub(super) fn includes(self, client: Self) -> bool {
        match (self, client) {
            (Self::Any, _) => true,
            (Self::Network(network), Self::Address(address)) => network.contains(&address),
            _ => self == client,
        }
    }
}

/// Reads `ADDRESS/BITS`, such as `10.0.0.0/8` or `2001:db8::/32`. The parser of [`IpNet`] would
/// reject `/008`, and a stored DENY with such a host would stop matching.
pub(super) fn read_network(text: &str) -> Option<IpNet> {
    let (address, bits) = text.split_once('/').filter(|(_, bits)| !bits.starts_with('+'))?;
    let (address, bits): (IpAddr, u8) = (address.parse().ok()?, bits.parse().ok()?);
    let network = match address.to_canonical() {
        short @ IpAddr::V4(_) if address.is_ipv6() && bits >= MAPPED_BITS => {
            IpNet::new(short, bits - MAPPED_BITS)
        }
        _ => IpNet::new(address, bits),
    };
    Some(network.ok()?.trunc())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn includes(host: &str, client: &str) -> bool {
        AclHost::read(host).includes(AclHost::of(client.parse().unwrap()))
    }

    /// The expected results match Kafka 4.4.0.
    #[test]
    fn networks_include_their_first_and_last_address() {
        for (network, client, expected) in [
            ("10.0.0.0/8", "10.0.0.0", true),
            ("10.0.0.0/8", "10.255.255.255", true),
            ("10.0.0.0/8", "11.0.0.0", false),
            ("10.1.2.3/8", "10.9.9.9", true),
            ("0.0.0.0/0", "1.2.3.4", true),
            ("10.0.0.0/32", "10.0.0.0", true),
            ("10.0.0.0/31", "10.0.0.1", true),
            ("2001:db8::/32", "2001:db8::", true),
            ("2001:db8::/32", "2001:db8:ffff:ffff:ffff:ffff:ffff:ffff", true),
            ("2001:db8::/32", "2001:db9::", false),
            ("2001:db8::/32", "10.0.0.1", false),
            ("10.0.0.0/8", "2001:db8::1", false),
            ("::/0", "10.0.0.1", false),
        ] {
            assert_eq!(includes(network, client), expected, "{client} in {network}");
        }
    }

    /// An IPv4 client of an IPv6 socket must not bypass a DENY for its network.
    #[test]
    fn mapped_addresses_are_ipv4_addresses() {
        assert!(includes("10.0.0.0/8", "::ffff:10.1.2.3"));
        assert!(includes("::ffff:10.0.0.0/104", "10.1.2.3"));
        assert!(!includes("::ffff:10.0.0.0/104", "11.1.2.3"));
    }

    #[test]
    fn what_is_no_network_is_rejected() {
        for text in
            ["10.0.0.0/33", "2001:db8::/129", "10.0.0/8", "10.0.0.0/ 8", "10.0.0.0/+8", "/8", "a/b"]
        {
            assert_eq!(read_network(text), None, "{text}");
        }
        assert!(read_network("10.0.0.0/08").is_some() && read_network("10.0.0.0/008").is_some());
        assert_eq!(read_network("::ffff:10.0.0.0/129"), None);
    }
}
