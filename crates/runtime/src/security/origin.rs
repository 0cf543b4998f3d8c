//! Where a request comes from, as the audit log reports it.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use milena_protocol::api::ApiKey;

use super::principal::Requester;

/// The API that a client called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestedApi {
    /// An API of Kafka's protocol, or a request over HTTP that does the same.
    Kafka(ApiKey),
    /// A request over HTTP that Kafka's protocol does not have, by its path.
    Http(&'static str),
    /// A request of a node to the CA service.
    Ca,
}

impl From<ApiKey> for RequestedApi {
    fn from(key: ApiKey) -> Self {
        Self::Kafka(key)
    }
}

impl fmt::Display for RequestedApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kafka(key) => write!(f, "{key:?}"),
            Self::Http(path) => f.write_str(path),
            Self::Ca => f.write_str("CaService"),
        }
    }
}

/// The requester and the API of a request.
#[derive(Clone, Copy, Debug)]
pub struct RequestOrigin<'a> {
    /// The user and the address.
    pub requester: &'a Requester,
    pub api: RequestedApi,
}

/// The unit to which limits by address apply: an IPv4 address, or the /64 prefix of an IPv6
/// address, because one host can use all addresses in it.
pub(super) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}
