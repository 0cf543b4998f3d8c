//! Delays the packets to a node by keeping the queue of its cable filled, as on a congested link.
//! Unlike netem, which many kernels lack, this needs only a token bucket.
//!
//! A datagram counts against its socket's send buffer while it is queued. So each socket whose
//! buffer is kept full adds a fixed delay, and the queue never overflows.

use std::io;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use super::filter::Host;
use super::wires::{HOST_ADDRESS, cable_name};
use crate::cluster::plan::ClusterNode;

const TOKEN_BUCKET: [&str; 7] = ["tbf", "rate", "50mbit", "burst", "32kb", "limit", "16mb"];
const SEND_BUFFER_BYTES: usize = 100 << 10;
/// The time in which the token bucket sends one full buffer.
const DELAY_PER_SOCKET: Duration = Duration::from_millis(20);
/// The queue drains between two refills, so this is also the jitter.
const REFILL_PERIOD: Duration = Duration::from_millis(10);
const DATAGRAM: [u8; 1_400] = [0; 1_400];
/// Nothing listens on it.
const DISCARD_PORT: u16 = 9;

/// A delay that lasts until this is dropped.
#[derive(Debug)]
pub struct Congestion {
    bridge: Host,
    cable: String,
    target: SocketAddr,
    /// Dropping it stops the thread.
    _running: Sender<()>,
}

impl Congestion {
    pub fn begin(node: &ClusterNode, delay: Duration) -> io::Result<Self> {
        let (bridge, address) = (Host::clients()?, Host::of(node)?.address);
        let (cable, target) = (cable_name(address), SocketAddr::from((address, DISCARD_PORT)));
        let count = delay.as_millis().div_ceil(DELAY_PER_SOCKET.as_millis());
        let sockets = (0..count).map(|_| open_socket()).collect::<io::Result<Vec<_>>>()?;
        bridge
            .run("tc", &[&["qdisc", "add", "dev", &cable, "root"], &TOKEN_BUCKET[..]].concat())?;
        refill(&sockets, target);
        let (running, stopped) = mpsc::channel();
        std::thread::spawn(move || {
            while stopped.recv_timeout(REFILL_PERIOD) == Err(RecvTimeoutError::Timeout) {
                refill(&sockets, target);
            }
        });
        Ok(Self { bridge, cable, target, _running: running })
    }

    /// Measures how long the node's kernel takes to refuse a connection, up to a second.
    pub fn round_trip(&self) -> Duration {
        let began = Instant::now();
        let _ = TcpStream::connect_timeout(&self.target, Duration::from_secs(1));
        began.elapsed()
    }
}

impl Drop for Congestion {
    fn drop(&mut self) {
        if let Err(error) = self.bridge.run("tc", &["qdisc", "del", "dev", &self.cable, "root"]) {
            eprintln!("{} keeps its rate limit: {error}", self.cable);
        }
    }
}

fn open_socket() -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind((HOST_ADDRESS, 0))?;
    rustix::net::sockopt::set_socket_send_buffer_size(&socket, SEND_BUFFER_BYTES)?;
    socket.set_nonblocking(true).map(|()| socket)
}

fn refill(sockets: &[UdpSocket], target: SocketAddr) {
    for socket in sockets {
        // The kernel doubles the buffer's size. Once the token bucket is gone, it never fills.
        for _ in 0..2 * SEND_BUFFER_BYTES / DATAGRAM.len() {
            if socket.send_to(&DATAGRAM, target).is_err() {
                break;
            }
        }
    }
}
