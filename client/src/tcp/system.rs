//! The system's sockets.

pub use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
pub use tokio::net::{TcpListener, TcpStream};

/// Returns the operating system socket behind a stream, for options that only it supports.
pub fn of_system(stream: &TcpStream) -> Option<&TcpStream> {
    Some(stream)
}

/// Returns `None`, because this build has no simulated network to listen in.
#[doc(hidden)]
pub fn listen(_: std::net::SocketAddr) -> std::io::Result<Option<TcpListener>> {
    Ok(None)
}
