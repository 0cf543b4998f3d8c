//! The ports of a cluster, which stay the same while its nodes restart.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::net::{TcpListener, TcpSocket};

use super::arguments::{Dev, SecurityProtocol};
use crate::output::{CliError, CliResult};
use crate::platform;

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const BACKLOG: u32 = 1024;

/// Where a node listens.
pub struct NodePorts {
    pub id: i32,
    /// For the other nodes and for seeding, without TLS or SASL.
    pub internal: SocketAddr,
    /// For the clients on this machine. With PLAINTEXT, it is the same as `internal`.
    pub clients: SocketAddr,
    /// For the clients of `--advertise`.
    pub advertised: Option<SocketAddr>,
    pub http: SocketAddr,
    pub registry: SocketAddr,
}

/// The sockets of a server in `milena dev` itself, which all have one port.
pub struct ServerPort {
    pub port: u16,
    pub listeners: Vec<TcpListener>,
}

pub struct ClusterPorts {
    pub nodes: Vec<NodePorts>,
    pub registry: ServerPort,
    pub console: ServerPort,
    pub control: ServerPort,
    /// Sockets that are bound, but do not listen. A node can listen on the same port, and while it
    /// is stopped, the system rejects connections and assigns the port to no other program.
    pub reserved: Vec<TcpSocket>,
}

impl ClusterPorts {
    pub fn bind(arguments: &Dev, node_count: u16) -> CliResult<Self> {
        let public = arguments.bind.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let public = arguments.advertise.as_ref().map(|(_, port)| (public, *port));
        check_fixed_ports(arguments, node_count)?;
        let mut reserved = Vec::new();
        let mut reserve = |address: IpAddr, port: u16, option: &str| -> CliResult<SocketAddr> {
            let socket =
                bind((address, port).into()).map_err(cannot_bind(address, port, option))?;
            Ok(reserved.push_mut(socket).local_addr()?)
        };
        let mut nodes = Vec::new();
        for index in 0..node_count {
            let nth = |first: u16| if first == 0 { 0 } else { first + index };
            let clients = reserve(LOOPBACK, nth(arguments.port), "--port")?;
            let is_plain = arguments.security_protocol == SecurityProtocol::Plaintext;
            let advertised = public
                .map(|(ip, port)| reserve(ip, nth(port), "the port of --advertise"))
                .transpose()?;
            nodes.push(NodePorts {
                id: i32::from(index) + 1,
                internal: if is_plain { clients } else { reserve(LOOPBACK, 0, "")? },
                clients,
                advertised,
                http: reserve(LOOPBACK, 0, "")?,
                registry: reserve(LOOPBACK, 0, "")?,
            });
        }
        let public = public.map(|(address, _)| address);
        Ok(Self {
            nodes,
            registry: listen(public, arguments.registry_port, "--registry-port")?,
            console: listen(public, arguments.console_port, "--console-port")?,
            control: listen(public, arguments.control_port, "--control-port")?,
            reserved: platform::keep_reserved(reserved),
        })
    }
}

/// Rejects a port that is too high or has two uses. Two reservations of one port would succeed.
fn check_fixed_ports(arguments: &Dev, node_count: u16) -> CliResult {
    let options = [
        ("--port", arguments.port, node_count),
        ("--advertise", arguments.advertise.as_ref().map_or(0, |it| it.1), node_count),
        ("--registry-port", arguments.registry_port, 1),
        ("--console-port", arguments.console_port, 1),
        ("--control-port", arguments.control_port, 1),
    ];
    let mut taken: Vec<(&str, u16)> = Vec::new();
    for (option, first, count) in options.into_iter().filter(|it| it.1 != 0) {
        let too_high = || CliError::Usage(format!("{count} nodes need a lower {option}"));
        for port in first..=first.checked_add(count - 1).ok_or_else(too_high)? {
            if let Some((other, _)) = taken.iter().find(|it| it.1 == port) {
                return Err(CliError::Usage(format!(
                    "{other} and {option} both need port {port}; change one of them"
                )));
            }
            taken.push((option, port));
        }
    }
    Ok(())
}

/// Listens on loopback, and on the address of `--advertise` if there is one.
fn listen(public: Option<IpAddr>, port: u16, option: &str) -> CliResult<ServerPort> {
    let open = |address: IpAddr, port: u16| -> io::Result<TcpListener> {
        bind((address, port).into())?.listen(BACKLOG)
    };
    let address = public.unwrap_or(LOOPBACK);
    let first = open(address, port).map_err(cannot_bind(address, port, option))?;
    let port = first.local_addr()?.port();
    let mut listeners = vec![first];
    if address != LOOPBACK && !address.is_unspecified() {
        listeners.push(open(LOOPBACK, port).map_err(cannot_bind(LOOPBACK, port, option))?);
    }
    // Some clients try only this address of `localhost`. A machine may not have it.
    listeners.extend(open(Ipv6Addr::LOCALHOST.into(), port).ok());
    Ok(ServerPort { port, listeners })
}

fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address).map(|()| socket)
}

fn cannot_bind(address: IpAddr, port: u16, option: &str) -> impl Fn(io::Error) -> CliError {
    move |error| {
        let advice = match error.kind() {
            io::ErrorKind::AddrNotAvailable => "; --bind needs an address of this machine".into(),
            _ if port != 0 => format!("; omit {option} to get free ports"),
            _ => String::new(),
        };
        let address = SocketAddr::new(address, port);
        CliError::Cannot(format!("cannot bind {address}: {error}{advice}"))
    }
}
