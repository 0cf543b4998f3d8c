//! Matching of client addresses against the host of an ACL.

use std::net::{IpAddr, Ipv6Addr};

use milena_protocol::acl::WILDCARD;

/// The prefix length of an IPv4-mapped IPv6 address, in bits.
const MAPPED_BITS: u8 = 96;

/// The client addresses to which an ACL applies. Variants that can match many addresses sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AclHost {
    Any,
    /// Any address in this network (KIP-1276).
    Network(Network),
    Address(IpAddr),
    /// No address: the host is not `*`, an address or a network. Apache Kafka does not support host
    /// names either.
    None,
}

/// A CIDR network. The host bits of `first` are zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Network {
    first: IpAddr,
    prefix_bits: u8,
}

impl AclHost {
    /// Parses a host. `::1` equals `0:0:0:0:0:0:0:1`, and an IPv4-mapped IPv6 address equals its
    /// IPv4 address.
    pub(super) fn read(host: &str) -> Self {
        if host == WILDCARD {
            return Self::Any;
        }
        if host.contains('/') {
            return Network::read(host).map_or(Self::None, Self::Network);
        }
        host.parse().map_or(Self::None, Self::of)
    }

    pub(super) fn of(address: IpAddr) -> Self {
        Self::Address(canonical(address))
    }

    pub(super) fn includes(self, client: Self) -> bool {
        match (self, client) {
            (Self::Any, _) => true,
            (Self::Network(network), Self::Address(address)) => network.includes(address),
            _ => self == client,
        }
    }
}

impl Network {
    /// Reads `ADDRESS/BITS`, such as `10.0.0.0/8` or `2001:db8::/32`.
    pub(super) fn read(text: &str) -> Option<Self> {
        let (address, bits) = text.split_once('/')?;
        let is_number = !bits.is_empty() && bits.bytes().all(|byte| byte.is_ascii_digit());
        let bits: u8 = bits.parse().ok().filter(|_| is_number)?;
        let address: IpAddr = address.parse().ok()?;
        let most = if address.is_ipv4() { 32 } else { 128 };
        if bits > most {
            return None;
        }
        let (address, bits) = match canonical(address) {
            short @ IpAddr::V4(_) if address.is_ipv6() && bits >= MAPPED_BITS => {
                (short, bits - MAPPED_BITS)
            }
            _ => (address, bits),
        };
        Some(Self { first: cut(address, bits), prefix_bits: bits })
    }

    fn includes(self, address: IpAddr) -> bool {
        address.is_ipv4() == self.first.is_ipv4() && cut(address, self.prefix_bits) == self.first
    }
}

/// Converts an IPv4-mapped IPv6 address to IPv4.
fn canonical(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(long) => Ipv6Addr::to_ipv4_mapped(&long).map_or(address, IpAddr::V4),
    }
}

/// Masks an address to its first `bits` bits.
fn cut(address: IpAddr, bits: u8) -> IpAddr {
    match address {
        IpAddr::V4(address) => {
            let mask = u32::MAX.checked_shl(32 - u32::from(bits)).unwrap_or(0);
            IpAddr::V4((address.to_bits() & mask).into())
        }
        IpAddr::V6(address) => {
            let mask = u128::MAX.checked_shl(128 - u32::from(bits)).unwrap_or(0);
            IpAddr::V6((address.to_bits() & mask).into())
        }
    }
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
            assert_eq!(Network::read(text), None, "{text}");
        }
        assert!(Network::read("10.0.0.0/08").is_some());
    }
}
