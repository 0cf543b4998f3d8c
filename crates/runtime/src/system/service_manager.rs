//! Notifies the service manager that started this process, such as systemd, when the node serves,
//! and that it still does.
//!
//! The manager names a datagram socket in `NOTIFY_SOCKET` (sd_notify(3)). Without it nothing is
//! sent. With `WatchdogSec=` it kills a process that has sent no notification for that long
//! (sd_watchdog_enabled(3)).

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use super::platform;

/// The variable that names the manager's socket.
const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";

/// Notifies the service manager, if there is one, that clients are served now.
pub fn notify_ready() {
    notify(b"READY=1");
}

/// Notifies the service manager, if there is one, that this process works.
pub fn notify_alive() {
    notify(b"WATCHDOG=1");
}

/// Returns the service manager's watchdog timeout, or `None` if it does not watch this process.
pub fn watchdog_interval() -> Option<Duration> {
    let number = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
    // The watchdog may be meant for a parent process.
    let is_meant = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
    number("WATCHDOG_USEC").filter(|_| is_meant).map(Duration::from_micros)
}

fn notify(message: &[u8]) {
    let Some(socket) = std::env::var_os(SOCKET_VARIABLE).filter(|name| !name.is_empty()) else {
        return;
    };
    if let Err(error) = send(&socket, message) {
        warn!(%error, "cannot notify the service manager of the state of this node");
    }
}

fn send(socket: &OsStr, message: &[u8]) -> io::Result<()> {
    // A name that begins with `@` is an abstract socket of Linux, which has no file.
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => platform::abstract_address(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(message, &address)?;
    Ok(())
}
