//! The options and addresses of sockets.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};

use nix::sys::socket::setsockopt;
use nix::{libc, setsockopt_impl, sockopt_impl};
use rustix::net::SendFlags;
use tokio::net::TcpStream;

/// Lets the last packet of a send wait for the next send.
pub const SEND_MORE: SendFlags = SendFlags::MORE;

sockopt_impl!(ReceiveLowWater, SetOnly, libc::SOL_SOCKET, libc::SO_RCVLOWAT, usize);
sockopt_impl!(UnsentLowWater, SetOnly, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, usize);

/// Makes a socket readable only once this many bytes have arrived. Returns whether it did.
#[inline]
pub fn set_receive_low_water(socket: &TcpStream, bytes: usize) -> bool {
    setsockopt(socket, ReceiveLowWater, &bytes).is_ok()
}

/// Limits the bytes that wait to be sent, not counting those in flight. Best effort.
pub fn limit_unsent_bytes(socket: &TcpStream, bytes: usize) {
    let _ = setsockopt(socket, UnsentLowWater, &bytes);
}

/// Makes a connection fail once sent data has been unacknowledged for 3 seconds. The peer's kernel
/// acknowledges it, so a slow response does not count. A peer that leaves its receive buffer full
/// for as long does, so this does not suit producers.
pub fn limit_retransmissions(socket: &TcpStream) {
    // Without it, the timeout of the request applies.
    let _ = rustix::net::sockopt::set_tcp_user_timeout(socket, 3000);
}

/// Returns the address of a Unix socket that has no file.
pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Returns a path of a directory that fits into a socket's address, while `directory` is open.
pub fn short_path(directory: &File, _path: &Path) -> PathBuf {
    format!("/proc/self/fd/{}", directory.as_raw_fd()).into()
}
