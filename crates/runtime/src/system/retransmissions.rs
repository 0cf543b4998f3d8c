//! Ends connections whose packets a firewall drops silently.

use tokio::net::TcpStream;

/// Makes a connection fail once sent data has been unacknowledged for 3 seconds. The peer's kernel
/// acknowledges it, so a slow response does not count. A peer that leaves its receive buffer full
/// for as long does, so this does not suit producers. Only Linux has this option.
pub fn limit_retransmissions(_socket: &TcpStream) {
    // Without it, the timeout of the request applies.
    #[cfg(target_os = "linux")]
    let _ = rustix::net::sockopt::set_tcp_user_timeout(_socket, 3000);
}
