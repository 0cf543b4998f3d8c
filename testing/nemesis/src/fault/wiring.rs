//! Selects the network between the nodes, based on the faults and on what this machine allows.

use std::io;

use clap::ValueEnum;

use super::kind::Kind;

/// The network mode requested on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum WiringRequest {
    /// Network namespaces if the faults and this machine allow them, otherwise the same as `proxy`.
    Auto,
    /// A network namespace for each node.
    Namespaces,
    /// Loopback, with proxies if a fault needs them.
    Proxy,
}

/// How the nodes are connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkMode {
    /// Loopback without proxies.
    Loopback,
    /// Loopback with a proxy in front of each listener.
    Proxies,
    /// A network namespace for each node.
    Namespaces,
}

impl NetworkMode {
    /// Selects the network mode. `check` fails if this machine does not allow namespaces.
    ///
    /// # Errors
    /// When namespaces are requested, but are not allowed or do not support one of the faults.
    pub fn choose(
        request: WiringRequest,
        faults: &[Kind],
        check: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<Self> {
        let proxied = faults.iter().find(|kind| kind.needs_proxies());
        match (request, proxied) {
            (WiringRequest::Proxy, _) | (WiringRequest::Auto, Some(_)) => {
                Ok(Self::on_loopback(faults))
            }
            (WiringRequest::Auto, None) => Ok(check().map_or_else(
                |error| {
                    eprintln!("no network namespaces here: {error}");
                    Self::on_loopback(faults)
                },
                |()| Self::Namespaces,
            )),
            (WiringRequest::Namespaces, Some(kind)) => {
                let why = "needs `--network proxy`: only proxies can hold packets back";
                Err(io::Error::other(format!("{}: {why}", kind.name())))
            }
            (WiringRequest::Namespaces, None) => check().map(|()| Self::Namespaces),
        }
    }

    /// Selects the mode for nodes without their own network namespaces.
    pub fn on_loopback(faults: &[Kind]) -> Self {
        let is_disturbed = faults.iter().any(|kind| kind.is_of_network());
        if is_disturbed { Self::Proxies } else { Self::Loopback }
    }

    /// Returns the name used in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Loopback => "loopback",
            Self::Proxies => "proxies",
            Self::Namespaces => "namespaces",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(request: WiringRequest, faults: &[Kind], is_permitted: bool) -> Option<NetworkMode> {
        let check = || if is_permitted { Ok(()) } else { Err(io::Error::other("no")) };
        NetworkMode::choose(request, faults, check).ok()
    }

    /// Delays need proxies, and so does a machine that does not allow namespaces.
    #[test]
    fn namespaces_are_used_if_they_suffice_and_are_allowed() {
        let (cut, late) = ([Kind::Kill, Kind::Partition], [Kind::Partition, Kind::Delay]);
        assert_eq!(choose(WiringRequest::Auto, &cut, true), Some(NetworkMode::Namespaces));
        assert_eq!(choose(WiringRequest::Auto, &cut, false), Some(NetworkMode::Proxies));
        assert_eq!(choose(WiringRequest::Auto, &late, true), Some(NetworkMode::Proxies));
        assert_eq!(choose(WiringRequest::Auto, &[Kind::Kill], false), Some(NetworkMode::Loopback));
    }

    /// A run must not silently fall back to a different network.
    #[test]
    fn the_requested_network_is_used_or_rejected() {
        let (cut, late) = ([Kind::Partition], [Kind::Delay]);
        assert_eq!(choose(WiringRequest::Namespaces, &cut, true), Some(NetworkMode::Namespaces));
        assert_eq!(choose(WiringRequest::Namespaces, &cut, false), None);
        assert_eq!(choose(WiringRequest::Namespaces, &late, true), None);
        assert_eq!(choose(WiringRequest::Proxy, &cut, true), Some(NetworkMode::Proxies));
        assert_eq!(choose(WiringRequest::Proxy, &[Kind::Kill], true), Some(NetworkMode::Loopback));
    }
}
