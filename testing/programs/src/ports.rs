//! Chooses free ports for programs whose settings need them before they start.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::atomic::{AtomicU16, Ordering};

use socket2::{Domain, Socket, Type};

use crate::check::{TaskError, TaskResult};

/// The first port. The range is below the ephemeral range, which connections and port 0 use, since
/// a program may take seconds to start listening.
const FIRST: u16 = 20_000;
const COUNT: u16 = 12_000;

/// Returns a free port that no other caller in this process gets.
pub fn free_port() -> TaskResult<u16> {
    static GIVEN: AtomicU16 = AtomicU16::new(0);
    // Spread the starting points of processes, even if they start at the same time.
    let begin = (std::process::id().wrapping_mul(1009) % u32::from(COUNT)) as u16;
    for _ in 0..COUNT {
        let place = GIVEN.fetch_add(1, Ordering::Relaxed) % COUNT;
        let port = FIRST + (begin + place) % COUNT;
        // In a new network namespace loopback is still down, and every port is free.
        if !probe(port).is_err_and(|error| error.kind() == ErrorKind::AddrInUse) {
            return Ok(port);
        }
    }
    Err(TaskError::new("no free port"))
}

/// Binds without listening. A child that another thread is starting holds a copy of the socket for
/// a moment, and a listening one would keep the port from its user.
fn probe(port: u16) -> io::Result<()> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddrV4::new(Ipv4Addr::LOCALHOST, port).into())
}

/// Returns `count` free ports.
pub fn free_ports(count: usize) -> TaskResult<Vec<u16>> {
    (0..count).map(|_| free_port()).collect()
}
