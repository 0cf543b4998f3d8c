//! A process, its machine and its sockets without Linux. Nothing of `/proc` is known here.

use std::fs::{self, File, Permissions};
use std::net::IpAddr;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use std::{io, thread};

use nix::ifaddrs::getifaddrs;
use nix::time::ClockId;
use rustix::net::{SendFlags, SocketAddrUnix};
use tokio::net::TcpStream;

pub const IS_LINUX: bool = false;
/// `OPEN_MAX` of macOS, whose hard limit is unlimited and whose soft limit starts at 256.
pub const MAX_DESCRIPTOR_LIMIT: Option<u64> = Some(10_240);

const CPU_CLOCK_INTERVAL: Duration = Duration::from_millis(10);

/// How much memory this process may use.
pub mod memory {
    /// The size of a small machine.
    const ASSUMED_BYTES: usize = 2 << 30;

    pub fn usable_bytes() -> usize {
        milena_storage::posix::physical_memory_bytes().unwrap_or(ASSUMED_BYTES)
    }

    pub fn includes_sockets() -> bool {
        false
    }

    pub fn anonymous_bytes() -> Option<usize> {
        None
    }
}

pub fn read_proc(_name: &str) -> Option<String> {
    None
}

pub fn read_proc_link(_name: &str) -> Option<PathBuf> {
    None
}

pub fn list_proc(_name: &str) -> Option<Vec<u32>> {
    None
}

pub fn thread_id() -> Option<u32> {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    thread_local! {
        static OWN: u32 = NEXT.fetch_add(1, Ordering::Relaxed);
    }
    OWN.try_with(|own| *own).ok()
}

/// The caller then reads `/dev/urandom`.
pub fn fill_random(_bytes: &mut [u8]) -> Option<usize> {
    None
}

/// Polls the clock, because macOS cannot sleep on it.
pub fn sleep_on_cpu_clock(time: Duration) -> io::Result<()> {
    let used = || ClockId::CLOCK_PROCESS_CPUTIME_ID.now().map(Duration::from);
    let end = used()? + time;
    while used()? < end {
        thread::sleep(CPU_CLOCK_INTERVAL);
    }
    Ok(())
}

pub fn local_addresses() -> Vec<IpAddr> {
    let all: Vec<_> = getifaddrs().into_iter().flatten().filter_map(|it| it.address).collect();
    let v4 = all.iter().filter_map(|it| Some(it.as_sockaddr_in()?.ip()));
    let v6 = all.iter().filter_map(|it| Some(it.as_sockaddr_in6()?.ip()));
    let v6 = v6.filter(|address| !address.is_unicast_link_local());
    v4.map(IpAddr::V4).chain(v6.map(IpAddr::V6)).collect()
}

/// On macOS, sockets have `SO_NOSIGPIPE` from their creation.
pub fn send_flags(_has_more: bool) -> SendFlags {
    SendFlags::empty()
}

/// On macOS the option would also keep a read from returning fewer bytes.
pub fn set_receive_low_water(_socket: &TcpStream, _bytes: usize) -> bool {
    false
}

pub fn limit_unsent_bytes(_socket: &TcpStream, _bytes: usize) {}

pub fn send_queue_bytes(_socket: &TcpStream) -> usize {
    0
}

pub fn limit_retransmissions(_socket: &TcpStream) {}

pub fn abstract_address(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "an abstract socket needs Linux"))
}

/// No process can connect before the socket listens.
pub fn bind_for_owner(socket: BorrowedFd<'_>, path: &Path) -> io::Result<()> {
    rustix::net::bind(socket, &SocketAddrUnix::new(path)?)?;
    fs::set_permissions(path, Permissions::from_mode(0o600))
}

pub fn short_path(_directory: &File, path: &Path) -> PathBuf {
    path.to_owned()
}
