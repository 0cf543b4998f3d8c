//! The options and addresses of sockets.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};

use nix::sys::socket::{getsockopt, setsockopt};
use nix::{getsockopt_impl, libc, setsockopt_impl, sockopt_impl};
use rustix::fs::Mode;
use rustix::net::{SendFlags, SocketAddrUnix};
use tokio::net::TcpStream;

sockopt_impl!(ReceiveLowWater, SetOnly, libc::SOL_SOCKET, libc::SO_RCVLOWAT, usize);
sockopt_impl!(UnsentLowWater, SetOnly, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, usize);
sockopt_impl!(MemoryCounters, GetOnly, libc::SOL_SOCKET, libc::SO_MEMINFO, Counters);

/// The counters of a socket's memory, up to `SK_MEMINFO_WMEM_QUEUED`.
type Counters = [u32; 6];

/// The flags of a send that raises no SIGPIPE. With `has_more`, its last packet may wait for the
/// next send.
#[inline]
pub fn send_flags(has_more: bool) -> SendFlags {
    if has_more { SendFlags::NOSIGNAL | SendFlags::MORE } else { SendFlags::NOSIGNAL }
}

/// Makes a socket readable only once this many bytes have arrived. Returns whether it did.
#[inline]
pub fn set_receive_low_water(socket: &TcpStream, bytes: usize) -> bool {
    setsockopt(socket, ReceiveLowWater, &bytes).is_ok()
}

/// Limits the bytes that wait to be sent, not counting those in flight. Best effort.
pub fn limit_unsent_bytes(socket: &TcpStream, bytes: usize) {
    let _ = setsockopt(socket, UnsentLowWater, &bytes);
}

/// Returns the size of what the peer has not acknowledged, with the kernel's overhead. It is 0 if
/// the system does not report it.
pub fn send_queue_bytes(socket: &TcpStream) -> usize {
    getsockopt(socket, MemoryCounters).map_or(0, |[.., queued]| queued as usize)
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

/// Binds a Unix socket to a path, at which only this user and root can connect.
pub fn bind_for_owner(socket: BorrowedFd<'_>, path: &Path) -> io::Result<()> {
    // The file is created with this mode, so it is never accessible to other users.
    rustix::fs::fchmod(socket, Mode::RUSR | Mode::WUSR)?;
    Ok(rustix::net::bind(socket, &SocketAddrUnix::new(path)?)?)
}

/// Returns a path of a directory that fits into a socket's address, while `directory` is open.
pub fn short_path(directory: &File, _path: &Path) -> PathBuf {
    format!("/proc/self/fd/{}", directory.as_raw_fd()).into()
}
