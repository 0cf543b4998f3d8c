//! What a request knows about the connection on which it came, and about its user.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use milena_broker::security::Principal;
use tokio::net::TcpStream;
use tokio::sync::Notify;

/// The listener name of HTTP requests.
pub const LISTENER: &str = "HTTP";

/// The two ends of a connection.
#[derive(Clone, Copy, Debug)]
pub struct SocketEndpoints {
    /// The address that the client connected to.
    pub local: SocketAddr,
    /// The address of the client.
    pub remote: SocketAddr,
}

impl SocketEndpoints {
    /// The addresses of a connection.
    ///
    /// # Errors
    /// If the client has already disconnected.
    pub fn of(stream: &TcpStream) -> io::Result<Self> {
        Ok(Self { local: stream.local_addr()?, remote: stream.peer_addr()? })
    }
}

impl fmt::Display for SocketEndpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.remote, self.local)
    }
}

/// The connection of a client.
#[derive(Clone, Debug)]
pub struct ClientConnection {
    /// Its two ends.
    pub ends: SocketEndpoints,
    /// Whether it uses TLS.
    pub is_encrypted: bool,
    /// Whether requests need a user.
    pub requires_login: bool,
    /// The owner of the client's certificate, if it has sent one.
    pub certificate_owner: Option<Principal>,
    /// Notified when it must close, because others need the memory of its response.
    pub evicted: Arc<Notify>,
}

/// The user for whom a request is made.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The user.
    pub principal: Principal,
    /// Whether the user may know the state of the node: it has logged in, or need not.
    pub is_admitted: bool,
}

impl ClientConnection {
    /// `http` or `https`, for links.
    #[must_use]
    pub fn scheme(&self) -> &'static str {
        if self.is_encrypted { "https" } else { "http" }
    }
}
